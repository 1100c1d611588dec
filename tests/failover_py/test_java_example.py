"""Builds deploy/java with Maven, and runs its application across a handover and a kill. Also checks the JUnit jar."""

import os
import re
import shutil
import subprocess
import sys
import time
from pathlib import Path

import pytest

from cluster_handle import binary
from support.brokers.nodes import until
from support.brokers.servers import accepts
from support.clients.logins import connect
from support.failover.fleet import documented_urls
from support.failover.observe import metric
from support.java import maven
from support.matrix import long_except
from support.services.issuers import Issuer

ROOT = Path(__file__).parents[2]
ORDERS = 100
pytestmark = pytest.mark.timeout(2 * maven.RESOLVE_SECONDS)


@pytest.fixture(scope="module")
def project(tmp_path_factory):
    """Also runs the JUnit tests. A repository of its own keeps other suites from waiting for the lock."""
    folder = shutil.copytree(ROOT / "deploy/java", tmp_path_factory.mktemp("java") / "project")
    maven.run(folder, "package", f"-DargLine={' '.join(maven.JVM_OPTIONS)}", repository=maven.CACHE / "example")
    reports, classes = folder.glob("example/target/surefire-reports/*.txt"), folder.glob("example/src/**/*Test.java")
    assert {it.stem for it in reports} == {f"shop.{it.stem}" for it in classes}
    return folder


@pytest.fixture(scope="module")
def jar(tmp_path_factory):
    """The extension as a release has it."""
    file = tmp_path_factory.mktemp("jar") / "replicamq-junit.jar"
    build_jar(file)
    return file


def build_jar(file: Path, **variables: str) -> None:
    variables = os.environ | {"SOURCE_DATE_EPOCH": "1700000000"} | variables
    subprocess.run([sys.executable, ROOT / "deploy/package/junit-jar", "1.2.3", file], env=variables, check=True)


def main_class(folder: Path, statements: str) -> Path:
    source = folder / "Main.java"
    source.write_text(f"class Main {{ public static void main(String[] a) throws Exception {{ {statements} }} }}")
    return source


@pytest.mark.parametrize("page", ["java.md", "junit.md"])
def test_the_manual_quotes_the_example(page):
    example = ROOT / "deploy/java/example"
    sources = "".join(it.read_text() for it in [example / "pom.xml", *(example / "src").rglob("*.*")])
    blocks = re.findall(r"(?s)```(?:java|properties|xml)\n(.*?)```", (ROOT / "docs" / page).read_text())
    assert blocks and [it for it in blocks if "".join(it.split()) not in "".join(sources.split())] == []


def test_the_manual_names_the_current_jar():
    version = re.search(r'(?m)^version = "(.*)"', (ROOT / "Cargo.toml").read_text())[1]
    assert set(re.findall(r"\d+\.\d+\.\d+", (ROOT / "docs/junit.md").read_text().replace("127.0.0.1", ""))) == {version}


def test_the_jar_is_reproducible(jar, tmp_path):
    build_jar(tmp_path / "again.jar", TZ="Asia/Tokyo", LC_ALL="C")
    assert (tmp_path / "again.jar").read_bytes() == jar.read_bytes()


def test_the_jar_is_left_out_without_a_jdk(tmp_path):
    with pytest.raises(subprocess.CalledProcessError) as failure:
        build_jar(tmp_path / "none.jar", PATH=str(tmp_path))
    assert failure.value.returncode == 3 and not (tmp_path / "none.jar").exists()


def test_a_broker_that_loses_its_port_gets_another(jar, tmp_path):
    wrapper, taken = tmp_path / "replicamq", tmp_path / "taken"
    wrapper.write_text(f"""#!{sys.executable}
import os, pathlib, socket, sys
url, taken = sys.argv[sys.argv.index("--openwire") + 1], pathlib.Path({str(taken)!r})
if not taken.exists():
    taken.write_text(url)
    rival = socket.create_server(("127.0.0.1", int(url.split(":")[-1])))
    rival.set_inheritable(True)
os.execv({str(binary())!r}, sys.argv)
""")
    wrapper.chmod(0o755)
    source = main_class(tmp_path, 'System.out.print(new replicamq.junit.Broker("--log", "off").depth("orders"));')
    command = ["java", *maven.JVM_OPTIONS, "-cp", jar, source]
    assert subprocess.check_output(command, env=os.environ | {"REPLICAMQ_BIN": str(wrapper)}) == b"0"
    assert taken.exists()


def test_a_reset_prints_no_audit_lines(jar, tmp_path):
    source = main_class(tmp_path, "new replicamq.junit.Broker().reset();")
    done = subprocess.run(["java", *maven.JVM_OPTIONS, "-cp", jar, source], capture_output=True, text=True, check=True)
    assert " INFO " not in done.stdout + done.stderr


def test_a_reset_leaves_nothing_to_replay(jar, tmp_path):
    source = tmp_path / "Main.java"
    source.write_text("""package replicamq.junit;
        class Main { public static void main(String[] a) throws Exception {
            Launch launch = new Launch(null);
            launch.awaitReady();
            Admin admin = launch.admin;
            String durable = "{\\"client_id\\":\\"c\\",\\"name\\":\\"n\\",\\"topic\\":\\"t\\"}";
            admin.request("POST", "/durables", durable).orElseThrow();
            for (String path : new String[] {"/queues/q/messages", "/topics/t/messages"}) {
                admin.request("POST", path, "{\\"body\\":{\\"text\\":\\"old\\"}}").orElseThrow();
            }
            new Reset(admin).run();
            for (String name : new String[] {"/queue/q", "/topic/t"}) {
                String filter = "{\\"filter\\":{\\"destination\\":" + Json.quote(name) + "}}";
                System.out.print(admin.request("POST", "/message-history/list", filter).orElseThrow().number("total"));
            }
        } }""")
    subprocess.run(["javac", "-cp", jar, "-d", tmp_path, source], check=True)
    command = ["java", *maven.JVM_OPTIONS, "-cp", f"{jar}:{tmp_path}", "replicamq.junit.Main"]
    assert subprocess.check_output(command) == b"00"


def test_a_killed_jvm_leaves_no_broker(jar, tmp_path):
    source = main_class(tmp_path, "System.out.println(new replicamq.junit.Broker().url()); System.in.read();")
    command = ["java", *maven.JVM_OPTIONS, "-cp", jar, source]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as java:
        address = "127.0.0.1", int(java.stdout.readline().split(b":")[-1])
        assert accepts(address)
        java.kill()
    until("the broker has ended", lambda: not accepts(address))


@pytest.mark.parametrize("variant", long_except(["plain", "pool", "tokens"], "plain"))
def test_each_order_is_archived_once(project, new_cluster, stack, tmp_path, variant):
    issuer, token_file = stack.enter_context(Issuer()), tmp_path / "access-token"
    cluster = new_cluster(issuer.table() if variant == "tokens" else "").start()
    expiry = time.time() + (40 if variant == "tokens" else 0)
    token_file.write_text(issuer.token(exp=expiry))
    command = ["java", *maven.JVM_OPTIONS, "-jar", project / "example/target/shop.jar"]
    command += [f"--spring.activemq.broker-url={documented_urls('docs/java.md', 'tcp', cluster.nodes)[0]}"]
    options = {"pool": ["--spring.activemq.pool.enabled=true"], "tokens": [f"--shop.token-file={token_file}"]}
    stack.callback(stack.enter_context(subprocess.Popen(command + options.get(variant, []))).kill)
    until("the application listens", lambda: metric(cluster.serving(), "consumers") >= 4)
    token_file.write_text(issuer.token())
    until("its first token has expired", lambda: time.time() > expiry)
    for number, event in enumerate([lambda: cluster.run("cluster", "transfer"), lambda: cluster.master().kill()]):
        with connect(cluster.serving(), None, issuer.token()) as client:
            client.connection.auto_content_length = False
            transaction = client.connection.begin()
            for order in range(number * ORDERS, (number + 1) * ORDERS):
                client.send("/queue/orders", str(order), transaction=transaction)
            client.with_receipt(client.connection.commit, transaction)
        event()
        cluster.start()
    until("all are archived", lambda: cluster.depth("/queue/orders") == cluster.depth("/queue/invoices") == 0)
    # Without a pool, a route that sends outside its consumer's transaction connects for each message.
    assert metric(cluster.serving(), "connections_opened_total") < ORDERS / 4
    assert cluster.depth("/queue/archive") == 2 * ORDERS
    with connect(cluster.serving(), None, issuer.token()) as client:
        client.subscribe("/queue/archive")
        assert set(client.bodies(2 * ORDERS)) == {b"invoice for %d" % it for it in range(2 * ORDERS)}
