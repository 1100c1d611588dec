"""The shared directory: its lock files, a mount that hangs, and directories of standalone brokers."""

import os
import subprocess
import time
from contextlib import closing, contextmanager

import pytest

from load import Load
from support.brokers.nodes import until
from support.brokers.standbys import Directory
from support.lacking import not_tested
from support.networks.traffic import numbered, take_and_leave

MASTER_LOCK, STORE_LOCK = "group/master.lock", "LOCK"
DISK_BYTES = 2 << 30


def remove(path):
    path.unlink()


def replace(path):
    copy = path.with_name("copy")
    copy.write_bytes(path.read_bytes())
    copy.rename(path)


@pytest.mark.parametrize(
    ("damage", "names"),
    [
        pytest.param(remove, [MASTER_LOCK], id="master-removed"),
        pytest.param(replace, [STORE_LOCK], id="store-replaced"),
        pytest.param(remove, [STORE_LOCK, MASTER_LOCK], id="both-removed", marks=pytest.mark.long),
        pytest.param(replace, [MASTER_LOCK], id="master-replaced", marks=pytest.mark.long),
        pytest.param(remove, [STORE_LOCK], id="store-removed", marks=pytest.mark.long),
        pytest.param(replace, [STORE_LOCK, MASTER_LOCK], id="both-replaced", marks=pytest.mark.long),
    ],
)
def test_the_master_stops_confirming_when_a_lock_file_changes(groups, directory, names, damage, is_long):
    group = groups.start(directory)
    load = groups.enter_context(closing(Load(group)))
    for _ in range(10 if is_long else 1):
        witness = load.witness()
        damage(directory.path / names[0])
        damaged = time.monotonic()
        for name in names[1:]:
            damage(directory.path / name)
        witness.send()
        witness.dismissed(damaged)
        load.progress()
        until("one broker is a standby", lambda: sum(broker.is_standby() for broker in group.brokers) == 1)
    load.check()
    assert any(str(directory.path / name) in group.log() for name in names)


def test_an_idle_master_notices_a_removed_lock_file(groups, directory):
    group = groups.start(directory, 1, lease="3s")
    client = group.client()
    client.send("/queue/orders", b"kept")
    remove(directory.path / MASTER_LOCK)
    until("the client is closed", lambda: client.inbox.gone)
    assert group.contents("/queue/orders") == [b"kept"]
    assert (directory.path / MASTER_LOCK).exists()


@contextmanager
def loop_mount(path):
    image = path.with_suffix(".image")
    path.mkdir()
    image.touch()
    os.truncate(image, DISK_BYTES)
    try:
        subprocess.run(["mkfs.ext4", "-q", image], check=True, capture_output=True)
        subprocess.run(["mount", "-o", "loop", image, path], check=True, capture_output=True)
    except (OSError, subprocess.CalledProcessError):
        not_tested("a file system cannot be mounted")
    try:
        yield path
    finally:
        subprocess.run(["umount", "--lazy", path], check=True)
        image.unlink()


@contextmanager
def hanging(mount):
    """Every write to the file system blocks."""
    assert os.path.ismount(mount)
    subprocess.run(["fsfreeze", "--freeze", mount], check=True)
    try:
        yield
    finally:
        subprocess.run(["fsfreeze", "--unfreeze", mount], check=True)


@pytest.mark.timing
def test_the_master_closes_its_clients_while_the_mount_hangs(groups, tmp_path):
    mount = groups.beneath.enter_context(loop_mount(tmp_path / "mount"))
    group = groups.start(Directory(mount / "orders"), lease="1500ms")
    load = groups.enter_context(closing(Load(group)))
    witness = load.witness()
    with hanging(mount):
        frozen = time.monotonic()
        witness.send()
        witness.dismissed(frozen)
        until("nobody serves", lambda: not any(one.accepts_clients() or one.passes("master") for one in group.brokers))
    load.progress()
    load.check()


@pytest.mark.timing
def test_a_frozen_holder_blocks_the_takeover(groups, directory):
    group = groups.start(directory, lease="1500ms")
    load = groups.enter_context(closing(Load(group)))
    holder = load.witness().broker
    (standby,) = (broker for broker in group.brokers if broker is not holder)
    holder.freeze()
    until("the standby sees that the lease has lapsed", lambda: not standby.passes("ready"))
    assert not standby.accepts_clients()
    assert holder.name in standby.status()["no_master"]
    holder.thaw()
    load.progress()
    load.check()


def test_removing_the_lock_files_of_a_frozen_holder_loses_nothing(groups, directory):
    """An operator may take them for stale. The holder still has the store open, and writes when it resumes."""
    group = groups.start(directory)
    load = groups.enter_context(closing(Load(group)))
    witness = load.witness()
    (standby,) = (broker for broker in group.brokers if broker is not witness.broker)
    witness.broker.freeze()
    for name in (STORE_LOCK, MASTER_LOCK):
        remove(directory.path / name)
    removed = time.monotonic()
    witness.send()
    until("the standby reacts", lambda: standby.passes("master") or "waiting for the store" in standby.log())
    witness.broker.thaw()
    witness.dismissed(removed)
    load.progress()
    load.check()


def test_private_data_directories_hold_only_a_record_of_the_store(groups, directory):
    """The systemd unit and the container image set REPLICAMQ_DIRECTORY."""
    group = groups.create(directory)
    for broker in group.brokers:
        broker.configure(directory=None).environment["REPLICAMQ_DIRECTORY"] = str(broker.folder / "private")
    one, two = group.start().brokers
    assert two.is_standby()
    group.send("/queue/orders", numbered(3))
    assert group.fail_over() is two
    assert group.contents("/queue/orders") == numbered(3)
    assert [path.name[:7] for broker in (one, two) for path in broker.folder.glob("*/*")] == ["shared-"] * 2


def test_the_directory_of_a_standalone_broker_is_adopted(groups, directory):
    alone = {"store": None, "shared_directory": None, "lease": None, "directory": str(directory.path), "node": "alone"}
    standalone = groups.start(directory, 1, **alone)
    standalone.send("/queue/orders", numbered(5))
    group = groups.create(directory)
    one = group.brokers[0]
    one.spawn()
    until("the broker waits for the standalone one", lambda: one.passes("live") and "is in use by process" in one.log())
    assert take_and_leave(standalone, "/queue/orders", 2) == numbered(2)
    assert not one.accepts_clients()
    standalone.stop()
    assert group.master() is one
    group.start().fail_over()
    assert group.contents("/queue/orders") == numbered(3, start=2)
    assert "another" in standalone.brokers[0].refusal()
