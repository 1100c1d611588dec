//! Planned switchovers: complete, refused, interrupted and undone.

use super::{EAST, Pair, SWITCHOVER, WEST};
use crate::fuzz::pair::Disk;
use crate::record::HISTORY_MAX;
use crate::{Event, Outcome, Phase, Request, Role};

#[test]
fn either_site_can_request_it_repeatedly() {
    let mut pair = Pair::attached();
    for round in 0..40 {
        pair.produce(round % 2);
        pair.expect_done(round / 2 % 2, SWITCHOVER);
        pair.check_safety();
        assert_eq!(pair.check_converged(), (round + 1) % 2);
    }
    let status = pair.status(EAST);
    assert_eq!((status.generation, status.history.len()), (41, HISTORY_MAX));
    assert_eq!(pair.hosts[EAST].messages().len(), 43);
}

#[test]
fn a_repeated_request_does_not_swap_back() {
    let mut pair = Pair::attached();
    let request = Request::Switchover {
        generation: Some(1),
    };
    pair.expect_done(EAST, request);
    for at in [EAST, WEST] {
        assert_eq!(pair.ask(at, request), Ok(Outcome::Unchanged));
        assert_eq!(pair.ask(at, Request::Undo), Ok(Outcome::Unchanged));
    }
    pair.expect_refusal(
        WEST,
        Request::Switchover {
            generation: Some(9),
        },
        "generation 9",
    );
    assert_eq!(pair.check_converged(), WEST);
}

#[test]
fn it_survives_a_fault_and_an_undo_at_every_step() {
    let faults: [fn(&mut Pair); 4] = [
        |_| (),
        |pair| pair.set_link(true),
        |pair| pair.restart(EAST),
        |pair| pair.restart(WEST),
    ];
    let mut wins = [0, 0];
    for (steps, fault) in (0..30).flat_map(|steps| faults.map(|fault| (steps, fault))) {
        for undo_at in [None, Some(EAST), Some(WEST)] {
            let mut pair = Pair::attached();
            pair.produce(EAST);
            pair.work(EAST);
            pair.request(EAST, SWITCHOVER);
            (0..steps).for_each(|_| pair.advance());
            fault(&mut pair);
            let undo = undo_at.map(|at| pair.request(at, Request::Undo));
            if !pair.is_linked {
                pair.set_link(true);
            }
            for _ in 0..120 {
                pair.advance();
                pair.check_safety();
                assert_ne!(pair.status(EAST).phase, Phase::Snapshot);
            }
            let primary = pair.check_converged();
            assert_eq!(pair.hosts[primary].messages().len(), 4);
            if undo.is_some_and(|id| pair.answers[&id] == Ok(Outcome::Done)) {
                assert_eq!(primary, EAST, "undone after {steps} steps");
            }
            wins[primary] += 1;
        }
    }
    assert!(wins.iter().all(|count| *count > 10), "{wins:?}");
}

#[test]
fn an_undo_without_a_link_takes_effect_after_restarts() {
    for at in [EAST, WEST] {
        let mut pair = Pair::interrupted_at([Role::Demoted, Role::Standby]);
        assert!(pair.ask(at, Request::Undo).unwrap_err().is_temporary);
        assert!(!pair.hosts[EAST].is_open);
        pair.restart(EAST);
        pair.restart(WEST);
        pair.connect();
        assert_eq!(pair.check_converged(), EAST);
        pair.expect_done(at, SWITCHOVER);
    }
}

#[test]
fn an_undo_after_the_promotion_has_no_effect() {
    let mut pair = Pair::interrupted_at([Role::Demoted, Role::Primary]);
    pair.expect_refusal(EAST, Request::Undo, "may already serve");
    pair.connect();
    assert_eq!(pair.check_converged(), WEST);
}

#[test]
fn a_replaced_standby_site_can_neither_complete_nor_refuse_it() {
    let mut pair = Pair::interrupted_at([Role::Demoted, Role::Primary]);
    pair.hosts[WEST].disk = Disk::default();
    pair.restart(WEST);
    pair.connect();
    pair.request(WEST, Request::Undo);
    pair.expect_refusal(EAST, Request::Undo, "lost its store");
    assert_eq!(pair.roles(), [Role::Demoted, Role::Standby]);
    pair.expect_done(EAST, Request::Promote);
    assert_eq!(pair.check_converged(), EAST);
}

#[test]
fn a_refusal_leaves_the_broker_open() {
    let check = |text: &str, prepare: fn(&mut Pair)| {
        let mut pair = Pair::attached();
        prepare(&mut pair);
        for at in [EAST, WEST] {
            pair.expect_refusal(at, SWITCHOVER, text);
        }
        assert!(pair.status(EAST).is_serving);
        assert_eq!(pair.epochs.len(), 1);
    };
    check("not connected", |pair| pair.set_link(false));
    check("disk space", |pair| {
        pair.change_local(WEST, |local| local.is_disk_full = true);
    });
    check("format 99", |pair| {
        pair.change_local(EAST, |local| local.used_format = 99);
    });
    check("s behind", |pair| {
        pair.step(WEST, Event::Writable(false));
        pair.produce(EAST);
        pair.run(6_000);
    });
}

#[test]
fn waiting_requests_are_bounded_and_all_answered() {
    let mut pair = Pair::attached();
    pair.step(WEST, Event::Writable(false));
    for _ in 0..100 {
        pair.request(EAST, SWITCHOVER);
    }
    assert_eq!(pair.answers.len(), 36);
    pair.run(20_000);
    assert_eq!(pair.answers.len(), 100);
    pair.expect_done(EAST, Request::Undo);
    assert!(pair.hosts[EAST].is_open);
}
