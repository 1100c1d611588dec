//! Random operations leave nothing behind, and corrupt records never make a broker panic.

use bytes::Bytes;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::*;
use crate::{Boot, Broker};

const CLIENTS: [&str; 3] = ["x", "y", "z"];
const TOPICS: [&str; 3] = ["a", "a.b", "wills"];
const FILTERS: [&str; 6] = ["a", "a.*", ">", "g/a", "g/>", "h/a.>"];

/// A kind of operation, a client, and two numbers for its details.
type Operation = (u8, usize, usize, u8);

fn operations() -> impl Strategy<Value = Vec<Operation>> {
    prop::collection::vec((0..20_u8, 0..3_usize, 0..6_usize, 0..3_u8), 0..80)
}

fn play(harness: &mut Harness, (kind, client, choice, qos): Operation) {
    let (connection, transaction) = (ConnectionId(10 + client as u64), TransactionId(1));
    let text = ["", "x"][choice % 2];
    let mut message = publication(TOPICS[choice / 2], text, qos.into());
    message.mqtt.as_mut().unwrap().retain = client == 0;
    message.expires_ms = if client == 1 {
        harness.now_ms + 3_000
    } else {
        0
    };
    match kind {
        0..=2 => {
            let open = Open {
                clean_start: choice == 0,
                expiry_s: [0, 5, NEVER_EXPIRES][usize::from(qos)],
                ..CLEAN
            };
            let open = if kind == 0 { with_will(open, 2) } else { open };
            harness.step(connection, Command::Disconnect);
            harness.open(connection, CLIENTS[client], open);
        }
        3..=5 => {
            _ = harness.mqtt(
                connection,
                Step::Subscribe(filter(FILTERS[choice]), at(qos)),
            );
        }
        6 => _ = harness.mqtt(connection, Step::Unsubscribe(filter(FILTERS[choice]))),
        7..=9 => _ = harness.send_with(connection, message, |_| {}),
        10 => _ = harness.mqtt(connection, Step::Release(1)),
        11 | 12 => {
            let Some(delivery) = harness.deliveries.pop_front() else {
                return;
            };
            if fields(&delivery).qos < 2 {
                harness.accept(&delivery);
                return;
            }
            let step = Step::Received {
                delivery: delivery.delivery,
                packet_id: fields(&delivery).packet_id.try_into().unwrap(),
            };
            harness.mqtt(delivery.connection, step);
        }
        13 => harness.step(connection, Command::Disconnect),
        14 => {
            harness.begin(A, 1);
            harness.send_with(A, message, |send| send.transaction = Some(transaction));
        }
        15 => _ = harness.commit_transaction(A, 1),
        16 => _ = harness.seal() || harness.commit_one() || harness.load_one(),
        17 => harness.run(),
        18 => harness.tick(harness.now_ms + 2_000 * choice as u64),
        _ => {
            harness.fail_over(choice % 3);
            harness.connect(A, None);
        }
    }
}

fn after(operations: Vec<Operation>, staging_bytes: usize) -> Harness {
    let mut harness = started(Limits {
        staging_bytes,
        fan_out_bytes: staging_bytes,
        fan_out_subscriptions: staging_bytes,
        volatile_bytes_max: 2_000,
        ..Limits::default()
    });
    for operation in operations {
        play(&mut harness, operation);
    }
    harness.run();
    harness
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(29), ..ProptestConfig::default() })]

    #[test]
    fn nothing_remains_of_ended_sessions(operations in operations(), is_staged: bool) {
        let mut harness = after(operations, if is_staged { 0 } else { 1 << 20 });
        harness.leave(A);
        for client in CLIENTS {
            harness.open(B, client, CLEAN);
            harness.leave(B);
        }
        harness.elapse(1_000);
        harness.assert_no_session();
        let mqtt = &harness.broker.mqtt;
        let counts = [mqtt.subscriptions, mqtt.queues, mqtt.persistent_sessions, mqtt.groups.len(), mqtt.timers.len(), mqtt.levels, mqtt.will_bytes];
        prop_assert_eq!(counts, [0; 7]);
        prop_assert!(mqtt.replays.is_empty());
        prop_assert_eq!(TOPICS.map(|it| mqtt.connected.count(it)), [0; 3]);
        prop_assert_eq!(harness.broker.flow.stored_bytes, 0);
        prop_assert_eq!(harness.stored(b'R'), mqtt.retained.len());
    }

    #[test]
    fn a_corrupt_record_is_reported_or_harmless(
        before in operations(),
        (record, position, byte) in any::<(prop::sample::Index, prop::sample::Index, u8)>(),
        later in operations(),
    ) {
        let mut harness = after(before, 1 << 20);
        let keys: Vec<Bytes> = harness.store.keys().filter(|key| b"MPR".contains(&key[0])).cloned().collect();
        prop_assume!(!keys.is_empty());
        let key = record.get(&keys);
        let mut pair = [&key[..], &harness.store.remove(key).unwrap()].concat();
        let position = 1 + position.index(pair.len() - 1);
        pair[position] = byte;
        let mut key_bytes = Bytes::from(pair);
        let value = key_bytes.split_off(key.len());
        harness.store.insert(key_bytes, value);

        let mut boot = Boot::new(harness.limits.clone());
        let is_read = Broker::boot_ranges().into_iter().all(|(from, to)| {
            let pairs = harness.store.range(from..to);
            boot.add(pairs.map(|(key, value)| (key.clone(), value.clone())).collect()).is_ok()
        });
        if is_read && boot.finish(99).is_ok() {
            harness.fail_over(0);
            for operation in later {
                play(&mut harness, operation);
            }
            harness.run();
            // It reads what it wrote.
            harness.fail_over(0);
        }
    }
}
