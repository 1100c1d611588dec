"""A broker that loses its lock or its mount changes no file, and waits for its storage."""

import shutil
import subprocess

import pytest

from cluster_handle import binary
from support.brokers.nodes import Standalone, until
from support.mounts import mounted
from support.networks.traffic import numbered

QUEUE = "/queue/orders"


def files(path):
    """The store's files with their contents. Each running broker keeps its own entry in `group`."""
    found = (one for one in path.rglob("*") if one.is_file() and one.parent.name != "group")
    return {one.relative_to(path): one.read_bytes() for one in found}


def waits_for_storage(broker):
    until("the broker says that its storage is missing", lambda: "the storage is missing" in broker.log())
    until("it reports the problem", lambda: [it["code"] for it in broker.status()["problems"]] == ["storage_missing"])
    assert broker.passes("live")
    assert not broker.passes("ready")
    assert not broker.accepts_clients()


def keys_of(flavor, path):
    alone = {"store": None, "shared_directory": None, "lease": None, "directory": str(path), "node": "alone"}
    return {"shared_directory": str(path)} if flavor == "shared" else alone


def test_a_former_master_leaves_the_files_of_its_successor_alone(groups, directory):
    group = groups.start(directory, lease="6s")
    former, successor = group.brokers
    group.send(QUEUE, numbered(3))
    successor.stop()
    former.freeze()
    for lock in (*directory.path.rglob("LOCK"), directory.path / "group/master.lock"):
        lock.unlink()
    successor.configure(lease="120s").start()
    group.send(QUEUE, numbered(3, start=3))
    # A clean stop writes a table that the former master does not know.
    successor.stop()
    tables = {path: content for path, content in files(directory.path).items() if path.suffix == ".sst"}
    successor.start()
    group.master()
    former.thaw()
    until("the former master is a standby", lambda: "standby: the lock is held by two" in former.log())
    assert all((directory.path / path).read_bytes() == content for path, content in tables.items())
    former.stop()
    successor.kill()
    former.start()
    assert group.contents(QUEUE) == numbered(6)


@pytest.mark.parametrize("flavor", ["shared", "standalone"])
def test_a_late_mount_keeps_its_store_and_the_covered_one_is_never_served_again(groups, directory, flavor):
    export, point = directory.path, directory.path.with_name("point")
    point.mkdir()
    earlier = groups.start(directory, 1, **keys_of(flavor, export / "data"))
    earlier.send(QUEUE, numbered(3))
    earlier.stop()
    group = groups.start(directory, 1, **keys_of(flavor, point / "data"))
    (broker,) = group.brokers
    with mounted(export, point):
        until("the broker changes to the mounted store", lambda: "holds another store than before" in broker.log())
        until("it has loaded the messages", lambda: broker.passes("master"))
        group.send(QUEUE, numbered(3, start=3))
    waits_for_storage(broker)
    with mounted(export, point):
        assert group.contents(QUEUE) == numbered(6)
        broker.stop()


def test_a_first_start_waits_for_a_file_system_in_fstab(tmp_path):
    point, disk, log = tmp_path / "my disk", tmp_path / "disk", tmp_path / "log"
    point.mkdir(), disk.mkdir()
    entry = str(point).replace(" ", r"\040")
    (tmp_path / "fstab").write_text(f"#/dev/old {entry}/data ext4 defaults\n/dev/new\t{entry}/\text4\tnofail\n")
    node = Standalone(tmp_path)
    serve = f"exec {binary()} serve --config {node.configuration} --directory '{point}/data' 2>{log}"
    with subprocess.Popen(
        ["unshare", "--mount", "sh", "-ec", f"mount --bind {tmp_path}/fstab /etc/fstab; {serve}"]
    ) as broker:
        try:
            until("the broker waits", lambda: log.exists() and "/etc/fstab lists" in log.read_text())
            assert list(point.iterdir()) == []
            subprocess.run(["nsenter", f"--target={broker.pid}", "--mount", "mount", "--bind", disk, point], check=True)
            until("the store is on the disk", (disk / "data/IDENTITY").exists)
        finally:
            broker.kill()


def test_a_standby_creates_no_store_where_it_has_seen_one_even_after_a_restart(groups, directory):
    group = groups.create(directory)
    master, standby = group.brokers
    link = directory.path.with_name("link")
    link.symlink_to(directory.path)
    standby.configure(**keys_of("shared", link))
    group.start().send(QUEUE, numbered(3))
    link.unlink()
    waits_for_storage(standby)
    standby.stop()
    link.mkdir()
    standby.configuration.with_suffix(".log").write_text("")
    standby.spawn()
    waits_for_storage(standby)
    assert list(link.iterdir()) == []
    link.rmdir()
    link.symlink_to(directory.path)
    master.stop()
    assert group.contents(QUEUE) == numbered(3)


def test_a_deleted_shared_store_is_given_up_by_deleting_its_record(groups, directory):
    (broker,) = groups.create(directory, 1).brokers
    broker.configure(directory=str(broker.folder / "data")).start().stop()
    shutil.rmtree(directory.path)
    broker.spawn()
    waits_for_storage(broker)
    (record,) = (broker.folder / "data").iterdir()
    assert f"delete {record} and restart" in broker.log()
    broker.stop()
    record.unlink()
    assert broker.start().passes("master")


def loses_and_regains_its_directory(group, path):
    (broker,) = group.brokers
    group.send(QUEUE, numbered(3))
    aside = path.rename(path.with_name("aside"))
    waits_for_storage(broker)
    assert not path.exists()
    assert "/proc/self" not in broker.log()
    aside.rename(path)
    assert group.contents(QUEUE) == numbered(3)


def test_a_standalone_broker_waits_for_its_directory(groups, directory):
    group = groups.start(directory, 1, **keys_of("standalone", directory.path))
    loses_and_regains_its_directory(group, directory.path)


def test_a_journal_waits_for_its_directory(groups, database):
    group = groups.start(database, 1, sql_journal=True)
    loses_and_regains_its_directory(group, group.brokers[0].folder / "data")
