//! Restores checkpoints of a real store.

use std::sync::Arc;

use prost::Message as _;
use replicamq_proto::store::v1::{Batch, Op, Put, op};
use replicamq_quorum::{Entry, Position};

use super::*;
use crate::{BackupCheckpoint, Store, VerifiedCheckpoint, outgoing_directory};

const KEYS: [&str; 4] = ["I", "i1", "i2", "j"];

fn open(path: &Path, node: &str) -> Result<crate::Opened, OpenError> {
    let options = Options {
        segment_bytes: SEGMENT_BYTES_MIN,
        ..Options::new(path, node)
    };
    Store::open(options, Arc::new(drop))
}

/// A store whose only entry is still pending in memory.
fn source(path: &Path) -> Store {
    let put = |key: &'static str| Op {
        kind: Some(op::Kind::Put(Put {
            key: key.into(),
            value: "value".into(),
            is_new: true,
        })),
    };
    let batch = Batch {
        ops: KEYS.map(put).into(),
    };
    let store = open(path, "old").unwrap().store;
    store.set_cluster("old-cluster").unwrap();
    let entry = Entry {
        position: Position::new(7, 1),
        batch: batch.encode_to_vec().into(),
    };
    store.append(vec![entry.clone()]);
    store.apply(vec![entry]);
    store
}

fn stage(checkpoint: &BackupCheckpoint, path: &Path) -> Restore {
    let restore = Restore::begin(path, "new").unwrap();
    for (name, _) in &checkpoint.info.files {
        let from = checkpoint.directory().join(name);
        fs::copy(from, restore.staging().join(name)).unwrap();
    }
    restore
}

fn keys(store: &Store) -> Vec<String> {
    let checkpoint = BackupCheckpoint::create(store).unwrap();
    let verified = VerifiedCheckpoint::open(checkpoint.directory()).unwrap();
    let mut keys = Vec::new();
    let visit = |key: &[u8], _: &[u8]| {
        keys.push(String::from_utf8(key.to_vec()).unwrap());
        true
    };
    verified.scan((b"A", b"z"), visit).unwrap();
    keys
}

#[test]
fn a_restored_store_has_the_data_and_position_under_a_new_identity() {
    let root = tempfile::tempdir().unwrap();
    let (old, path) = (source(&root.path().join("old")), root.path().join("new"));
    assert_eq!(keys(&old), KEYS);
    let checkpoint = BackupCheckpoint::create(&old).unwrap();
    stage(&checkpoint, &path).finish("alone", b"Ii").unwrap();

    let new = open(&path, "new").unwrap();
    assert_eq!(keys(&new.store), ["j"]);
    assert_eq!(new.identity.cluster.as_deref(), Some("alone"));
    assert_ne!(new.identity.store, old.identity().store);
    assert_eq!(new.recovered.last, Position::new(7, 1));
    assert!(new.damage.is_none() && !new.recovered.unfilled && !new.recovered.filling);
}

#[test]
fn an_unfinished_restore_does_not_open_and_can_be_repeated() {
    let root = tempfile::tempdir().unwrap();
    let (old, path) = (source(&root.path().join("old")), root.path().join("new"));
    let checkpoint = BackupCheckpoint::create(&old).unwrap();
    let refuses = || matches!(open(&path, "new"), Err(OpenError::UnfinishedRestore { .. }));
    drop(stage(&checkpoint, &path));
    assert!(refuses());

    // The state just before the last step.
    stage(&checkpoint, &path).finish("alone", b"").unwrap();
    File::create(path.join(MARKER)).unwrap();
    assert!(refuses());
    stage(&checkpoint, &path).finish("alone", b"").unwrap();
    assert_eq!(keys(&open(&path, "new").unwrap().store), KEYS);
}

#[test]
fn a_directory_with_other_files_is_left_untouched() {
    let root = tempfile::tempdir().unwrap();
    fs::write(root.path().join("CURRENT"), "precious").unwrap();
    let refused = Restore::begin(root.path(), "new");
    assert!(matches!(refused, Err(RestoreError::NotEmpty { .. })));
    assert_eq!(fs::read_dir(root.path()).unwrap().count(), 1);
}

#[test]
fn a_checkpoint_is_removed_when_dropped_or_at_the_next_start() {
    let root = tempfile::tempdir().unwrap();
    let store = source(root.path());
    let [dropped, abandoned] = [(); 2].map(|()| BackupCheckpoint::create(&store).unwrap());
    drop(dropped);
    let backups = outgoing_directory(root.path()).join("backups");
    assert_eq!(fs::read_dir(backups).unwrap().count(), 1);
    store.close();
    let _reopened = open(root.path(), "old").unwrap();
    assert!(!abandoned.directory().exists());
}
