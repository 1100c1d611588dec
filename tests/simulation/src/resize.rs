//! An operator who adds and removes nodes, with a crash set for one step of most changes.

use std::collections::BTreeSet;

use replicamq_quorum::{Epoch, NodeId, Resizing, VoterSet, majority};

use crate::disk::{Disk, Filled};
use crate::node::Node;
use crate::world::{Happening, Phase, World};

/// The machines of a run that resizes its cluster.
pub(crate) const MACHINES: usize = 6;

/// The operator looks at the cluster this often.
const LOOK_US: (u64, u64) = (20_000, 500_000);

/// Requests that are accompanied by a crash, in a million.
const CRASH_PPM: u32 = 700_000;

/// Counts of what a run has reached.
#[derive(Debug, Clone, Copy, Default)]
pub struct ResizeFigures {
    /// Published additions.
    pub added: u64,
    /// Published removals.
    pub removed: u64,
    /// Requests to remove the master.
    pub masters_removed: u64,
    /// Requests that the operator withdrew.
    pub cancelled: u64,
    /// Crashes by the step of the change, in the order of [`crate::faults::RESIZE_STEPS`].
    pub crashes: [u64; crate::faults::RESIZE_STEPS.len()],
}

impl std::ops::AddAssign for ResizeFigures {
    fn add_assign(&mut self, other: Self) {
        self.added += other.added;
        self.removed += other.removed;
        self.masters_removed += other.masters_removed;
        self.cancelled += other.cancelled;
        for (sum, count) in self.crashes.iter_mut().zip(other.crashes) {
            *sum += count;
        }
    }
}

impl World {
    /// Starts nodes that were refused, as a service manager would, and makes the next request.
    pub(crate) fn resize_round(&mut self) {
        let at = self.random.between(LOOK_US);
        self.after(at, Happening::Resize);
        self.checkers.selected_voters(&self.nodes);
        for node in 0..self.nodes.len() {
            if self.nodes[node].is_out() && self.is_listed_anywhere(node) {
                self.nodes[node].place = true;
                self.start(node);
            }
        }
        let record = self.keeper.resizing.clone();
        let Some(record) = record.or_else(|| self.original_members()) else {
            return;
        };
        if self.phase != Phase::Faulty {
            return self.readmit(record);
        }
        let record = match (&record.add, &record.remove) {
            (None, None) => self.draw_request(&record),
            (Some(_), None) if self.random.chance(50_000) => {
                self.figures.resizes.cancelled += 1;
                let remove = record.add.clone();
                Some(Resizing {
                    add: None,
                    remove,
                    ..record
                })
            }
            (_, Some(_)) if self.random.chance(50_000) => {
                self.figures.resizes.cancelled += 1;
                let add = record.remove.clone();
                Some(Resizing {
                    add,
                    remove: None,
                    ..record
                })
            }
            _ => None,
        };
        if let Some(record) = record {
            self.request(record);
            if self.random.chance(CRASH_PPM) {
                self.set_resize_ambush();
            }
        }
    }

    /// The command refuses the first change unless every member is registered and running.
    fn original_members(&self) -> Option<Resizing> {
        let registered = self.keeper.registered();
        let is_complete = registered.len() == self.plan.replicas
            && registered.iter().all(|node| self.has_session(*node));
        let names = registered.iter().map(|node| self.nodes[*node].name.clone());
        is_complete.then(|| Resizing::unpublished(names.collect()))
    }

    fn draw_request(&mut self, record: &Resizing) -> Option<Resizing> {
        let voters = &record.voters.nodes;
        let is_free =
            |node: &usize| self.nodes[*node].process.is_none() && !self.is_listed_anywhere(*node);
        let free: Vec<usize> = (0..MACHINES).filter(is_free).collect();
        let members: Vec<usize> = voters.iter().map(|node| self.index(node)).collect();
        let (adds, removes) = self.random.pick(&[
            (true, false),
            (true, false),
            (true, false),
            (false, true),
            (false, true),
            (true, true),
        ]);
        let add = (adds && !free.is_empty()).then(|| self.random.pick(&free));
        let remove = (removes && members.len() > 1).then(|| self.random.pick(&members));
        let name = |node: usize| self.nodes[node].name.clone();
        let wanted = Resizing {
            add: add.map(name),
            remove: remove.map(name),
            ..record.clone()
        };
        let mut steps = steps(&wanted).into_iter();
        if wanted == *record || !steps.all(|set| self.has_intact_quorum(&set, None, add)) {
            return None;
        }
        self.figures.resizes.masters_removed +=
            u64::from(remove.is_some() && remove == self.master());
        if let Some(node) = add {
            self.prepare_machine(node);
        }
        Some(wanted)
    }

    /// Usually the directory is empty. Otherwise it is the one that the node had when it was removed.
    fn prepare_machine(&mut self, node: usize) {
        let (store_id, seed) = (self.name(), self.random.number());
        if self.random.chance(700_000) {
            self.nodes[node].disk = Disk::new(store_id, seed, self.plan.setup());
            self.checkers.wiped(node);
        }
        let noted = self.nodes[node].disk.set_filled(Filled::No);
        self.done(node, noted);
        self.nodes[node].disk.lost = true;
        self.nodes[node].has_caught_up = false;
    }

    /// After ZooKeeper was restored from a backup, a node that the next election needs may have to be added again.
    fn readmit(&mut self, record: Resizing) {
        let is_refused = |node: &usize| {
            let name = &self.nodes[*node].name;
            let mut logs = self.nodes.iter().filter_map(Node::voters);
            !record.includes(name)
                && logs.any(|set| set.position > record.voters.position && set.nodes.contains(name))
        };
        let refused = (0..self.nodes.len()).find(is_refused);
        let is_idle = record.add.is_none() && record.remove.is_none();
        if let Some(node) = refused.filter(|_| is_idle && self.master().is_none()) {
            let add = Some(self.nodes[node].name.clone());
            self.request(Resizing { add, ..record });
        }
    }

    fn request(&mut self, record: Resizing) {
        self.trace
            .line(self.now_us, || format!("the operator requests {record:?}"));
        self.silent = false;
        let is_new = |name: &&NodeId| !record.voters.nodes.contains(*name);
        if let Some(name) = record.add.as_ref().filter(is_new) {
            let node = self.index(name);
            self.keeper.reserve(node);
            self.nodes[node].place = true;
            let at = self.random.between((1_000, 300_000));
            self.after(at, Happening::Start { node });
        }
        self.keeper.resizing = Some(record);
        self.keeper_changed();
    }

    /// The first node to append a set is its master.
    pub(crate) fn appends_voters(&mut self, node: usize, set: VoterSet) {
        if self.proposed_voters.insert(set.position) {
            self.checkers.proposes(&self.nodes, node, &set);
        }
        self.nodes[node].process_mut().voter_sets.push(set);
    }

    /// A master's write reaches ZooKeeper, even if its writer is dead by now.
    pub(crate) fn publish(&mut self, node: usize, epoch: Epoch, voters: &VoterSet) {
        if !self.keeper.reaches(node)
            || !self.has_session(node)
            || self.keeper.epoch().epoch > epoch
        {
            return;
        }
        let before = self.keeper.resizing.take();
        let before = before.unwrap_or_else(|| Resizing::unpublished(voters.nodes.clone()));
        let sizes = (before.voters.nodes.len(), voters.nodes.len());
        self.figures.resizes.added += u64::from(sizes.0 < sizes.1);
        self.figures.resizes.removed += u64::from(sizes.0 > sizes.1);
        let record = before.after(voters, epoch);
        self.trace
            .line(self.now_us, || format!("published {record:?}"));
        for other in self.keeper.registered() {
            if !record.includes(&self.nodes[other].name) {
                self.keeper.unregister(other);
            }
        }
        self.keeper.resizing = Some(record);
        self.keeper_changed();
    }

    /// Whether ZooKeeper lets a node without a registration have one. Like the server, the node first restores a
    /// record that ZooKeeper has lost.
    pub(crate) fn is_admitted(&mut self, node: usize) -> bool {
        let own = self.nodes[node].voters();
        if let (None, Some(own)) = (&self.keeper.resizing, &own) {
            self.keeper.resizing = Some(Resizing::unpublished(own.nodes.clone()));
        }
        let registered = self.keeper.registered();
        registered.contains(&node)
            || match &self.keeper.resizing {
                Some(record) => record.admits(&self.nodes[node].name, own.as_ref()),
                None => registered.len() < self.plan.replicas && node < self.plan.replicas,
            }
    }

    /// Every set that applies on some node or may yet do so.
    pub(crate) fn possible_sets(&self) -> Vec<BTreeSet<NodeId>> {
        let mut sets = self.keeper.resizing.as_ref().map(steps).unwrap_or_default();
        let committed = self.checkers.committed_voters();
        let original = self.nodes.iter().take(self.plan.replicas);
        sets.push(committed.map_or_else(
            || original.map(|node| node.name.clone()).collect(),
            |set| set.nodes.clone(),
        ));
        let logged = self.nodes.iter().filter_map(Node::voters);
        let later = logged.filter(|set| committed.is_none_or(|old| set.position > old.position));
        sets.extend(later.map(|set| set.nodes));
        sets
    }

    fn is_listed_anywhere(&self, node: usize) -> bool {
        let name = &self.nodes[node].name;
        self.possible_sets().iter().any(|set| set.contains(name))
    }

    /// Whether a majority of `set` has an intact store, without `lost` and with `added`.
    pub(crate) fn has_intact_quorum(
        &self,
        set: &BTreeSet<NodeId>,
        lost: Option<usize>,
        added: Option<usize>,
    ) -> bool {
        let nodes = set.iter().map(|name| self.index(name));
        let intact = nodes.filter(|node| {
            Some(*node) == added || (Some(*node) != lost && self.nodes[*node].disk.is_whole())
        });
        intact.count() >= majority(set.len())
    }

    /// Whether every request is carried out, and ZooKeeper agrees with the log.
    pub(crate) fn is_resize_complete(&self) -> bool {
        let record = self.keeper.resizing.as_ref();
        record.is_none_or(|record| {
            let is_current = Some(&record.voters) == self.checkers.committed_voters();
            is_current && record.add.is_none() && record.remove.is_none()
        })
    }
}

/// The sets that a request passes through.
fn steps(record: &Resizing) -> Vec<BTreeSet<NodeId>> {
    let mut smaller = record.voters.nodes.clone();
    smaller.retain(|node| Some(node) != record.remove.as_ref());
    let last = smaller.iter().chain(&record.add).cloned().collect();
    vec![record.voters.nodes.clone(), smaller, last]
}
