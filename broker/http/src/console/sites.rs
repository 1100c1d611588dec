//! The two sites and their link, in the overview's picture of the cluster.

use replicamq_proto::admin::v1::SiteStatus;
use replicamq_proto::reported::{ReportedSiteRole, SiteState};

use super::format;

pub(super) struct SiteBox<'a> {
    pub(super) name: &'a str,
    pub(super) role: &'static str,
    /// The CSS class of the role's badge.
    pub(super) tone: &'static str,
    pub(super) detail: String,
    pub(super) is_absent: bool,
}

impl<'a> SiteBox<'a> {
    fn new(name: &'a str, role: ReportedSiteRole<'_>, detail: String) -> Self {
        let (role, tone) = match role {
            ReportedSiteRole::Primary => ("Primary site", "accent"),
            ReportedSiteRole::Standby => ("Standby site", "good"),
            ReportedSiteRole::Demoted => ("Demoted", "warning"),
            ReportedSiteRole::Superseded => ("Superseded", "critical"),
            _ => ("Unknown", "plain"),
        };
        Self {
            name: if name.is_empty() { "–" } else { name },
            role,
            tone,
            detail,
            is_absent: false,
        }
    }
}

/// The source of replication comes first.
pub(super) fn boxes(site: &SiteStatus) -> [SiteBox<'_>; 2] {
    let detail = match site.role() {
        _ if !site.is_known() => "This site".to_owned(),
        ReportedSiteRole::Standby if site.is_promotable => "This site · can be promoted".to_owned(),
        ReportedSiteRole::Standby => "This site · no complete copy yet".to_owned(),
        _ => format!("This site · generation {}", site.generation),
    };
    let own = SiteBox::new(&site.name, site.role(), detail);
    let mut peer = SiteBox::new(&site.peer, site.peer_role(), "Other site".to_owned());
    peer.is_absent = site.is_known() && !site.is_connected;
    match site.role() {
        ReportedSiteRole::Standby | ReportedSiteRole::Superseded => [peer, own],
        _ => [own, peer],
    }
}

/// The label and the CSS classes of the link.
pub(super) fn link(site: &SiteStatus) -> (&'static str, &'static str) {
    match site.state() {
        SiteState::Streaming => ("Replicating", "good flowing"),
        SiteState::Snapshot => ("Copying a snapshot", "accent flowing"),
        SiteState::SwitchingOver => ("Switching over", "warning"),
        SiteState::Disconnected if site.is_unpaired() => ("No standby site attached", "plain"),
        SiteState::Disconnected => ("Not connected", "warning"),
        SiteState::WaitingForPeer => ("Waiting for the other site", "critical"),
        SiteState::Blocked => ("Waiting for an operator", "critical"),
        _ => ("Not known without a master", "plain"),
    }
}

/// The progress of a snapshot, or the lag.
pub(super) fn progress(site: &SiteStatus) -> String {
    let lag = site.lag_ms.map(format::duration);
    match (site.snapshot_bytes, lag, site.lag_bytes) {
        (Some(copied), ..) => format!("{} copied", format::bytes(copied)),
        (None, Some(time), Some(bytes)) => format!("Lag {time}, {}", format::bytes(bytes)),
        (None, Some(time), None) => format!("Lag {time}"),
        (None, None, _) => String::new(),
    }
}
