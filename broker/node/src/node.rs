//! The loop's body: events in, effects out, nothing else.

mod admin;
mod deferred;
mod definitions;
mod disk;
mod format;
mod handover;
mod patience;
mod reconfigure;
mod recount;
mod restore;
mod site;
#[cfg(test)]
mod tests;

use std::collections::VecDeque;

use bytes::Bytes;
use replicamq_core::admin::StoredDefinitions;
use replicamq_core::{BootError, Broker, Command, ConnectionId, LoadRequest};
use replicamq_quorum::{Epoch, Message, NodeId, Quorum, Recovered, Role, Sequence, TransferError};

pub use self::handover::{DRAIN_MS, Drained};
use self::patience::Patience;
pub use self::site::SITE_READER;
use self::site::{Drain, SiteHost};
use crate::boot::{Boot, Step};
use crate::event::{Effect, Event, Now};

/// The broker's own part of a load's token; the mastership's number is above it.
const TOKEN_BITS: u32 = 40;

/// A batch of this size is not let grow any further.
const BATCH_BYTES_MAX: usize = 1 << 20;

/// So much is not kept back until what was before it is committed: the disks can use the time.
const GATHERED_BYTES_MAX: usize = 64 << 10;

/// Nor is less for longer than this, once our own disk has what was before it: the other nodes may be far away.
const GATHERING_MS: u64 = 2;

/// What a node is made of.
#[derive(Debug, Clone)]
pub struct Config {
    /// The replicated log's part.
    pub quorum: replicamq_quorum::Config,
    /// The broker's bounds.
    pub limits: replicamq_core::Limits,
}

/// What stands between this node and its clients.
#[derive(Debug)]
enum Service {
    /// Not master, or the site does not serve: no clients.
    Closed,
    /// Master; the store is checked, and repaired if it was salvaged.
    Recounting(Box<recount::Recounting>),
    /// Master; the broker is being built.
    Booting { epoch: Epoch, boot: Box<Boot> },
    /// Master, with clients.
    Open(Box<Open>),
}

#[derive(Debug)]
struct Open {
    broker: Broker,
    /// When a batch was last taken.
    sealed_ms: u64,
    patience: Patience,
    /// What came while the lease was not held: nothing is answered or
    /// dispatched before it is held again. Few commands are among it: none are
    /// taken from their queue while [`Node::accepts_commands`] says no.
    deferred: VecDeque<Deferred>,
    drain: Option<Drain>,
    /// The broker's reads that wait for their turn, and the number of those at the store.
    reads: VecDeque<LoadRequest>,
    reading: usize,
}

#[derive(Debug)]
enum Deferred {
    Command(ConnectionId, Box<Command>),
    Committed(Sequence),
    Loaded(Page),
    Reconfigure,
}

/// The answer to a read of the store.
#[derive(Debug)]
struct Page {
    token: u64,
    pairs: Vec<(Bytes, Bytes)>,
    more: bool,
}

/// One node of the cluster.
#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "each is an independent fact")]
pub struct Node {
    config: Config,
    quorum: Quorum,
    service: Service,
    site: SiteHost,
    handover: Option<handover::Handover>,
    drained: Option<Drained>,
    /// A drain for a stop has ended, so dispatching never resumes.
    is_stopping: bool,
    /// Other brokers compete for the lock of this store.
    has_standbys: bool,
    /// Counts masterships and brokers, to tell their loads apart.
    boots: u64,
    /// Reads that the store has yet to answer.
    loads: usize,
    formats: format::MemberFormats,
    /// See [`Node::enforce_definitions`].
    enforced: Option<StoredDefinitions>,
    /// See [`Node::set_disk_shortage`].
    disk_shortage: Option<replicamq_core::DiskShortage>,
    /// See [`Node::set_disk_low`].
    is_disk_low: bool,
    /// See [`Node::set_salvage_id`].
    salvage_id: Option<Vec<u8>>,
    /// The last recount has found the marker of a restore, and this node has not deleted it since.
    awaits_copies: bool,
    quorum_effects: Vec<replicamq_quorum::Effect>,
    broker_effects: Vec<replicamq_core::Effect>,
}

impl Node {
    /// A node as it starts.
    #[must_use]
    pub fn new(config: Config, recovered: &Recovered, now: Now) -> Self {
        Self {
            quorum: Quorum::new(config.quorum.clone(), recovered, now.monotonic_ms),
            config,
            service: Service::Closed,
            site: SiteHost::default(),
            handover: None,
            drained: None,
            is_stopping: false,
            has_standbys: false,
            boots: 0,
            loads: 0,
            formats: format::MemberFormats::default(),
            enforced: Some(StoredDefinitions::default()),
            disk_shortage: None,
            is_disk_low: false,
            salvage_id: None,
            awaits_copies: false,
            quorum_effects: Vec::new(),
            broker_effects: Vec::new(),
        }
    }

    /// Takes one event. Call [`Node::seal`] after the last of a turn.
    pub fn step(&mut self, event: Event, now: Now, effects: &mut Vec<Effect>) {
        match event {
            Event::Site(event) => self.site_event(event, effects),
            Event::Quorum(replicamq_quorum::Event::LogRead { to, after, entries })
                if to.as_str() == SITE_READER =>
            {
                self.site_log_read(after, entries);
            }
            Event::Quorum(event) => {
                let tick = matches!(event, replicamq_quorum::Event::Tick);
                forget_stream(&event, effects);
                self.quorum
                    .step(event, now.monotonic_ms, &mut self.quorum_effects);
                self.quorum_moved(now, effects);
                if tick && let Some(successor) = self.quorum.successor_for_removal() {
                    drop(self.drain_and_transfer(Some(&successor), DRAIN_MS, now, effects));
                }
                if tick && let Some(better) = self.quorum.better_copy() {
                    // Who refuses now is asked again later.
                    drop(self.transfer(Some(&better), now, effects));
                }
                if tick {
                    self.yield_if_slow(now, effects);
                    self.continue_handover(now, effects);
                    self.tick_site(now, effects);
                }
                if tick && self.may_serve(now) && !self.is_draining() {
                    self.with_broker(|broker, out| broker.tick(now.unix_ms, out));
                }
            }
            Event::Command {
                connection,
                command,
            } => {
                self.commanded(connection, command, now);
                self.propose_if_large(now, effects);
            }
            Event::Loaded { token, pairs, more } => {
                self.loaded(Page { token, pairs, more }, now, effects);
                self.propose_if_large(now, effects);
            }
        }
        self.continue_recount(now, effects);
        self.catch_up(now);
        self.pass_on(effects);
        self.drive_site(now, effects);
    }

    /// Ends a turn: everything that the broker wants stored becomes one entry,
    /// unless nobody waits for it and it is young and small.
    pub fn seal(&mut self, now: Now, effects: &mut Vec<Effect>) {
        self.announce_service(now, effects);
        self.continue_deferred(now, effects);
        if self.is_committing() {
            self.with_broker(Broker::continue_commit);
            self.pass_on(effects);
        }
        if !self.is_committing() {
            self.seal_batch(now, effects);
        }
        self.drive_site(now, effects);
        self.quorum
            .send_deferred(now.monotonic_ms, &mut self.quorum_effects);
        effects.extend(self.quorum_effects.drain(..).map(Effect::Quorum));
    }

    /// A large commit takes a step in each turn. Commands and its batch wait until it is complete.
    #[must_use]
    pub fn is_committing(&self) -> bool {
        matches!(&self.service, Service::Open(open) if open.broker.is_committing())
    }

    fn seal_batch(&mut self, now: Now, effects: &mut Vec<Effect>) {
        let leaving = self.quorum.is_leaving();
        let Service::Open(open) = &mut self.service else {
            return;
        };
        if leaving {
            return;
        }
        if now.monotonic_ms < open.patience.until_ms(&open.broker) {
            return;
        }
        let gathers_until_ms = self.gathers_until_ms();
        if gathers_until_ms.is_some_and(|until_ms| now.monotonic_ms < until_ms) {
            return;
        }
        self.propose(now, effects);
    }

    /// How many answers wait for something to be committed.
    #[must_use]
    pub fn answers_owed(&self) -> usize {
        match &self.service {
            Service::Open(open) => open.broker.owes(),
            Service::Closed | Service::Recounting(_) | Service::Booting { .. } => 0,
        }
    }

    /// Whether what is to be stored is worth an entry of its own, whatever else may come.
    #[must_use]
    pub fn has_large_batch(&self) -> bool {
        matches!(&self.service, Service::Open(open) if open.broker.batch_bytes() >= GATHERED_BYTES_MAX)
    }

    /// While the entry before is not committed, what comes goes into the next one: fewer entries cost less, and
    /// no disk could sync it any sooner than that one.
    fn gathers_until_ms(&self) -> Option<u64> {
        let Service::Open(open) = &self.service else {
            return None;
        };
        if self.has_large_batch() {
            None
        } else if !self.quorum.is_synced() {
            Some(u64::MAX)
        } else {
            self.has_uncommitted()
                .then(|| open.sealed_ms + GATHERING_MS)
        }
    }

    /// When [`Node::seal`] has something to do even if nothing happens until then.
    #[must_use]
    pub fn seal_due_ms(&self) -> Option<u64> {
        let due = [self.batch_due_ms(), self.quorum.deferred_due_ms()];
        due.into_iter().flatten().min()
    }

    fn batch_due_ms(&self) -> Option<u64> {
        let Service::Open(open) = &self.service else {
            return None;
        };
        if open.broker.is_committing() {
            return Some(0);
        }
        if !open.broker.has_batch() || self.quorum.is_leaving() || open.drain.is_some() {
            return None;
        }
        let patient_ms = open.patience.until_ms(&open.broker).max(open.sealed_ms);
        let due_ms = patient_ms.max(self.gathers_until_ms().unwrap_or_default());
        (due_ms < u64::MAX).then_some(due_ms)
    }

    /// Stores what is left, and begins to hand the mastership over; to whom. No commands are
    /// taken meanwhile.
    pub fn transfer(
        &mut self,
        to: Option<&NodeId>,
        now: Now,
        effects: &mut Vec<Effect>,
    ) -> Result<NodeId, TransferError> {
        if !self.quorum.is_leaving() {
            self.propose(now, effects);
        }
        let begun = self.quorum.transfer(to, &mut self.quorum_effects);
        self.quorum_moved(now, effects);
        self.pass_on(effects);
        begun
    }

    /// Whether a master has proposed what is not committed yet.
    #[must_use]
    pub fn has_uncommitted(&self) -> bool {
        let (last, _, committed, _) = self.quorum.positions();
        matches!(self.quorum.role(), Role::Master { .. }) && committed < last.sequence
    }

    fn propose_if_large(&mut self, now: Now, effects: &mut Vec<Effect>) {
        let is_large = matches!(&self.service, Service::Open(open) if open.broker.batch_bytes() >= BATCH_BYTES_MAX);
        if is_large && !self.quorum.is_leaving() && !self.is_committing() {
            self.propose(now, effects);
        }
    }

    fn propose(&mut self, now: Now, effects: &mut Vec<Effect>) {
        let Service::Open(open) = &mut self.service else {
            return;
        };
        if open.drain.is_some_and(|stage| stage != Drain::Requested) {
            return;
        }
        open.sealed_ms = now.monotonic_ms;
        open.patience.note_proposal(now.monotonic_ms);
        let Some(batch) = open.broker.take_batch() else {
            return;
        };
        let sequence = self
            .quorum
            .propose(batch, &mut self.quorum_effects)
            .expect("a broker is open only while its node is master");
        open.broker.sealed(sequence.0);
        self.quorum_moved(now, effects);
        self.pass_on(effects);
    }

    /// Whether commands may come now. While not, they wait in their queue, and
    /// their senders feel it.
    #[must_use]
    pub fn accepts_commands(&self, now: Now) -> bool {
        matches!(&self.service, Service::Open(open) if open.drain.is_none() && !open.broker.is_committing())
            && self.quorum.accepts()
            && self.quorum.lease_held(now.monotonic_ms)
    }

    /// See [`Quorum::limit_lease`].
    pub fn limit_lease(&mut self, ends_ms: u64) {
        self.has_standbys = true;
        self.quorum.limit_lease(ends_ms);
    }

    /// The replicated log's part, to be looked at.
    #[must_use]
    pub fn quorum(&self) -> &Quorum {
        &self.quorum
    }

    fn may_serve(&self, now: Now) -> bool {
        self.quorum.lease_held(now.monotonic_ms)
    }

    fn with_broker(&mut self, act: impl FnOnce(&mut Broker, &mut Vec<replicamq_core::Effect>)) {
        if let Service::Open(open) = &mut self.service {
            act(&mut open.broker, &mut self.broker_effects);
        }
    }

    /// Takes the quorum's effects: those that concern the broker are heard here.
    fn quorum_moved(&mut self, now: Now, effects: &mut Vec<Effect>) {
        let mut moved = std::mem::take(&mut self.quorum_effects);
        for effect in moved.drain(..) {
            if let replicamq_quorum::Effect::Committed { sequence } = &effect
                && let Service::Open(open) = &mut self.service
            {
                open.patience.note_commit(now.monotonic_ms);
                open.deferred.push_back(Deferred::Committed(*sequence));
            }
            self.observe_log(&effect);
            let role = match &effect {
                replicamq_quorum::Effect::Role(role) => Some(role.clone()),
                _ => None,
            };
            effects.push(Effect::Quorum(effect));
            if let Some(role) = role {
                self.role_changed(&role, now, effects);
            }
        }
        self.quorum_effects = moved;
        self.catch_up(now);
    }

    fn role_changed(&mut self, role: &Role, now: Now, effects: &mut Vec<Effect>) {
        let epoch = match role {
            Role::Master { epoch } => Some(*epoch),
            Role::Electing
            | Role::Candidate { .. }
            | Role::Replica { .. }
            | Role::Rising { .. } => None,
        };
        self.close_broker(effects);
        self.end_site(effects);
        if let Some(epoch) = epoch {
            self.boots += 1;
            self.begin_site(epoch, now);
        }
    }

    fn close_broker(&mut self, effects: &mut Vec<Effect>) {
        if !matches!(self.service, Service::Closed) {
            let unfinished = self.broker().map(Broker::unfinished).unwrap_or_default();
            self.service = Service::Closed;
            if self.handover.take().is_some() {
                self.drained = Some(Drained {
                    duration_ms: 0,
                    unfinished,
                });
            }
            self.broker_effects.clear();
            effects.push(Effect::Retire);
        }
    }

    fn boot_step(&mut self, step: Result<Step, BootError>, effects: &mut Vec<Effect>) {
        let step = match (step, self.awaits_definitions(), &mut self.service) {
            (Ok(Step::Done), true, _) => return,
            (Ok(Step::Done), _, Service::Booting { boot, .. }) => {
                boot.build(self.site.broker_epoch(), &self.config.limits)
            }
            (step, ..) => step,
        };
        let built = match step {
            Ok(Step::Read(request)) => {
                self.flush(effects);
                effects.push(self.load(request));
                return;
            }
            Ok(Step::Done) => match std::mem::replace(&mut self.service, Service::Closed) {
                Service::Booting { epoch, boot } => boot
                    .finish(self.site.broker_epoch())
                    .map(|broker| (epoch, broker)),
                Service::Closed | Service::Recounting(_) | Service::Open(_) => {
                    unreachable!("only a boot is done")
                }
            },
            Err(error) => Err(error),
        };
        match built {
            Ok((epoch, mut broker)) => {
                if self.quorum.size() > 1 || self.has_standbys || self.site().is_some() {
                    broker.spread_backlogs();
                }
                if self.site().is_some_and(|site| site.record().is_some()) {
                    broker.stamp_writes();
                }
                self.service = Service::Open(Box::new(Open {
                    broker,
                    sealed_ms: 0,
                    patience: Patience::default(),
                    deferred: VecDeque::new(),
                    drain: None,
                    reads: VecDeque::new(),
                    reading: 0,
                }));
                self.apply_cluster_format();
                self.set_disk_shortage(self.disk_shortage);
                self.set_disk_low(self.is_disk_low);
                effects.push(Effect::Serve { epoch });
            }
            Err(error) => effects.push(Effect::Unreadable {
                reason: error.to_string(),
            }),
        }
    }

    fn loaded(&mut self, page: Page, now: Now, effects: &mut Vec<Effect>) {
        self.loads = self.loads.saturating_sub(1);
        self.quorum.store_owes(self.loads);
        let page = self.site_loaded(page, effects);
        let Some(mut page) = page.filter(|page| page.token >> TOKEN_BITS == self.boots) else {
            return;
        };
        page.token &= (1 << TOKEN_BITS) - 1;
        match &mut self.service {
            Service::Closed => {}
            Service::Recounting(state) => state.loaded(page, effects),
            Service::Booting { boot, .. } => {
                let step = boot.loaded(page.pairs, page.more);
                self.boot_step(step, effects);
            }
            Service::Open(open) => {
                open.reading -= 1;
                open.deferred.push_back(Deferred::Loaded(page));
                self.begin_reads(effects);
                self.catch_up(now);
            }
        }
    }

    /// The process may have stood still since it was asked whether commands may come: a
    /// command that outlived the lease waits, in its place, or goes with its connection.
    fn commanded(&mut self, connection: ConnectionId, command: Command, now: Now) {
        let held = self.may_serve(now);
        self.catch_up(now);
        let Service::Open(open) = &mut self.service else {
            return;
        };
        open.patience.note_command(&command, now.monotonic_ms);
        if held {
            let out = &mut self.broker_effects;
            open.broker.step(connection, command, now.unix_ms, out);
        } else {
            let command = Box::new(command);
            open.deferred
                .push_back(Deferred::Command(connection, command));
        }
    }

    /// Tells the broker what happened, as long as the lease is held.
    fn catch_up(&mut self, now: Now) {
        let held = self.may_serve(now);
        let Service::Open(open) = &mut self.service else {
            return;
        };
        while held && let Some(deferred) = open.deferred.pop_front() {
            let out = &mut self.broker_effects;
            match deferred {
                Deferred::Command(connection, command) => {
                    open.broker.step(connection, *command, now.unix_ms, out);
                }
                Deferred::Reconfigure => {
                    let limits = &self.config.limits;
                    open.broker.set_quotas(&limits.quotas);
                    let (policies, rules) = (limits.policies.clone(), limits.permissions.clone());
                    open.broker.reconfigure(policies, rules, now.unix_ms, out);
                }
                Deferred::Committed(sequence) => {
                    open.broker.committed(sequence.0, now.unix_ms, out);
                }
                Deferred::Loaded(Page { token, pairs, more }) => {
                    open.broker.loaded(token, pairs, more, now.unix_ms, out);
                }
            }
        }
    }

    fn pass_on(&mut self, effects: &mut Vec<Effect>) {
        let mut passed = std::mem::take(&mut self.broker_effects);
        for effect in passed.drain(..) {
            match (effect, &mut self.service) {
                (replicamq_core::Effect::Load(request), Service::Open(open)) => {
                    open.reads.push_back(request);
                    self.begin_reads(effects);
                }
                (effect, _) => effects.push(Effect::Client(effect)),
            }
        }
        self.broker_effects = passed;
    }
}

/// A turn may see a stream end and the next one begin. What was meant for the old one must not go
/// on the new one: the replica may have lost its store meanwhile.
fn forget_stream(event: &replicamq_quorum::Event, effects: &mut Vec<Effect>) {
    use replicamq_quorum::{Effect::Send, Event::Received, Event::Unlinked};
    let (Unlinked { node: other }
    | Received {
        from: other,
        message: Message::Hello(_),
    }) = event
    else {
        return;
    };
    effects.retain(|effect| match effect {
        Effect::Quorum(Send { to, message }) => to != other || !message.is_streamed(),
        _ => true,
    });
}
