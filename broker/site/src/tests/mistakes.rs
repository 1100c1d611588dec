//! Sites that start with the wrong role, and what the status says in unfinished changes.

use replicamq_core::KEYSPACE_FORMAT;

use super::{EAST, Pair, SWITCHOVER, WEST};
use crate::fuzz::pair::Disk;
use crate::{Request, Role};

/// West is the primary site. East has lost its store, and serves again without a link.
fn wiped() -> Pair {
    let mut pair = Pair::attached();
    pair.expect_done(EAST, SWITCHOVER);
    pair.hosts[EAST].disk = Disk::default();
    pair.restart(EAST);
    pair.run(100);
    pair
}

#[test]
fn a_wiped_site_without_data_rejoins_by_itself() {
    let mut pair = wiped();
    pair.connect();
    assert_eq!(pair.check_converged(), WEST);
    assert_eq!(pair.hosts[EAST].messages().len(), 3);
}

#[test]
fn a_wiped_site_keeps_a_message_that_commits_while_it_steps_down() {
    let mut pair = wiped();
    pair.set_link(true);
    pair.produce(EAST);
    assert!(pair.deliver(EAST) && !pair.hosts[EAST].is_open);
    pair.run(2_000);
    pair.expect_problem(EAST, "lost its store");
    assert_eq!(pair.hosts[EAST].messages().len(), 1);
}

#[test]
fn a_wiped_site_never_serves_beside_the_primary_site() {
    for detaches in [false, true] {
        let mut pair = wiped();
        pair.produce(EAST);
        pair.connect();
        pair.expect_refusal(EAST, Request::Promote, "site rejoin");
        pair.set_link(false);
        pair.expect_done(EAST, Request::Promote);
        if detaches {
            pair.expect_done(EAST, Request::Detach);
        }
        pair.connect();
        assert_eq!(pair.roles(), [Role::Superseded, Role::Primary]);
        assert_eq!(pair.hosts[EAST].messages().len(), 1);
    }
}

#[test]
fn swapped_roles_are_named_at_both_sites() {
    let mut pair = Pair::new();
    pair.hosts[WEST].disk.store.insert("m1".into(), "".into());
    pair.restart(EAST);
    pair.restart(WEST);
    pair.connect();
    for at in [EAST, WEST] {
        pair.expect_problem(at, "site_role");
    }
    pair.expect_refusal(WEST, Request::Promote, "site_role");
}

#[test]
fn a_stored_undo_is_reported_until_it_takes_effect() {
    let mut pair = Pair::interrupted_at([Role::Demoted, Role::Standby]);
    pair.expect_refusal(EAST, Request::Undo, "undo continues");
    pair.restart(EAST);
    pair.run(100);
    pair.expect_problem(EAST, "being undone");
    pair.connect();
    assert_eq!(pair.check_converged(), EAST);
}

#[test]
fn the_other_site_serves_only_once_its_broker_is_loaded() {
    let mut pair = Pair::attached();
    assert!(!pair.status(WEST).peer_is_serving);
    pair.change_local(EAST, |local| local.used_format = KEYSPACE_FORMAT);
    assert!(pair.status(WEST).peer_is_serving);
}
