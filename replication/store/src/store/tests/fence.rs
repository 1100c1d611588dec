//! A store whose directory or lock is taken away while it is open.

use replicamq_log::Anchor;

use super::*;

fn open_shared(anchor: &Anchor) -> Rig {
    let options = Options {
        is_shared: true,
        ..options(anchor.path())
    };
    try_open(options).unwrap()
}

fn keys_up_to(last: u64) -> Vec<String> {
    (1..=last).map(key).collect()
}

/// The log's thread writes its mark after it has reported the entries, and before it takes the next command.
fn wait_for_mark(rig: &Rig, epoch: u64) {
    rig.store.store_promise(Epoch(epoch));
    while !matches!(rig.event(), StoreEvent::PromiseStored { .. }) {}
}

fn assert_unchanged(root: &Path, before: &BTreeMap<PathBuf, Vec<u8>>) {
    let after = tree(root);
    // A spare segment is made in the background.
    let is_data = |path: &&PathBuf| !path.to_string_lossy().contains("spare");
    let mut paths = before.keys().chain(after.keys()).filter(is_data);
    assert_eq!(paths.find(|it| before.get(*it) != after.get(*it)), None);
}

#[test]
fn a_store_that_has_lost_its_directory_closes_without_a_change_here_or_there() {
    let root = tempfile::tempdir().unwrap();
    let [name, other, aside] = ["data", "other", "aside"].map(|name| root.path().join(name));
    open(&other).commit(puts(1, 1, 9));
    fs::create_dir(&name).unwrap();
    let anchor = Anchor::open(&name).unwrap();
    let rig = try_open(options(anchor.path())).unwrap();
    rig.commit(puts(1, 1, 3));
    wait_for_mark(&rig, 1);
    fs::rename(&name, &aside).unwrap();
    fs::rename(&other, &name).unwrap();
    let before = tree(root.path());
    drop(rig);
    assert_unchanged(root.path(), &before);
    assert!(anchor.loss().unwrap().contains("was replaced"));
    assert_eq!(open(&name).keys(), keys_up_to(9));
    assert_eq!(open(&aside).recovered.last, Position::new(1, 3));
}

/// The former master has not noticed, like a process that resumes in the middle of its work.
#[test]
fn a_former_master_cannot_reach_the_files_of_its_successor() {
    let directory = tempfile::tempdir().unwrap();
    let anchors = [(); 2].map(|()| Anchor::open(directory.path()).unwrap());
    let former = open_shared(&anchors[0]);
    former.commit(puts(1, 1, 3));
    former.store.flush().unwrap();
    former.commit(puts(1, 4, 6));
    // This ends the former master's watch of its lock.
    let lock = directory.path().join("LOCK");
    drop(anchors[0].watch(&fs::File::open(&lock).unwrap(), &lock));
    fs::remove_file(lock).unwrap();

    let successor = open_shared(&anchors[1]);
    successor.store.replay(Sequence(6));
    successor.commit(puts(2, 7, 9));
    successor.store.flush().unwrap();
    successor.commit(puts(2, 10, 12));
    wait_for_mark(&successor, 2);
    let before = tree(directory.path());

    former.store.append(puts(1, 7, 20));
    former.wait_logged(20);
    assert!(former.store.flush().is_err(), "a new table");
    former.store.table.as_ref().unwrap().compact();
    former.store.note_damage();
    assert!(
        former
            .store
            .directory
            .notes()
            .store_promise(Epoch(1))
            .is_err()
    );
    drop(former);
    assert_unchanged(directory.path(), &before);

    drop(successor);
    let reopened = open(directory.path());
    assert_eq!((&reopened.damage, reopened.keys()), (&None, keys_up_to(12)));
}

#[test]
fn the_generation_stays_if_the_former_master_is_known_to_have_ended() {
    let directory = tempfile::tempdir().unwrap();
    let generation = |is_lost: bool| {
        let anchor = Anchor::open(directory.path()).unwrap();
        let rig = open_shared(&anchor);
        if is_lost {
            anchor.revoke("it was killed".to_owned());
        }
        rig.store.directory.notes().generation()
    };
    let new_lock = || {
        let other = directory.path().join("other");
        fs::write(&other, "").unwrap();
        fs::rename(other, directory.path().join("LOCK")).unwrap();
    };
    assert_eq!(generation(false), 1);
    new_lock();
    assert_eq!(generation(true), 1, "after a clean close");
    assert_eq!(generation(true), 1, "with the same lock file");
    new_lock();
    let fenced = generation(false);
    assert_ne!(fenced, 1);
    assert_eq!(generation(false), fenced);
}
