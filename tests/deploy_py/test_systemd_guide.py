"""Runs the command blocks of docs/securing-a-cluster.md on hosts with a real systemd, while a ledger is being sent."""

import json
import re
import tomllib
from contextlib import ExitStack

import pytest

from cluster_handle import caught_up, until
from support.guest import FILES, WAIT_SECONDS
from support.manual import example
from support.services.guest_hosts import GuestHosts
from support.services.systemd_machine import booted

pytestmark = [pytest.mark.long, pytest.mark.timeout(2 * 3600)]

# The sender resends what was not confirmed, and fails if it has to give up. It is slow, because each new log
# position makes all nodes read ZooKeeper, which emulation cannot sustain every second.
LEDGER = """
rm -f stop; first=$(($(wc -l <sent) + 1))
numbers() { for ((number = first; ; number++)); do [ ! -e stop ] || break; echo $number | tee -a sent; sleep 9; done; }
send() { replicamq send /queue/ledger --stdin-lines --connect-timeout 30s; }
(numbers | send && echo finished || echo failed) >ledger.log 2>&1 &
"""


CAUSED_BY_EMULATION = {"slow_zookeeper", "slow_disk", "slow_link", "frequent_elections"}


def block(marker, page="securing-a-cluster.md"):
    return example(page, "sh", marker)


INSTALLATION = [block("cluster init mq1"), block("deb zookeeper"), block("check ready --wait")]
ARCHIVES = block("for archive in")


class Guide:
    def __init__(self, machine):
        self.machine, self.hosts = machine, GuestHosts(machine, 4)
        self.image_ports = self.ports(self.hosts.names[0])

    def ports(self, name):
        listening = self.hosts.on(name, "ss -Hltn | awk '{ print $4 }' | grep -v 127.0.0.")
        return {int(it.rsplit(":", 1)[1]) for it in listening.split()}

    def run(self, script):
        return self.machine.shell(f"export HOME=/root\n{script}")

    def settled(self, size=3):
        def status():
            answer = self.run("replicamq status --json 2>/dev/null || true")
            return (
                answer
                and caught_up(json.loads(answer))
                and len(json.loads(answer)["members"]) == size
                and json.loads(answer)
            )

        return until("every node is in sync", status, WAIT_SECONDS, pause=2)

    def assert_healthy(self):
        assert {it["code"] for it in self.settled()["problems"]} <= CAUSED_BY_EMULATION

    def install_archives(self):
        output = self.run(ARCHIVES)
        assert "error" not in output, output
        return output

    def start_ledger(self):
        self.run(f"touch sent{LEDGER}")

    def stop_ledger(self):
        self.run("touch stop")
        log = until(
            "the sender has ended",
            lambda: re.search("finished|failed$", self.run("cat ledger.log")),
            WAIT_SECONDS,
            pause=1,
        )
        assert log[0] == "finished", log.string

    def assert_ledger(self):
        sent = self.run("cat sent").split()
        assert self.run(f"replicamq browse /queue/ledger --count {len(sent) + 1} 2>/dev/null").split() == sent

    def serial(self, name):
        return self.run(f"openssl s_client -connect {name}:8161 </dev/null 2>/dev/null | openssl x509 -noout -serial")


@pytest.fixture(scope="module")
def guide(tmp_path_factory, deb):
    folder = tmp_path_factory.mktemp("machine")
    with booted(folder, {"replicamq.deb": deb}) as machine, ExitStack() as stack:
        guide = Guide(machine)
        stack.callback(guide.hosts.save_journals, folder)
        guide.run(f"ln -s {FILES}/replicamq.deb replicamq_0_amd64.deb")
        first, on_each_host, last = INSTALLATION
        guide.run(f"scp replicamq_*.deb {guide.hosts.names[3]}:")
        guide.hosts.on(guide.hosts.names[3], on_each_host.splitlines()[0])
        guide.run(first)
        for name in guide.hosts.names[:3]:
            guide.hosts.on(name, on_each_host)
        # Emulation can take longer than the guide's wait.
        guide.settled()
        guide.run(last)
        guide.start_ledger()
        yield guide


def test_the_installation_takes_twelve_commands():
    first, on_each_host, last = (script.splitlines() for script in INSTALLATION)
    assert not re.search(r"[;&|<>\\]", "".join(INSTALLATION))
    assert len(first) + 3 * len(on_each_host) + len(last) <= 12


def test_the_result_passes_the_checklists_items_on_security(guide):
    assert "first order" in guide.run(block("'first order'")).splitlines()
    guide.assert_healthy()
    assert guide.run("replicamq status").count(" required") == 3
    for number, name in enumerate(guide.hosts.names[:3], start=1):
        shown = guide.hosts.on(name, f"replicamq serve --check-config --config /etc/replicamq/broker-{number}.toml")
        keys = tomllib.loads(shown)
        assert keys["zk_tls_ca"] and all(re.match("ssl|https", keys[key]) for key in ("openwire", "stomp", "admin"))
        assert guide.ports(name) - guide.image_ports <= {2281, 2888, 3888, 8161, 61614, 61617, 61619}
        readable = guide.hosts.on(
            name, "cd /; runuser -u nobody -- find /etc/replicamq -type f -readable -printf '%f '"
        )
        assert set(readable.split()) == {
            f"broker-{number}.toml",
            f"broker-{number}.pem",
            "ca.pem",
            "zoo.cfg",
            "standalone.toml",
        }
        guide.hosts.on(name, "test ! -e /etc/replicamq/ca.key")

    for marker in ("cat >rules.toml", "user add shop", "user add oncall"):
        guide.run(block(marker))
    shop = "--user shop --password-file shop-password"
    guide.run(f"replicamq send /queue/orders.new x {shop}")
    assert "not authorized" in guide.run(f"replicamq receive /queue/orders.new --count 1 {shop} || true")
    assert "role" in guide.run(
        "replicamq queue pause ledger --user prometheus --password-file prometheus-password || true"
    )
    guide.run("replicamq queue browse ledger --user oncall --password-file oncall-password")


def test_a_second_installation_restarts_nothing(guide):
    output = guide.install_archives()
    assert output.count("up to date") == 3 and "Restarted" not in output


def test_the_drill_passes(guide):
    guide.settled()
    assert "passed" in guide.run(
        f"{block('drill kill-master').strip()} --timeout 3m --catch-up-timeout 5m --heart-beat 5s"
    )


def test_a_renewal_restarts_no_broker(guide):
    guide.settled()
    before = {name: guide.serial(name) for name in guide.hosts.names[:3]}
    guide.run("cd replicamq-cluster; replicamq cluster init --renew")
    assert "Restarted replicamq@" not in guide.install_archives()
    for name, serial in before.items():
        until("the new certificate is served", lambda name=name, old=serial: guide.serial(name) != old, WAIT_SECONDS)
    guide.assert_healthy()


def test_a_dead_host_is_replaced(guide):
    guide.settled()
    guide.hosts.power_off("mq3.example.com")
    dry_run = "replicamq cluster replace broker-3 broker-4 --dry-run || true"
    until("ZooKeeper has noticed", lambda: "Would" in guide.run(dry_run), WAIT_SECONDS, pause=2)
    guide.run(block("--remove broker-3"))
    assert guide.install_archives().count("Restarted replicamq@") == 2
    assert {member["node"] for member in guide.settled()["members"]} == {"broker-1", "broker-2", "broker-4"}
    check = block("srvr", "zookeeper.md")
    until(
        "the new server has joined",
        lambda: "Mode: " in guide.hosts.on("mq4.example.com", f"{check.strip()} || true"),
        WAIT_SECONDS,
    )


def test_the_ledger_is_complete(guide):
    # The sender was started with the addresses of the first three hosts.
    guide.hosts.on("mq4.example.com", "systemctl stop replicamq@broker-4")
    guide.stop_ledger()
    guide.hosts.on("mq4.example.com", "systemctl start replicamq@broker-4")
    guide.settled()
    guide.assert_ledger()


def test_a_restore_serves_the_ledger_only_from_several_copies(guide):
    guide.run("replicamq backup monday")
    # The third host has been replaced.
    steps = block("--zk-path", "backup.md").replace("1 2 3", "1 2 4").replace("in 2 3", "in 2 4")
    first, marker, rest = steps.partition("# The others copy")
    guide.run(first)
    assert "restore_incomplete" in guide.run("replicamq status --json")
    guide.start_ledger()
    assert "ledger" in guide.run("replicamq queue list") and "finished" not in guide.run("cat ledger.log")
    guide.run(marker + rest)
    guide.settled()
    guide.stop_ledger()
    guide.assert_ledger()
