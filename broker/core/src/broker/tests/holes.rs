//! Browsing does not read the ranges of consumed messages.

use bytes::Bytes;

use super::harness::*;
use super::inspect::begin;
use crate::admin::{Request, Response};
use crate::{AcknowledgeMode, Limits};

const CONSUMED: u64 = 5_000;

/// The messages that remain, with a run of consumed ones after each of the first two.
const REMAINING: [&str; 4] = ["old", "volatile", "new", "newest"];

/// Without a selector, its consumer holds the remaining messages. With one, it skips them.
fn with_holes(selector: Option<&str>) -> Harness {
    let mut harness = Harness::connected(Limits::default());
    harness.subscribe_with(B, 1, "q", |subscribe| {
        subscribe.selector = selector.map(str::to_owned);
        subscribe.mode = AcknowledgeMode::Individual;
        subscribe.credit = 1_000;
    });
    for kept in [message("q", "old"), volatile("q", "volatile")] {
        harness.send_with(A, kept, |_| {});
        for _ in 0..CONSUMED / 500 {
            for _ in 0..500 {
                harness.send_with(A, with_header(message("q", "job"), "job", "1"), |_| {});
            }
            harness.run();
            for delivery in harness.delivered().iter().filter(|it| body(it) == "job") {
                harness.accept(delivery);
            }
        }
    }
    harness.send(A, "q", "new");
    harness.send(A, "q", "newest");
    harness.run();
    harness.delivered();
    assert_eq!(harness.depth("q"), 4);
    harness
}

/// Runs the broker, and returns the number of sequences that its reads span.
fn run_counting(harness: &mut Harness) -> u64 {
    let sequence = |key: &Bytes| u64::from_be_bytes(*key.last_chunk().unwrap());
    let mut spanned = 0;
    loop {
        while harness.seal() || harness.commit_one() {}
        let Some((load, _)) = harness.loads.front() else {
            return spanned;
        };
        spanned += sequence(&load.to) - sequence(&load.from);
        harness.load_one();
    }
}

fn browse_as_client(harness: &mut Harness) -> u64 {
    harness.subscribe_with(C, 1, "q", |subscribe| subscribe.browse = true);
    let spanned = run_counting(harness);
    assert_eq!(harness.bodies(), REMAINING);
    harness.unsubscribe(C, 1);
    spanned
}

fn browse_as_operator(harness: &mut Harness) -> u64 {
    let (mut from, mut spanned, mut seen) = (0, 0, Vec::new());
    loop {
        let request = Request::Browse {
            queue: "q".to_owned(),
            from,
            messages_max: 100,
        };
        let token = begin(harness, request);
        spanned += run_counting(harness);
        let Some(Ok(Response::Messages(page))) = harness.answered.remove(&token) else {
            panic!("the request failed")
        };
        seen.extend(page.messages.iter().map(|it| it.message.body.clone()));
        if page.is_done {
            assert_eq!(seen, REMAINING);
            return spanned;
        }
        from = page.next;
    }
}

#[test]
fn browsing_skips_what_was_consumed_behind_a_held_message() {
    let mut harness = with_holes(None);
    assert!(browse_as_client(&mut harness) <= 4);
    assert!(browse_as_operator(&mut harness) <= 4);
}

#[test]
fn browsing_reads_only_once_what_a_selector_has_consumed() {
    for browse in [browse_as_client, browse_as_operator] {
        let mut harness = with_holes(Some("job IS NOT NULL"));
        browse(&mut harness);
        assert!(browse_as_client(&mut harness) <= 4);
        assert!(browse_as_operator(&mut harness) <= 4);
    }
}
