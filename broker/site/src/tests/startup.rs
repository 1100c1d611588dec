//! Initial roles, configuration mistakes, formats and invalid input.

use bytes::Bytes;
use replicamq_core::KEYSPACE_FORMAT_MIN;
use replicamq_core::site::FORMAT_KEY;
use replicamq_proto::site::v1::{State, message::Kind};

use super::{EAST, Pair, WEST};
use crate::{Event, RECORD_KEY, Request, Role};

fn started(prepare: impl FnOnce(&mut Pair)) -> Pair {
    let mut pair = Pair::new();
    prepare(&mut pair);
    pair.restart(EAST);
    pair.restart(WEST);
    pair.connect();
    pair
}

#[test]
fn without_a_configuration_only_a_plain_or_primary_store_serves() {
    let plain = started(|pair| pair.hosts[EAST].config = None);
    assert!(plain.hosts[EAST].is_open && plain.hosts[EAST].disk.store.is_empty());

    let mut pair = Pair::attached();
    for at in [EAST, WEST] {
        pair.hosts[at].config = None;
        pair.restart(at);
    }
    pair.expect_refusal(WEST, Request::Promote, "site_name");
    assert!(pair.hosts[EAST].is_open && !pair.hosts[WEST].is_open);
    assert!(pair.site(EAST).peer_addresses().is_empty());
}

#[test]
fn a_store_with_data_becomes_a_standby_site_only_on_request() {
    let data = [("I", "id"), ("V", "\0\0\0\x06"), ("m1", "body")]
        .map(|(key, value)| (key.into(), value.into()));
    let mut pair = started(|pair| pair.hosts[WEST].disk.store = data.clone().into());
    pair.expect_problem(WEST, "already has data");
    assert_eq!(pair.hosts[WEST].disk.store, data.into());
    pair.expect_done(WEST, Request::Rejoin { discard: true });
    assert_eq!(pair.check_converged(), EAST);
}

#[test]
fn two_sites_with_the_same_role_report_it() {
    let mut pair =
        started(|pair| pair.hosts[EAST].config.as_mut().unwrap().initial_role = Role::Standby);
    pair.expect_problem(EAST, "neither site");
    pair.expect_refusal(EAST, Request::Promote, "first snapshot");
    pair.hosts[EAST].config.as_mut().unwrap().initial_role = Role::Primary;
    pair.restart(EAST);
    pair.connect();
    assert_eq!(pair.check_converged(), EAST);

    let mut pair =
        started(|pair| pair.hosts[WEST].config.as_mut().unwrap().initial_role = Role::Primary);
    pair.expect_problem(EAST, "also a primary");
    assert!(pair.hosts.iter().all(|host| host.is_open));
    pair.expect_done(WEST, Request::Rejoin { discard: true });
    assert_eq!(pair.check_converged(), EAST);
}

#[test]
fn the_first_record_of_a_site_raises_its_store_to_the_minimum_format() {
    let mut pair = Pair::new();
    pair.hosts[EAST].disk.store = [(FORMAT_KEY.into(), "\0\0\0\x06".into())].into();
    for at in [EAST, WEST] {
        pair.restart(at);
        pair.run(100);
        let stored = &pair.hosts[at].disk.store[FORMAT_KEY];
        assert_eq!(stored, &KEYSPACE_FORMAT_MIN.to_be_bytes()[..]);
    }
}

/// Connects the sites and sends a message, while `at` receives states that report format 7.
fn beside_format_7(at: usize, has_clock: bool) -> Pair {
    let mut pair = Pair::attached();
    pair.set_link(true);
    pair.produce(EAST);
    for _ in 0..200 {
        if let Some(mut message) = pair.intercept(at) {
            if let Some(Kind::State(state)) = &mut message.kind {
                state.sender.as_mut().unwrap().readable_format = 7;
                state.unix_ms *= u64::from(has_clock);
            }
            pair.step(at, Event::Received(message));
        } else if !(pair.work(EAST) || pair.work(WEST) || pair.deliver(1 - at)) {
            pair.tick();
        }
    }
    pair
}

#[test]
fn an_older_site_is_refused_by_name_until_it_is_upgraded() {
    for (at, has_clock, other) in [
        (EAST, false, "west"),
        (EAST, true, "west"),
        (WEST, false, "east"),
    ] {
        let mut pair = beside_format_7(at, has_clock);
        pair.expect_problem(at, &format!("site {other} reads only keyspace format 7"));
        pair.expect_problem(at, "upgrade that site to 0.5.0 first");
        assert_ne!(pair.hosts[WEST].messages(), pair.hosts[EAST].messages());
        assert!(pair.hosts[EAST].is_open);
        pair.connect();
        assert_eq!(pair.check_converged(), EAST);
    }
}

#[test]
fn a_primary_site_that_reports_an_older_format_for_an_absent_node_is_still_copied() {
    assert_eq!(beside_format_7(WEST, true).check_converged(), EAST);
}

#[test]
fn a_corrupt_record_or_a_newer_format_stops_the_node() {
    for (key, value, text) in [
        (RECORD_KEY, "", "corrupt"),
        (RECORD_KEY, "\x08\x09", "corrupt"),
        (FORMAT_KEY, "\0\0\0\x63", "format 99"),
    ] {
        let pair =
            started(|pair| pair.hosts[EAST].disk.store = [(Bytes::from(key), value.into())].into());
        let host = &pair.hosts[EAST];
        assert!(host.unreadable.as_ref().unwrap().contains(text));
        assert!(!host.is_open && host.disk.store.len() == 1);
    }
}

#[test]
fn an_invalid_state_closes_the_link_and_changes_nothing() {
    let changes: [fn(&mut State); 5] = [
        |state| state.record = None,
        |state| state.epoch = u64::MAX,
        |state| state.record.as_mut().unwrap().generation = 2,
        |state| state.record.as_mut().unwrap().refused_attempt = u64::MAX,
        |state| state.sender.as_mut().unwrap().name.push_str("\x1b[2J"),
    ];
    for change in changes {
        let mut pair = Pair::attached();
        let before = pair.hosts[EAST].disk.store.clone();
        pair.set_link(true);
        let mut message = pair.intercept(EAST).unwrap();
        let Some(Kind::State(state)) = &mut message.kind else {
            panic!("the state is sent first");
        };
        change(state);
        pair.step(EAST, Event::Received(message));
        pair.run(500);
        assert!(!pair.is_linked && pair.hosts[EAST].is_open);
        assert_eq!(pair.hosts[EAST].disk.store, before);
    }
}
