//! The wills and the expiry of sessions whose clients were connected to an earlier master.

use super::*;

fn willing(topic: &str, text: &str, retain: bool) -> Open {
    let mut open = with_will(CLEAN, 0);
    let message = &mut open.will.as_mut().unwrap().message;
    *message = publication(topic, text, 1);
    message.mqtt.as_mut().unwrap().retain = retain;
    open
}

fn restart(harness: &mut Harness) {
    harness.fail_over(0);
    harness.open(A, "watcher", persistent());
}

#[test]
fn a_like_will_under_a_new_client_id_cancels_a_lost_one() {
    for (was_retained, (topic, text, retain), is_cancelled) in [
        (false, ("wills", "gone", false), true),
        (true, ("wills", "gone", false), true),
        (true, ("wills", "gone at 9:00", true), true),
        (true, ("wills", "other", false), false),
        (false, ("wills", "other", true), false),
        (true, ("elsewhere", "gone", true), false),
    ] {
        let mut harness = watching_wills();
        harness.open(B, "old", willing("wills", "gone", was_retained));
        restart(&mut harness);
        harness.open(B, "new", willing(topic, text, retain));
        harness.elapse(20_000);
        assert_eq!(harness.texts().is_empty(), is_cancelled, "{topic} {text}");
    }
}

#[test]
fn each_returning_client_cancels_one_will_of_a_shared_topic() {
    let mut harness = watching_wills();
    let open = |harness: &mut Harness, number: u64, id: &str| {
        harness.open(ConnectionId(number), id, willing("wills", "gone", true));
    };
    for (number, id) in (10..).zip(["first", "second", "third", "fourth", "fifth"]) {
        open(&mut harness, number, id);
    }
    restart(&mut harness);
    // `new` cancels the will of `first`, which therefore cancels another one.
    for (number, id) in (20..).zip(["fifth", "new", "first"]) {
        open(&mut harness, number, id);
    }
    harness.elapse(20_000);
    assert_eq!(harness.texts().len(), 2);
}

#[test]
fn the_will_of_a_connection_that_ended_by_itself_is_not_cancelled() {
    let mut harness = watching_wills();
    harness.open(B, "old", with_will(persistent(), 30));
    harness.leave(B);
    restart(&mut harness);
    harness.open(B, "new", with_will(CLEAN, 0));
    harness.elapse(30_000);
    assert_eq!(harness.texts(), ["gone"]);
}

#[test]
fn a_second_failover_gives_a_lost_client_time_again() {
    let mut harness = watching_wills();
    harness.open(B, "old", with_will(CLEAN, 0));
    restart(&mut harness);
    harness.elapse(1_000);
    harness.now_ms += 60_000;
    restart(&mut harness);
    harness.elapse(14_000);
    harness.open(B, "new", with_will(CLEAN, 0));
    harness.elapse(20_000);
    assert!(harness.texts().is_empty());
}

#[test]
fn failovers_restart_neither_an_expiry_nor_a_will_delay() {
    let mut harness = watching_wills();
    let open = Open {
        expiry_s: 60,
        ..persistent()
    };
    harness.open(B, "b", with_will(open, 40));
    for seconds in (10..=60).step_by(10) {
        restart(&mut harness);
        harness.elapse(1);
        harness.elapse(9_999);
        assert_eq!(harness.texts().len(), usize::from(seconds == 40));
        let sessions = harness.broker.mqtt_totals().sessions;
        assert_eq!(sessions, 1 + u64::from(seconds < 60), "{seconds}");
    }
}
