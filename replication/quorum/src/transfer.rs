//! Handing the mastership over: nothing is lost, and nobody waits for a timeout.
//!
//! The master takes no more batches, waits until its successor has everything, and tells it
//! to stand. Until the successor's claim fences it, it stays master, so that nobody else
//! stands; should that not come in time, it serves again.

use std::cmp::Reverse;

use crate::candidate::Electing;
use crate::cause::CauseKind;
use crate::master::Master;
use crate::quorum::State;
use crate::rot::CopyState;
use crate::sync::Copy;
use crate::{Effect, Epoch, Keeper, Message, NodeId, Quorum, Role};

/// On its way out.
#[derive(Debug, Clone)]
pub(crate) struct Leaving {
    to: NodeId,
    until_ms: u64,
    /// The successor has everything, and knows that it is to stand.
    told: bool,
    /// The successor has this master's pre-vote, so it can be elected at any moment.
    may_be_replaced: bool,
}

/// Why a master stays. Nothing was changed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TransferError {
    /// Only a master that serves can hand over.
    #[error("this node is not master")]
    NotMaster,
    /// An election needs it.
    #[error("ZooKeeper is unreachable: no other master can be elected")]
    KeeperLost,
    /// It would hand over to itself.
    #[error("{0} is already master")]
    Already(NodeId),
    /// Whoever was named could not take over now.
    #[error("{0} is not a replica of this master, or is resynchronizing: see `replicamq status`")]
    NotReady(NodeId),
    /// No replica could.
    #[error("no replica is in sync: see `replicamq status`")]
    Nobody,
    /// One at a time.
    #[error("this master is already handing over to {0}")]
    UnderWay(NodeId),
}

impl Quorum {
    /// Begins to hand the mastership over, to the node that is furthest on if none is named;
    /// to whom. The role tells when it is done.
    pub fn transfer(
        &mut self,
        to: Option<&NodeId>,
        effects: &mut Vec<Effect>,
    ) -> Result<NodeId, TransferError> {
        let successor = self.successor(to)?;
        let until_ms = self.now_ms + self.config.limits.transfer_ms + self.transfer_allowance_ms();
        if let State::Master(master) = &mut self.state {
            master.leaving = Some(Leaving {
                to: successor.clone(),
                until_ms,
                told: false,
                may_be_replaced: false,
            });
        }
        effects.push(Effect::Note(format!(
            "handing over the master role to {successor}"
        )));
        self.set_own_cause(CauseKind::Handover);
        self.send_deferred(self.now_ms, effects);
        self.tick_transfer(effects);
        Ok(successor)
    }

    /// To whom [`Quorum::transfer`] would hand over.
    pub fn successor(&self, to: Option<&NodeId>) -> Result<NodeId, TransferError> {
        let (Role::Master { .. }, State::Master(master)) = (self.role(), &self.state) else {
            return Err(TransferError::NotMaster);
        };
        if to == Some(&self.config.node) {
            return Err(TransferError::Already(self.config.node.clone()));
        }
        if let Some(leaving) = &master.leaving {
            return Err(TransferError::UnderWay(leaving.to.clone()));
        }
        let Some(keeper) = &self.keeper else {
            return Err(TransferError::KeeperLost);
        };
        let members = keeper.members.iter();
        let ready = members.filter(|member| self.is_ready(master, &member.node));
        let successor = match to {
            Some(to) => ready
                .clone()
                .find(|member| member.node == *to)
                .ok_or_else(|| TransferError::NotReady(to.clone()))?,
            None => ready
                .max_by_key(|member| {
                    let progress = &master.replicas[&member.node];
                    let copy = self.copy_without_deferral(&member.node, progress);
                    // Better a rotten copy than one from long ago.
                    let is_whole = progress.state_of_copy == CopyState::Whole
                        && self.is_level(master, progress);
                    let is_healthy = !self.health_of(&member.node).is_impaired;
                    (
                        is_whole,
                        is_healthy,
                        copy,
                        member.weight,
                        Reverse(member.rank),
                    )
                })
                .ok_or(TransferError::Nobody)?,
        };
        Ok(successor.node.clone())
    }

    /// It follows, lately said so, and holds a store of its own.
    pub(crate) fn is_ready(&self, master: &Master, node: &NodeId) -> bool {
        let fresh = |heard_ms: u64| self.now_ms < heard_ms + self.config.limits.lease_ms;
        self.is_voter(node)
            && master
                .replicas
                .get(node)
                .is_some_and(|it| !it.snapshot && !it.lacks_store() && fresh(it.heard_ms))
    }

    /// Tells the successor once it has everything, and stays if it does not take over.
    pub(crate) fn tick_transfer(&mut self, effects: &mut Vec<Effect>) {
        let State::Master(master) = &mut self.state else {
            return;
        };
        let Some(leaving) = &mut master.leaving else {
            return;
        };
        // A stream that ends after the word was given is the successor's own doing.
        let present = |keeper: &Keeper| keeper.members.iter().any(|one| one.node == leaving.to);
        let gone = if leaving.told {
            self.keeper.as_ref().is_some_and(|keeper| !present(keeper))
        } else {
            !master.replicas.contains_key(&leaving.to)
        };
        if gone || self.now_ms >= leaving.until_ms {
            let why = if gone {
                "disconnected"
            } else {
                "did not take over in time"
            };
            effects.push(Effect::Note(format!(
                "{} {why}: this node stays master",
                leaving.to
            )));
            master.leaving = None;
            self.set_own_cause(CauseKind::HandoverAbandoned);
            return;
        }
        let last = self.log.last;
        let level = self.log.committed == last.sequence
            && master
                .replicas
                .get(&leaving.to)
                .is_some_and(|progress| progress.copy(Copy::Memory) == last);
        if level && !leaving.told {
            leaving.told = true;
            effects.push(Effect::Send {
                to: leaving.to.clone(),
                message: Message::Lead {
                    epoch: master.epoch,
                },
            });
        }
    }

    /// Whether this master is on its way out: what it would take now, its successor might lack.
    #[must_use]
    pub fn is_leaving(&self) -> bool {
        matches!(&self.state, State::Master(master) if master.leaving.is_some())
    }

    /// Whether this master was chosen by its predecessor.
    #[must_use]
    pub fn was_designated(&self) -> bool {
        matches!(&self.state, State::Master(master) if self.designated_in == Some(master.epoch))
    }

    /// Whether this master's successor has the whole log, and has been told to stand.
    #[must_use]
    pub fn has_called_successor(&self) -> bool {
        matches!(&self.state, State::Master(master) if master.leaving.as_ref().is_some_and(|it| it.told))
    }

    /// Whether this node is the one to whom we hand over: to it we are no obstacle.
    pub(crate) fn is_successor(&self, node: &NodeId) -> bool {
        match &self.state {
            State::Master(master) => master
                .leaving
                .as_ref()
                .is_some_and(|leaving| leaving.told && leaving.to == *node),
            State::Electing(_) | State::Candidate(_) | State::Replica(_) => false,
        }
    }

    /// Called on a pre-vote request. The successor does not wait for the lease to expire, so it ends here.
    pub(crate) fn surrender_lease_to(&mut self, node: &NodeId) {
        if self.is_successor(node)
            && let State::Master(master) = &mut self.state
            && let Some(leaving) = master.leaving.as_mut().filter(|it| !it.may_be_replaced)
        {
            leaving.may_be_replaced = true;
            // If the handover is abandoned, earlier heartbeats must not restore the lease.
            leaving.until_ms = leaving
                .until_ms
                .max(self.now_ms + self.config.limits.lease_ms);
        }
    }

    pub(crate) fn has_surrendered_lease(&self) -> bool {
        matches!(&self.state, State::Master(master) if master.leaving.as_ref().is_some_and(|it| it.may_be_replaced))
    }

    /// Our master wants us in its place.
    pub(crate) fn succeed(&mut self, from: &NodeId, epoch: Epoch, effects: &mut Vec<Effect>) {
        let has_store = self.may_promise() && self.is_filled() && self.store_stalled().is_none();
        let able = has_store && self.own_member().is_some();
        if self.heard_from(from, epoch).is_none() {
            return;
        }
        if !able {
            let why = "this node is resynchronizing, its store is not responding, or ZooKeeper is unreachable";
            let note = format!("cannot take over the master role from {from}: {why}");
            effects.push(Effect::Note(note));
            return;
        }
        self.set_cause(from.clone(), CauseKind::Handover);
        self.speed.take_over(self.now_ms);
        self.leave(effects);
        effects.push(Effect::Note(format!(
            "{from} is handing over the master role"
        )));
        self.state = State::Electing(Electing::designated(self.now_ms, from.clone()));
    }
}
