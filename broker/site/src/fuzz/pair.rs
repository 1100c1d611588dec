//! Two single-node sites with stores in memory, whose commits, reads and messages are delivered one at a time.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use prost::Message as _;
use replicamq_core::KEYSPACE_FORMAT;
use replicamq_core::LoadRequest;
use replicamq_core::site::STAMP_KEY;
use replicamq_proto::store::v1::{Batch, Op, Put, op::Kind};
use replicamq_quorum::{Entry, EpochHistory, Position, Sequence};

use crate::{
    Config, Effect, Event, Limits, Local, Message, Now, Origin, Outcome, Refusal, Request, Role,
    Site, Start,
};

/// What survives a restart. Only committed entries do.
#[derive(Debug, Clone, Default)]
pub(crate) struct Disk {
    pub(crate) store: BTreeMap<Bytes, Bytes>,
    log: Vec<Entry>,
}

impl Disk {
    fn commit(&mut self, entry: Entry) {
        let batch = Batch::decode(entry.batch.clone()).expect("a site proposes valid batches");
        for op in batch.ops {
            match op.kind.expect("every operation has a kind") {
                Kind::Put(put) => drop(self.store.insert(put.key, put.value)),
                Kind::Delete(key) => drop(self.store.remove(&key)),
                Kind::DeleteRange(range) => self
                    .store
                    .retain(|key, _| *key < range.from || *key >= range.to),
            }
        }
        self.log.push(entry);
    }

    /// Short pages exercise the callers' paging.
    fn load(&self, request: &LoadRequest) -> Event {
        let range = self.store.range(request.from.clone()..);
        let mut range = range.take_while(|(key, _)| **key < request.to);
        let page = range.by_ref().take(request.pairs_max.min(2));
        Event::Loaded {
            token: request.token,
            pairs: page
                .map(|(key, value)| (key.clone(), value.clone()))
                .collect(),
            more: range.next().is_some(),
        }
    }
}

#[derive(Debug)]
enum Task {
    Commit(Entry),
    Deliver(Event),
}

#[derive(Debug, Default)]
pub(crate) struct Host {
    pub(crate) config: Option<Config>,
    pub(crate) wait_for_peer: Option<bool>,
    pub(crate) origin: Origin,
    pub(crate) local: Local,
    pub(crate) disk: Disk,
    pub(crate) site: Option<Site>,
    pub(crate) is_open: bool,
    pub(crate) unreadable: Option<String>,
    is_draining: bool,
    last: Position,
    tasks: VecDeque<Task>,
    inbox: VecDeque<Message>,
}

impl Host {
    fn append(&mut self, batch: Bytes, is_own: bool) -> Event {
        self.last.sequence = self.last.sequence.next();
        let entry = Entry {
            position: self.last,
            batch,
        };
        self.tasks.push_back(Task::Commit(entry.clone()));
        Event::Appended { entry, is_own }
    }

    /// The keys of the committed messages from [`Pair::produce`].
    pub(crate) fn messages(&self) -> Vec<&Bytes> {
        self.disk
            .store
            .keys()
            .filter(|key| key.starts_with(b"m"))
            .collect()
    }
}

#[derive(Debug, Default)]
pub(crate) struct Pair {
    pub(crate) hosts: [Host; 2],
    pub(crate) is_linked: bool,
    /// The epochs of all brokers, in the order in which they opened.
    pub(crate) epochs: Vec<u64>,
    pub(crate) answers: BTreeMap<u64, Result<Outcome, Refusal>>,
    elapsed_ms: u64,
    last_number: u64,
}

impl Pair {
    /// Site 0 is configured as the primary. Neither site is running.
    pub(crate) fn new() -> Self {
        let hosts =
            [("east", Role::Primary), ("west", Role::Standby)].map(|(name, initial_role)| Host {
                config: Some(Config {
                    name: name.to_owned(),
                    initial_role,
                    limits: Limits::default(),
                }),
                local: Local {
                    readable_format: KEYSPACE_FORMAT,
                    addresses: vec![format!("tcp://{name}")],
                    ..Local::default()
                },
                origin: Origin::RunningSite,
                ..Host::default()
            });
        Self {
            hosts,
            ..Self::default()
        }
    }

    /// Site 1 follows site 0, and both have three messages.
    pub(crate) fn attached() -> Self {
        let mut pair = Self::new();
        pair.restart(0);
        pair.restart(1);
        pair.run(100);
        (0..3).for_each(|_| pair.produce(0));
        pair.connect();
        pair
    }

    pub(crate) fn now(&self) -> Now {
        Now {
            monotonic_ms: self.elapsed_ms,
            unix_ms: 1_800_000_000_000 + self.elapsed_ms,
        }
    }

    fn number(&mut self) -> u64 {
        self.last_number += 1;
        self.last_number
    }

    /// Starts a new mastership, without a link.
    pub(crate) fn restart(&mut self, at: usize) {
        self.set_link(false);
        let (seed, now) = (self.number(), self.now());
        let host = &mut self.hosts[at];
        host.tasks.clear();
        host.is_open = false;
        host.last = Position::new(host.last.epoch.0 + 1, host.disk.log.len() as u64 + 1);
        host.disk.commit(Entry {
            position: host.last,
            batch: Bytes::new(),
        });
        let mut history = EpochHistory::default();
        host.disk
            .log
            .iter()
            .for_each(|entry| history.append(entry.position));
        let start = Start {
            config: host.config.clone(),
            epoch: host.last.epoch,
            committed: host.last,
            history,
            seed,
            wait_for_peer: host.wait_for_peer,
            origin: host.origin,
        };
        let mut effects = Vec::new();
        host.site = Some(Site::new(start, now, &mut effects));
        self.perform(at, effects);
        self.step(at, Event::Local(self.hosts[at].local.clone()));
    }

    pub(crate) fn set_link(&mut self, is_up: bool) {
        self.is_linked = is_up;
        self.hosts.iter_mut().for_each(|host| host.inbox.clear());
        for at in 0..2 {
            self.step(
                at,
                if is_up {
                    Event::LinkUp
                } else {
                    Event::LinkDown
                },
            );
        }
    }

    pub(crate) fn connect(&mut self) {
        self.set_link(true);
        self.run(2_000);
    }

    /// Appends a message with its write stamp, if the broker takes commands.
    pub(crate) fn produce(&mut self, at: usize) {
        let value = Bytes::from(format!("m{:08}", self.number()));
        let host = &mut self.hosts[at];
        if host.is_open && !host.is_draining {
            let ops = [value.clone(), STAMP_KEY.into()].map(|key| Op {
                kind: Some(Kind::Put(Put {
                    key,
                    value: value.clone(),
                    is_new: false,
                })),
            });
            let event = host.append(Batch { ops: ops.into() }.encode_to_vec().into(), false);
            self.step(at, event);
        }
    }

    pub(crate) fn request(&mut self, at: usize, request: Request) -> u64 {
        let id = self.number();
        self.step(at, Event::Request { id, request });
        id
    }

    pub(crate) fn step(&mut self, at: usize, event: Event) {
        let (now, mut effects) = (self.now(), Vec::new());
        if let Some(site) = &mut self.hosts[at].site {
            site.step(event, now, &mut effects);
        }
        self.perform(at, effects);
    }

    fn perform(&mut self, at: usize, effects: Vec<Effect>) {
        let mut appended = Vec::new();
        for effect in effects {
            let host = &mut self.hosts[at];
            match effect {
                Effect::Propose(batch) => appended.push(host.append(batch, true)),
                Effect::Load(request) => host
                    .tasks
                    .push_back(Task::Deliver(host.disk.load(&request))),
                Effect::ReadLog { after, .. } => {
                    let later = host
                        .disk
                        .log
                        .iter()
                        .filter(|entry| entry.position.sequence > after);
                    let entries = later.cloned().collect();
                    host.tasks
                        .push_back(Task::Deliver(Event::LogRead { after, entries }));
                }
                Effect::Send(message) => self.hosts[1 - at].inbox.push_back(message),
                Effect::DropLink => {
                    self.is_linked = false;
                    self.step(1 - at, Event::LinkDown);
                }
                Effect::Open { epoch } => {
                    assert!(!host.is_open, "a second broker was opened");
                    (host.is_open, host.is_draining) = (true, false);
                    self.epochs.push(epoch);
                }
                Effect::Drain => {
                    host.is_draining = true;
                    host.tasks.push_back(Task::Deliver(Event::Drained));
                }
                Effect::Close => host.is_open = false,
                Effect::Answer { id, result } => {
                    assert_eq!(
                        self.answers.insert(id, result),
                        None,
                        "a request was answered twice"
                    );
                }
                Effect::Note { text, .. } => assert!(!text.contains(char::is_control)),
                Effect::Unreadable { reason } => host.unreadable = Some(reason),
            }
        }
        for event in appended {
            self.step(at, event);
        }
    }

    /// Completes one commit or read. False if there is none.
    pub(crate) fn work(&mut self, at: usize) -> bool {
        let host = &mut self.hosts[at];
        let event = match host.tasks.pop_front() {
            None => return false,
            Some(Task::Deliver(event)) => event,
            Some(Task::Commit(entry)) => {
                host.disk.commit(entry);
                Event::Committed(Sequence(host.disk.log.len() as u64))
            }
        };
        self.step(at, event);
        true
    }

    pub(crate) fn intercept(&mut self, at: usize) -> Option<Message> {
        self.hosts[at].inbox.pop_front()
    }

    /// Delivers one message. False if there is none.
    pub(crate) fn deliver(&mut self, at: usize) -> bool {
        let Some(message) = self.intercept(at) else {
            return false;
        };
        self.step(at, Event::Received(message));
        true
    }

    pub(crate) fn tick(&mut self) {
        self.elapsed_ms += 50;
        (0..2).for_each(|at| self.step(at, Event::Tick));
    }

    /// Performs one step. Time passes only when nothing else can happen.
    pub(crate) fn advance(&mut self) {
        if !(0..2).any(|at| self.work(at) || self.deliver(at)) {
            self.tick();
        }
    }

    pub(crate) fn run(&mut self, duration_ms: u64) {
        let end_ms = self.elapsed_ms + duration_ms;
        for _ in 0..100_000 {
            if self.elapsed_ms >= end_ms {
                return;
            }
            self.advance();
        }
        panic!("the sites never become idle");
    }

    /// Holds after every step, unless a promotion was forced.
    pub(crate) fn check_safety(&self) {
        assert!(
            !self.hosts.iter().all(|host| host.is_open),
            "both sites serve"
        );
        assert!(self.epochs.is_sorted_by(|a, b| a < b), "an epoch is reused");
        if let Some(at) = self.hosts.iter().position(|host| host.is_open) {
            let (served, other) = (self.hosts[at].messages(), self.hosts[1 - at].messages());
            assert!(served.starts_with(&other), "a committed message is lost");
        }
    }

    /// Returns the only site that serves.
    pub(crate) fn check_converged(&self) -> usize {
        let [east, west] = &self.hosts;
        assert_ne!(east.is_open, west.is_open, "exactly one site must serve");
        assert_eq!(east.messages(), west.messages());
        for site in self.hosts.iter().flat_map(|host| &host.site) {
            let status = site.status(self.now());
            assert_eq!(status.phase, crate::Phase::Streaming, "{status:?}");
        }
        usize::from(west.is_open)
    }
}
