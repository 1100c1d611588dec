//! How the brokers of a drill replace their master, which decides when they are ready and which faults apply.

use anyhow::bail;
use replicamq_config::{MemberRole, ReportedStore};
use replicamq_proto::admin::v1::StatusResponse;

use super::Fault;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Mode {
    Replicated,
    SharedDirectory,
    Database,
}

impl Mode {
    pub(super) fn of(status: &StatusResponse) -> Self {
        match ReportedStore::parse(&status.store) {
            ReportedStore::Shared => Self::SharedDirectory,
            ReportedStore::Sql => Self::Database,
            _ => Self::Replicated,
        }
    }

    /// The state that a restarted broker must reach before the next round.
    pub(super) fn recovered_state(self) -> &'static str {
        match self {
            Self::Replicated => "caught up",
            Self::SharedDirectory | Self::Database => "standby",
        }
    }

    /// Fails if no broker could take over after `fault`.
    pub(super) fn check(self, fault: Fault) -> anyhow::Result<()> {
        if self == Self::SharedDirectory && fault == Fault::Stop {
            bail!(
                "a suspended master keeps the lock of its shared directory, so no standby can take over: use --signal kill or --signal terminate"
            );
        }
        Ok(())
    }
}

/// Whether one broker is master and all others are standbys that see it. Each status is a broker's answer about
/// itself: the master's list of members shows a killed broker until its registration expires.
pub(super) fn are_standbys_ready(statuses: &[StatusResponse]) -> bool {
    let Some(master) = statuses
        .iter()
        .find(|status| has_role(status, MemberRole::Master))
    else {
        return false;
    };
    let is_waiting = |status: &&StatusResponse| {
        has_role(status, MemberRole::Standby) && status.master == master.node
    };
    statuses.iter().filter(is_waiting).count() == statuses.len() - 1
}

pub(super) fn has_role(status: &StatusResponse, role: MemberRole<'_>) -> bool {
    let mut members = status.members.iter();
    members.any(|member| member.node == status.node && MemberRole::parse(&member.role) == role)
}

#[cfg(test)]
mod tests {
    use replicamq_proto::admin::v1::MemberStatus;

    use super::*;

    fn status(node: &str, role: &str, master: &str) -> StatusResponse {
        StatusResponse {
            node: node.to_owned(),
            master: master.to_owned(),
            members: vec![MemberStatus {
                node: node.to_owned(),
                role: role.to_owned(),
                ..MemberStatus::default()
            }],
            ..StatusResponse::default()
        }
    }

    #[test]
    fn standbys_are_ready_when_all_see_the_one_master() {
        let master = || status("a", "master", "a");
        let standby = || status("b", "standby", "a");
        assert!(are_standbys_ready(&[standby(), master()]));
        assert!(!are_standbys_ready(&[
            standby(),
            status("a", "standby", "a")
        ]));
        assert!(!are_standbys_ready(&[master(), status("b", "standby", "")]));
        assert!(!are_standbys_ready(&[master(), status("b", "master", "b")]));
        assert!(!are_standbys_ready(&[]));
    }

    #[test]
    fn only_a_shared_directory_refuses_a_suspended_master() {
        let check = |store: &str, fault| {
            let status = StatusResponse {
                store: store.to_owned(),
                ..StatusResponse::default()
            };
            Mode::of(&status).check(fault)
        };
        assert!(check("shared", Fault::Stop).is_err());
        assert!(check("shared", Fault::Kill).is_ok());
        for store in ["replicated", "sql"] {
            assert!(check(store, Fault::Stop).is_ok(), "{store}");
        }
    }
}
