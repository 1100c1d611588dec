"""Under a real systemd, the messages are in the configured directory, and no store is left behind."""

import os
import re
import subprocess
from pathlib import Path

import pytest

from support import ROOT
from support.guest import FILES, IMAGE
from support.services.systemd_machine import INSTALL, booted, build_deb

pytestmark = pytest.mark.long

RELEASE = "36b07246"
PRIVATE = "/var/lib/private/replicamq"


@pytest.fixture(scope="module")
def machine(tmp_path_factory, deb):
    folder = tmp_path_factory.mktemp("machine")
    subprocess.run(f"git archive {RELEASE} | tar -x -C {folder}", shell=True, cwd=ROOT, check=True)
    program = os.environ.get("REPLICAMQ_EARLIER") or subprocess.check_output(
        [ROOT / "tests/earlier", IMAGE.parent, RELEASE], text=True
    )
    released = build_deb(folder / "packages", Path(program.strip()), folder)
    subprocess.run(["/sbin/mkfs.ext4", "-q", folder / "late.img", "300M"], check=True)
    with booted(folder, {"replicamq.deb": deb, "released.deb": released, "late.img": folder / "late.img"}) as machine:
        yield machine


class Broker:
    """A standalone broker with ports of its own."""

    count = 0

    def __init__(self, machine, name, directory):
        Broker.count += 1
        self.machine, self.name, self.port = machine, name, 20000 + 10 * Broker.count
        self.config = f"--config /etc/replicamq/{name}.toml"
        self.point_at(directory)

    def point_at(self, directory):
        keys = f'stomp = "tcp://127.0.0.1:{self.port}"\nadmin = "tcp://127.0.0.1:{self.port + 1}"\nopenwire = "none"\n'
        keys += 'security_token_file = "/etc/replicamq/token"\nlog_segment_bytes = "8MiB"\n'
        self.machine.write(
            f"/etc/replicamq/{self.name}.toml", keys + (f'directory = "{directory}"\n' if directory else "")
        )

    def start(self):
        self.machine.shell(f"systemctl restart replicamq@{self.name}; replicamq check ready --wait 5m {self.config}")

    def stop(self):
        self.machine.shell(f"systemctl stop replicamq@{self.name}")

    def fill(self):
        self.start()
        self.machine.shell(f"replicamq send /queue/a --count 100 x {self.config}")

    def assert_kept_in(self, directory):
        self.start()
        assert re.search(r"(?m)^a +100 ", self.machine.shell(f"replicamq queue list {self.config}"))
        assert self.machine.shell(f"realpath {directory}; stat -c %U {directory}/IDENTITY").split() == [
            directory,
            "replicamq",
        ]
        self.stop()

    def refusal(self):
        self.machine.shell("journalctl --rotate --vacuum-time=1s --quiet")
        self.machine.refusal(f"systemctl restart replicamq@{self.name}")
        self.stop()
        return self.machine.shell(f"journalctl --sync; journalctl --output=cat --unit=replicamq@{self.name}")


def disk(path):
    return f"mkdir -p {path} && mount -t tmpfs -o size=700m,mode=0755 disk {path}"


def commands(output, name):
    """The first set that moves this broker's store."""
    return re.search(rf"(?s)sudo systemctl stop replicamq@{name}\..*?start replicamq@{name}\.service", output)[0]


@pytest.mark.parametrize("has_unused_disk", [True, False])
def test_an_upgrade_moves_each_store_or_prints_how(machine, has_unused_disk):
    machine.shell(f"dpkg --force-unsafe-io -i {FILES}/released.deb")
    if has_unused_disk:
        machine.shell(disk("/var/lib/replicamq"))
        renamed, refused = {}, {"unused": "/var/lib/replicamq/unused"}
    else:
        machine.shell(f"{disk(f'{PRIVATE}/mounted')}; {disk('/data')}")
        renamed = {"plain": "/var/lib/replicamq/plain", "silent": None, "relative": "data", "near": "/srv/mq/near"}
        refused = {"mounted": "/var/lib/replicamq/mounted", "ignored": "/data/mq"}
    brokers = {name: Broker(machine, name, directory) for name, directory in (renamed | refused).items()}
    for broker in brokers.values():
        broker.fill()
    printed = machine.shell(INSTALL)
    assert set(re.findall(r"replicamq@(\w+) keeps running", printed)) == set(refused)
    # The brokers of the release share a dynamic user, which has the name of the account.
    for broker in brokers.values():
        broker.stop()

    for name, directory in renamed.items():
        brokers[name].assert_kept_in(directory if directory and directory[0] == "/" else f"/var/lib/replicamq/{name}")
    for name, directory in refused.items():
        assert commands(brokers[name].refusal(), name).split() == commands(printed, name).split()
        machine.shell(commands(printed, name))
        brokers[name].assert_kept_in(directory)
    if has_unused_disk:
        machine.shell(f"mv {PRIVATE}/unused.moved {PRIVATE}/unused")
        assert "both" in brokers["unused"].refusal()
        machine.shell(f"umount /var/lib/replicamq; rm -r {PRIVATE}/unused; userdel replicamq")


@pytest.fixture
def installed(machine):
    machine.shell(f"test -e /usr/lib/systemd/system/replicamq-account.service || {INSTALL}")
    return machine


def test_the_unit_waits_for_the_mount_of_its_directory(installed):
    installed.shell(f"cp {FILES}/late.img /; mkdir '/late disk'")
    installed.shell(r"echo '/late.img /late\040disk ext4 loop,noauto' >>/etc/fstab; systemctl daemon-reload")
    broker = Broker(installed, "late", "/late disk/mq")
    broker.fill()
    broker.stop()
    installed.shell("umount '/late disk'; test -z \"$(ls '/late disk')\"; mv /late.img /gone.img")
    assert "cannot be mounted" in broker.refusal()
    installed.shell("mv /gone.img /late.img")
    broker.start()
    assert re.search(r"(?m)^a +100 ", installed.shell(f"replicamq queue list {broker.config}"))
    broker.stop()


def test_a_missing_or_a_covering_mount_starts_no_empty_store(installed):
    installed.shell(f"{disk('/by-hand')}; mkdir /aside")
    broker = Broker(installed, "hand", "/by-hand/mq")
    broker.fill()
    broker.stop()
    installed.shell("mount --bind /by-hand /aside; umount /by-hand")
    assert "may be hidden" in broker.refusal()
    installed.shell('test -z "$(ls /by-hand)"; mount --bind /aside /by-hand')
    broker.assert_kept_in("/by-hand/mq")
    installed.shell(disk("/by-hand/mq"))
    installed.shell(re.search(r"`(sudo rm .*)`", broker.refusal())[1])
    broker.start()
    broker.stop()


def test_a_store_follows_its_changed_directory_and_gets_its_owner_back(installed):
    broker = Broker(installed, "moving", "/srv/first")
    broker.fill()
    broker.point_at("/srv/new/second")
    broker.assert_kept_in("/srv/new/second")
    installed.shell("test ! -e /srv/first; chown -R root: /srv/new/second")
    broker.assert_kept_in("/srv/new/second")
    for hidden in ("/tmp/mq", "/home/mq", "/etc/mq"):
        broker.point_at(hidden)
        assert "sandbox" in broker.refusal()


def test_the_files_of_other_programs_keep_their_owner(installed):
    installed.shell("install -d -m 1777 /srv/common; mkdir /srv/common/www")
    broker = Broker(installed, "common", "/srv/common")
    broker.fill()
    broker.assert_kept_in("/srv/common")
    assert installed.shell("stat -c %U /srv/common /srv/common/www").split() == ["root", "root"]


def test_the_standalone_broker_runs_until_the_package_is_removed(installed):
    ready = "replicamq check ready --wait 5m --config /etc/replicamq/standalone.toml"
    assert installed.show("standalone", "ActiveState") == "inactive"
    installed.shell(f"systemctl enable --now replicamq@standalone; {ready}; replicamq send /queue/q kept")
    pid = installed.show("standalone", "MainPID")
    installed.shell(INSTALL)
    assert installed.show("standalone", "MainPID") == pid != "0"
    installed.shell("touch /etc/replicamq/mine.toml; dpkg --purge replicamq")
    assert installed.show("standalone", "MainPID") == "0"
    installed.shell("test -e /etc/replicamq/token; test -z $(find /etc/systemd -name 'replicamq*')")
    installed.shell(f"{INSTALL}; systemctl start replicamq@standalone; {ready}")
    assert installed.shell("replicamq receive /queue/q --count 1 2>/dev/null") == "kept"
