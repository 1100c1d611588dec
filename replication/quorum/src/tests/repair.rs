//! A node that has its log and its vote, but no usable store.

use super::transfer::serving;
use super::*;
use crate::{Epoch, Refill, Sequence, StoreCondition, TransferError};

fn log_only() -> Quorum {
    let mut node = quorum(&Recovered {
        log_first: Sequence(4),
        applied: Sequence(3),
        ..ten()
    });
    node.set_store_condition(StoreCondition::Unusable);
    node
}

fn sent(effects: Vec<Effect>) -> Message {
    let mut messages = effects.into_iter().filter_map(|effect| match effect {
        Effect::Send { message, .. } => Some(message),
        _ => None,
    });
    messages.next().unwrap()
}

fn answer_without_store() -> Message {
    let mut node = log_only();
    step(&mut node, keeper(1, "gone"), 0);
    sent(step(&mut node, received("a", Message::Ask), 0))
}

fn copy(from: &str, has_store: bool) -> Event {
    let answer = Appended {
        epoch: Epoch(2),
        appended: Position::new(2, 11),
        durable: Position::new(2, 11),
        applied: Sequence(u64::from(has_store)),
        stamp_ms: 60,
        rotten: !has_store,
        aimless: false,
    };
    received(from, Message::Appended(answer))
}

/// Follows `a` in epoch 1, and has heard that all ten entries are committed.
fn following(mut node: Quorum) -> (Quorum, Vec<Effect>) {
    step(&mut node, keeper(1, "a"), 0);
    let effects = step(&mut node, entries_after(10, Vec::new()), 10);
    (node, effects)
}

fn entries_after(previous: u64, entries: Vec<Entry>) -> Event {
    let entries = Entries {
        epoch: Epoch(1),
        previous: Position::new(1, previous),
        entries,
        committed: Sequence(10),
        stamp_ms: 5,
        released: true,
    };
    received("a", Message::Entries(entries))
}

fn fetches(effects: &[Effect]) -> bool {
    let mut effects = effects.iter();
    effects.any(|effect| matches!(effect, Effect::Install { .. }))
}

#[test]
fn it_votes_with_its_true_log_end_and_ranks_last() {
    let Message::AskAnswer(answer) = answer_without_store() else {
        panic!("an ask gets an answer");
    };
    assert_eq!(answer.unwilling, None);
    assert_eq!(answer.durable, Position::new(1, 10));
    assert_eq!((answer.weight, answer.rank), (0, i64::MAX));
    let mut node = log_only();
    assert!(stores_promise(
        &step(&mut node, received("a", promise(2)), 0),
        2
    ));
}

#[test]
fn it_stands_only_if_no_node_with_a_store_has_its_log() {
    let behind = || willing(Position::new(1, 9));
    for (first, second, stands) in [
        (behind(), willing(Position::new(1, 10)), false),
        (behind(), behind(), true),
        (behind(), answer_without_store(), true),
    ] {
        let mut node = log_only();
        step(&mut node, keeper(1, "gone"), 0);
        step(&mut node, received("a", first), 10);
        let effects = step(&mut node, received("c", second), 10);
        assert_eq!(claims(&effects), stands);
    }
}

/// A master without a store, whose log begins at entry 4 and ends at 11.
fn leading() -> Quorum {
    let mut node = standing(log_only());
    step(&mut node, claimed(2, true), 20);
    step(&mut node, promise_stored(2), 30);
    let vote = promised(2, Position::new(1, 5));
    step(&mut node, received("a", vote), 40);
    let (appended, durable) = (Position::new(2, 11), Position::new(2, 11));
    step(&mut node, Event::Logged { appended, durable }, 50);
    node
}

#[test]
fn as_master_it_yields_if_its_log_begins_too_late_for_the_only_store() {
    for (end_of_c, yields) in [(2, true), (3, false)] {
        let mut node = leading();
        for (replica, end) in [("a", 10), ("c", end_of_c)] {
            let greeting = hello(Position::new(1, end), false);
            step(&mut node, received(replica, greeting), 60);
        }
        step(&mut node, Event::Tick, 65);
        assert_ne!(*node.role(), Role::Electing, "nobody can do better yet");
        step(&mut node, copy("a", false), 70);
        step(&mut node, Event::Tick, 80);
        assert_eq!(*node.role() == Role::Electing, yields, "{end_of_c}");
    }
}

#[test]
fn as_master_it_never_serves_and_leaves_once_a_node_with_a_store_has_its_log() {
    let mut node = leading();
    for replica in ["a", "c"] {
        let greeting = hello(Position::new(1, 10), false);
        step(&mut node, received(replica, greeting), 60);
    }
    step(&mut node, copy("a", false), 70);
    assert_eq!(node.positions().2, Sequence(11));
    assert_eq!(*node.role(), Role::Rising { epoch: Epoch(2) });
    step(&mut node, copy("c", true), 80);
    assert_eq!(*node.role(), Role::Electing);
}

#[test]
fn a_master_does_not_count_on_the_store_of_such_a_replica() {
    let mut node = serving();
    assert_eq!(node.successor(None), Ok(NodeId::new("c")));
    step(&mut node, copy("c", false), 90);
    assert_eq!(node.successor(None), Err(TransferError::Nobody));
    assert!(node.replicas()[0].filling && !node.replicas()[0].is_available);
    assert!(node.lease_held(90));
}

#[test]
fn as_replica_it_stores_entries_during_the_download_and_applies_none() {
    let (mut node, effects) = following(log_only());
    assert!(fetches(&effects));
    let effects = step(&mut node, entries_after(10, vec![entry(1, 11)]), 20);
    assert_eq!(effects, [Effect::Append(vec![entry(1, 11)])]);
    assert_eq!(step(&mut node, Event::Tick, 30), []);
    for (sequence, refill) in [
        (2, Refill::Again),
        (3, Refill::Store),
        (10, Refill::Store),
        (12, Refill::StoreAndLog),
    ] {
        assert_eq!(node.refill(Position::new(1, sequence)), refill);
    }
}

#[test]
fn it_takes_no_entries_while_it_is_short_of_space() {
    let (mut node, _) = following(log_only());
    node.set_short_of_space(true);
    assert!(
        !fetches(&step(&mut node, Event::Tick, 20)),
        "one is running"
    );
    step(&mut node, entries_after(10, vec![entry(1, 11)]), 30);
    assert_eq!(node.positions().0, Position::new(1, 10));
    node.set_short_of_space(false);
    let effects = step(&mut node, Event::Tick, 40);
    assert_eq!(greeting(&effects).unwrap().last, Position::new(1, 10));
}

#[test]
fn a_corrupt_store_is_kept_until_its_replacement_is_verified() {
    let mut node = quorum(&ten());
    node.set_store_condition(StoreCondition::Corrupt);
    step(&mut node, Event::Rotten, 0);
    let (node, effects) = following(node);
    assert!(fetches(&effects) && !effects.contains(&Effect::GiveUpCopy));
    assert_eq!(node.refill(Position::new(1, 8)), Refill::Store);
}
