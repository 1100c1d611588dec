//! Forced promotions, and primary sites that return diverged, empty or older.

use replicamq_core::site::{FORCED_EPOCH_GAP, SALVAGED_PREFIX, STAMP_KEY};

use super::{EAST, Pair, SWITCHOVER, WEST};
use crate::fuzz::pair::Disk;
use crate::{Origin, Outcome, Phase, Request, Role, inspect};

const DISCARD: Request = Request::Rejoin { discard: true };
const REJOIN: Request = Request::Rejoin { discard: false };

#[test]
fn a_superseded_site_keeps_its_data_until_it_is_exported() {
    let mut pair = Pair::attached();
    let stamp = pair.hosts[WEST].disk.store[STAMP_KEY].clone();
    pair.set_link(false);
    pair.produce(EAST);
    pair.expect_done(WEST, Request::Promote);
    assert_eq!(pair.epochs, [1, 1 + FORCED_EPOCH_GAP]);
    pair.connect();
    assert_eq!(pair.roles(), [Role::Superseded, Role::Primary]);
    assert_eq!(pair.site(EAST).record().unwrap().fork_point, stamp);

    pair.restart(EAST);
    pair.expect_refusal(EAST, DISCARD, "last copy");
    pair.connect();
    pair.expect_refusal(EAST, REJOIN, "export");
    pair.expect_refusal(WEST, DISCARD, "current data");
    pair.expect_refusal(
        EAST,
        Request::Exported {
            generation: Some(2),
        },
        "again",
    );
    assert!(!pair.hosts[EAST].is_open);
    assert_eq!(pair.hosts[EAST].messages().len(), 4);

    pair.expect_done(
        EAST,
        Request::Exported {
            generation: Some(1),
        },
    );
    pair.expect_done(EAST, REJOIN);
    assert_eq!(pair.check_converged(), WEST);
    assert_eq!(pair.ask(EAST, DISCARD), Ok(Outcome::Unchanged));
    pair.expect_done(EAST, SWITCHOVER);
    pair.check_safety();
}

#[test]
fn a_forced_promotion_outranks_a_switchover_of_the_same_generation() {
    let mut pair = Pair::interrupted_at([Role::Demoted, Role::Primary]);
    pair.expect_done(EAST, Request::Promote);
    pair.connect();
    assert_eq!(pair.roles(), [Role::Primary, Role::Superseded]);
    assert!(pair.site(WEST).record().unwrap().fork_point.is_empty());
}

#[test]
fn the_later_of_two_forced_promotions_wins() {
    for (first, second) in [(EAST, WEST), (WEST, EAST)] {
        let mut pair = Pair::interrupted_at([Role::Demoted, Role::Standby]);
        pair.expect_done(first, Request::Promote);
        pair.expect_done(second, Request::Promote);
        assert_eq!(pair.epochs[1].abs_diff(pair.epochs[2]), FORCED_EPOCH_GAP);
        pair.connect();
        assert!(pair.hosts[second].is_open && !pair.hosts[first].is_open);
    }
}

#[test]
fn a_demoted_site_does_not_follow_a_forced_promotion() {
    let mut pair = Pair::interrupted_at([Role::Demoted, Role::Standby]);
    pair.expect_done(WEST, Request::Promote);
    pair.connect();
    assert_eq!(pair.roles(), [Role::Superseded, Role::Primary]);
}

/// The standby site has four messages. The primary site has returned with fewer, and waits for its peer.
fn after_data_loss(is_empty: bool) -> Pair {
    let mut pair = Pair::attached();
    let older = pair.hosts[EAST].disk.clone();
    pair.produce(EAST);
    pair.run(1_000);
    pair.hosts[EAST].disk = if is_empty { Disk::default() } else { older };
    pair.hosts[EAST].origin = Origin::FullStop;
    pair.restart(EAST);
    pair.connect();
    pair
}

#[test]
fn the_standby_site_outlives_an_empty_or_older_primary() {
    for is_empty in [true, false] {
        let mut pair = after_data_loss(is_empty);
        assert_eq!(pair.status(EAST).phase, Phase::WaitingForPeer);
        for at in [EAST, WEST] {
            pair.expect_problem(at, "keeps its data");
        }
        pair.expect_done(EAST, Request::Resume);
        pair.produce(EAST);
        pair.expect_done(WEST, Request::Promote);
        assert_eq!(pair.roles(), [Role::Superseded, Role::Primary]);
        assert!(pair.site(EAST).record().unwrap().fork_point.is_empty());
        assert_eq!(pair.hosts[WEST].messages().len(), 4);
    }
}

#[test]
fn an_operator_can_prefer_the_older_primary() {
    for is_empty in [true, false] {
        let mut pair = after_data_loss(is_empty);
        pair.expect_refusal(WEST, REJOIN, "export");
        pair.expect_done(WEST, Request::Exported { generation: None });
        pair.expect_done(WEST, REJOIN);
        assert_eq!(pair.check_converged(), EAST);
    }
}

#[test]
fn a_waiting_primary_serves_only_if_it_was_not_replaced() {
    for (is_replaced, setting) in [
        (false, None),
        (true, None),
        (false, Some(true)),
        (true, Some(true)),
    ] {
        let mut pair = Pair::attached();
        pair.hosts[EAST].origin = Origin::FullStop;
        pair.hosts[EAST].wait_for_peer = setting;
        pair.restart(EAST);
        if is_replaced {
            pair.expect_done(WEST, Request::Promote);
        }
        pair.run(15_000);
        assert!(!pair.hosts[EAST].is_open);
        assert!(pair.site(EAST).waits_indefinitely());
        pair.connect();
        assert_eq!(pair.hosts[EAST].is_open, !is_replaced);
        assert_eq!(pair.site(EAST).role() == Role::Superseded, is_replaced);
        assert_eq!(pair.epochs.len(), 2);
    }
}

#[test]
fn by_default_a_primary_without_a_standby_site_does_not_wait() {
    let mut pair = Pair::attached();
    pair.hosts[EAST].origin = Origin::FullStop;
    pair.restart(EAST);
    pair.expect_done(EAST, Request::Resume);
    assert!(pair.hosts[EAST].is_open);
    pair.expect_done(EAST, Request::Detach);
    pair.restart(EAST);
    pair.run(3_000);
    assert!(pair.hosts[EAST].is_open);
}

#[test]
fn a_detached_site_is_no_longer_advertised_but_can_return() {
    let mut pair = Pair::attached();
    pair.expect_refusal(EAST, Request::Detach, "still connected");
    pair.restart(EAST);
    pair.expect_refusal(WEST, Request::Detach, "only a primary");
    assert_eq!(pair.site(EAST).peer_addresses(), ["tcp://west"]);
    pair.expect_done(EAST, Request::Detach);
    assert!(pair.site(EAST).peer_addresses().is_empty());
    assert_eq!(pair.site(EAST).peer_format(), None);
    pair.connect();
    assert_eq!(pair.check_converged(), EAST);
}

#[test]
fn a_salvaged_standby_site_claims_no_fork_point() {
    let mut pair = Pair::attached();
    let marker = [SALVAGED_PREFIX, b"12345678"].concat();
    pair.hosts[WEST].disk.store.insert(marker.into(), "".into());
    pair.restart(WEST);
    pair.expect_done(WEST, Request::Promote);
    pair.connect();
    assert_eq!(pair.roles(), [Role::Superseded, Role::Primary]);
    assert!(pair.site(EAST).record().unwrap().fork_point.is_empty());
}

#[test]
fn the_stored_records_show_whether_a_snapshot_leaves_the_state_consistent() {
    let mut pair = Pair::attached();
    let marker = [SALVAGED_PREFIX, b"12345678"].concat();
    pair.hosts[WEST].disk.store.insert(marker.into(), "".into());
    pair.restart(WEST);
    pair.run(100);
    pair.set_link(true);
    let mut seen = Vec::new();
    for _ in 0..200 {
        pair.advance();
        let pairs = Vec::from_iter(pair.hosts[WEST].disk.store.clone());
        let is_consistent = inspect(&pairs).unwrap().unwrap().is_consistent;
        assert_eq!(is_consistent, pair.site(WEST).is_consistent());
        seen.push(is_consistent);
    }
    seen.dedup();
    assert_eq!(seen, [true, false, true]);
}
