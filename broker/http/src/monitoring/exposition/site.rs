//! The metrics of replication between two sites. A value that is not known has no series.

use std::fmt;

use prometheus_client::metrics::MetricType::Gauge;
use replicamq_proto::admin::v1::SiteStatus;
use replicamq_proto::reported::ReportedSiteRole::{Demoted, Primary, Standby, Superseded};

use super::{Count, Milliseconds, Value, Writer, flag};

/// A gauge's name and help, and how to read it.
type Optional = (&'static str, &'static str, fn(&SiteStatus) -> Option<Value>);

#[rustfmt::skip]
const OF_MASTER: &[Optional] = &[
    ("site_generation", "Grows with each switchover and forced promotion.", |site| Some(Count(site.generation))),
    ("site_connected", "Whether the link to the other site is up.", |site| (!site.is_unpaired()).then_some(flag(site.is_connected))),
    ("site_blocked", "Whether replication between the sites waits for an operator.", |site| Some(flag(!site.problem.is_empty()))),
    ("site_lag_seconds", "The time by which the standby site is behind the primary.", |site| site.lag_ms.map(Milliseconds)),
    ("site_lag_bytes", "The size of the log entries that the standby site lacks.", |site| site.lag_bytes.map(Count)),
    ("site_promotable", "Whether this standby site has a consistent state.", |site| (site.role() == Standby).then_some(flag(site.is_promotable))),
    ("site_snapshot_bytes", "The bytes copied so far by the current snapshot.", |site| site.snapshot_bytes.map(Count)),
];

impl Writer<'_> {
    pub(super) fn site(&mut self, site: &SiteStatus, is_leader: bool) -> fmt::Result {
        let help = "Whether the node is the master of its site, serving clients or not.";
        self.gauge("site_master", help, flag(is_leader))?;
        if !site.role.is_empty() {
            let roles = [Primary, Demoted, Standby, Superseded].map(|role| {
                let labels = [("site", &*site.name), ("role", role.as_str())];
                (labels, flag(role == site.role()))
            });
            let help = "Whether the node's site has this role.";
            self.family(("site_role", Gauge, help), roles)?;
        }
        for (name, help, read) in OF_MASTER.iter().filter(|_| site.is_known()) {
            if let Some(value) = read(site) {
                self.gauge(name, help, value)?;
            }
        }
        Ok(())
    }
}
