//! Signs of life, silence, and connections that say nothing.

use super::*;

#[test]
fn a_connection_that_says_nothing_is_closed() {
    let mut talk = Talk::fresh();
    let due_ms = START_MS + 30_000;
    assert_eq!(talk.session.deadline(), Some(due_ms));
    talk.tick(due_ms);
    assert!(talk.fault().contains("no ConnectionInfo within 30000 ms"));
}

/// Programs make connections that they use later.
#[test]
fn one_that_has_greeted_may_wait() {
    let offer = Terms {
        silence_ms: 0,
        ..offer()
    };
    let talk = Talk::fresh().greeted(offer);
    assert_eq!(talk.session.deadline(), None);
}

#[test]
fn the_broker_says_that_it_is_there() {
    let mut talk = Talk::connected();
    let due_ms = talk.session.deadline().unwrap();
    assert!(due_ms <= START_MS + 15_000, "half of what the client bears");
    talk.tick(due_ms);
    assert_eq!(talk.gets(), ["KeepAliveInfo"]);
    assert!(talk.session.deadline() > Some(due_ms));
    talk.says(KeepAliveInfo { base: asks(3) });
    assert_eq!(
        talk.gets(),
        ["KeepAliveInfo { base: BaseCommand { command_id: 3, response_required: false } }"]
    );
}

#[test]
fn a_client_that_falls_silent_is_given_up() {
    let mut talk = Talk::connected();
    let gone_ms = START_MS + 10_000 + 60_000;
    while talk.session.deadline() < Some(gone_ms) {
        talk.tick(talk.session.deadline().unwrap());
        assert!(!talk.session.is_closing());
    }
    talk.tick(gone_ms);
    assert!(
        talk.fault().contains("no data or heartbeat received for"),
        "{}",
        talk.fault()
    );
}

/// Each sign of life wakes the broker, and everybody waits for it.
#[test]
fn nobody_keeps_the_broker_busy_with_signs_of_life() {
    let offer = Terms {
        silence_ms: 2,
        ..offer()
    };
    let mut talk = Talk::fresh().greeted(offer);
    let first_ms = talk.session.deadline().unwrap();
    talk.tick(first_ms);
    assert_eq!(talk.gets(), ["KeepAliveInfo"]);
    assert!(talk.session.deadline().unwrap() >= first_ms + 75);
}
