//! A rejoin never deletes the last copy of the data.

use super::{EAST, Pair, WEST};
use crate::{Request, Role};

const DISCARD: Request = Request::Rejoin { discard: true };

/// Two connected primary sites of different pairs, each with one message.
fn rivals() -> Pair {
    let mut pair = Pair::new();
    pair.hosts[WEST].config.as_mut().unwrap().initial_role = Role::Primary;
    for at in [EAST, WEST] {
        pair.restart(at);
        pair.run(100);
        pair.produce(at);
    }
    pair.connect();
    pair
}

#[test]
fn only_one_of_two_concurrent_rejoins_deletes_data() {
    for (first, second) in [(EAST, WEST), (WEST, EAST)] {
        for delay in 0..20 {
            let mut pair = rivals();
            pair.request(first, DISCARD);
            (0..delay).for_each(|_| pair.advance());
            pair.request(second, DISCARD);
            pair.run(10_000);
            assert_eq!(pair.answers.len(), 2);
            assert!(pair.answers.values().any(Result::is_err), "delay {delay}");
            assert!(pair.hosts.iter().all(|host| host.messages().len() == 1));
        }
    }
}

#[test]
fn a_rejoin_is_refused_while_the_other_site_is_silent() {
    let mut pair = rivals();
    let id = pair.request(WEST, DISCARD);
    while !pair.answers.contains_key(&id) {
        pair.work(WEST);
        pair.tick();
    }
    let refusal = pair.answers[&id].clone().unwrap_err();
    assert!(refusal.reason.contains("did not confirm"), "{refusal}");
    pair.run(1_000);
    assert_eq!(pair.roles(), [Role::Primary; 2]);
    pair.expect_done(WEST, DISCARD);
    assert_eq!(pair.check_converged(), EAST);
}

#[test]
fn an_uncommitted_rejoin_blocks_the_other_site_after_its_request_times_out() {
    let mut pair = rivals();
    for at in [WEST, EAST] {
        let id = pair.request(at, DISCARD);
        while !pair.answers.contains_key(&id) {
            while pair.work(EAST) || pair.deliver(EAST) || pair.deliver(WEST) {}
            pair.tick();
        }
        assert!(pair.answers[&id].is_err());
    }
    pair.run(2_000);
    assert_eq!(pair.check_converged(), EAST);
    assert_eq!(pair.hosts[WEST].messages().len(), 1);
}
