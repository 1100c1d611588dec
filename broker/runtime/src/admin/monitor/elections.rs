//! The elections that a node has seen, with their causes.

use std::collections::VecDeque;

use replicamq_proto::admin::v1 as wire;
use replicamq_quorum::{CauseKind, NodeId};

const RECENT_MAX: usize = 20;

/// The cause if a node did not see the previous master fail. Another node's record may say more.
const AT_START: &str = "there was no master when a node started";

/// A node's knowledge of the master at one moment.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Outlook<'a> {
    pub(crate) own: &'a NodeId,
    pub(crate) master: Option<&'a NodeId>,
    /// The highest known epoch; `None` until ZooKeeper has been read.
    pub(crate) epoch: Option<u64>,
    /// This node has the master's role, with or without a quorum.
    pub(crate) is_leading: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct Cause {
    /// The master whose term ended.
    master: NodeId,
    text: String,
    /// The time that passed before the failure was noticed.
    unnoticed_ms: u64,
}

#[derive(Debug, Default)]
pub(crate) struct Elections {
    /// Newest first.
    recent: VecDeque<wire::Election>,
    completed: u64,
    /// Set while there is no master. It is dropped if the master of the same epoch returns.
    pending: Option<wire::Election>,
    /// No note has explained the pending election yet.
    is_cause_assumed: bool,
    /// The last master that was seen since the store was opened.
    master: Option<NodeId>,
    /// Epochs up to this one are recorded, or began before this process.
    settled_epoch: Option<u64>,
    cause: Option<Cause>,
    /// The last master of a store with a lock.
    holder: Option<NodeId>,
}

impl Elections {
    /// The node sees nothing of its cluster until it has opened its store again.
    pub(crate) fn interrupt(&mut self) {
        self.master = None;
        self.cause = None;
    }

    /// The change that a cause explains may have been observed already.
    pub(crate) fn note(&mut self, master: &NodeId, kind: CauseKind) {
        if kind == CauseKind::HandoverAbandoned {
            self.cause = None;
        } else if let Some(cause) = explain(master, kind) {
            if let Some(election) = &mut self.pending
                && self.is_cause_assumed
                && self.master.as_ref() == Some(&cause.master)
            {
                election.started_ms = election.started_ms.saturating_sub(cause.unnoticed_ms);
                election.cause = cause.text;
                self.is_cause_assumed = false;
            } else {
                self.cause = Some(cause);
            }
        }
    }

    pub(crate) fn observe(&mut self, outlook: Outlook<'_>, now_ms: u64) {
        let epoch = outlook.epoch.unwrap_or_default();
        self.settled_epoch = self.settled_epoch.or(outlook.epoch);
        let is_new_epoch = self.settled_epoch.is_some_and(|settled| epoch > settled);
        if self.pending.is_none() && (outlook.master.is_none() || is_new_epoch) {
            self.begin(outlook, now_ms);
        }
        let Some(master) = outlook.master else {
            return;
        };
        let Some(mut election) = self.pending.take() else {
            return;
        };
        self.master = Some(master.clone());
        self.cause = None;
        if is_new_epoch {
            election.epoch = epoch;
            election.master = master.to_string();
            election.duration_ms = now_ms.saturating_sub(election.started_ms);
            self.settled_epoch = Some(epoch);
            self.completed += 1;
            self.recent.push_front(election);
            self.recent.truncate(RECENT_MAX);
        }
    }

    /// Like [`Self::observe`] for a store with a lock, where a takeover counts as an election.
    pub(crate) fn observe_lock(&mut self, outlook: Outlook<'_>, now_ms: u64) {
        // A broker opens or closes its store at every takeover, and still knows the previous master.
        self.master.clone_from(&self.holder);
        if self.pending.is_none() {
            self.cause = self.holder.as_ref().map(|holder| Cause {
                master: holder.clone(),
                text: format!("the master {holder} stopped or lost the lock"),
                unnoticed_ms: 0,
            });
        }
        self.observe(outlook, now_ms);
        self.holder = outlook.master.cloned().or(self.holder.take());
    }

    fn begin(&mut self, outlook: Outlook<'_>, now_ms: u64) {
        let text = match &self.master {
            None => AT_START.to_owned(),
            Some(master) if outlook.is_leading && master == outlook.own => without_quorum(master),
            Some(master) => format!("another node lost contact with the master {master}"),
        };
        let cause = self.cause.take().filter(|_| self.master.is_some());
        self.is_cause_assumed = cause.is_none();
        let (text, unnoticed_ms) = cause.map_or((text, 0), |one| (one.text, one.unnoticed_ms));
        self.pending = Some(wire::Election {
            started_ms: now_ms.saturating_sub(unnoticed_ms),
            cause: text,
            ..Default::default()
        });
    }

    /// The number of elections that ended since the process started.
    pub(super) fn completed(&self) -> u64 {
        self.completed
    }

    /// Newest first, beginning with the one in progress.
    pub(crate) fn list(&self, now_ms: u64) -> Vec<wire::Election> {
        let pending = self.pending.iter().map(|one| wire::Election {
            epoch: self.settled_epoch.unwrap_or_default() + 1,
            duration_ms: now_ms.saturating_sub(one.started_ms),
            ..one.clone()
        });
        pending.chain(self.recent.iter().cloned()).collect()
    }

    /// Adds the master's list to a replica's. The winner of an election knows its cause best, unless it had just started.
    pub(crate) fn merge(own: &mut Vec<wire::Election>, masters: Vec<wire::Election>) {
        for election in masters {
            match own.iter_mut().find(|one| one.epoch == election.epoch) {
                Some(known) if election.cause == AT_START && !known.master.is_empty() => {}
                Some(known) => *known = election,
                None => own.push(election),
            }
        }
        own.sort_by_key(|one| std::cmp::Reverse(one.epoch));
        own.truncate(RECENT_MAX);
    }
}

fn without_quorum(master: &NodeId) -> String {
    format!("the master {master} lost contact with a quorum of nodes")
}

fn explain(master: &NodeId, kind: CauseKind) -> Option<Cause> {
    let mut unnoticed_ms = 0;
    let text = match kind {
        CauseKind::ConnectionLost => {
            format!("the master {master} stopped, or the connection to it broke")
        }
        CauseKind::Silence { ms } => {
            unnoticed_ms = ms;
            format!("the master {master} stopped responding")
        }
        CauseKind::Handover => format!("{master} handed over the master role"),
        CauseKind::NoQuorum => without_quorum(master),
        CauseKind::Stalled => {
            format!("the disk or the store of the master {master} stopped responding")
        }
        _ => return None,
    };
    Some(Cause {
        master: master.clone(),
        text,
        unnoticed_ms,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_takeover_of_a_lock_is_recorded_with_the_previous_master() {
        let mut elections = Elections::default();
        let (own, other) = (NodeId::new("a"), NodeId::new("b"));
        for (master, epoch, now_ms) in [(Some(&other), 4, 0), (None, 0, 100), (Some(&own), 5, 130)]
        {
            let outlook = Outlook {
                own: &own,
                master,
                epoch: master.map(|_| epoch),
                is_leading: false,
            };
            elections.observe_lock(outlook, now_ms);
            elections.interrupt();
        }
        let [takeover] = &elections.list(200)[..] else {
            panic!("joining a master is no takeover");
        };
        assert_eq!(takeover.cause, "the master b stopped or lost the lock");
        assert_eq!(
            (&*takeover.master, takeover.epoch, takeover.duration_ms),
            ("a", 5, 30)
        );
    }

    /// Node `a` sees this master, or none if the name is empty.
    fn see(elections: &mut Elections, master: &str, epoch: u64, now_ms: u64) {
        let node = NodeId::new(master);
        let outlook = Outlook {
            own: &NodeId::new("a"),
            master: (!master.is_empty()).then_some(&node),
            epoch: Some(epoch),
            is_leading: master == "a",
        };
        elections.observe(outlook, now_ms);
    }

    fn replica_of_b() -> Elections {
        let mut elections = Elections::default();
        see(&mut elections, "", 4, 0);
        see(&mut elections, "b", 4, 10);
        elections
    }

    #[test]
    fn joining_a_master_or_reconnecting_to_it_is_no_election() {
        let mut elections = replica_of_b();
        elections.note(&NodeId::new("b"), CauseKind::ConnectionLost);
        see(&mut elections, "", 4, 1_000);
        assert_eq!(elections.list(1_200)[0].duration_ms, 200);
        see(&mut elections, "b", 4, 1_300);
        assert_eq!((elections.list(2_000), elections.completed()), (vec![], 0));
    }

    #[test]
    fn an_election_keeps_its_first_cause_and_counts_the_silence_before_it() {
        let mut elections = replica_of_b();
        elections.note(&NodeId::new("b"), CauseKind::Silence { ms: 800 });
        see(&mut elections, "", 4, 1_000);
        elections.note(&NodeId::new("c"), CauseKind::ConnectionLost);
        see(&mut elections, "", 5, 1_100);
        elections.interrupt();
        see(&mut elections, "c", 6, 1_500);
        let expected = wire::Election {
            epoch: 6,
            master: "c".to_owned(),
            started_ms: 200,
            duration_ms: 1_300,
            cause: "the master b stopped responding".to_owned(),
        };
        assert_eq!(elections.list(9_000), [expected]);
    }

    #[test]
    fn a_note_that_arrives_after_the_election_began_still_gives_its_cause() {
        let recorded = |note| {
            let mut elections = replica_of_b();
            see(&mut elections, "", 4, 1_000);
            elections.note(&NodeId::new("c"), CauseKind::ConnectionLost);
            elections.note(&NodeId::new("b"), note);
            elections.note(&NodeId::new("b"), CauseKind::ConnectionLost);
            see(&mut elections, "a", 5, 1_100);
            let election = elections.list(2_000).remove(0);
            (election.cause, election.duration_ms)
        };
        assert_eq!(
            recorded(CauseKind::Handover),
            ("b handed over the master role".to_owned(), 100)
        );
        assert_eq!(
            recorded(CauseKind::Silence { ms: 800 }),
            ("the master b stopped responding".to_owned(), 900)
        );
    }

    #[test]
    fn the_list_is_bounded_and_the_count_is_not() {
        let mut elections = replica_of_b();
        for epoch in 5..55 {
            see(&mut elections, "c", epoch, epoch * 100);
        }
        assert_eq!(elections.list(9_000).len(), RECENT_MAX);
        assert_eq!(
            (elections.list(0)[0].epoch, elections.completed()),
            (54, 50)
        );
    }

    #[test]
    fn the_masters_record_wins_unless_it_had_just_started() {
        let election = |epoch, cause: &str| wire::Election {
            epoch,
            master: "b".to_owned(),
            cause: cause.to_owned(),
            ..Default::default()
        };
        let mut own = vec![election(3, "guess"), election(2, "seen")];
        let masters = vec![
            election(3, "fact"),
            election(2, AT_START),
            election(1, "old"),
        ];
        Elections::merge(&mut own, masters);
        let causes: Vec<_> = own.iter().map(|one| one.cause.as_str()).collect();
        assert_eq!(causes, ["fact", "seen", "old"]);
    }
}
