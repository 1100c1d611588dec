//! Typed access to the text fields of a site's status.

use crate::admin::v1::{SiteStatus, StatusResponse};
use crate::reported::{ReportedSiteRole, SiteState};

impl SiteStatus {
    pub fn role(&self) -> ReportedSiteRole<'_> {
        ReportedSiteRole::parse(&self.role)
    }

    pub fn peer_role(&self) -> ReportedSiteRole<'_> {
        ReportedSiteRole::parse(&self.peer_role)
    }

    pub fn state(&self) -> SiteState<'_> {
        SiteState::parse(&self.state)
    }

    /// Whether the fields besides the name and the role are set.
    pub fn is_known(&self) -> bool {
        !matches!(self.state(), SiteState::Unreported | SiteState::Starting)
    }

    /// Whether it is a primary that has no standby site yet, or has detached it.
    pub fn is_unpaired(&self) -> bool {
        self.role() == ReportedSiteRole::Primary && self.peer.is_empty() && !self.is_connected
    }

    /// Whether the site keeps its client ports closed even when it has a master.
    pub fn is_passive(&self) -> bool {
        self.state() == SiteState::WaitingForPeer
            || !self.role.is_empty() && self.role() != ReportedSiteRole::Primary
    }
}

impl StatusResponse {
    pub fn is_passive_site(&self) -> bool {
        self.site.as_ref().is_some_and(SiteStatus::is_passive)
    }
}
