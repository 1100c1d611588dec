//! Tables that are damaged, and nobody to fill the store anew.

use super::retention::{large, settle};
use super::*;
use crate::directory::{ASIDE, STORE};
use crate::{check_tables, salvage};

const KEYS: u64 = 900;

/// Three tables of a third each, the oldest first.
fn filled(options: &Options) -> Vec<PathBuf> {
    let rig = try_open(options.clone()).unwrap();
    let mut found = Vec::new();
    for part in 0..3 {
        rig.commit(puts(1, part * KEYS / 3 + 1, (part + 1) * KEYS / 3));
        rig.store.flush().unwrap();
        let mut new = tables(&rig);
        new.retain(|path| !found.contains(path));
        found.push(largest(new));
    }
    rig.store.close();
    found
}

fn tables(rig: &Rig) -> Vec<PathBuf> {
    // Names only: a background compaction can remove a file before it is read.
    let entries = fs::read_dir(rig.store.directory.table_path()).unwrap();
    let files = entries.map(|entry| entry.unwrap().path());
    let is_table = |path: &PathBuf| path.extension().is_some_and(|end| end == "sst");
    files.filter(is_table).collect()
}

fn largest(files: Vec<PathBuf>) -> PathBuf {
    // RocksDB has merged the small ones by now, perhaps.
    let size = |file: &PathBuf| file.metadata().map_or(0, |found| found.len());
    files.into_iter().max_by_key(size).unwrap()
}

fn rot(path: &Path) {
    let mut bytes = fs::read(path).unwrap();
    let middle = bytes.len() / 4;
    bytes[middle] ^= 1;
    fs::write(path, bytes).unwrap();
}

/// What a broker finds that goes on with what was salvaged, up to the entry `last`.
fn salvaged(options: &Options, last: u64) -> Vec<String> {
    let rig = try_open(options.clone()).unwrap();
    assert!(rig.recovered.unfilled, "until that is accepted");
    assert_eq!(rig.recovered.last, Position::new(1, last));
    rig.store.replay(Sequence(last));
    rig.wait_applied(last);
    let keys = rig.keys();
    rig.store.close();
    assert_eq!(check_tables(options).unwrap(), None);
    keys
}

#[test]
fn the_log_brings_back_what_a_damaged_table_held() {
    for (what, hurt) in [
        ("rotten", rot as fn(&Path)),
        ("missing", |path| fs::remove_file(path).unwrap()),
    ] {
        for starts in [0, 1, 2] {
            let directory = tempfile::tempdir().unwrap();
            let options = options(directory.path());
            let tables = filled(&options);
            assert_eq!(check_tables(&options).unwrap(), None);
            hurt(&tables[1]);
            for _ in 0..starts {
                // One that does not open is put aside.
                open(directory.path()).store.close();
            }
            let damage = check_tables(&options).unwrap().expect(what).to_string();
            let name = tables[1].file_name().unwrap().to_str().unwrap();
            assert!(damage.contains(name), "{damage}");
            let lost = salvage(&options).unwrap();
            assert!(what == "missing" || lost.join(name).exists());
            let keys = salvaged(&options, KEYS);
            assert_eq!(keys, (1..=KEYS).map(key).collect::<Vec<_>>(), "{what}");
        }
    }
}

/// Among the tables is a small one that says which entries the others hold.
#[test]
fn tables_are_salvaged_though_nothing_says_what_they_hold() {
    for hurt in [rot as fn(&Path), |path| fs::remove_file(path).unwrap()] {
        let directory = tempfile::tempdir().unwrap();
        let options = Options {
            retention_bytes: 0,
            ..options(directory.path())
        };
        let rig = try_open(options.clone()).unwrap();
        let mut sequence = 20;
        rig.commit(large(sequence));
        settle(&rig, directory.path(), &mut sequence);
        assert!(rig.store.index.first() > Sequence(20));
        let tables = tables(&rig);
        rig.store.close();
        let size = |path: &PathBuf| path.metadata().unwrap().len();
        for small in tables.iter().filter(|path| size(path) < 4_000) {
            hurt(small);
        }
        assert!(check_tables(&options).unwrap().is_some());
        salvage(&options).unwrap();
        assert_eq!(check_tables(&options).unwrap(), None);
        let keys = salvaged(&options, sequence);
        assert_eq!(keys, (1..=sequence).map(key).collect::<Vec<_>>());
    }
}

/// It was thrown away for the sake of an empty one.
#[test]
fn what_lies_aside_outlives_damage_to_what_took_its_place() {
    let directory = tempfile::tempdir().unwrap();
    let options = options(directory.path());
    let tables = filled(&options);
    fs::remove_file(&tables[1]).unwrap();
    for _ in 0..2 {
        let rig = open(directory.path());
        let empty = rig.store.directory.table_path();
        rig.store.close();
        fs::remove_file(empty.join("CURRENT")).unwrap();
    }
    salvage(&options).unwrap();
    let keys = salvaged(&options, KEYS);
    assert_eq!(keys, (1..=KEYS).map(key).collect::<Vec<_>>());
}

/// An operator brought the missing file back, and all the same accepted an empty store.
#[test]
fn what_lies_aside_is_missed_though_it_can_be_read_again() {
    let directory = tempfile::tempdir().unwrap();
    let options = options(directory.path());
    let tables = filled(&options);
    let name = tables[1].file_name().unwrap();
    let elsewhere = directory.path().join("elsewhere");
    fs::rename(&tables[1], &elsewhere).unwrap();
    open(directory.path()).store.close();
    let aside = directory.path().join(ASIDE).join(STORE);
    fs::rename(&elsewhere, aside.join(name)).unwrap();
    let damage = check_tables(&options).unwrap();
    assert!(damage.is_some(), "an empty store took its place");
    salvage(&options).unwrap();
    let keys = salvaged(&options, KEYS);
    assert_eq!(keys, (1..=KEYS).map(key).collect::<Vec<_>>());
}

/// The log says that it was new when it came, and then that it went.
#[test]
fn what_was_deleted_does_not_come_back_with_the_table_that_said_so() {
    let directory = tempfile::tempdir().unwrap();
    let options = options(directory.path());
    let rig = try_open(options.clone()).unwrap();
    let commit = |sequence, kinds: Vec<Kind>| {
        let ops = kinds.into_iter().map(|kind| Op { kind: Some(kind) });
        rig.commit(vec![batch(1, sequence, ops.collect())]);
        rig.store.flush().unwrap();
    };
    let new = |number| {
        Kind::Put(Put {
            key: Bytes::from(key(number)),
            value: Bytes::new(),
            is_new: true,
        })
    };
    let delete = |number| Kind::Delete(Bytes::from(key(number)));
    commit(1, (0..100).map(new).collect());
    let first = tables(&rig);
    // With more deletions than this it would be compacted at once.
    commit(2, (0..100).map(delete).chain((100..400).map(new)).collect());
    let mut second = tables(&rig);
    second.retain(|path| !first.contains(path));
    rig.store.close();
    fs::remove_file(largest(second)).unwrap();
    salvage(&options).unwrap();
    let rig = try_open(options).unwrap();
    assert_eq!(rig.keys(), (0..100).map(key).collect::<Vec<_>>());
    rig.store.replay(Sequence(2));
    rig.wait_applied(2);
    assert_eq!(rig.keys(), (100..400).map(key).collect::<Vec<_>>());
    // Whoever is filled from it may have to apply the same again.
    let checkpoint = directory.path().join("checkpoint");
    rig.store.checkpoint(&checkpoint).unwrap();
    let table = Table::open(&checkpoint, &rig.store.options).ok().unwrap();
    assert!(table.salvage_id().is_ok_and(|id| id.is_some()));
}

#[test]
fn what_neither_another_table_nor_the_log_has_is_gone_and_nothing_else() {
    let directory = tempfile::tempdir().unwrap();
    let options = Options {
        retention_bytes: 0,
        ..options(directory.path())
    };
    let rig = try_open(options.clone()).unwrap();
    let mut sequence = 20;
    rig.commit(large(sequence));
    rig.store.flush().unwrap();
    let table = largest(tables(&rig));
    settle(&rig, directory.path(), &mut sequence);
    assert!(
        rig.store.index.first() > Sequence(20),
        "the log has no more"
    );
    rig.store.close();
    rot(&table);
    salvage(&options).unwrap();
    let keys = salvaged(&options, sequence);
    assert_eq!(keys, (21..=sequence).map(key).collect::<Vec<_>>());
}
