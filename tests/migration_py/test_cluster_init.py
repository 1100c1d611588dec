"""`replicamq cluster init`."""

import json
import re
import shutil
import ssl
import stat
import subprocess
import tomllib

import pytest
import stomp

from background import shell_in
from cluster_handle import binary, caught_up, wait_for_port
from support import ROOT
from support.brokers.nodes import replicamq, until
from support.clients.stomp import Client
from support.namespace import network_namespace
from support.services import prometheus

INIT = ("cluster", "init", "--zk-address", "127.0.0.1", "--output", "out")


@pytest.fixture
def shell(tmp_path):
    with shell_in(tmp_path) as shell:
        yield shell


@pytest.fixture
def zookeeper(tmp_path):
    """On port 2181 of a network namespace, in which the generated ports are free."""
    settings = f"tickTime=500\ndataDir={tmp_path}/zk\nclientPort=2181\nadmin.enableServer=false\n"
    (tmp_path / "zoo.cfg").write_text(settings)
    command = ["java", "-Xmx128m", "-XX:TieredStopAtLevel=1", "-cp", "/usr/share/java/zookeeper.jar"]
    command += ["org.apache.zookeeper.server.ZooKeeperServerMain", tmp_path / "zoo.cfg"]
    with network_namespace(), subprocess.Popen(command, stderr=subprocess.DEVNULL) as server:
        try:
            wait_for_port(2181, server)
            yield
        finally:
            server.kill()


def contents(folder):
    return {str(path.relative_to(folder)): path.read_bytes() for path in folder.rglob("*") if path.is_file()}


def may_administer(configuration, user, password):
    done = replicamq("definitions", "history", "--config", configuration, "--user", user, "--password", password)
    assert done.returncode == 0 or re.search("refused the login|role", done.stderr), done.stderr
    return done.returncode == 0


def test_a_cluster_runs_from_the_generated_files(zookeeper, shell, tmp_path):
    etc = tmp_path / 'e"t c'
    init = (*INIT, "127.0.0.1", "127.0.0.2,127.0.0.1", "--tls", "all")
    init += ("--config-directory", etc, "--data-directory", tmp_path / "data")
    shell.run(*init)
    # A certificate from a later run must be accepted by the earlier nodes.
    shutil.rmtree(tmp_path / "out/broker-3")
    output = shell.run(*init)
    for number in (1, 2, 3):
        shutil.copytree(tmp_path / f"out/broker-{number}", etc, dirs_exist_ok=True)
        shell.run("start", "--config", etc / f"broker-{number}.toml")

    def with_tls(hosts, **options):
        connection = stomp.Connection12(hosts, **options)
        connection.set_ssl(hosts, ca_certs=str(etc / "ca.pem"), ssl_version=ssl.PROTOCOL_TLS_CLIENT)
        return connection

    def status():
        answer = shell.spawn("status", "--json", "--config", etc / "broker-3.toml").communicate()[0]
        return answer.startswith("{") and caught_up(json.loads(answer)) and json.loads(answer)

    master = until("every replica is in sync", status)["master"]
    assert shell.run("status", "--config", etc / "broker-2.toml").count(" required") == 3
    addresses = [(host, int(port)) for host, port in re.findall(r"ssl://([\d.]+):(\d+)", output)]
    assert addresses == [("127.0.0.1", 61617), ("127.0.0.2", 61617), ("127.0.0.1", 61627)]
    shell.run("check", "ready", "--wait", "1m", "--config", etc / f"{master}.toml")
    for secret, is_accepted in (("admin-password", True), ("token", False)):
        password = (tmp_path / "out" / secret).read_text().strip()
        assert may_administer(etc / f"{master}.toml", "admin", password) == is_accepted

    host, port = addresses[int(master[-1]) - 1]
    # The broker's stop ends this connection. If stomp.py ended it, two threads could free the same TLS buffer.
    Client((host, port - 3), make=with_tls).send("/queue/orders", "replicated")
    shell.run("stop", "--config", etc / f"{master}.toml")
    uri = re.search(r"failover:\S+", output)[0]
    received = shell.run("receive", "/queue/orders", "--count", 1, "--broker", uri, "--tls-ca", etc / "ca.pem")
    assert "replicated" in received.splitlines()


@pytest.mark.parametrize("secured_by", [pytest.param(None, marks=pytest.mark.long), "{node}.toml", "definitions.toml"])
def test_the_first_master_hands_over_only_to_a_node_with_logins(zookeeper, shell, tmp_path, secured_by):
    etc = tmp_path / "etc"
    output = shell.run(*INIT, *["127.0.0.1"] * 3, "--config-directory", etc, "--data-directory", tmp_path / "data")
    for node in ("broker-2", "broker-3") if secured_by else ():
        file = tmp_path / "out" / node / secured_by.format(node=node)
        file.write_text(f'{file.read_text()}\n[[user]]\nname = "shop"\npassword = "secret"\n')
    for node in ("broker-1", "broker-2", "broker-3"):
        file = tmp_path / "out" / node / f"{node}.toml"
        file.write_text(file.read_text().replace(str(etc), str(file.parent)))
        shell.run("start", "--config", file)

    def logs():
        return "".join(path.read_text() for path in shell.state.glob("*.log"))

    until("every node has the definitions", lambda: logs().count("enforcing version 1 of the definitions") == 3)
    send = ("send", "/queue/a", "x", "--broker", re.search(r"failover:\S+", output)[0])
    if secured_by:
        shell.run(*send, "--login", "shop", "--passcode", "secret")
        assert "password" in shell.run(*send, status=1)
    else:
        shell.run(*send)
        assert "lacks the logins" not in logs()


@pytest.mark.long
def test_nodes_of_a_later_run_can_be_added(zookeeper, shell, tmp_path):
    etc = tmp_path / "etc"
    config = ("--config", etc / "broker-1.toml")

    def is_settled():
        nodes = json.loads(shell.run("cluster", "nodes", "--json", *config))["nodes"]
        return all(node["votes"] and not node["change"] for node in nodes)

    for count in (1, 2, 3):
        shell.run(*INIT, *["127.0.0.1"] * count, "--config-directory", etc, "--data-directory", tmp_path / "data")
        node = f"broker-{count}"
        shutil.copytree(tmp_path / "out" / node, etc, dirs_exist_ok=True)
        if count > 1:
            shell.run("cluster", "add", node, "--no-wait", *config)
        shell.run("start", "--config", etc / f"{node}.toml")
        shell.run("check", "ready", "--wait", "1m", "--config", etc / f"{node}.toml")
        until("the node votes", is_settled)
    assert json.loads(shell.run("status", "--json", *config))["replicas"] == 3


@pytest.mark.long
def test_prometheus_scrapes_a_default_cluster_as_the_manual_says(zookeeper, shell, tmp_path):
    etc, hosts = tmp_path / "etc", ["127.0.0.1"] * 3
    shell.run(*INIT, *hosts, "--config-directory", etc, "--data-directory", tmp_path / "data")
    for number in (1, 2, 3):
        shutil.copytree(tmp_path / f"out/broker-{number}", etc, dirs_exist_ok=True)
        shell.run("start", "--config", etc / f"broker-{number}.toml")
    shell.run("check", "ready", "--wait", "1m", "--config", etc / "broker-1.toml")
    blocks = re.findall(r"```sh\n(.*?)```", (ROOT / "docs/monitoring.md").read_text(), re.DOTALL)
    [steps] = [block.replace("/etc/replicamq", str(etc)) for block in blocks if "user add prometheus" in block]
    script = f'replicamq() {{ "{binary()}" "$@"; }}\n{steps}'
    subprocess.run(["bash", "-ec", script], cwd=tmp_path, env=shell.environment, check=True)

    sample = (prometheus.MONITORING / "prometheus.yml").read_text()
    with prometheus.running(tmp_path, sample, targets=[f"127.0.0.1:{port}" for port in (8161, 8162, 8163)]) as server:
        until("all nodes are scraped", lambda: server.query("sum(replicamq_ready)") == [({}, 3)])
        assert server.query("sum(replicamq_master)") == [({}, 1)]
    assert may_administer(etc / "broker-1.toml", "admin", (tmp_path / "out/admin-password").read_text().strip())
    assert not may_administer(
        etc / "broker-1.toml", "prometheus", (tmp_path / "replicamq-password").read_text().strip()
    )


def test_a_cluster_beyond_loopback_admits_only_its_user_and_protects_its_znodes(zookeeper, shell, tmp_path):
    subprocess.run(["ip", "address", "add", "192.0.2.1/32", "dev", "lo"], check=True)
    file = tmp_path / "out/broker-1/broker-1.toml"
    output = shell.run(*INIT, "192.0.2.1", "--config-directory", file.parent, "--data-directory", tmp_path / "data")
    assert "out/app-password" in output
    # A script that sets the password file by itself repeats the generated line.
    file.write_text(f'{file.read_text()}zk_password_file = "{file.parent}/zk_password"\n')
    shell.run("start", "--config", file)
    shell.run("check", "ready", "--wait", "1m", "--config", file)
    send = ("send", "/queue/a", "x", "--broker", "tcp://192.0.2.1:61613")
    assert "password" in shell.run(*send, status=1)
    shell.run(*send, "--user", "app", "--password-file", tmp_path / "out/app-password")
    assert "denies access" in shell.run("cluster", "nodes", "--zk-address", "127.0.0.1", status=1)
    assert "broker-1" in shell.run("cluster", "nodes", "--config", file)
    assert stat.S_IMODE((tmp_path / "data/broker-1").stat().st_mode) == 0o700


def test_only_a_new_cluster_gets_a_zookeeper_password(shell, tmp_path):
    out = tmp_path / "out"
    shell.run(*INIT, "a")
    shell.run(*INIT, "a", "b")
    assert (out / "broker-2/zk_password").read_bytes() == (out / "broker-1/zk_password").read_bytes()
    assert "/zk-password" in (out / "broker-2/broker-2.env").read_text()
    (out / "zk_password").unlink()
    assert "zk_password is missing" in shell.run(*INIT, "a", "b", "c", status=1)
    for node in ("broker-1", "broker-2"):
        (out / node / "zk_password").unlink()
    shell.run(*INIT, "a", "b", "c")
    assert not re.search(b"(?i)zk.password", b"".join(contents(out / "broker-3").values()))


def test_each_node_gets_its_own_files(shell, tmp_path):
    output = shell.run(*INIT, "east=MQ1.example.com", "192.0.2.7", "[2001:db8::1]")
    out = tmp_path / "out"
    token = (out / "token").read_text().strip()
    assert len(token) == 64 and token not in output
    assert "failover:(tcp://mq1.example.com:61616,tcp://192.0.2.7:61616,tcp://[2001:db8::1]:61616)" in output
    modes = {path.name: stat.S_IMODE(path.stat().st_mode) for path in [out, out / "ca.key", *(out / "east").iterdir()]}
    public = dict.fromkeys(["east.toml", "east.env", "east.pem", "ca.pem"], 0o644)
    assert modes == public | {
        "out": 0o700,
        "ca.key": 0o600,
        "east.key": 0o600,
        "token": 0o600,
        "definitions.toml": 0o600,
        "zk_password": 0o600,
    }

    for node, check, host, interface in [
        ("east", "-verify_hostname", "mq1.example.com", "0.0.0.0"),
        ("broker-2", "-verify_ip", "192.0.2.7", "0.0.0.0"),
        ("broker-3", "-verify_ip", "2001:db8::1", "[::]"),
    ]:
        keys = tomllib.loads((out / node / f"{node}.toml").read_text())
        assert (keys["hostname"], keys["admin"]) == (host, f"https://{interface}:8161")
        assert keys["members"] == "east,broker-2,broker-3"
        assert (out / node / "token").read_text().strip() == token
        for purpose in ("sslserver", "sslclient"):
            verify = ["openssl", "verify", "-x509_strict", "-purpose", purpose, check, host, "-CAfile", "ca.pem"]
            subprocess.run([*verify, f"{node}.pem"], cwd=out / node, check=True)
    assert len({path.read_text() for path in out.rglob("*.key")}) == 4


def test_a_second_run_adds_nodes_and_keeps_secrets_and_edits(shell, tmp_path):
    out = tmp_path / "out"
    shell.run(*INIT, "a")
    file = out / "broker-1/broker-1.toml"
    file.write_text(file.read_text().replace("# amqp", "amqp"))
    before = contents(out)
    assert "odd number" in shell.run(*INIT, "a", "b")
    after = contents(out)
    assert {name for name in before if before[name] != after[name]} == {
        "broker-1/broker-1.toml",
        "a.tar",
        "cluster-init.toml",
    }
    assert after["broker-1/broker-1.toml"] == before["broker-1/broker-1.toml"].replace(
        b's = "broker-1"', b's = "broker-1,broker-2"'
    )
    assert (after["broker-2/token"], after["broker-2/ca.pem"]) == (before["token"], before["ca.pem"])

    assert "but would now be" in shell.run(*INIT, "a", "b", "c", "--tls", "off", status=1)
    assert "a cluster on other hosts" in shell.run(*INIT, "c", "d", "e", status=1)
    assert contents(out) == after
    (out / "ca.key").write_bytes(before["broker-1/broker-1.key"])
    assert "restore both files" in shell.run(*INIT, "a", "b", "c", status=1)
    (out / "token").unlink()
    assert "token is missing" in shell.run(*INIT, "other=c", status=1)


def test_a_later_run_names_only_what_changes(shell, tmp_path):
    out, init = tmp_path / "out", ("cluster", "init", "--output", "out")
    shell.run(*INIT, "a", "b", "c", "--tls", "all", "--zk-path", "/orders")
    assert "cluster replace broker-2 broker-4" in shell.run(*init, "d", "--remove", "broker-2")
    assert sorted(path.name for path in out.glob("*.tar")) == ["a.tar", "c.tar", "d.tar"]
    keys = tomllib.loads((out / "broker-4/broker-4.toml").read_text())
    assert (keys["members"], keys["zk_path"]) == ("broker-1,broker-3,broker-4", "/orders")
    assert keys["stomp"].startswith("ssl://") and "replicas" not in keys

    before = contents(out)
    shell.run(*init, "--renew", "--zk-path", "/restored")
    changed = {name for name, content in contents(out).items() if before[name] != content and "/" in name}
    assert changed == {f"broker-{n}/broker-{n}.{kind}" for n in (1, 3, 4) for kind in ("toml", "pem", "key")}
    [context] = json.loads(shell.run("context", "list", "--json"))
    assert not context["is_default"] and context["options"]["zk-path"] == "/restored"
    assert context["options"]["node"] == "https://a:8161,https://c:8161,https://d:8161"


def test_the_output_of_release_0_5_0_needs_its_arguments_once(shell, tmp_path):
    shell.run(*INIT, "a", "--zk-path", "/orders")
    (tmp_path / "out/cluster-init.toml").unlink()
    for arguments in (["--renew"], ["a"]):
        assert "repeat the hosts" in shell.run("cluster", "init", "--output", "out", *arguments, status=1)
    assert "zk_path is /orders" in shell.run(*INIT, "a", status=1)
    shell.run(*INIT, "a", "--zk-path", "/orders")
    shell.run("cluster", "init", "--output", "out", "--renew")


def test_the_ensemble_keeps_its_size_and_changes_one_server_at_a_time(shell, tmp_path):
    def servers(*arguments):
        shell.run("cluster", "init", *arguments)
        last = max((tmp_path / "replicamq-cluster").glob("zookeeper-*/zoo.cfg"))
        return re.findall(r"server\.(\d)=(.*):2888", last.read_text())

    assert servers("a", "b", "c", "d") == [("1", "a"), ("2", "b"), ("3", "0.0.0.0")]
    assert servers("--remove", "broker-1") == [("2", "b"), ("3", "c"), ("4", "0.0.0.0")]
    assert "also runs a ZooKeeper server" in shell.run("cluster", "init", "--remove", "broker-2", status=1)
    for hosts in ("b,x,y", "b,c"):
        assert "one of three" in shell.run("cluster", "init", "--zk-hosts", hosts, status=1)
    assert servers("--zk-hosts", "x,c,d") == [("3", "c"), ("4", "d"), ("5", "0.0.0.0")]
    assert "its own ZooKeeper" in shell.run("cluster", "init", "--zk-address", "x", status=1)


def test_without_tls_the_configuration_needs_no_certificates(shell, tmp_path):
    folder = tmp_path / "out/broker-1"
    shell.run(*INIT, "localhost", "--tls", "off", "--config-directory", folder)
    assert sorted(contents(folder)) == ["broker-1.toml", "definitions.toml", "token", "zk_password"]
    assert not list(tmp_path.rglob("ca.*"))
    assert 'admin = "tcp://localhost:8161"' in shell.run(
        "serve", "--check-config", "--config", folder / "broker-1.toml"
    )


@pytest.mark.parametrize(
    ("hosts", "status", "reason"),
    [
        ("a:61616", 2, "not a host name"),
        ("a,,b", 2, "not a host name"),
        ("0.0.0.0", 2, "cannot connect"),
        ("../up=a", 2, "../up"),
        ("broker-2=a,b", 1, "two nodes are named broker-2"),
        ("ca=a", 1, "collide"),
        ("localhost,b,c", 1, "cannot reach localhost"),
        ("a,b,c,d,e,f,g,h,i,j", 1, "at most 9"),
    ],
)
def test_bad_hosts_are_refused_before_anything_is_written(shell, tmp_path, hosts, status, reason):
    assert reason in shell.run(*INIT, hosts, status=status)
    assert list(tmp_path.iterdir()) == []


def test_the_nodes_are_aligned_with_their_heading(shell):
    heading, *rows = shell.run(*INIT, "192.0.2.7", "192.0.2.100", "192.0.2.20").splitlines()[:4]
    assert {row.index("broker-") for row in rows} == {heading.index("RUNS")}


def test_nodes_for_a_cluster_that_uses_files_get_no_definitions(shell, tmp_path):
    out = tmp_path / "out"
    shell.run(*INIT, "a")
    shutil.rmtree(out / "all-nodes")
    assert "definitions.toml is missing" in shell.run(*INIT, "a", "b", status=1)
    # Release 0.2.0 writes none of these.
    (out / "admin-password").unlink()
    (out / "broker-1/definitions.toml").unlink()
    assert "Copy those of the cluster" in shell.run(*INIT, "a", "b")
    assert not re.search(b"definitions|admin_token_login", b"".join(contents(out / "broker-2").values()))


def test_a_users_file_that_is_set_before_the_first_start_applies(zookeeper, shell, tmp_path):
    file = tmp_path / "out/broker-1/broker-1.toml"
    shell.run(*INIT, "127.0.0.1", "--config-directory", file.parent, "--data-directory", tmp_path / "data")
    file.write_text(f'{file.read_text()}users_file = "{tmp_path}/users"\nadmin_groups = "staff"\n')
    assert replicamq("user", "add", "otto", "--groups", "staff", "--config", file, stdin="secret").returncode == 0
    shell.run("start", "--config", file)
    shell.run("check", "ready", "--wait", "1m", "--config", file)
    shell.run("send", "/queue/a", "x", "--login", "otto", "--passcode", "secret")
    shell.run("send", "/queue/a", "x", status=1)
    assert may_administer(file, "otto", "secret")
    assert may_administer(file, "admin", (tmp_path / "out/admin-password").read_text().strip())


@pytest.fixture
def xml(tmp_path):
    conf = tmp_path / "conf"
    conf.mkdir()
    (conf / "jetty-realm.properties").write_text("admin: admin, admin\nuser: user, user\notto: hunter2, admin\n")
    return shutil.copy(ROOT / "tests/migration_py/secured-broker.xml", conf / "activemq.xml")


def walk_through(home):
    """The page's commands as one script for one machine, on which loopback addresses stand for the hosts."""
    page = (ROOT / "docs/activemq-to-cluster.md").read_text()
    page = re.sub(r"mq(\d)\.example\.com", r"127.0.0.\1", page)
    page = page.replace("/opt/activemq", str(home)).replace("/etc/replicamq", f"{home}/etc")
    places = f"--config-directory {home}/etc --data-directory {home}/data"
    page = page.replace(
        "127.0.0.1 127.0.0.2 127.0.0.3", f"127.0.0.1 127.0.0.1 127.0.0.1 --zk-address 127.0.0.1 {places}"
    )
    page = re.sub(r"127\.0\.0\.(\d):61616", lambda found: f"127.0.0.1:{61606 + 10 * int(found[1])}", page)
    steps = re.findall(r"(?s)```sh\n(.*?)```", page.replace("mq*.tar", "127.0.0.1.tar"))
    # Without systemd, the installation prints the commands that start the nodes.
    steps[2] = (
        f'{steps[2].strip()} >installed; eval "$(grep "^  " installed)"; replicamq context use replicamq-cluster\n'
    )
    return f"""replicamq() {{ '{binary()}' "$@"; }}
        sudo() {{ "$@"; }}
        scp() {{ cp replicamq-cluster/127.0.0.1.tar .; }}
        export REPLICAMQ_PASSCODE=hunter2
        {"".join(steps)}"""


def test_the_walk_through_leads_from_the_xml_to_a_secured_cluster(zookeeper, shell, xml, tmp_path):
    script = ["bash", "-exc", walk_through(tmp_path)]
    done = subprocess.run(
        script, cwd=tmp_path, env=shell.environment, input="new\n", capture_output=True, text=True, timeout=240
    )
    assert done.returncode == 0, done.stderr
    assert "first order" in done.stdout.splitlines()
    assert "prioritized = true" in (tmp_path / "definitions.toml").read_text()
    assert b"hunter2" not in b"".join(contents(tmp_path / "replicamq-cluster").values())

    file, token = tmp_path / "etc/broker-1.toml", (tmp_path / "etc/token").read_text().strip()
    assert may_administer(file, "otto", "hunter2")
    for login in [("admin", token), ("admin", "admin"), ("user", "user"), ("shop", "hunter2")]:
        assert not may_administer(file, *login)

    def status():
        return json.loads(shell.run("status", "--json", "--config", file))

    until("every replica is in sync", lambda: caught_up(status()))
    shell.run("stop", "--config", tmp_path / f"etc/{status()['master']}.toml")
    send = ("send", "--broker", re.search(r"failover:\S+", done.stdout)[0])
    billing = ("--login", "billing", "--passcode", "new")
    shell.run(*send, "/queue/orders.eu", "x", *billing)
    shell.run(*send, "/queue/orders.eu", "x", "--login", "admin", "--passcode", "hunter2-admin")
    assert "not authorized" in shell.run(*send, "/queue/other", "x", *billing, status=1)
    assert "password" in shell.run(*send, "/queue/orders.eu", "x", status=1)


def test_later_nodes_get_the_settings_and_files_of_the_xml(shell, xml, tmp_path):
    more = """<networkConnectors>
        <networkConnector uri="static:(tcp://other:61616)" userName="bridge" password="hunter2"/></networkConnectors>
        <sslContext><sslContext keyStore="${activemq.conf}/store" keyStorePassword="hunter2"
          trustStore="${activemq.conf}/store" trustStorePassword="hunter2"/></sslContext>
        <transportConnectors><transportConnector uri="stomp+ssl://old:61612?needClientAuth=true"/>"""
    xml.write_text(xml.read_text().replace("<transportConnectors>", more))
    (xml.parent / "store").write_bytes(b"\xfe\xed")
    output = shell.run(*INIT, "a", "--from", xml, "--tls", "all")
    assert "stays on loopback" in output and "add ca.pem" in output
    shutil.rmtree(xml.parent)
    assert "failover:(ssl://a:61616,ssl://a:61626)" in shell.run(*INIT, "a", "a", "--tls", "all")

    folder = tmp_path / "out/broker-2"
    keys = tomllib.loads((folder / "broker-2.toml").read_text())
    assert keys["openwire"].startswith("ssl://0.0.0.0:61626?maximumConnections=1000")
    assert keys["stomp"].startswith("ssl://0.0.0.0:61622") and keys["mqtt"].startswith("ssl://127.0.0.1:1894")
    assert keys["tls_client_auth"] == "want" and "needClientAuth=true" in keys["stomp"]
    assert "wantClientAuth=false" in keys["openwire"]
    assert (keys["compatibility"], keys["populate_jmsx_user_id"]) == ("activemq", True)
    assert not keys.keys() & {"broker_name", "update_cluster_clients", "store", "user", "policy", "tls_keystore"}
    assert keys["network"][0]["password_file"] == "/etc/replicamq/network-1-password"
    assert keys["tls_truststore"] == "/etc/replicamq/tls-truststore"
    assert (folder / "tls-truststore").read_bytes() == b"\xfe\xed"
    modes = {
        file.name: stat.S_IMODE(file.stat().st_mode) for file in folder.iterdir() if b"hunter2" in file.read_bytes()
    }
    assert modes == {"network-1-password": 0o600, "tls-truststore-password": 0o600}


def test_an_xml_without_logins_keeps_serving_its_clients(shell, xml, tmp_path):
    xml.write_text(re.sub(r"(?s)<plugins>.*</plugins>", "", xml.read_text()))
    folder = tmp_path / "out/broker-1"
    output = shell.run(*INIT, "a", "--from", xml, "--config-directory", folder, "--data-directory", tmp_path / "data")
    assert "accept anyone" in output and "app-password" not in output
    assert "client_login = false" in shell.run("serve", "--check-config", "--config", folder / "broker-1.toml")
    assert "client_login = false" in (folder / "broker-1.toml").read_text()


def test_an_unusable_xml_writes_no_node(shell, xml, tmp_path):
    good = xml.read_text()
    for old, new, reason in [("<plugins>", "<plugins><myPlugin/>", "myPlugin"), (":1884", ":61619", "61619")]:
        xml.write_text(good.replace(old, new))
        assert reason in shell.run(*INIT, "a", "--from", xml, status=2)
        assert not list(tmp_path.rglob("*.toml"))
    shell.run(*INIT, "a")
    assert "written without --from" in shell.run(*INIT, "a", "b", "--from", xml, status=1)
