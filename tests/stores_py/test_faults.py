"""A ledger under load while masters are killed, frozen and cut off, and while the database restarts.

Each fault also has a witness: a client that stays with the former master and records what that broker confirms.
"""

import random
from contextlib import closing

import pytest

from load import Load, confirm_at
from support.brokers.nodes import until
from support.brokers.standbys import LONG_LEASE
from support.matrix import long_except
from support.seeds import SEED
from tripwire import MARKER, Tripwire

LEASE = "1500ms"
LONG_ROUNDS = 5
LATE_SENDS = 5


class Scene:
    """Two brokers under load. On a database, each has its own proxy."""

    def __init__(self, groups, store, lease=LEASE):
        self.store = store
        self.group = groups.create(store, lease=lease)
        self.links = {}
        if store.mode == "sql":
            for broker in self.group.brokers:
                link = self.links[broker] = Tripwire(store.server)
                broker.configure(sql_url=store.url(link.port))
                groups.beneath.callback(link.close)
                groups.callback(link.restore)
        self.group.start()
        self.load = groups.enter_context(closing(Load(self.group)))

    def attach(self):
        witness = self.load.witness()
        return witness.broker, witness

    def take_over(self, old, witness, recover):
        """Expects a successor to confirm while the fault lasts. `recover` ends the fault."""
        first_confirmation = confirm_at(self.group.master(besides=old))
        for _ in range(LATE_SENDS):
            witness.send()
        recover()
        witness.dismissed(first_confirmation)
        until("the former master is ready again", lambda: old.passes("ready"))

    def run(self, *faults):
        for fault in faults:
            fault(self)
        self.load.progress()
        self.load.check()


def kill(scene):
    old, witness = scene.attach()
    old.kill()
    scene.take_over(old, witness, old.start)


def freeze(scene):
    old, witness = scene.attach()
    old.freeze()
    scene.take_over(old, witness, old.thaw)


def freeze_in_transaction(scene, arm):
    """The proxy stalls the master's connection within a transaction, and SIGSTOP keeps it from reacting."""
    while True:
        old, witness = scene.attach()
        link = scene.links[old]
        arm(link)
        witness.send(MARKER)
        until("the proxy stalls", lambda link=link, witness=witness: link.tripped.is_set() or witness.is_gone)
        if link.tripped.is_set():
            break
        # The lease lapsed before the fault, which happens on a slow machine.
        link.arm(None)
        link.restore()
    old.freeze()
    scene.take_over(old, witness, lambda: (link.restore(), old.thaw()))


def freeze_before_commit(scene):
    freeze_in_transaction(scene, Tripwire.stall_before_commit)


def freeze_in_packet(scene):
    freeze_in_transaction(scene, Tripwire.stall_in_packet)


def cut_off(scene, cut):
    old, witness = scene.attach()
    link = scene.links[old]
    cut(link)

    def recover():
        until("the former master closes its ports without the database", lambda: not old.accepts_clients())
        assert not old.passes("master")
        link.restore()

    scene.take_over(old, witness, recover)


def black_hole(scene):
    """The data in transit reaches the database after the takeover."""
    cut_off(scene, Tripwire.freeze)


def reset(scene):
    cut_off(scene, Tripwire.cut)


def restart_database(scene, kill=False):
    _, witness = scene.attach()
    with scene.store.server.stopped(kill):
        witness.dismissed()
        until("nobody serves", lambda: not any(broker.accepts_clients() for broker in scene.group.brokers))


def kill_database(scene):
    restart_database(scene, kill=True)


FAULTS = (kill, freeze, freeze_before_commit, freeze_in_packet, black_hole, reset, restart_database, kill_database)


def shuffled(faults):
    print(f"SEED={SEED}")
    return random.Random(SEED).sample(faults, len(faults))


def test_kills_on_a_shared_directory_lose_nothing(groups, directory, is_long):
    Scene(groups, directory, LONG_LEASE).run(*[kill] * (30 if is_long else 3))


@pytest.mark.parametrize("fault", long_except(FAULTS, kill, freeze_before_commit, black_hole, kill_database))
@pytest.mark.timing
def test_a_fault_loses_nothing_and_only_one_master_confirms(groups, database, fault):
    Scene(groups, database).run(fault)


@pytest.mark.mariadb
@pytest.mark.only("mariadb")
@pytest.mark.timing
def test_mariadb_removes_a_master_that_is_frozen_in_a_transaction(groups, database):
    Scene(groups, database).run(freeze_before_commit, freeze_in_packet)


@pytest.mark.long
@pytest.mark.timing
def test_many_faults_in_random_order(groups, database):
    Scene(groups, database).run(*shuffled(FAULTS * LONG_ROUNDS))


def test_a_master_that_still_trusts_its_lease_cannot_write_after_a_takeover(groups, database):
    """The lease ends early by the database's clock, so only the epoch check stops the frozen master's writes."""
    scene = Scene(groups, database, LONG_LEASE)

    def clock_jumps(scene):
        old, witness = scene.attach()
        link = scene.links[old]
        old.freeze()
        # Ends a transaction that would otherwise hold the lock row for the whole lease.
        link.cut()
        database.expire_lease()
        scene.take_over(old, witness, lambda: (link.restore(), old.thaw()))

    scene.run(clock_jumps)
