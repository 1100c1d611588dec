"""A shared directory on Linux's own NFS server and on Samba, in a guest.

Each broker has a mount of its own, made from a network namespace, so the server sees it as a separate machine.
"""

import itertools
import os
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from pathlib import Path

import pytest

from cluster_handle import binary, until
from support.brokers.standbys import LONG_LEASE, toml
from support.guest import FILES, WAIT_SECONDS, Guest
from support.networks.network import StreamingClient

pytestmark = pytest.mark.long

QUEUE = "/queue/orders"
STOMP_PORTS = {1: 61611, 2: 61612}
BODY_BYTES = 32 << 10

# Ten seconds are the shortest lease that the server accepts.
NFS_SERVER = """
printf '[nfsd]\\nlease-time=10\\ngrace-time=10\\n' >/etc/nfs.conf
mkdir /srv/export
echo '/srv/export 10.9.0.0/16(rw,sync,no_root_squash,no_subtree_check,fsid=0)' >/etc/exports
systemctl start nfs-server
"""

SMB_SERVER = """
mkdir -m 777 /srv/smb /mnt/smb
printf '[global]\\nmap to guest = bad user\\n' >/etc/samba/smb.conf
printf '[smb]\\npath = /srv/smb\\nguest ok = yes\\nwritable = yes\\n' >>/etc/samba/smb.conf
systemctl start smbd
mount -t cifs -o guest //127.0.0.1/smb /mnt/smb
"""


class Machine:
    """A broker, and the NFS client through which it reaches the shared directory."""

    def __init__(self, guest, number):
        self.guest, self.number, self.name = guest, number, f"machine{number}"
        guest.run(f"""
            ip netns add {self.name}
            ip link add {self.name} type veth peer name eth0 netns {self.name}
            ip address add 10.9.{number}.1/24 dev {self.name}
            ip link set {self.name} up
            ip -n {self.name} address add 10.9.{number}.2/24 dev eth0
            ip -n {self.name} link set eth0 up
            mkdir /mnt/{self.name}
        """)
        self.mount()

    def mount(self):
        """The host name identifies an NFS client."""
        mount = f"mount -t nfs4 -o hard,timeo=20,lookupcache=positive 10.9.{self.number}.1:/ /mnt/{self.name}"
        self.guest.run(f"nsenter --net=/run/netns/{self.name} unshare --uts sh -c 'hostname {self.name} && {mount}'")

    def configure(self, shared_directory, lease=None):
        keys = {
            "node": self.name,
            "store": "shared",
            "shared_directory": shared_directory,
            "directory": f"/var/lib/{self.name}",
            "stomp": f"tcp://0.0.0.0:{STOMP_PORTS[self.number]}",
            "openwire": f"tcp://127.0.0.1:6162{self.number}",
            "admin": f"tcp://127.0.0.1:816{self.number}",
            "lease": lease,
            "client_login": False,
            "log_segment_bytes": "1MiB",
        }
        self.guest.run(f"cat >/etc/{self.name}.toml <<'END'\n{toml(keys)}END")
        return f"{FILES}/replicamq serve --config /etc/{self.name}.toml"

    def start(self, directory, lease=None):
        serve = self.configure(f"/mnt/{self.name}/{directory}", lease)
        log = f"--property StandardOutput=truncate:/var/log/{self.name}"
        self.guest.run(f"systemd-run --collect --unit {self.name} {log} {serve}")

    def signal(self, name):
        self.guest.run(f"systemctl kill --signal {name} {self.name}")

    def stop(self, signal="TERM"):
        self.guest.run(f"systemctl kill --signal {signal} {self.name} || true; systemctl stop {self.name} || true")

    def log(self):
        return self.guest.attempt(f"cat /var/log/{self.name}")[1]

    def logs(self, text, after=""):
        def has_logged():
            is_running = self.guest.attempt(f"systemctl is-active {self.name}")[0] == 0
            log = self.log()
            assert is_running, log
            return after in log and text in log[log.index(after) :]

        until(f"{self.name} logs {text!r}", has_logged, WAIT_SECONDS, pause=1)

    def set_link(self, state):
        self.guest.run(f"ip link set {self.name} {state}")

    def client(self):
        self.logs("listening for STOMP")
        return closing(StreamingClient(self.guest.address(STOMP_PORTS[self.number])))


class Orders:
    """Sends numbered messages, and remembers those that were confirmed."""

    def __init__(self):
        self.numbers = itertools.count()
        self.confirmed = []

    def send(self, machine, count):
        with machine.client() as client:
            for number in itertools.islice(self.numbers, count):
                client.send(QUEUE, os.urandom(BODY_BYTES), number=str(number))
                self.confirmed.append(number)

    def send_until_refused(self, machine):
        with suppress(AssertionError, OSError):
            self.send(machine, None)

    def check(self, machine):
        """A message whose confirmation was lost may be stored too."""
        self.send(machine, 1)
        received = []
        with machine.client() as client:
            client.subscribe(QUEUE)
            while self.confirmed[-1] not in received:
                received.append(int(client.take_next().headers["number"]))
        assert [number for number in received if number in self.confirmed] == self.confirmed
        print(f"all {len(self.confirmed)} confirmed messages were delivered")


@pytest.fixture(scope="module")
def guest(tmp_path_factory):
    with Guest(tmp_path_factory.mktemp("guest"), {"replicamq": Path(binary())}, STOMP_PORTS.values()) as booted:
        yield booted


@pytest.fixture(scope="module")
def nfs_clients(guest):
    guest.run(NFS_SERVER)
    return [Machine(guest, number) for number in STOMP_PORTS]


@pytest.fixture
def machines(nfs_clients):
    yield nfs_clients
    for machine in nfs_clients:
        print(f"log of {machine.name}:\n{machine.log()[-5000:]}")
        machine.set_link("up")
        machine.stop("KILL")


@pytest.mark.parametrize("state", ["idle", "busy", "paused"])
def test_a_master_that_returns_after_the_servers_lease_leaves_the_store_alone(machines, state):
    (former, successor), orders = machines, Orders()
    former.start(state)
    orders.send(former, 50)
    successor.start(state)
    successor.logs("standby: the lock is held by machine1")
    with ThreadPoolExecutor() as pool:
        if state != "idle":
            pool.submit(orders.send_until_refused, former)
            until("the master is busy", lambda: len(orders.confirmed) > 70, WAIT_SECONDS)
        former.set_link("down")
        if state == "paused":
            former.signal("STOP")
    orders.send(successor, 50)
    # A clean stop writes a table that the former master does not know.
    successor.stop()
    successor.start(state)
    orders.send(successor, 50)

    former.set_link("up")
    former.signal("CONT")
    former.logs("standby: the lock is held by machine2", after="closed without changing its files")
    orders.send(successor, 10)
    former.stop("KILL")
    successor.stop("KILL")
    former.start(state)
    orders.check(former)


def test_a_standby_waits_for_its_mount_and_then_takes_over(guest, machines):
    (master, standby), orders = machines, Orders()
    master.start("remount", LONG_LEASE)
    orders.send(master, 10)
    standby.start("remount", LONG_LEASE)
    standby.logs("standby: the lock is held by machine1")
    guest.run(f"umount --lazy /mnt/{standby.name}")
    standby.logs("the storage is missing")
    assert guest.run(f"ls -A /mnt/{standby.name}") == ""
    standby.mount()
    master.stop("KILL")
    orders.check(standby)


def test_smb_is_refused(guest, nfs_clients):
    guest.run(SMB_SERVER)
    status, output = guest.attempt("timeout 120 " + nfs_clients[0].configure("/mnt/smb/orders"))
    assert status == 1, output
    assert "/mnt/smb/orders is on an SMB (CIFS) mount" in output
    assert guest.run("find /srv/smb -type f") == ""
