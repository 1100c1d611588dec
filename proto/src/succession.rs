//! Reads the outcome of a transfer of the master role from a node's status.

use crate::admin::v1::StatusResponse;
use crate::reported::MemberRole;

impl StatusResponse {
    /// The master of an epoch after `epoch`, once the reporting node is that master or follows it.
    pub fn master_after(&self, epoch: u64) -> Option<&str> {
        let own = self.members.iter().find(|one| one.node == self.node)?;
        let role = MemberRole::parse(&own.role);
        let follows =
            self.epoch > epoch && matches!(role, MemberRole::Master | MemberRole::Replica);
        // A replica can read the new epoch from ZooKeeper while it still follows the old master.
        let is_current = self.master == self.claimed_by;
        (follows && is_current && !self.master.is_empty()).then_some(self.master.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::admin::v1::MemberStatus;

    #[test]
    fn a_replica_that_still_follows_the_old_master_names_no_winner() {
        let following = |master: &str| StatusResponse {
            node: "c".to_owned(),
            epoch: 2,
            claimed_by: "b".to_owned(),
            master: master.to_owned(),
            members: vec![MemberStatus {
                node: "c".to_owned(),
                role: MemberRole::Replica.to_string(),
                ..Default::default()
            }],
            ..Default::default()
        };
        assert_eq!(following("a").master_after(1), None);
        assert_eq!(following("b").master_after(1), Some("b"));
    }
}
