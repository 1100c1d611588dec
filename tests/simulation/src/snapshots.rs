//! The transfer of a snapshot: the master sends its files unread, and the replica verifies and installs them.

use replicamq_quorum::{Event, NodeId, Refill, Role};

use crate::disk::Checkpoint;
use crate::world::{Happening, World};

/// The pause before a replica asks again for a snapshot that it could not use.
const RETRY_US: (u64, u64) = (250_000, 1_000_000);
/// The time that a master needs to verify its store at full speed.
const VERIFY_US: (u64, u64) = (10_000, 500_000);

impl World {
    pub(crate) fn install(&mut self, node: usize, master: &NodeId) {
        self.request_snapshot(node, self.index(master), (500, 20_000));
    }

    fn request_snapshot(&mut self, node: usize, master: usize, pause_us: (u64, u64)) {
        let install = self.name();
        let process = self.nodes[node].process_mut();
        process.install = install;
        let life = process.life;
        let at = self.random.between(pause_us);
        self.after(
            at,
            Happening::InstallStarts {
                node,
                life,
                install,
                master,
            },
        );
    }

    /// The first chunk is asked for: the master makes a checkpoint of what it has applied.
    pub fn install_starts(&mut self, node: usize, life: u64, install: u64, master: usize) {
        if self.life(node) != Some(life) || self.nodes[node].process_mut().install != install {
            return;
        }
        let open = self.network.passes(node, master) && self.network.passes(master, node);
        let source = &self.nodes[master];
        let serves = source.process.as_ref().is_some_and(|process| {
            open && process.inbox.is_none()
                && matches!(
                    process.quorum().role(),
                    Role::Master { .. } | Role::Rising { .. }
                )
        });
        if !serves {
            self.install_failed(node, master);
            return;
        }
        if !source.disk.may_serve_snapshot() {
            self.request_snapshot(node, master, RETRY_US);
            return;
        }
        let Some(serves) = &source.process else {
            return;
        };
        let state = source.disk.store.state();
        let mut history = serves.given.history().clone();
        history.truncate(state.applied);
        let mut checkpoint = Checkpoint {
            state,
            pairs: source.disk.store.pairs().clone(),
            voter_sets: source.disk.store.voter_sets.clone(),
            last: serves.given.position(state.applied).unwrap_or_default(),
            history,
            is_corrupt: source.disk.store.scrub().is_err(),
        };
        if source.disk.lacks_store() {
            // The only store that it could open is an empty one.
            checkpoint = Checkpoint::default();
        }
        let from = (master, serves.life);
        let at = self.plan.install.draw(&mut self.random);
        self.set_refill_trap(from, at);
        let checkpoint = Box::new(checkpoint);
        self.after(
            at,
            Happening::InstallEnds {
                node,
                life,
                install,
                from,
                checkpoint,
            },
        );
    }

    /// The last chunk is here: it takes the place of the store, and the process starts again.
    pub fn install_ends(
        &mut self,
        (node, life, install): (usize, u64, u64),
        from: (usize, u64),
        checkpoint: &Checkpoint,
    ) {
        if self.life(node) != Some(life) || self.nodes[node].process_mut().install != install {
            return;
        }
        let (master, master_life) = from;
        let open = self.network.passes(node, master) && self.network.passes(master, node);
        if !open || self.life(master) != Some(master_life) || self.nodes[node].paused() {
            self.install_failed(node, master);
            return;
        }
        if checkpoint.is_corrupt {
            self.figures.repairs.rejected_snapshots += 1;
            let at = self.random.between(VERIFY_US);
            self.after(at, Happening::Scrub { node: master });
            self.request_snapshot(node, master, RETRY_US);
            return;
        }
        let quorum = self.nodes[node].process_mut().quorum();
        let (refill, whole) = (quorum.refill(checkpoint.last), quorum.has_intact_log());
        if refill == Refill::Again {
            if quorum.is_rotten() {
                self.meets_store_damage(node, "its log has passed the snapshot");
            }
            self.request_snapshot(node, master, RETRY_US);
            return;
        }
        if refill == Refill::Store && self.is_trimmed_unheard(node, checkpoint) {
            // `replace_store` looks at the closed log again, records the damage, and discards the snapshot.
            self.meets_store_damage(node, "its log was trimmed beyond the snapshot");
            return;
        }
        self.check_replacement(node, checkpoint, refill);
        self.figures.installs += 1;
        self.silent = false;
        let name = &self.nodes[node].name;
        self.trace.line(self.now_us, || {
            format!("{name} installs {:?}", checkpoint.state)
        });
        self.end_process(node, false);
        let machine = &mut self.nodes[node];
        let installed = if refill == Refill::Store {
            self.figures.repairs.stores_replaced += 1;
            machine.disk.refill(checkpoint, &mut self.random)
        } else {
            machine.disk.install(checkpoint, whole)
        };
        if self.done(node, installed).is_none() {
            return;
        }
        self.checkers.installed(&self.nodes[node]);
        self.spring(node, from);
        let at = self.random.between((1_000, 200_000));
        self.after(at, Happening::Start { node });
    }

    /// Whether the log no longer continues the snapshot, and the event that says so still waits for the node's turn.
    fn is_trimmed_unheard(&mut self, node: usize, checkpoint: &Checkpoint) -> bool {
        let mut waiting = self.nodes[node].process_mut().turn.iter().flatten();
        waiting.any(|event| {
            matches!(event, replicamq_node::Event::Quorum(Event::LogTrimmed { first })
                if *first > checkpoint.last.sequence.next())
        })
    }

    /// No snapshot may take away an intact store's data, or entries that a repairing node has acknowledged.
    fn check_replacement(&mut self, node: usize, checkpoint: &Checkpoint, refill: Refill) {
        let machine = &mut self.nodes[node];
        let is_following = !machine.process_mut().quorum().awaits_snapshot();
        let disk = &machine.disk;
        let is_older = disk.has_intact_store() && checkpoint.last.sequence < disk.store.flushed();
        let drops_entries = is_following && checkpoint.last < disk.written.log.last();
        if refill == Refill::StoreAndLog && (is_older || drops_entries) && !self.plan.may_part() {
            let text = format!("{} goes back to {}", machine.name, checkpoint.last);
            self.checkers.fail("snapshot", &text);
        }
    }

    /// The transfer broke off, and with it the stream, unless the replica still follows the log.
    fn install_failed(&mut self, node: usize, master: usize) {
        if !self.nodes[node].process_mut().quorum().awaits_snapshot() {
            self.request_snapshot(node, master, RETRY_US);
            return;
        }
        self.silent = false;
        self.nodes[node].process_mut().install = 0;
        let upstream = self.nodes[node].process_mut().upstream;
        if upstream.is_some_and(|(_, to)| to == master) {
            self.close_upstream(node);
            let master = self.nodes[master].name.clone();
            self.deliver(node, Event::Unlinked { node: master });
        }
    }
}
