//! An operator's purge or deletion stays in history without a policy, at no cost to other messages.

use super::harness::{A, B, D, Harness, limited, message};
use super::history::{DAY_MS, change, entries, pass, replay};
use super::operate::operation;
use crate::history::{ENTRY_KIND, Operator};
use crate::{Action, Command, DiskShortage, Limits, Operation, Settings};

const OPERATION: u64 = 7;

fn by_operator(action: Action) -> Operation {
    Operation {
        operator: Operator {
            operation: OPERATION,
            ..Operator::default()
        },
        ..operation(action)
    }
}

fn send(harness: &mut Harness, to: &str, count: usize) {
    for _ in 0..count {
        harness.send(A, to, &"x".repeat(1_000));
    }
    harness.run();
}

fn remove(harness: &mut Harness, action: Action) {
    harness.operate(&by_operator(action));
    harness.run();
}

fn consume(harness: &mut Harness, queue: &str, count: usize) {
    harness.subscribe(B, 1, queue);
    for _ in 0..count {
        send(harness, queue, 1);
        let delivery = harness.delivered().remove(0);
        harness.accept(&delivery);
        harness.run();
    }
    harness.unsubscribe(B, 1);
    pass(harness, 0);
}

fn restorable(harness: &Harness) -> u64 {
    harness.broker.restorable_of(OPERATION).restorable
}

#[test]
fn removals_survive_a_failover_for_a_day_and_nothing_else_is_recorded() {
    for action in [Action::Delete, Action::Forget] {
        let mut harness = Harness::connected(Limits::default());
        consume(&mut harness, "/queue/q", 2);
        send(&mut harness, "/queue/q", 3);
        harness.operate(&by_operator(action));
        harness.load_one();
        harness.fail_over(100);
        pass(&mut harness, DAY_MS - 60_000);
        let kept = entries(&harness);
        assert_eq!((kept.len(), restorable(&harness)), (3, 3));
        assert!(kept.iter().all(|(_, it)| it.message.sent_by.is_none()));
        change(&mut harness, replay(1));
        pass(&mut harness, 60_000);
        assert_eq!((harness.depth("q"), harness.stored(ENTRY_KIND)), (3, 0));
    }
}

#[test]
fn a_subscription_is_kept_if_an_operator_deletes_it_but_not_if_its_client_does() {
    let mut harness = Harness::connected(Limits::default());
    harness.connect(D, Some("d"));
    for (number, name) in [(1, "q"), (2, "own")] {
        harness.subscribe_with(D, number, "/topic/t", |it| {
            it.durable = Some(name.to_owned());
        });
        harness.unsubscribe(D, number);
    }
    send(&mut harness, "/topic/t", 3);
    let (name, receipt) = ("own".to_owned(), None);
    harness.step(D, Command::DeleteDurable { name, receipt });
    let client_id = "d".to_owned();
    remove(&mut harness, Action::EndDurable { client_id });
    pass(&mut harness, 0);
    assert_eq!((harness.stored(ENTRY_KIND), restorable(&harness)), (3, 3));
    assert_eq!(harness.stored(b't'), 0);
}

#[test]
fn a_purge_takes_expired_messages_too() {
    let mut harness = Harness::connected(Limits::default());
    let mut brief = message("/queue/q", "brief");
    brief.expires_ms = harness.now_ms + 10;
    harness.send_with(A, brief, |_| {});
    harness.run();
    harness.now_ms += 20;
    remove(&mut harness, Action::Delete);
    assert_eq!((harness.depth("q"), restorable(&harness)), (0, 1));
}

#[test]
fn a_final_removal_is_predicted_and_a_purge_reads_nothing() {
    let shortage = DiskShortage {
        free_bytes_min: 1,
        is_exhausted: false,
    };
    for (history_ms, is_low, shortage, reason) in [
        (Some(0), false, None, "policy"),
        (None, true, None, "disk"),
        (Some(DAY_MS), false, Some(shortage), "disk"),
    ] {
        let mut harness = Harness::connected(limited(&Settings {
            history_ms,
            ..Settings::default()
        }));
        send(&mut harness, "/queue/q", 3);
        harness.broker.set_disk_low(is_low);
        harness.broker.set_disk_shortage(shortage);
        let subject = (None, "q".to_owned());
        let plan = harness.broker.predict_restorable(subject, None).unwrap();
        assert_eq!((plan.messages, plan.retention_ms), (3, 0));
        assert!(plan.limit.contains(reason), "{plan:?}");
        harness.operate(&by_operator(Action::Delete));
        assert_eq!(harness.depth("q"), 0);
        harness.run();
        assert_eq!(harness.stored(ENTRY_KIND), 0);
    }
}

#[test]
fn removals_outlast_acknowledged_entries() {
    for (queue, history_bytes_max, store_bytes_max) in [
        ("/queue/q", Some(40_000), 0),
        ("/queue/q", None, 40_000),
        ("/queue/other", None, 40_000),
    ] {
        let settings = Settings {
            history_ms: Some(DAY_MS),
            history_bytes_max,
            ..Settings::default()
        };
        let mut harness = Harness::connected(Limits {
            store_bytes_max,
            ..limited(&settings)
        });
        consume(&mut harness, queue, 1);
        send(&mut harness, "/queue/q", 5);
        remove(&mut harness, Action::Delete);
        consume(&mut harness, queue, 100);
        assert_eq!(restorable(&harness), 5, "{queue}");
        assert!((20..40).contains(&harness.stored(ENTRY_KIND)), "{queue}");
    }
}

#[test]
fn removals_give_way_to_messages_and_to_a_low_disk() {
    let mut harness = Harness::connected(Limits {
        store_bytes_max: 100_000,
        ..Limits::default()
    });
    send(&mut harness, "/queue/q", 50);
    remove(&mut harness, Action::Delete);
    assert_eq!(restorable(&harness), 50);
    send(&mut harness, "/queue/other", 50);
    assert_eq!(harness.depth("other"), 50);
    pass(&mut harness, 0);
    assert!((1..50).contains(&restorable(&harness)));
    harness.broker.set_disk_low(true);
    pass(&mut harness, 0);
    assert_eq!(harness.stored(ENTRY_KIND), 0);
}

#[test]
fn a_purge_between_acknowledgements_keeps_to_one_segment() {
    let mut harness = Harness::connected(limited(&Settings {
        history_ms: Some(DAY_MS),
        ..Settings::default()
    }));
    for _ in 0..5 {
        send(&mut harness, "/queue/q", 1);
        remove(&mut harness, Action::Delete);
        consume(&mut harness, "/queue/q", 1);
    }
    assert_eq!((restorable(&harness), harness.stored(b'H')), (5, 2));
}
