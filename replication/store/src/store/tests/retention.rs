//! How long the log keeps what replicas may need.

use super::*;

/// Bytes that RocksDB cannot compress.
fn noise(seed: u64, bytes: usize) -> Vec<u8> {
    let mut state = seed;
    let mut next = || {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        state.to_le_bytes()[0]
    };
    (0..bytes).map(|_| next()).collect()
}

/// So many entries of 200 kB.
pub(super) fn large(to: u64) -> Vec<Entry> {
    let entry = |number| {
        let mut op = put(number, 0);
        if let Some(Kind::Put(put)) = &mut op.kind {
            put.value = noise(number, 200_000).into();
        }
        batch(1, number, vec![op])
    };
    (1..=to).map(entry).collect()
}

/// Has everything flushed, and the log drop what it may.
pub(super) fn settle(rig: &Rig, directory: &Path, sequence: &mut u64) {
    let checkpoint = directory.join(sequence.to_string());
    rig.store.checkpoint(&checkpoint).unwrap();
    *sequence += 1;
    // After so much it is looked how far the store is flushed.
    rig.commit(vec![batch(1, *sequence, vec![put(*sequence, 1 << 20)])]);
    rig.load(Load {
        pairs_max: 1,
        ..everything()
    });
    // One file goes with each.
    for _ in 0..25 {
        *sequence += 1;
        rig.commit(puts(1, *sequence, *sequence));
    }
}

/// Under load the log had moved on past each checkpoint of a large store before it was sent, and
/// its replica took one after the other.
#[test]
fn the_log_is_kept_for_a_replica_until_it_takes_more_than_the_checkpoint_and_longer_next_time() {
    let directory = tempfile::tempdir().unwrap();
    let rig = try_open(Options {
        retention_bytes: 0,
        ..options(directory.path())
    })
    .unwrap();
    let mut sequence = 20;
    rig.commit(large(sequence));
    settle(&rig, directory.path(), &mut sequence);
    assert!(rig.store.index.first() > Sequence(20), "nobody waited");

    // 4 MB are sent, and each time a good MB comes.
    let replica = NodeId::new("broker-2");
    let hold = rig.store.hold_log(&replica);
    let usage = || rig.store.hold_usage()[&replica];
    assert_eq!(usage(), 0);
    let held = rig.store.progress.holds.first(pace::now());
    let needed = held.expect("it was just given").after.next();
    settle(&rig, directory.path(), &mut sequence);
    assert!((20..50).contains(&usage()), "{}", usage());
    drop(hold);
    settle(&rig, directory.path(), &mut sequence);
    let first = rig.store.index.first();
    assert!(first <= needed, "{first}, not {needed}");
    for _ in 0..4 {
        settle(&rig, directory.path(), &mut sequence);
    }
    assert!(rig.store.index.first() > needed);
    assert_eq!(rig.store.outrun_replicas(), []);

    let _hold = rig.store.hold_log(&replica);
    assert_eq!(rig.store.outrun_replicas(), [replica]);
    let needed = Sequence(sequence + 1);
    for _ in 0..12 {
        settle(&rig, directory.path(), &mut sequence);
    }
    assert!(rig.store.index.first() <= needed);
}

/// A queue with little traffic kept one file more with each `log_retention_age`, for months: nothing
/// but much traffic had the store flushed.
#[test]
fn what_is_too_old_goes_though_hardly_anything_was_written() {
    let directory = tempfile::tempdir().unwrap();
    let rig = try_open(Options {
        retention_age: Duration::ZERO,
        ..options(directory.path())
    })
    .unwrap();
    for sequence in 1..=3 {
        rig.commit(puts(1, sequence, sequence));
    }
    loop {
        match rig.event() {
            StoreEvent::LogTrimmed { first: Sequence(3) } => break,
            StoreEvent::Fatal(error) => panic!("{error}"),
            _ => {}
        }
    }
}
