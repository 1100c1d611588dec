//! The status as lines for a terminal.

use replicamq_config::MemberRole;
use replicamq_proto::admin::v1::SiteStatus;

use super::{Destination, Member, Report, Waiting};
use crate::site;
use crate::status::events::{Election, Problem};
use crate::status::peers::NetworkPeer;
use crate::terminal::{bytes, table};

impl Report {
    /// For people.
    pub(crate) fn lines(&self) -> Vec<String> {
        let known = |text: &str| match text {
            "" => "-".to_owned(),
            text => text.to_owned(),
        };
        let master = if self.master.is_empty() {
            "none"
        } else {
            &self.master
        };
        let mut lines = vec![if self.has_locked_store() {
            self.store_line(master)
        } else {
            format!(
                "cluster {}  epoch {}  master {master}  sync {}  ZooKeeper {}",
                known(&self.cluster),
                self.epoch,
                self.sync,
                self.zookeeper
            )
        }];
        lines.extend(self.site.as_ref().map(site::summary));
        if self.master.is_empty() {
            lines.push(format!("no master: {}", known(&self.no_master)));
            if !self.claimed_by.is_empty() {
                lines.push(format!("last master: {}", self.claimed_by));
            }
        }
        if self.elections > 0 && !self.has_locked_store() {
            lines.push(format!(
                "elections since {} started: {}; last reason: {}",
                self.node,
                self.elections,
                known(&self.last_election_reason)
            ));
        }
        if !self.incomplete.is_empty() {
            lines.push(format!("incomplete: {}", self.incomplete));
        }
        lines.push(String::new());
        if self.has_locked_store() {
            lines.extend(self.broker_table());
        } else {
            let members: Vec<Vec<String>> = self.members.iter().map(Member::cells).collect();
            lines.extend(table(&Member::HEADINGS, &members));
        }
        lines.extend(self.members.iter().filter_map(Member::aside_line));
        lines.extend(self.members.iter().filter_map(Member::unfilled_line));
        let short = self.members.iter().filter(|one| one.is_short_of_space);
        lines.extend(short.map(|one| format!("{} is short of disk space", one.node)));
        lines.extend(self.tls_line());
        lines.push(String::new());
        if self.destinations.is_empty() {
            lines.push(self.without_destinations().to_owned());
        } else {
            let rows: Vec<Vec<String>> = self.destinations.iter().map(Destination::cells).collect();
            lines.extend(table(&Destination::HEADINGS, &rows));
        }
        lines.extend(self.discarded_line());
        lines.extend(self.waiting.iter().map(Waiting::line));
        lines.extend(NetworkPeer::lines(&self.network_peers));
        lines.extend(Election::lines(&self.recent_elections));
        lines.extend(Problem::lines(&self.problems));
        lines
    }

    fn without_destinations(&self) -> &'static str {
        let is_from_master = self.master == self.node || self.writable_format > 0;
        if self.site.as_ref().is_some_and(SiteStatus::is_passive) {
            "destinations are known only at the site that serves clients"
        } else if self.master.is_empty() {
            "destinations are not known without a master"
        } else if is_from_master {
            "no destinations"
        } else {
            "destinations are not known without an answer from the master"
        }
    }

    /// Each known member's use of TLS, unless no member uses it.
    fn tls_line(&self) -> Option<String> {
        let known = || {
            self.members
                .iter()
                .filter(|one| !one.replication_tls.is_empty())
        };
        let modes: Vec<_> = known()
            .map(|one| format!("{} {}", one.node, one.replication_tls))
            .collect();
        let is_used = known().any(|one| one.replication_tls != "off");
        is_used.then(|| format!("TLS between nodes: {}", modes.join(", ")))
    }

    fn discarded_line(&self) -> Option<String> {
        let counts = self.discarded.iter().filter(|(_, count)| **count > 0);
        let counts: Vec<_> = counts
            .map(|(reason, count)| format!("{reason} {count}"))
            .collect();
        (!counts.is_empty()).then(|| format!("discarded messages: {}", counts.join(", ")))
    }
}

/// A role as tables show it. JSON keeps the value `unfilled`, on which programs rely.
pub fn role_label(role: &str) -> &str {
    MemberRole::parse(role).label()
}

impl Member {
    const HEADINGS: [&'static str; 13] = [
        "NODE",
        "ROLE",
        "EPOCH",
        "APPENDED",
        "DURABLE",
        "COMMITTED",
        "APPLIED",
        "LAG",
        "BYTES",
        "MS",
        "DISK",
        "FORMAT",
        "CLIENTS",
    ];

    /// What its directory holds beside log and store.
    fn aside(&self) -> [(&'static str, u64); 4] {
        [
            ("damaged", self.damaged_bytes),
            ("staging", self.staging_bytes),
            ("outgoing", self.outgoing_bytes),
            ("spare", self.spare_bytes),
        ]
    }

    /// What of its disk is neither log nor store, if there is any but the spare file that is
    /// always there.
    fn aside_line(&self) -> Option<String> {
        let aside = self.aside();
        if aside[..3].iter().all(|(_, bytes)| *bytes == 0) {
            return None;
        }
        let held = aside.iter().filter(|(_, held)| *held > 0);
        let held: Vec<_> = held
            .map(|(what, held)| format!("{what} {}", bytes(*held)))
            .collect();
        Some(format!(
            "other disk usage on {}: {}",
            self.node,
            held.join(", ")
        ))
    }

    fn unfilled_line(&self) -> Option<String> {
        let reason = &self.no_checkpoint;
        (!reason.is_empty()).then(|| format!("{} cannot resynchronize: {reason}", self.node))
    }

    fn cells(&self) -> Vec<String> {
        let role = MemberRole::parse(&self.role);
        let told = self.connected || role == MemberRole::Master;
        let number = |number: u64| {
            if told {
                number.to_string()
            } else {
                "-".to_owned()
            }
        };
        let aside: u64 = self.aside().iter().map(|(_, bytes)| bytes).sum();
        let disk = match self.log_bytes + self.store_bytes + aside {
            0 => "-".to_owned(),
            sum => bytes(sum),
        };
        let role = match (role, self.connected) {
            (MemberRole::Unknown(""), _) => "-".to_owned(),
            (MemberRole::Replica, false) => "replica (not connected)".to_owned(),
            (role, _) => role.label().to_owned(),
        };
        vec![
            self.node.clone(),
            role,
            number(self.position_epoch),
            number(self.appended),
            number(self.durable),
            number(self.committed),
            number(self.applied),
            number(self.lag_entries),
            number(self.lag_bytes),
            number(self.lag_ms),
            disk,
            match self.format {
                0 => "-".to_owned(),
                format => format.to_string(),
            },
            self.client_addresses.clone(),
        ]
    }
}

impl Destination {
    const HEADINGS: [&'static str; 9] = [
        "KIND",
        "NAME",
        "DEPTH",
        "BYTES",
        "IN FLIGHT",
        "CONSUMERS",
        "ENQUEUED",
        "DEQUEUED",
        "DROPPED",
    ];

    fn cells(&self) -> Vec<String> {
        let paused = if self.is_paused { " (paused)" } else { "" };
        vec![
            self.kind.clone(),
            format!("{}{paused}", self.name),
            self.depth.to_string(),
            bytes(self.bytes),
            self.in_flight.to_string(),
            self.consumers.to_string(),
            self.enqueued.to_string(),
            self.dequeued.to_string(),
            self.dropped.to_string(),
        ]
    }
}

impl Waiting {
    fn line(&self) -> String {
        let known = [&self.client_id, &self.user, &self.address];
        let known = known.into_iter().filter(|one| !one.is_empty());
        let known: Vec<&str> = known.map(String::as_str).collect();
        let name = match known.as_slice() {
            [] => String::new(),
            known => format!(" ({})", known.join(", ")),
        };
        format!(
            "connection {}{name} has waited {} s to send: {}",
            self.connection,
            self.waited_ms / 1_000,
            self.reason
        )
    }
}
