//! A retried dead letter returns only to the subscription or queue in which it failed.

use super::harness::{A, B, C, D, Harness, limited, message};
use super::operate::{operation, step};
use crate::{Action, Command, ConnectionId, Disposition, Limits, Operation, Settings, Subscribe};

const TOPIC: &str = "/topic/t";

type Options = fn(&mut Subscribe, &str);

const DURABLE: Options = |it, name| it.durable = Some(name.to_owned());
const SHARED: Options = |it, name| it.shared = Some(name.to_owned());
const PLAIN: Options = |_, _| {};

fn join(harness: &mut Harness, connection: ConnectionId, address: &str, options: Options) {
    let name = format!("s{}", connection.0);
    harness.connect(connection, Some(&name));
    harness.subscribe_with(connection, 1, address, |it| options(it, &name));
    harness.run();
}

/// B accepts a message, and C rejects it for good.
fn failed_in_c(limits: Limits, [of_b, of_c]: [(&str, Options); 2], to: &str) -> Harness {
    let mut harness = Harness::with(limits);
    harness.connect(A, None);
    join(&mut harness, B, of_b.0, of_b.1);
    join(&mut harness, C, of_c.0, of_c.1);
    harness.send(A, to, "x");
    harness.run();
    for delivery in harness.delivered() {
        let is_failing = delivery.connection == C;
        let disposition = if is_failing {
            Disposition::Poisoned
        } else {
            Disposition::Accepted
        };
        harness.settle_delivery(&delivery, disposition, None);
    }
    harness.run();
    assert_eq!(harness.depth("ActiveMQ.DLQ"), 1);
    harness
}

/// The numbers of returned and of skipped dead letters.
fn retry(harness: &mut Harness) -> (u64, u64) {
    let retry = Operation {
        queue: "ActiveMQ.DLQ".to_owned(),
        ..operation(Action::Retry)
    };
    let progress = step(harness, &retry).unwrap();
    (progress.done, progress.homeless)
}

fn receivers(harness: &mut Harness) -> Vec<ConnectionId> {
    harness.run();
    harness.delivered().iter().map(|it| it.connection).collect()
}

#[test]
fn every_kind_of_subscription_gets_only_its_own_dead_letter() {
    let kinds = [
        (TOPIC, DURABLE),
        ("/topic/>", DURABLE),
        (TOPIC, SHARED),
        (TOPIC, PLAIN),
    ];
    for (of_b, of_c) in kinds.into_iter().flat_map(|b| kinds.map(|c| (b, c))) {
        let mut harness = failed_in_c(Limits::default(), [of_b, of_c], TOPIC);
        assert_eq!(retry(&mut harness), (1, 0));
        assert_eq!(receivers(&mut harness), [C]);
        harness.send(A, TOPIC, "next");
        assert_eq!(receivers(&mut harness).len(), 2);
    }
}

#[test]
fn the_recipient_survives_a_failover_on_both_sides_of_the_retry() {
    let mut harness = failed_in_c(Limits::default(), [(TOPIC, DURABLE); 2], TOPIC);
    harness.fail_over(100);
    assert_eq!(retry(&mut harness), (1, 0));
    harness.fail_over(100);
    join(&mut harness, B, TOPIC, DURABLE);
    join(&mut harness, C, TOPIC, DURABLE);
    assert_eq!(receivers(&mut harness), [C]);
}

#[test]
fn the_dead_letter_of_a_subscription_that_is_gone_stays() {
    for options in [DURABLE, SHARED, PLAIN] {
        let mut harness = failed_in_c(
            Limits::default(),
            [(TOPIC, DURABLE), (TOPIC, options)],
            TOPIC,
        );
        harness.unsubscribe(C, 1);
        let (name, receipt) = (format!("s{}", C.0), Some(harness.receipt()));
        harness.step(C, Command::DeleteDurable { name, receipt });
        assert_eq!(retry(&mut harness), (0, 1));
        assert_eq!(
            (receivers(&mut harness), harness.depth("ActiveMQ.DLQ")),
            (vec![], 1)
        );
    }
}

#[test]
fn an_expired_message_returns_to_all_that_had_not_finished_it() {
    let mut harness = Harness::with(Limits::default());
    harness.connect(A, None);
    for connection in [B, C, D] {
        join(&mut harness, connection, TOPIC, DURABLE);
    }
    for away in [C, D] {
        harness.unsubscribe(away, 1);
    }
    let mut brief = message(TOPIC, "x");
    brief.expires_ms = harness.now_ms + 1_000;
    harness.send_with(A, brief, |_| {});
    harness.run();
    let delivery = harness.delivered().remove(0);
    harness.accept(&delivery);
    harness.now_ms += 2_000;
    for away in [C, D] {
        harness.subscribe_with(away, 1, TOPIC, |it| DURABLE(it, &format!("s{}", away.0)));
        harness.run();
    }
    assert_eq!(retry(&mut harness), (1, 0));
    assert_eq!(receivers(&mut harness), [C, D]);
}

#[test]
fn a_mirror_does_not_get_the_retry_of_its_queue() {
    let limits = limited(&Settings {
        mirrored: Some(true),
        ..Settings::default()
    });
    let both = [("/topic/VirtualTopic.Mirror.q", PLAIN), ("/queue/q", PLAIN)];
    let mut harness = failed_in_c(limits, both, "/queue/q");
    assert_eq!(retry(&mut harness), (1, 0));
    assert_eq!(receivers(&mut harness), [C]);
}
