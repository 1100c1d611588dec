//! Scenarios and seeded fault schedules for the copy between two sites.

mod model;

use bytes::Bytes;
use prost::Message as _;
use rand::RngExt as _;
use replicamq_proto::site::v1::stream_message::Kind;
use replicamq_proto::site::v1::{CopyRecord, StreamData, StreamMessage};
use replicamq_proto::store::v1::{Batch, DeleteRange, Op, op};
use replicamq_quorum::{NodeId, Position, VoterSet};

use self::model::{LIMITS, Pair, UNIX_MS, live};
use super::{COPY_KEY, LINEAGE_KEY, Phase, StoredCopy, Stream, WINDOW_MESSAGES, copy, keys};

fn synced(seed: u64) -> Pair {
    let mut pair = Pair::new(seed);
    pair.sync();
    pair
}

/// The standby returns from an outage that outlasted the primary's log.
fn after_long_outage(seed: u64) -> Pair {
    let mut pair = synced(seed);
    pair.relink(false);
    pair.write_many(20);
    pair.run(200);
    pair.primary.trim_log();
    pair.relink(true);
    pair
}

fn snapshots_sent(pair: &Pair) -> usize {
    let notes = pair.primary.notes.iter().chain(&pair.standby.notes);
    notes.filter(|note| note.starts_with("sending")).count()
}

fn is_diverged(pair: &Pair) -> bool {
    pair.statuses().map(|status| status.phase) == [Phase::Diverged; 2]
}

fn inject_fault(pair: &mut Pair) {
    let [primary_end, standby_end] = [&pair.primary, &pair.standby]
        .map(|site| pair.random.random_range(site.committed()..=site.log.len()));
    match pair.random.random_range(0..8) {
        0 => pair.restart_primary(primary_end, 1),
        1 => pair.restart_standby(standby_end),
        2 => pair.relink(true),
        3 => pair.switch_over(),
        4 | 5 => {
            pair.relink(false);
            pair.write_many(3);
            pair.run(30);
            pair.primary.trim_log();
            pair.relink(true);
        }
        side => {
            let site = if side == 6 {
                &mut pair.primary
            } else {
                &mut pair.standby
            };
            site.stream.set_connected(false);
            site.stream.set_connected(true);
        }
    }
}

fn run_with_writes(pair: &mut Pair, duration_ms_max: u64) {
    for _ in 0..pair.random.random_range(0..duration_ms_max) {
        if pair.random.random_ratio(1, 20) {
            pair.write();
        }
        pair.step();
    }
}

#[test]
fn the_standby_always_holds_an_earlier_state_of_the_primary() {
    let mut installs = 0;
    for seed in 0..40 {
        let mut pair = Pair::new(seed);
        for _ in 0..12 {
            run_with_writes(&mut pair, 1_200);
            inject_fault(&mut pair);
        }
        pair.sync();
        let notes = pair.standby.notes.iter().chain(&pair.primary.notes);
        installs += notes.filter(|note| note.contains("installing")).count();
    }
    assert!(installs > 30, "only {installs} staged snapshots");
}

#[test]
fn entries_that_the_primary_loses_never_mix_with_their_replacements() {
    let mut diverged = 0;
    for seed in 0..200 {
        let mut pair = if seed % 2 == 0 {
            Pair::new(seed)
        } else {
            after_long_outage(seed)
        };
        run_with_writes(&mut pair, 600);
        let keep = pair.primary.committed() - pair.random.random_range(1..4);
        pair.restart_primary(keep, 1);
        pair.write_many(5);
        pair.run_until(|pair| pair.is_in_sync() || is_diverged(pair));
        diverged += usize::from(is_diverged(&pair));
    }
    assert!((10..190).contains(&diverged), "{diverged} diverged");
}

#[test]
fn a_snapshot_restarts_if_a_page_may_reflect_a_lost_entry() {
    let mut restarts = 0;
    for seed in 0..20 {
        let mut pair = Pair::new(seed);
        pair.run_until(|pair| pair.standby.copy() == StoredCopy::Incomplete);
        while let Some(snapshot) = copy::decode(&pair.standby.store()[COPY_KEY])
            .unwrap()
            .snapshot
        {
            let sequence = snapshot.position.unwrap().sequence;
            if sequence < snapshot.horizon {
                pair.restart_standby(pair.standby.committed());
                pair.restart_primary(usize::try_from(sequence).unwrap(), 1);
                pair.sync();
                assert_eq!(snapshots_sent(&pair), 2);
                restarts += 1;
            }
            run_with_writes(&mut pair, 2);
        }
    }
    assert!(restarts > 5, "only {restarts} restarts");
}

#[test]
fn an_older_or_empty_primary_is_not_followed_until_the_copy_is_discarded() {
    for (lost, elections) in [(1, 1), (2, 3), (10, 1), (usize::MAX, 1)] {
        let mut pair = synced(1);
        let before = pair.standby.store().clone();
        pair.restart_primary(pair.primary.committed().saturating_sub(lost), elections);
        pair.write_many(40);
        pair.run(1_000);
        assert!(is_diverged(&pair), "{lost} lost");
        assert_eq!(*pair.standby.store(), before);
        assert!(pair.standby.stream.is_promotable());

        let ops = pair.standby.stream.discard();
        pair.standby.commit(ops);
        assert!(live(pair.standby.store()).is_empty() && !pair.standby.stream.is_consistent());
        pair.relink(true);
        pair.sync();
        assert!(pair.standby.store().contains_key(&b"V"[..]));
    }
}

#[test]
fn a_salvaged_standby_takes_a_snapshot_and_a_salvaged_primary_is_not_followed() {
    let marker = Bytes::from_static(replicamq_core::site::SALVAGED_PREFIX);
    let mut damage = keys::delete_live().to_vec();
    damage.push(keys::put(marker.clone(), Bytes::new()));
    let mut pair = synced(9);
    pair.standby.is_checked = false;
    pair.standby.commit(damage.clone());
    pair.restart_standby(pair.standby.committed());
    pair.run_until(|pair| pair.standby.copy() == StoredCopy::Staging);
    pair.restart_standby(pair.standby.committed());
    assert!(pair.standby.stream.is_salvaged() && !pair.is_in_sync());
    pair.sync();
    assert!(!pair.standby.store().contains_key(&marker));

    pair.primary.commit(damage);
    pair.restart_primary(pair.primary.committed(), 1);
    pair.run_until(is_diverged);
    assert!(!pair.primary.store().contains_key(&marker));
}

#[test]
fn failovers_and_switchovers_need_no_second_snapshot() {
    let mut pair = Pair::new(2);
    pair.run_until(|pair| pair.statuses()[1].snapshot_bytes > 0);
    for _ in 0..3 {
        pair.write_many(10);
        pair.restart_primary(pair.primary.committed(), 2);
        pair.restart_standby(pair.standby.committed());
        pair.switch_over();
    }
    pair.sync();
    assert_eq!(snapshots_sent(&pair), 1);
}

#[test]
fn a_promotion_drops_an_incomplete_snapshot_and_finishes_an_install() {
    for copy in [StoredCopy::Staging, StoredCopy::Installing] {
        let mut pair = after_long_outage(3);
        let is_staging = copy == StoredCopy::Staging;
        let holder = if is_staging {
            &pair.standby
        } else {
            &pair.primary
        };
        let expected = live(holder.store());
        let has_staged = |pair: &Pair| pair.standby.store().keys().any(|key| key[0] == b'Z');
        pair.run_until(|pair| pair.standby.copy() == copy && has_staged(pair));
        assert_eq!(pair.standby.stream.is_consistent(), is_staging);
        pair.restart_standby(pair.standby.committed());
        pair.standby.has_space = false;
        pair.promote();
        assert_eq!(live(pair.standby.store()), expected);
        assert_eq!(pair.standby.copy(), StoredCopy::Absent);
        assert!(!has_staged(&pair));
    }
}

#[test]
fn voter_sets_and_site_records_are_not_copied() {
    let mut pair = synced(4);
    let own = Bytes::from_static(b"Yr");
    pair.standby
        .commit(vec![keys::put(own.clone(), "standby".into())]);
    let voters = VoterSet {
        position: Position::default(),
        nodes: [NodeId::new("east-1")].into(),
    };
    pair.primary.append(voters.entry().batch, false);
    let (from, to) = ("X".into(), "b".into());
    let kind = Some(op::Kind::DeleteRange(DeleteRange { from, to }));
    pair.primary
        .commit(vec![Op { kind }, keys::put(own.clone(), "primary".into())]);
    pair.sync();
    assert_eq!(pair.standby.store()[&own], "standby");
    assert!(
        pair.standby
            .log
            .iter()
            .all(|(entry, _)| VoterSet::of(entry).is_none())
    );
    assert_eq!(snapshots_sent(&pair), 1);
}

#[test]
fn a_silent_standby_is_sent_one_window() {
    let mut pair = synced(5);
    for _ in 0..WINDOW_MESSAGES + 100 {
        pair.write_many(1);
        pair.now_ms += LIMITS.heartbeat_ms;
        pair.primary.poll(pair.now_ms, true);
    }
    let sizes = pair
        .primary
        .outbox
        .iter()
        .map(|message| match &message.kind {
            Some(Kind::Data(data)) => data.batches.iter().map(Bytes::len).sum(),
            _ => 0,
        });
    assert!(sizes.sum::<usize>() < LIMITS.window_bytes + LIMITS.message_bytes);
    assert!(pair.primary.outbox.len() <= WINDOW_MESSAGES);
    pair.primary.trim_log();
    pair.sync();
    assert_eq!(snapshots_sent(&pair), 2, "the entries stayed in memory");
}

#[test]
fn a_standby_that_regains_space_writes_one_batch_at_a_time() {
    let mut pair = synced(6);
    pair.standby.has_space = false;
    pair.write_many(50);
    pair.run(500);
    let before = pair.standby.log.len();
    pair.standby.has_space = true;
    for batches in 1..=2 {
        pair.standby.poll(pair.now_ms, true);
        assert_eq!(pair.standby.log.len(), before + batches);
    }
    pair.sync();
}

#[test]
fn both_sites_report_the_lag_of_a_full_standby() {
    let mut pair = synced(6);
    pair.standby.has_space = false;
    let before = pair.primary.log.len();
    pair.write_many(50);
    let written = pair.primary.log[before..].iter();
    let bytes: u64 = written.map(|(entry, _)| entry.batch.len() as u64).sum();
    pair.run(3_000);
    for status in pair.statuses() {
        assert!((2_700..=3_000).contains(&status.lag_ms), "{status:?}");
        assert_eq!(status.lag_bytes, bytes);
    }
    pair.standby.has_space = true;
    pair.sync();
    pair.run(500);
    for status in pair.statuses() {
        assert_eq!(
            (status.phase, status.lag_ms, status.lag_bytes),
            (Phase::Streaming, 0, 0)
        );
    }
}

#[test]
fn the_age_of_the_copy_survives_a_restart_and_costs_few_idle_writes() {
    let mut pair = synced(7);
    let entries = pair.standby.log.len();
    pair.run(21_000);
    assert_eq!(pair.standby.log.len() - entries, 4);
    let cut_ms = UNIX_MS + pair.now_ms;
    pair.relink(false);
    pair.now_ms += 60_000;
    assert!((60_000..60_300).contains(&pair.statuses()[1].lag_ms));
    pair.restart_standby(pair.standby.committed());
    let status = pair.statuses()[1];
    assert!((60_000..65_000).contains(&status.lag_ms));
    assert!((cut_ms - 5_000..cut_ms).contains(&status.as_of_unix_ms.unwrap()));
}

#[test]
fn invalid_data_is_replaced_by_a_snapshot() {
    let faults: [fn(&mut StreamData); 5] = [
        |data| data.batches[0] = Bytes::from_static(b"\x0a\x7f"),
        |data| data.batches[0] = Bytes::from_static(b"\x0a\x00"),
        |data| data.batches.clear(),
        |data| data.page = Some(replicamq_proto::site::v1::SnapshotPage::default()),
        |data| {
            let ops = vec![keys::put("m".into(), vec![0; 64 << 20].into())];
            data.batches[0] = Batch { ops }.encode_to_vec().into();
        },
    ];
    for fault in faults {
        let mut pair = synced(8);
        pair.write_many(1);
        pair.now_ms += LIMITS.gather_ms;
        pair.primary.poll(pair.now_ms, true);
        let Some(Kind::Data(data)) = &mut pair.primary.outbox.back_mut().unwrap().kind else {
            panic!("the entry was not sent");
        };
        fault(data);
        pair.sync();
        assert!(
            pair.standby
                .notes
                .iter()
                .any(|it| it.starts_with("rejected"))
        );
        assert_eq!(snapshots_sent(&pair), 2);
    }
}

#[test]
fn corrupted_messages_never_reach_the_standbys_own_records() {
    for seed in 0..40 {
        let mut pair = after_long_outage(seed);
        pair.standby.is_checked = false;
        for _ in 0..150 {
            run_with_writes(&mut pair, 20);
            for site in [&mut pair.primary, &mut pair.standby] {
                if let Some(message) = site.outbox.front_mut()
                    && pair.random.random_ratio(1, 5)
                {
                    let mut bytes = message.encode_to_vec();
                    let index = pair.random.random_range(0..bytes.len());
                    bytes[index] = [0, 1, b'Y', b'Z', 0xff][pair.random.random_range(0..5)];
                    *message = StreamMessage::decode(&bytes[..]).unwrap_or(message.clone());
                }
            }
            let mut keys = pair.standby.store().keys();
            assert!(keys.all(|key| key[0] != b'Y' || key == COPY_KEY));
            assert!(pair.standby.stream.has_copy());
        }
    }
}

#[test]
fn corrupt_records_are_refused() {
    let impossible = CopyRecord {
        install_cursor: Some("m".into()),
        ..CopyRecord::default()
    };
    for (key, value) in [
        (COPY_KEY, vec![0xff]),
        (COPY_KEY, impossible.encode_to_vec()),
        (LINEAGE_KEY, vec![0xff]),
    ] {
        assert!(Stream::new(LIMITS, &[(key.into(), value.into())]).is_err());
    }
}
