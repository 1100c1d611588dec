//! Lets running, empty nodes vote, so that the nodes that still have data can elect a master.
//!
//! Exactly as many are accepted as a quorum lacks. The election then needs every node that is in sync, and the most
//! recent log wins it.

use replicamq_quorum::{NodeId, Position, majority};
use zookeeper_client as zk;

use super::survey::running_state;
use super::{OperateError, Operator, parse};
use crate::membership::copy::{CopyState, Registration};
use crate::membership::znodes::{MemberNode, PastRecord, to_json};

/// The state of a member's data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Holding {
    /// It is not running, or has not reported its log yet.
    Unknown,
    InSync(Position),
    /// It votes, but its store is unusable.
    LogOnly(Position),
    /// It has data, which is corrupt or outdated.
    OutOfSync(Position),
    Empty,
    /// It is empty, and has yet to act on an earlier acceptance.
    Accepted,
    /// It is not running, and the operator has given up its data.
    Lost,
}

impl Holding {
    fn of(member: &MemberNode, registration: &Registration) -> Self {
        if member.empty && registration.voter.accepts(&member.store) {
            return Self::Accepted;
        }
        let end = member.durable();
        match running_state(member, registration) {
            CopyState::Unknown => Self::Unknown,
            CopyState::Intact | CopyState::CorruptLog | CopyState::CorruptTables => {
                Self::InSync(end)
            }
            CopyState::LogOnly => Self::LogOnly(end),
            CopyState::OutOfSync => Self::OutOfSync(end),
            CopyState::Empty => Self::Empty,
        }
    }
}

/// How a cluster regains its quorum.
#[derive(Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct LossPlan {
    /// The node whose data the cluster continues with, and the end of its log. `None` if no node has data.
    pub survivor: Option<(NodeId, Position)>,
    /// The empty nodes that are to vote. There are none if a quorum is in sync.
    pub accepted: Vec<NodeId>,
}

/// `members` has fewer than `size` entries if some have not registered.
fn plan(members: &[(NodeId, Holding)], size: usize) -> Result<LossPlan, String> {
    let with = |wanted: Holding| {
        let found = members.iter().filter(move |(_, has)| *has == wanted);
        found.map(|(node, _)| node.clone())
    };
    let in_sync = members.iter().filter_map(|(node, has)| match has {
        Holding::InSync(end) => Some((node.clone(), *end)),
        _ => None,
    });
    let log_only = members.iter().filter_map(|(node, has)| match has {
        Holding::LogOnly(end) => Some((node, *end)),
        _ => None,
    });
    let lacking = majority(size).saturating_sub(in_sync.clone().count() + log_only.clone().count());
    let latest_log = log_only.max_by_key(|(_, end)| *end);
    let with_data = in_sync.filter(|(_, end)| *end != Position::default());
    let survivor = with_data.max_by_key(|(_, end)| *end);
    let empty = with(Holding::Accepted).chain(with(Holding::Empty));
    let accepted: Vec<NodeId> = empty.take(lacking).collect();
    if lacking == 0 && (survivor.is_some() || latest_log.is_none()) {
        return Ok(LossPlan { survivor, accepted });
    }
    let known = members
        .iter()
        .filter(|(_, has)| !matches!(has, Holding::Unknown | Holding::Lost));
    let running: Vec<&str> = known.map(|(node, _)| node.as_str()).collect();
    if running.len() + with(Holding::Lost).count() < size {
        return Err(format!(
            "only {} of {size} members are running ({}), and the others may have data: start them, with an empty directory if theirs is lost, or add --lost NODE for each one that is gone for good",
            running.len(),
            running.join(", ")
        ));
    }
    if let (None, Some((node, end))) = (&survivor, latest_log) {
        return Err(format!(
            "no running member has an intact store, and {node} has the latest intact log (it ends at {end}): stop it, and inspect it by running this command there without --online"
        ));
    }
    let best = survivor.as_ref().map(|(_, end)| *end);
    let best = best.max(latest_log.map(|(_, end)| end));
    for (node, has) in members {
        if let Holding::OutOfSync(end) = has
            && (Some(*end) > best || accepted.len() < lacking)
        {
            return Err(format!(
                "{node} is out of sync but not known to be empty (its log ends at {end}): stop it, and inspect it by running this command there without --online"
            ));
        }
    }
    if accepted.len() < lacking {
        return Err(format!(
            "a quorum is {} running members: start a lost one with an empty directory, and repeat this command",
            majority(size)
        ));
    }
    Ok(LossPlan { survivor, accepted })
}

impl Operator {
    /// Records which empty nodes may vote, unless `dry_run` is set. The nodes act on the record by themselves.
    /// It does not wait for the stopped members in `lost`.
    pub async fn accept_loss(
        &self,
        lost: &[NodeId],
        dry_run: bool,
    ) -> Result<LossPlan, OperateError> {
        let (client, paths) = (&self.client, &self.paths);
        self.during(client.sync(&paths.root)).await?;
        let (places, places_stat) = self.during(client.get_data(&paths.nodes)).await?;
        let (_, epoch_stat) = self.during(client.get_data(&paths.epoch)).await?;
        let view = self.view().await?;
        let voters = view.resizing.as_ref().map(|record| &record.voters.nodes);
        let live = self.live_members().await?;
        let lost = self
            .survey(lost)
            .await?
            .members
            .into_iter()
            .filter(|it| it.is_lost);
        let mut members: Vec<_> = lost.map(|it| (it.node, Holding::Lost)).collect();
        let mut registrations = Vec::new();
        for node in view.places.iter().map(|place| &place.node) {
            let member = live.iter().find(|member| member.node == node.as_str());
            let Some(member) = member.filter(|_| voters.is_none_or(|all| all.contains(node)))
            else {
                continue;
            };
            members.retain(|(lost, _)| lost != node);
            let path = paths.node(node);
            let (data, stat) = self.during(client.get_data(&path)).await?;
            let registration: Registration = parse(&path, &data)?;
            members.push((node.clone(), Holding::of(member, &registration)));
            let mut voter = registration.voter;
            voter.store = Some(member.store.clone());
            voter.past = PastRecord::default();
            voter.accepted = true;
            registrations.push((node, voter, stat.version));
        }
        let plan = plan(&members, view.replicas).map_err(OperateError::Loss)?;
        if dry_run || plan.accepted.is_empty() {
            return Ok(plan);
        }
        registrations.retain(|(node, ..)| plan.accepted.contains(node));
        let written = async {
            let mut writer = client.new_multi_writer();
            // Written, not only checked, so that two commands cannot accept different nodes.
            writer.add_set_data(&paths.nodes, &places, Some(places_stat.version))?;
            writer.add_check_version(&paths.epoch, epoch_stat.version)?;
            for (node, voter, version) in &registrations {
                writer.add_set_data(&paths.node(node), &to_json(voter), Some(*version))?;
            }
            writer.commit().await.map_err(zk::Error::from)
        };
        self.during(written).await?;
        Ok(plan)
    }
}

#[cfg(test)]
mod tests {
    use super::Holding::{Accepted, Empty, InSync, LogOnly, Lost, OutOfSync, Unknown};
    use super::*;

    fn at(sequence: u64) -> Position {
        Position::new(1, sequence)
    }

    /// The accepted nodes, which are named by their index.
    fn accepted(holdings: &[Holding]) -> Result<String, String> {
        let names = (0..holdings.len()).map(|index| NodeId::new(&index.to_string()));
        let members: Vec<_> = names.zip(holdings.iter().copied()).collect();
        let plan = plan(&members, members.len())?;
        Ok(plan.accepted.iter().map(NodeId::as_str).collect())
    }

    #[test]
    fn empty_nodes_get_no_quorum_without_the_survivor() {
        let (data, voting) = (InSync(at(5)), InSync(Position::default()));
        assert_eq!(accepted(&[Empty, Empty, data]).unwrap(), "0");
        assert_eq!(accepted(&[Empty, Accepted, data]).unwrap(), "1");
        assert_eq!(accepted(&[Empty, voting, data]).unwrap(), "");
        assert_eq!(accepted(&[data, Empty, Empty, Empty, Empty]).unwrap(), "12");
        assert_eq!(accepted(&[data, data, Empty, Empty, Empty]).unwrap(), "2");
        assert_eq!(accepted(&[Empty, Empty, Empty]).unwrap(), "01");
    }

    #[test]
    fn a_lost_member_is_not_waited_for_and_an_intact_log_votes() {
        let (data, log) = (InSync(at(5)), LogOnly(at(6)));
        assert_eq!(accepted(&[data, Empty, Lost]).unwrap(), "1");
        assert_eq!(accepted(&[data, log, Unknown]).unwrap(), "");
        for refused in [[data, Lost, Lost], [log, log, Empty], [log, Empty, Lost]] {
            assert!(accepted(&refused).is_err(), "{refused:?}");
        }
    }

    #[test]
    fn data_that_may_be_more_recent_is_never_passed_over() {
        let data = InSync(at(5));
        assert_eq!(accepted(&[data, OutOfSync(at(5)), Empty]).unwrap(), "2");
        assert_eq!(accepted(&[data, data, Unknown]).unwrap(), "");
        for refused in [
            [data, Empty, Unknown],
            [data, Empty, OutOfSync(at(6))],
            [data, OutOfSync(at(1)), OutOfSync(at(1))],
            [Empty, Empty, OutOfSync(Position::default())],
        ] {
            assert!(accepted(&refused).is_err(), "{refused:?}");
        }
    }
}
