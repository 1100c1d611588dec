"""`replicamq cluster install` on hosts without systemd, with the ensemble that `cluster init` writes."""

import io
import json
import re
import shutil
import socket
import ssl
import stat
import tarfile
import tomllib

import pytest

from background import shell_in
from cluster_handle import caught_up
from support.brokers.nodes import until
from support.failover.hosts import running_hosts
from support.namespace import network_namespace

HOSTS = ("127.0.0.1", "127.0.0.2", "127.0.0.3")


@pytest.fixture
def shell(tmp_path):
    """Has written the archives of a cluster whose files go to `etc`."""
    with network_namespace(), shell_in(tmp_path) as shell:
        places = ("--config-directory", tmp_path / "etc", "--data-directory", tmp_path / "data")
        shell.init = lambda *arguments: shell.run("cluster", "init", *arguments, *places)
        shell.init(*HOSTS)
        yield shell


def install(shell, host=HOSTS[0], folder="replicamq-cluster", status=0):
    return shell.run("cluster", "install", f"{folder}/{host}.tar", status=status)


def contents(folder):
    return {path.name: path.read_bytes() for path in folder.iterdir()}


def test_a_second_installation_changes_nothing(shell, tmp_path):
    assert "replicamq start --config" in install(shell)
    before = contents(tmp_path / "etc")
    assert "up to date" in install(shell) and contents(tmp_path / "etc") == before
    private = {path.name for path in (tmp_path / "etc").iterdir() if stat.S_IMODE(path.stat().st_mode) == 0o600}
    assert set(before) - private == {"broker-1.toml", "broker-1.pem", "ca.pem", "zoo.cfg"}
    assert shell.init().count("unchanged") == 3
    assert (tmp_path / "data/zookeeper-1/myid").read_text() == "1\n"


def test_the_archives_of_other_hosts_and_clusters_and_old_ones_are_refused(shell, tmp_path):
    shutil.copytree(tmp_path / "replicamq-cluster", tmp_path / "old")
    shell.init("--renew")
    shell.init(*HOSTS, "--output", "other")
    install(shell)
    before = contents(tmp_path / "etc")
    assert "this machine is 127.0.0.1" in install(shell, HOSTS[1], status=1)
    assert "another cluster" in install(shell, folder="other", status=1)
    assert "older than" in install(shell, folder="old", status=1)
    assert contents(tmp_path / "etc") == before


def test_a_node_that_was_copied_by_hand_accepts_only_its_own_archive(shell, tmp_path):
    etc = tmp_path / "etc"
    shell.init(*HOSTS, "--output", "other")
    shutil.copytree(tmp_path / "replicamq-cluster/broker-1", etc)
    credential = "REPLICAMQ_TLS_KEY=/run/credentials/replicamq@broker-1.service/tls-key\n"
    (etc / "broker-1.env").write_text(f"{credential}REPLICAMQ_LOG=debug\n")
    (etc / "broker-1.toml").write_text("weight = 5\n" + (etc / "broker-1.toml").read_text())
    assert "files of the node broker-1" in install(shell, HOSTS[1], status=1)
    assert "another token" in install(shell, folder="other", status=1)
    shell.init("127.0.0.4")
    install(shell)
    keys = tomllib.loads((etc / "broker-1.toml").read_text())
    assert keys["weight"] == 5 and keys["members"].endswith("broker-4")
    assert (etc / "broker-1.env").read_text() == "REPLICAMQ_LOG=debug\n"


def test_the_first_archive_must_name_this_machine(shell, tmp_path):
    shell.init("192.0.2.1", "--output", "far")
    assert "not an address of this machine" in install(shell, "192.0.2.1", "far", status=1)
    assert not (tmp_path / "etc").exists()


@pytest.mark.parametrize(("port", "reason"), [(2181, "--zk-address"), (61617, "broker-1 needs port 61617")])
def test_a_port_of_another_program_is_refused(shell, tmp_path, port, reason):
    with socket.create_server((HOSTS[0], port)):
        assert reason in install(shell, status=1)
    assert not (tmp_path / "etc").exists()


def test_local_edits_are_kept_or_stop_the_installation(shell, tmp_path):
    install(shell)
    node, zoo = tmp_path / "etc/broker-1.toml", tmp_path / "etc/zoo.cfg"
    node.write_text(node.read_text().replace("# amqp", "amqp") + "# mine\n")
    zoo.write_text(zoo.read_text().replace("syncLimit=4", "syncLimit=9"))
    shell.init("--renew")
    assert "zoo.cfg keeps its local changes" in install(shell) and "syncLimit=9" in zoo.read_text()

    shell.init("127.0.0.4", "--remove", "broker-3")
    before = contents(tmp_path / "etc")
    assert "zoo.cfg was edited on this host" in install(shell, status=1)
    assert contents(tmp_path / "etc") == before
    zoo.unlink()
    install(shell)
    keys = tomllib.loads(node.read_text())
    assert "amqp" in keys and "# mine" in node.read_text() and keys["zk_address"].endswith("127.0.0.4:2281")

    node.write_text(node.read_text().replace('"/replicamq"', '"/mine"'))
    shell.init("--zk-path", "/restored")
    assert "zk_path was edited" in install(shell, status=1)


def test_a_configuration_that_would_not_start_is_refused(shell, tmp_path):
    source = tmp_path / "replicamq-cluster/broker-1"
    shutil.copy(tmp_path / "replicamq-cluster/broker-2/broker-2.key", source / "broker-1.key")
    shell.init()
    refusal = install(shell, status=1)
    assert "would not start" in refusal and f"{tmp_path}/etc/broker-1.key" in refusal
    assert not (tmp_path / "etc").exists()


def test_an_archive_cannot_write_outside_its_directory(shell, tmp_path):
    with (
        tarfile.open(tmp_path / "bad.tar", "w") as bad,
        tarfile.open(tmp_path / "replicamq-cluster/127.0.0.1.tar") as tar,
    ):
        bad.addfile(tarfile.TarInfo("../escaped"), io.BytesIO())
        for entry in tar:
            bad.addfile(entry, tar.extractfile(entry))
    assert "not a plain file" in install(shell, "bad", ".", status=1)
    assert not (tmp_path / "escaped").exists()


class Cluster:
    """Each host has a directory of its own at `local`, and a name that it maps to 127.0.1.1, as Debian does."""

    def __init__(self, hosts):
        self.hosts, self.local = hosts, hosts.folder / "local"
        self.local.mkdir()
        self.names = [f"mq{number}.test" for number in range(1, len(hosts.addresses) + 1)]
        self.addresses = dict(zip(self.names, hosts.addresses, strict=True))
        table = "127.0.0.1 localhost\n" + "".join(f"{address} {name}\n" for name, address in self.addresses.items())
        (hosts.folder / "hosts").write_text(table)
        for name, address in self.addresses.items():
            (hosts.folder / name).mkdir()
            (hosts.folder / name / "hosts").write_text(table.replace(address, "127.0.1.1"))
            self.on(
                name, f"mount --bind {hosts.folder / name} {self.local}; mount --bind {self.local}/hosts /etc/hosts"
            )

    def on(self, name, command):
        return self.hosts.run(f"ssh {self.addresses[name]} '{command}'")

    def run(self, command):
        """On the workstation."""
        setup = f"mount --bind hosts /etc/hosts; export XDG_CONFIG_HOME={self.hosts.folder}/config"
        return self.hosts.run(f"unshare --mount bash -ec '{setup}; {command}' 2>&1")

    def install_command(self, name):
        return f"replicamq cluster install - <{self.hosts.folder}/replicamq-cluster/{name}.tar 2>&1"

    def refusal(self, name):
        return self.on(name, f"! {self.install_command(name)}")

    def install(self, *names):
        """Also runs the commands that the installation prints. A first start needs a majority of the ensemble."""
        starts = []
        for name in names:
            had_quorum = self.has_quorum(name)
            for command in re.findall(r"(?m)^  (\S.*)", self.on(name, self.install_command(name))):
                if "java" in command:
                    pid = self.local / "zookeeper.pid"
                    stop = f"[ ! -e {pid} ] || kill -9 $(cat {pid})"
                    self.on(name, f"{stop}; flock -F {pid}.lock {command} >>{pid}.log 2>&1 </dev/null & echo $! >{pid}")
                    until(
                        "ZooKeeper has rejoined",
                        lambda name=name, needed=had_quorum: not needed or self.has_quorum(name),
                    )
                elif "restart" in command:
                    self.on(name, f"{command} --pid-file {self.local}/broker.pid")
                    self.run(f"replicamq check ready --wait 2m --node https://{name}:8161")
                else:
                    starts.append((name, command))
        for name, command in starts:
            self.on(name, f"{command} --pid-file {self.local}/broker.pid")

    def has_quorum(self, name):
        return "Mode:" in self.on(name, 'bash -c "exec 3<>/dev/tcp/127.0.0.1/2181; echo srvr >&3; cat <&3" || true')

    def settled(self):
        def status():
            answer = self.run("replicamq status --json || true")
            return answer.startswith("{") and caught_up(json.loads(answer)) and json.loads(answer)

        return until("every node is in sync", status)

    def host_of(self, node):
        return f"mq{node[-1]}.test"

    def signal(self, name, signal, program="broker"):
        self.on(name, f"kill -{signal} $(head -1 {self.local}/{program}.pid)")


@pytest.fixture
def cluster(tmp_path):
    with running_hosts(tmp_path, 4) as hosts:
        cluster = Cluster(hosts)
        places = f"--config-directory {cluster.local}/etc --data-directory {cluster.local}/data"
        cluster.run(f"replicamq cluster init {' '.join(cluster.names[:3])} {places}")
        cluster.install(*cluster.names[:3])
        cluster.run("replicamq check ready --wait 3m")
        cluster.settled()
        yield cluster


def test_the_cluster_is_secured_and_its_commands_work_without_any_one_node(cluster, tmp_path):
    assert cluster.run("replicamq status").count(" required") == 3
    assert "warning" not in cluster.run("replicamq send /queue/orders first")
    cluster.run("replicamq user add guest --generate >guest")
    assert "not authorized" in cluster.run("! replicamq send /queue/orders x --user guest --password-file guest")
    assert "choose it with --node" in cluster.run("! replicamq check can-stop")
    cluster.run("replicamq check can-stop --node https://mq2.test:8161")
    address, context = (
        cluster.addresses["mq1.test"],
        ssl.create_default_context(cafile=tmp_path / "replicamq-cluster/ca.pem"),
    )
    with pytest.raises(ConnectionRefusedError):
        socket.create_connection((address, 2181))
    with (
        pytest.raises(OSError),
        context.wrap_socket(socket.create_connection((address, 2281)), server_hostname="mq1.test") as stranger,
    ):
        stranger.sendall(b"srvr")
        if not stranger.recv(1):
            raise ConnectionResetError

    if cluster.settled()["master"] != "broker-1":
        cluster.run("replicamq cluster transfer broker-1")
    # The kernel accepts connections for a frozen process, but their TLS handshakes never end.
    cluster.signal("mq1.test", "STOP")
    assert json.loads(cluster.run("replicamq status --json --node https://mq2.test:8161"))["node"] == "broker-2"
    assert "mq1.test:8161" in cluster.run("! timeout 30 replicamq status --node https://mq1.test:8161")
    for signal in ("STOP", "KILL"):
        cluster.signal("mq1.test", signal)
        cluster.run("replicamq check ready --wait 2m")
        until(
            "there is another master",
            lambda: json.loads(cluster.run("replicamq status --json"))["master"] in ("broker-2", "broker-3"),
        )
        assert "orders" in cluster.run("replicamq queue list")
    assert "broker-3" in cluster.run("replicamq cluster nodes")
    assert "first" in cluster.run("replicamq receive /queue/orders --count 1").splitlines()


@pytest.mark.long
def test_the_ca_is_replaced_and_no_step_can_be_skipped(cluster, tmp_path):
    names, folder = cluster.names[:3], tmp_path / "replicamq-cluster"
    cluster.run("replicamq send /queue/orders kept; cd replicamq-cluster; replicamq cluster init --new-ca")
    assert not (folder / "replicamq-cluster").exists()
    assert "already being replaced" in cluster.run("! replicamq cluster init --new-ca")
    assert "still signed by the old CA" in cluster.run("! replicamq cluster init --drop-old-ca")
    cluster.install(*names[:2])
    cluster.run("replicamq cluster init --renew")
    assert "mq3.test" in cluster.refusal("mq1.test")
    cluster.install("mq3.test", "mq1.test")
    cluster.run("replicamq cluster init --drop-old-ca")
    assert "mq2.test" in cluster.refusal("mq1.test")
    cluster.install("mq2.test", "mq1.test", "mq3.test")
    assert (folder / "ca.pem").read_text().count("BEGIN") == 1

    # Each node makes new connections with the new certificates.
    for node in ("broker-2", "broker-3", "broker-1"):
        if cluster.settled()["master"] != node:
            cluster.run(f"replicamq cluster transfer {node}")
    cluster.settled()
    cluster.signal("mq1.test", "KILL")
    assert "kept" in cluster.run("replicamq receive /queue/orders --count 1").splitlines()


@pytest.mark.long
def test_a_dead_host_is_replaced_with_its_zookeeper_server(cluster):
    cluster.run("replicamq send /queue/orders kept")
    for program in ("broker", "zookeeper"):
        cluster.signal("mq1.test", "KILL", program)
    output = cluster.run("replicamq cluster init mq4.test --remove broker-1")
    [command] = re.findall(r"replicamq cluster replace .*", output)
    until("the dead node can be replaced", lambda: "Would" in cluster.run(f"{command} --dry-run || true"))
    cluster.run(command)
    cluster.install("mq4.test")
    cluster.settled()
    cluster.install("mq2.test", "mq3.test")
    until("the new server has joined", lambda: cluster.has_quorum("mq4.test"))

    lost = cluster.host_of(cluster.settled()["master"])
    for program in ("broker", "zookeeper"):
        cluster.signal(lost, "KILL", program)
    assert "kept" in cluster.run("replicamq receive /queue/orders --count 1").splitlines()


@pytest.mark.long
def test_nodes_are_added_and_a_wrong_path_is_refused(cluster):
    output = cluster.run("replicamq cluster init mq4.test")
    cluster.run(re.search(r"replicamq cluster add .*", output)[0])
    cluster.install("mq4.test", "mq1.test")
    until("the new node votes", lambda: len(cluster.settled()["members"]) == cluster.settled()["replicas"] == 4)
    cluster.run("replicamq cluster init --zk-path /other")
    assert "would cut broker-2 off" in cluster.refusal("mq2.test")
