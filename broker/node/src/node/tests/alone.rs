//! A node that stands alone, with a disk that answers when a test says so.

use replicamq_core::{
    Acknowledge, BodyStep, CHUNK_BYTES, Command, ConnectionId, Delivery, Disposition, Encoding,
    Peer, Receipt, Send, Subscribe, SubscriptionId,
};
use replicamq_proto::store::v1::Message;
use replicamq_quorum::{
    Effect as QuorumEffect, EpochRecord, Event as QuorumEvent, Keeper, Limits, Member, NodeId,
    Position, SyncMode,
};

use super::super::patience::{PATIENCE_MS, UPLOAD_MS};
use super::super::*;

const CLIENT: ConnectionId = ConnectionId(1);

struct Alone {
    node: Node,
    now: Now,
    /// What the disk was asked and has not answered.
    asked: VecDeque<Effect>,
    deliveries: VecDeque<Delivery>,
}

impl Alone {
    /// A master with one client, which subscribes to a queue and has a message from it.
    fn serving() -> Self {
        let name = NodeId::new("alone");
        let config = Config {
            quorum: replicamq_quorum::Config {
                node: name.clone(),
                replicas: 1,
                weight: 1,
                sync: SyncMode::QUORUM_DISK,
                limits: Limits::default(),
            },
            limits: replicamq_core::Limits::default(),
        };
        let now = Now {
            monotonic_ms: 1_000,
            unix_ms: 1_700_000_000_000,
        };
        let mut alone = Self {
            node: Node::new(config, &Recovered::default(), now),
            now,
            asked: VecDeque::new(),
            deliveries: VecDeque::new(),
        };
        let member = Member {
            node: name.clone(),
            rank: 0,
            weight: 1,
            durable: Position::default(),
        };
        alone.step(Event::Quorum(QuorumEvent::Keeper(Keeper {
            resizing: None,
            members: vec![member],
            voters: [name].into(),
            epoch: EpochRecord::default(),
        })));
        alone.answer_all();
        let receipt = Receipt(0);
        alone.command(Command::Connect {
            client_id: None,
            name: None,
            peer: Peer::default(),
            receipt,
        });
        alone.command(Command::Subscribe(Box::new(Subscribe {
            credit: 10,
            ..Subscribe::plain(SubscriptionId(1), "/queue/q")
        })));
        alone.send();
        alone.pass(10);
        alone.answer_all();
        assert_eq!(alone.deliveries.len(), 1);
        assert_eq!(
            (alone.node.seal_due_ms(), alone.has_uncommitted()),
            (None, false)
        );
        alone
    }

    fn send(&mut self) {
        self.command(Command::Send(Box::new(Send {
            message: Message {
                destination: "/queue/q".to_owned(),
                persistent: true,
                ..Message::default()
            },
            duplicate_key: None,
            id_kind: replicamq_core::IdKind::Assigned,
            schedule: None,
            transaction: None,
            receipt: None,
        })));
    }

    fn has_uncommitted(&self) -> bool {
        self.node.has_uncommitted()
    }

    fn step(&mut self, event: Event) {
        let mut effects = Vec::new();
        self.node.step(event, self.now, &mut effects);
        self.take(effects);
    }

    fn command(&mut self, command: Command) {
        self.step(Event::Command {
            connection: CLIENT,
            command,
        });
    }

    /// Acknowledges the delivery; nobody waits for that.
    fn acknowledge(&mut self) {
        let delivery = self.deliveries.pop_front().expect("it was delivered");
        self.command(Command::Acknowledge(Acknowledge::plain(
            SubscriptionId(1),
            delivery.delivery,
            Disposition::Accepted,
        )));
    }

    /// So much time passes, then a turn ends.
    fn pass(&mut self, ms: u64) {
        self.now.monotonic_ms += ms;
        let mut effects = Vec::new();
        self.node.seal(self.now, &mut effects);
        self.take(effects);
    }

    fn take(&mut self, effects: Vec<Effect>) {
        for effect in effects {
            match effect {
                Effect::Client(replicamq_core::Effect::Deliver(delivery)) => {
                    self.deliveries.push_back(delivery);
                }
                other => self.asked.push_back(other),
            }
        }
    }

    /// Whether something waits to be appended to the log.
    fn appends(&self) -> bool {
        let append = |effect: &Effect| matches!(effect, Effect::Quorum(QuorumEffect::Append(_)));
        self.asked.iter().any(append)
    }

    /// The disk and ZooKeeper do what they were asked.
    fn answer_all(&mut self) {
        while let Some(effect) = self.asked.pop_front() {
            let event = match effect {
                Effect::Quorum(QuorumEffect::Claim { epoch, .. }) => {
                    QuorumEvent::Claimed { epoch, won: true }
                }
                Effect::Quorum(QuorumEffect::StorePromise { epoch }) => {
                    QuorumEvent::PromiseStored { epoch }
                }
                Effect::Quorum(QuorumEffect::Append(entries)) => {
                    let last = entries.last().expect("something is appended").position;
                    QuorumEvent::Logged {
                        appended: last,
                        durable: last,
                    }
                }
                Effect::Quorum(QuorumEffect::Apply(entries)) => QuorumEvent::Applied {
                    sequence: entries
                        .last()
                        .expect("something is applied")
                        .position
                        .sequence,
                },
                Effect::Load(request) => {
                    self.step(Event::Loaded {
                        token: request.token,
                        pairs: Vec::new(),
                        more: false,
                    });
                    continue;
                }
                _ => continue,
            };
            self.step(Event::Quorum(event));
        }
    }
}

#[test]
fn what_nobody_waits_for_is_stored_soon_although_nothing_happens() {
    let mut alone = Alone::serving();
    alone.pass(100);
    let sealed_ms = alone.now.monotonic_ms;
    alone.acknowledge();
    alone.pass(1);
    assert!(!alone.appends(), "it rides with what comes");
    assert_eq!(alone.node.seal_due_ms(), Some(sealed_ms + PATIENCE_MS));
    alone.pass(PATIENCE_MS - 1);
    assert!(alone.appends());
    assert_eq!(alone.node.seal_due_ms(), None);
}

#[test]
fn an_acknowledgement_waits_for_the_next_send_after_a_slow_commit() {
    for commit_ms in [PATIENCE_MS, 10 * PATIENCE_MS] {
        let mut alone = Alone::serving();
        alone.send();
        alone.pass(0);
        alone.pass(commit_ms);
        alone.answer_all();
        alone.acknowledge();
        alone.pass(PATIENCE_MS - 1);
        assert!(!alone.appends(), "after a commit of {commit_ms} ms");
        alone.pass(1);
        assert!(alone.appends());
    }
}

#[test]
fn the_start_of_an_upload_waits_briefly_and_delays_no_send() {
    let uploading = || {
        let mut alone = Alone::serving();
        alone.pass(100);
        alone.command(Command::Body(BodyStep::Begin(Encoding::Plain)));
        alone.pass(0);
        alone.command(Command::Body(BodyStep::Append(vec![0; CHUNK_BYTES].into())));
        alone.pass(UPLOAD_MS - 1);
        assert!(!alone.appends());
        alone
    };

    let mut alone = uploading();
    assert_eq!(alone.node.seal_due_ms(), Some(alone.now.monotonic_ms + 1));
    alone.pass(1);
    assert!(alone.appends());

    let mut alone = uploading();
    alone.send();
    alone.pass(0);
    assert!(alone.appends());
}

#[test]
fn a_draining_broker_stores_what_it_accepted_and_nothing_later() {
    let mut alone = Alone::serving();
    alone.acknowledge();
    let mut effects = Vec::new();
    alone.node.begin_drain(alone.now, &mut effects);
    alone.take(effects);
    assert!(alone.appends() && !alone.node.accepts_commands(alone.now));
    alone.answer_all();
    alone.send();
    assert!(alone.node.broker().is_some_and(Broker::has_batch));
    alone.pass(100);
    assert!(!alone.appends());
    assert_eq!(alone.node.seal_due_ms(), None);
}

#[test]
fn the_last_turn_leaves_nothing_behind() {
    let mut alone = Alone::serving();
    alone.pass(100);
    alone.acknowledge();
    alone.pass(1);
    assert!(!alone.has_uncommitted());
    let mut effects = Vec::new();
    // Alone it has nobody to leave to, and stores what is left all the same.
    let begun = alone.node.transfer(None, alone.now, &mut effects);
    assert!(begun.is_err(), "{begun:?}");
    alone.take(effects);
    assert!(alone.has_uncommitted());
    alone.answer_all();
    assert!(!alone.has_uncommitted());
}
