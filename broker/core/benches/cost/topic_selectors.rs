//! The cost of one send to a topic whose subscriptions each select a different value.
//!
//! Every send has its own commit, so that work per commit counts in full.

use replicamq_core::{Command, TransactionId};

use crate::world::{World, send};
use crate::{print, repeat, timed};

const TOPIC: &str = "/topic/a.b";
const ROUND_SENDS: usize = 16;

#[derive(Debug, Clone, Copy, PartialEq)]
enum Kind {
    OfflineDurable,
    OnlineDurable,
    NonDurable,
    Wildcard,
    Shared,
}

#[derive(Debug, Clone, Copy, PartialEq)]
enum Mode {
    Persistent,
    NonPersistent,
    Transacted,
}

pub(crate) fn table() {
    for (kind, mode) in [
        (Kind::OfflineDurable, Mode::Persistent),
        (Kind::OfflineDurable, Mode::NonPersistent),
        (Kind::OnlineDurable, Mode::Persistent),
        (Kind::OnlineDurable, Mode::NonPersistent),
        (Kind::OnlineDurable, Mode::Transacted),
        (Kind::NonDurable, Mode::NonPersistent),
        (Kind::Wildcard, Mode::NonPersistent),
        (Kind::Shared, Mode::NonPersistent),
    ] {
        println!("  {kind:?}, {mode:?}");
        for count in [1, 1_000, 10_000] {
            let mut world = subscribed(kind, count);
            let rounds = repeat(|round| {
                let numbers = round * ROUND_SENDS..(round + 1) * ROUND_SENDS;
                let sends = numbers.map(|number| commands(mode, number * 7_919 % count));
                let sends: Vec<_> = sends.collect();
                timed(ROUND_SENDS, || {
                    for commands in sends {
                        world.send_all(commands);
                        world.commit();
                    }
                })
            });
            if kind != Kind::OfflineDurable {
                assert_eq!(world.delivered, rounds.len() * ROUND_SENDS);
            }
            print(count, &rounds);
        }
    }
}

fn subscribed(kind: Kind, count: usize) -> World {
    let mut world = World::new();
    for number in 0..count {
        let (connection, end) = world.subscribe_with(TOPIC, |subscribe| {
            subscribe.selector = Some(format!("number = '{number}'"));
            match kind {
                Kind::OfflineDurable | Kind::OnlineDurable => {
                    subscribe.client_id = Some("client".into());
                    subscribe.durable = Some(number.to_string());
                }
                Kind::NonDurable => {}
                Kind::Wildcard => subscribe.destination = "/topic/a.*".into(),
                Kind::Shared => subscribe.shared = Some(number.to_string()),
            }
        });
        if kind == Kind::OfflineDurable {
            world.step(connection, end);
        }
    }
    // This creates the topic for wildcard subscribers. No subscription selects the message.
    world.send_all(commands(Mode::Persistent, count));
    world
}

fn commands(mode: Mode, number: usize) -> Vec<Command> {
    let (transaction, receipt) = (TransactionId(1), None);
    let mut command = send(TOPIC.to_owned(), number);
    if let Command::Send(send) = &mut command {
        send.message.persistent = mode != Mode::NonPersistent;
        send.transaction = (mode == Mode::Transacted).then_some(transaction);
    }
    if mode != Mode::Transacted {
        return vec![command];
    }
    let begin = Command::Begin {
        transaction,
        receipt,
    };
    vec![
        begin,
        command,
        Command::Commit {
            transaction,
            receipt,
        },
    ]
}
