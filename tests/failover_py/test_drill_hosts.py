"""`drill kill-master` against three hosts with TLS, logins and permission rules, as docs/drills.md describes it."""

import json
import re
import shutil
import signal
import socket
import subprocess
from contextlib import ExitStack
from datetime import datetime

import pytest

from cluster_handle import LocalCluster
from support.brokers.nodes import WAIT_SECONDS, until
from support.failover.hosts import GATEWAY, running_hosts
from support.faulty_proxy import FaultyProxy
from support.manual import example

ADMIN = "--tls-ca ca.pem --user admin --password-file admin-password"
NODE = f"--node https://192.0.2.1:8161 {ADMIN}"


def documented(marker):
    return example("drills.md", "sh", marker).replace("mq1.example.com", "192.0.2.1").strip()


def drill_command(rounds=1, options=""):
    options += " --login drill --passcode-file drill-password"
    return documented("BatchMode").replace("--rounds 3", f"--rounds {rounds} --load 300ms {options}")


def report(hosts):
    return json.loads((hosts.folder / "drill.json").read_text())


def kills(hosts):
    return [call for call in hosts.take_calls() if call.startswith("kill")]


def await_ready(hosts):
    """The first call comes before the new nodes know the user."""
    for address in hosts.addresses:
        hosts.run(f"replicamq check ready --wait 1m --node https://{address}:8161 {ADMIN}")


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    folder = tmp_path_factory.mktemp("hosts")
    with running_hosts(folder, 3) as hosts, ExitStack() as stack:
        keeper = LocalCluster(folder / "keeper")
        keeper.run("configure", "/dev/null")
        stack.callback(keeper.run, "stop", quiet=True)
        keeper.run("start-zookeeper", quiet=True)
        port = int(keeper.settings()["ZOOKEEPER"].rsplit(":", 1)[1])
        stack.enter_context(FaultyProxy(port, address=(GATEWAY, 2181)))
        hosts.run(f"replicamq cluster init {' '.join(hosts.addresses)} --zk-address {GATEWAY} --tls all")
        shutil.copytree(folder / "replicamq-cluster", folder, dirs_exist_ok=True)
        for path in folder.glob("broker-*/broker-*.toml"):
            text = path.read_text().replace("/etc/replicamq", str(path.parent))
            path.write_text(text.replace("/var/lib/replicamq", str(folder / "data")))
        hosts.start_brokers()
        await_ready(hosts)
        hosts.run(documented("user add drill"))
        history = '[[policy]]\nqueue = ">"\nhistory = "24h"\n'
        apps = '[[permission]]\nqueue = ">"\nread = ["apps"]\nwrite = ["apps"]\nadmin = ["apps"]\n'
        (folder / "definitions.toml").write_text(history + apps + example("drills.md", "toml", "permission"))
        hosts.run(f"replicamq definitions apply definitions.toml {NODE}")
        yield hosts


@pytest.fixture
def hosts(cluster):
    cluster.take_calls()
    yield cluster
    for hook in cluster.folder.glob("before-*"):
        hook.unlink()
    await_ready(cluster)
    assert "drill-load" not in cluster.run(f"replicamq queue list {NODE}")
    assert "drill-load" not in cluster.run(f"replicamq history list {NODE}")


def test_the_recipe_passes_and_files_a_report(hosts):
    text = hosts.run(drill_command(rounds=2))
    assert text.endswith("verdict: passed\n")
    assert len(re.findall(r"(?m)^node broker-\d: version \d.*replication TLS required$", text)) == 3
    filed = report(hosts)
    assert (filed["verdict"], filed["lost"], filed["cluster"]["sync"]) == ("passed", 0, "quorum_disk")
    assert filed["drill"]["client_tls"] and filed["acknowledged"] > 0
    assert kills(hosts) == [f"kill -s KILL replicamq@{row['old_master']}" for row in filed["round_results"]]
    facts = filed["drill"]
    times = [facts["started"], *(row["signalled"] for row in filed["round_results"]), facts["ended"]]
    assert times == sorted(times) and times[0] < times[-1]
    seconds = (datetime.fromisoformat(times[-1]) - datetime.fromisoformat(times[0])).total_seconds()
    assert filed["sent"] <= 200 * (seconds + 1)
    assert facts["admin_user"] == "admin" and facts["run_by"].endswith(f"@{socket.gethostname()}")
    assert "backlog: stored 200 before the first signal, received 200 after the last round; lost 0" in text
    assert "p99" not in text and "p99" in filed["acknowledged_ms"]
    assert [row["other_clients"] for row in filed["round_results"]] == [{"before": 0, "back": 0, "back_ms": None}] * 2


def test_the_guides_command_reports_when_other_clients_were_back(hosts):
    command = example("securing-a-cluster.md", "sh", "BatchMode").strip().replace("--rounds 3", "--rounds 1")
    brokers = ",".join(f"ssl://{address}:61614" for address in hosts.addresses)
    with ExitStack() as stack:
        for options in ("", "?maxReconnectAttempts=0"):
            receive = ["replicamq", "receive", "/queue/other", "--broker", f"failover:({brokers}){options}"]
            receive += ["--context", "replicamq-cluster"]
            stack.callback(stack.enter_context(subprocess.Popen(receive, env=hosts.environment)).kill)
        until("both are connected", lambda: hosts.run(f"replicamq connection list {NODE}").count(GATEWAY) == 2)
        hosts.run(f"{command} --timeout 10s --report drill.json")
    filed = report(hosts)
    others = filed["round_results"][0]["other_clients"]
    assert (others["before"], others["back"], filed["other_clients_missing"]) == (2, 1, 1)
    assert 0 < others["back_ms"] == filed["other_clients_ms"]["max"]
    assert filed["drill"]["login"] == "app"


def test_a_loss_in_the_backlog_fails_the_drill(hosts):
    backlog = f"$(replicamq queue list {NODE} | grep -om1 'drill-load[^ ]*backlog[^ ]*')"
    hosts.before("kill", f"replicamq queue purge {backlog} {NODE}")
    done = hosts.shell(drill_command(options="--backlog 7 --timeout 5s"))
    assert done.returncode == 1 and "failed: the backlog: delivery guarantees were violated: 7 lost" in done.stdout


def test_a_node_that_is_down_is_named(hosts):
    hosts.run("ssh 192.0.2.1 systemctl kill -s KILL replicamq@broker-1")
    hosts.take_calls()
    try:
        done = hosts.shell(drill_command())
        assert done.returncode == 1 and re.search("broker-1 .*start it before the drill", done.stderr), done.stderr
        assert not hosts.take_calls()
    finally:
        hosts.start_brokers()


def test_only_a_context_on_the_command_line_names_the_cluster(hosts):
    hosts.run("replicamq context use replicamq-cluster; replicamq status")
    unnamed = drill_command().replace("--context replicamq-cluster", "")
    for command in (unnamed, f"REPLICAMQ_CONTEXT=replicamq-cluster {unnamed}"):
        assert "needs --context or --node" in hosts.shell(command).stderr
    assert "needs --target command" in hosts.shell("replicamq drill kill-master --context replicamq-cluster").stderr
    assert not hosts.take_calls()


@pytest.mark.long
@pytest.mark.parametrize(("fault", "signals"), [("terminate", ["TERM"]), ("stop", ["STOP", "CONT"])])
def test_the_other_signals_pass(hosts, fault, signals):
    hosts.run(drill_command(options=f"--signal {fault} --stop-for 1s"))
    assert [call.split()[2] for call in kills(hosts)] == signals


def test_a_planted_loss_fails_the_drill_in_its_first_round(hosts):
    hosts.before(
        "kill",
        f"""queue=$(replicamq queue list {NODE} | grep -om1 'drill-load[^ ]*')
        replicamq queue pause "$queue" {NODE}
        until replicamq queue purge "$queue" {NODE} | grep -qE '^[A-Z][a-z]+ [1-9]'; do :; done
        replicamq queue resume "$queue" {NODE}""",
    )
    done = hosts.shell(drill_command(rounds=3, options="--timeout 10s"))
    filed = report(hosts)
    assert done.returncode == 1 and "verdict: failed: delivery guarantees were violated" in done.stdout, done.stderr
    assert filed["lost"] > 0 and len(filed["round_results"]) == len(kills(hosts)) == 1


def test_ctrl_c_restarts_the_killed_node(hosts):
    command = ["bash", "-c", "exec " + drill_command().replace("--load 300ms", "--load 3s")]
    with subprocess.Popen(command, cwd=hosts.folder, env=hosts.environment) as drill:
        until("the master is killed", lambda: "kill" in (hosts.folder / "calls").read_text())
        drill.send_signal(signal.SIGINT)
        assert drill.wait(WAIT_SECONDS) == 1
    *_, kill, start = hosts.take_calls()
    assert start == f"start {kill.split()[-1]}"
    assert "interrupted" in report(hosts)["failure"]


@pytest.mark.parametrize(
    ("old", "new", "error"),
    [
        ("--passcode-file drill-password", "--passcode-file token", "--login and --passcode-file"),
        ("--context replicamq-cluster", NODE.replace("admin-password", "token"), "refused the login"),
        ("systemctl start", "systemctl strat", "--start-command does not work"),
    ],
)
def test_a_wrong_option_stops_nothing(hosts, old, new, error):
    done = hosts.shell(drill_command().replace(old, new))
    assert done.returncode == 1 and error in done.stderr
    assert not kills(hosts)
