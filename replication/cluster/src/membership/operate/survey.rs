//! What ZooKeeper knows about each member's data. A member without a current report is unknown, never damaged.

use replicamq_proto::reported::MemberRole;
use replicamq_quorum::{NodeId, Position};

use super::{OperateError, Operator, holds, parse};
use crate::membership::Past;
use crate::membership::copy::{CopyState, Registration};
use crate::membership::view::get;
use crate::membership::znodes::MemberNode;

/// Stands for the name of a member that ZooKeeper has no registration for.
const UNREGISTERED: &str = "(unregistered)";

/// One member's data.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct MemberCopy {
    pub(super) node: NodeId,
    pub(super) state: CopyState,
    /// The end of its log as last reported, which can lag by a second.
    pub(super) end: Position,
    /// Whether it has a ZooKeeper session.
    pub(super) is_running: bool,
    /// The operator has given up its data.
    pub(super) is_lost: bool,
}

/// Every voting member of a cluster.
#[derive(Debug)]
pub struct Survey {
    pub(super) members: Vec<MemberCopy>,
}

impl MemberCopy {
    /// A stopped member that is not lost.
    pub(super) fn new(node: NodeId, state: CopyState, end: Position) -> Self {
        Self {
            node,
            state,
            end,
            is_running: false,
            is_lost: false,
        }
    }

    fn unknown(node: NodeId) -> Self {
        Self::new(node, CopyState::Unknown, Position::default())
    }

    fn stopped(node: NodeId, registration: &Registration) -> Self {
        let voter = &registration.voter;
        let has_joined = voter.store.is_some() || !voter.replication.is_empty();
        match registration.copy {
            Some(copy) if copy.repairing => Self::new(node, CopyState::Unknown, copy.end.into()),
            Some(copy) => Self::new(node, copy.state, copy.end.into()),
            None if has_joined => Self::new(node, CopyState::Unknown, Past::from(voter.past).held),
            None => Self::new(node, CopyState::Empty, Position::default()),
        }
    }

    fn running(node: NodeId, registration: &Registration, member: &MemberNode) -> Self {
        Self {
            is_running: true,
            ..Self::new(node, running_state(member, registration), member.durable())
        }
    }
}

pub(super) fn running_state(member: &MemberNode, registration: &Registration) -> CopyState {
    let is_resynchronizing = MemberRole::parse(&member.role) == MemberRole::Resynchronizing;
    let voter = &registration.voter;
    let recorded = registration.copy.map(|copy| copy.state);
    if !member.empty && !is_resynchronizing && member.durable() == Position::default() {
        // It has not reported its log yet.
        return CopyState::Unknown;
    }
    match recorded {
        Some(state @ (CopyState::CorruptLog | CopyState::CorruptTables))
            if holds(member, voter) =>
        {
            state
        }
        _ if holds(member, voter) => CopyState::Intact,
        Some(CopyState::LogOnly) if voter.store.as_ref() == Some(&member.store) => {
            CopyState::LogOnly
        }
        _ if member.empty => CopyState::Empty,
        _ => CopyState::OutOfSync,
    }
}

/// Marks the members in `lost`, and adds those of the `size` members that have not registered.
fn complete(
    mut members: Vec<MemberCopy>,
    size: usize,
    lost: &[NodeId],
) -> Result<Vec<MemberCopy>, OperateError> {
    for node in lost {
        if members.len() < size && members.iter().all(|it| it.node != *node) {
            members.push(MemberCopy::unknown(node.clone()));
        }
        let Some(member) = members.iter_mut().find(|it| it.node == *node) else {
            let names: Vec<&str> = members.iter().map(|it| it.node.as_str()).collect();
            return Err(OperateError::NotAVoter {
                node: node.clone(),
                voters: names.join(", "),
            });
        };
        if member.is_running && member.state != CopyState::Empty {
            return Err(OperateError::Loss(format!(
                "{node} is running, so it is not lost: omit --lost {node}, or stop the node and wait until its ZooKeeper session has ended"
            )));
        }
        member.is_lost = !member.is_running;
    }
    let size = size.max(members.len());
    members.resize(size, MemberCopy::unknown(NodeId::new(UNREGISTERED)));
    Ok(members)
}

impl Operator {
    /// Lists every voting member. Fails if `lost` names a stranger, or a running node that has data.
    pub async fn survey(&self, lost: &[NodeId]) -> Result<Survey, OperateError> {
        let view = self.view().await?;
        let voters = view.resizing.as_ref().map(|record| &record.voters.nodes);
        let live = self.live_members().await?;
        let mut members = Vec::new();
        for node in view.places.iter().map(|place| place.node.clone()) {
            if voters.is_some_and(|all| !all.contains(&node)) {
                continue;
            }
            let path = self.paths.node(&node);
            let Some((data, ..)) = self.during(get(&self.client, &path, false)).await? else {
                members.push(MemberCopy::unknown(node));
                continue;
            };
            let registration = parse(&path, &data)?;
            members.push(match live.iter().find(|it| it.node == node.as_str()) {
                Some(member) => MemberCopy::running(node, &registration, member),
                None => MemberCopy::stopped(node, &registration),
            });
        }
        complete(members, view.replicas, lost).map(|members| Survey { members })
    }
}
