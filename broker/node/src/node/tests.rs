//! A node that became master of three, and what it does when time has passed unseen.

mod alone;

use replicamq_core::{Command, ConnectionId, Peer, Receipt, Send};
use replicamq_quorum::{
    Appended, AskAnswer, EpochRecord, Event as QuorumEvent, Hello, Keeper, Limits, Member, Message,
    NodeId, Position, PromiseAnswer, SyncMode,
};

use super::*;

fn at(monotonic_ms: u64) -> Now {
    Now {
        monotonic_ms,
        unix_ms: 1_000_000 + monotonic_ms,
    }
}

struct Master {
    node: Node,
    now_ms: u64,
}

impl Master {
    fn step(&mut self, event: Event) -> Vec<Effect> {
        let mut effects = Vec::new();
        self.node.step(event, at(self.now_ms), &mut effects);
        effects
    }

    fn quorum(&mut self, event: QuorumEvent) -> Vec<Effect> {
        self.step(Event::Quorum(event))
    }

    fn hears(&mut self, message: Message) -> Vec<Effect> {
        let from = NodeId::new("b");
        self.quorum(QuorumEvent::Received { from, message })
    }

    /// The replica has everything, and answers what was sent just now.
    fn echo(&mut self) -> Vec<Effect> {
        let (last, ..) = self.node.quorum().positions();
        self.hears(Message::Appended(Appended {
            epoch: Epoch(1),
            appended: last,
            durable: last,
            applied: Sequence(0),
            stamp_ms: self.now_ms,
            rotten: false,
            aimless: false,
        }))
    }

    /// Elected by `b`, and about to read what the broker is built from.
    fn elected() -> (Self, Vec<Effect>) {
        let node = NodeId::new("a");
        let quorum = replicamq_quorum::Config {
            node: node.clone(),
            replicas: 3,
            weight: 1,
            sync: SyncMode::QUORUM_DISK,
            limits: Limits::default(),
        };
        let config = Config {
            quorum,
            limits: replicamq_core::Limits::default(),
        };
        let recovered = Recovered {
            log_first: Sequence(1),
            ..Recovered::default()
        };
        let mut master = Self {
            node: Node::new(config, &recovered, at(0)),
            now_ms: 10,
        };
        master.quorum(QuorumEvent::Keeper(three()));
        let willing = Message::AskAnswer(AskAnswer {
            unwilling: None,
            promised: Epoch(0),
            durable: Position::default(),
            weight: 1,
            rank: 1,
            master: None,
        });
        master.hears(willing.clone());
        master.now_ms = 200;
        master.hears(willing);
        let epoch = Epoch(1);
        master.quorum(QuorumEvent::Claimed { epoch, won: true });
        master.quorum(QuorumEvent::PromiseStored { epoch });
        master.hears(Message::PromiseAnswer(PromiseAnswer {
            refused: None,
            epoch,
            durable: Position::default(),
        }));
        master.hears(hello());
        let first = Position::new(1, 1);
        master.quorum(QuorumEvent::Logged {
            appended: first,
            durable: first,
        });
        master.echo();
        let sequence = Sequence(1);
        let mut effects = master.quorum(QuorumEvent::Applied { sequence });
        // The store has no site records, and needs no recount.
        for _ in 0..2 {
            effects = master.step(Event::Loaded {
                token: load(&effects),
                pairs: Vec::new(),
                more: false,
            });
        }
        (master, effects)
    }

    /// With an empty store, and open for clients.
    fn open() -> Self {
        let (mut master, mut effects) = Self::elected();
        // Every read of the store finds nothing.
        while !effects.contains(&Effect::Serve { epoch: Epoch(1) }) {
            effects = master.step(Event::Loaded {
                token: load(&effects),
                pairs: Vec::new(),
                more: false,
            });
        }
        master
    }
}

/// `a`, `b` and `c`, all of them alive, and nobody ever led.
fn three() -> Keeper {
    let names = ["a", "b", "c"].map(NodeId::new);
    let member = |(rank, node): (i64, &NodeId)| Member {
        node: node.clone(),
        rank,
        weight: 1,
        durable: Position::default(),
    };
    Keeper {
        resizing: None,
        members: (0..).zip(&names).map(member).collect(),
        voters: names.into(),
        epoch: EpochRecord::default(),
    }
}

/// Of a replica that has nothing.
fn hello() -> Message {
    Message::Hello(Hello {
        epoch: Epoch(1),
        last: Position::default(),
        history: replicamq_quorum::EpochHistory::default(),
        unfilled: false,
    })
}

/// The token of the read that a broker in the making waits for.
fn load(effects: &[Effect]) -> u64 {
    let load = effects.iter().find_map(|effect| match effect {
        Effect::Load(request) => Some(request.token),
        _ => None,
    });
    load.expect("the broker is being built from the store")
}

fn connect() -> Event {
    Event::Command {
        connection: ConnectionId(7),
        command: Command::Connect {
            client_id: None,
            name: None,
            peer: Peer::default(),
            receipt: Receipt(1),
        },
    }
}

fn answered(effects: &[Effect]) -> bool {
    let mut effects = effects.iter();
    effects.any(|effect| matches!(effect, Effect::Client(_)))
}

/// All of it at once, at the end, took so long for a large `duplicate_window` that the
/// replicas heard nothing meanwhile and chose another master, to whom the same happened.
#[test]
fn what_a_broker_is_built_from_is_worked_on_page_by_page() {
    let (mut master, effects) = Master::elected();
    let page = |key: &'static [u8], effects: &[Effect]| Event::Loaded {
        token: load(effects),
        pairs: vec![(Bytes::from_static(key), Bytes::from_static(&[7; 16]))],
        more: true,
    };
    let refused = |effects: &[Effect]| {
        let mut effects = effects.iter();
        effects.any(|effect| matches!(effect, Effect::Unreadable { .. }))
    };
    let whole = b"W\0\0\0\0\0\0\0\x01";
    let effects = master.step(page(whole, &effects));
    assert!(!refused(&effects), "{effects:?}");
    // There is more to come, and yet it is known that this is not a key.
    let effects = master.step(page(b"W\0", &effects));
    assert!(refused(&effects), "{effects:?}");
}

/// Whether commands may come was asked before the process was stopped, and the answer
/// was used after it went on: a fenced master answered a client.
#[test]
fn a_command_that_outlived_the_lease_waits_for_it() {
    let mut master = Master::open();
    assert!(answered(&master.step(connect())), "the lease is held");

    let mut master = Master::open();
    assert!(master.node.accepts_commands(at(master.now_ms)));
    master.now_ms += Limits::default().lease_ms + 100;
    assert!(!answered(&master.step(connect())), "the lease is gone");
    // It is not lost: another echo, and it is done.
    assert!(answered(&master.echo()));
}

#[test]
fn a_command_that_waits_for_the_lease_goes_with_the_mastership() {
    let mut master = Master::open();
    master.now_ms += Limits::default().step_down_ms + 100;
    let effects = master.step(connect());
    assert!(!answered(&effects), "{effects:?}");
    let effects = master.quorum(QuorumEvent::Tick);
    // Its connection is dropped without a word, and the client asks the next master.
    assert!(
        effects.contains(&Effect::Retire) && !answered(&effects),
        "{effects:?}"
    );
}

/// Each small message was an entry of its own, with a sync on every node.
#[test]
fn what_comes_before_the_last_entry_is_committed_is_one_entry() {
    let mut master = Master::open();
    master.step(connect());
    let appended = |effects: &[Effect]| {
        let appends = effects.iter().filter_map(|effect| match effect {
            Effect::Quorum(replicamq_quorum::Effect::Append(entries)) => Some(entries.len()),
            _ => None,
        });
        appends.sum::<usize>()
    };
    let sends = |master: &mut Master, count: u64, bytes: usize| {
        for receipt in 0..count {
            master.step(send(receipt, bytes));
        }
        let mut effects = Vec::new();
        master.node.seal(at(master.now_ms), &mut effects);
        appended(&effects)
    };
    assert_eq!(sends(&mut master, 1, 10), 1);
    assert_eq!(sends(&mut master, 2, 10), 0);
    assert_eq!(master.node.seal_due_ms(), None, "the disk's answer ends it");
    let (last, ..) = master.node.quorum().positions();
    master.quorum(QuorumEvent::Logged {
        appended: last,
        durable: last,
    });
    assert_eq!(sends(&mut master, 0, 0), 0, "another's may commit it soon");
    let due_ms = master
        .node
        .seal_due_ms()
        .expect("it is not waited for long");
    master.now_ms = due_ms;
    assert_eq!(sends(&mut master, 0, 0), 1);
    assert_eq!(sends(&mut master, 1, GATHERED_BYTES_MAX), 1, "worth a trip");
}

fn send(receipt: u64, bytes: usize) -> Event {
    let message = replicamq_proto::store::v1::Message {
        destination: "/queue/q".to_owned(),
        persistent: true,
        body: vec![7; bytes].into(),
        ..Default::default()
    };
    Event::Command {
        connection: ConnectionId(7),
        command: Command::Send(Box::new(Send {
            message,
            duplicate_key: None,
            id_kind: replicamq_core::IdKind::Assigned,
            schedule: None,
            transaction: None,
            receipt: Some(Receipt(receipt)),
        })),
    }
}

/// A master that had stood still answered three greetings at once, and the last stream, of a
/// replica that had lost its store since, began with what the first one was to get.
#[test]
fn what_was_meant_for_an_older_stream_does_not_go_on_the_next() {
    let mut master = Master::open();
    let from = NodeId::new("b");
    let greeting = Event::Quorum(QuorumEvent::Received {
        from: from.clone(),
        message: hello(),
    });
    let gone = Event::Quorum(QuorumEvent::Unlinked { node: from });
    let once = master.step(greeting.clone());
    assert!(!once.is_empty());
    let mut effects = Vec::new();
    for event in [greeting.clone(), greeting.clone(), gone, greeting] {
        master.node.step(event, at(master.now_ms), &mut effects);
    }
    assert_eq!(sent(&effects), sent(&once));
}

fn sent(effects: &[Effect]) -> Vec<&Effect> {
    let is_sent = |effect: &&Effect| {
        matches!(
            effect,
            Effect::Quorum(replicamq_quorum::Effect::Send { .. })
        )
    };
    effects.iter().filter(is_sent).collect()
}

#[test]
fn only_a_few_reads_are_at_the_store_at_a_time() {
    let mut master = Master::open();
    master.step(connect());
    master.step(send(2, 1));
    master.node.seal(at(master.now_ms), &mut Vec::new());
    let (appended, ..) = master.node.quorum().positions();
    let durable = appended;
    master.quorum(QuorumEvent::Logged { appended, durable });
    master.echo();
    let mut effects = Vec::new();
    for number in 0..6 {
        let browse = replicamq_core::Subscribe {
            browse: true,
            credit: 1,
            ..replicamq_core::Subscribe::plain(replicamq_core::SubscriptionId(number), "q")
        };
        effects.extend(master.step(Event::Command {
            connection: ConnectionId(7),
            command: Command::Subscribe(Box::new(browse)),
        }));
    }
    let reads = |all: &[Effect]| {
        all.iter()
            .filter(|it| matches!(it, Effect::Load(_)))
            .count()
    };
    assert_eq!(reads(&effects), 4);
    let next = master.step(Event::Loaded {
        token: load(&effects),
        pairs: Vec::new(),
        more: false,
    });
    assert_eq!(reads(&next), 1);
}
