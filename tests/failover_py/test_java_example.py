"""Builds deploy/java with Maven, and runs its application across a handover and a kill."""

import re
import shutil
import subprocess
import time
from pathlib import Path

import pytest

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
    assert len(list(folder.glob("example/target/surefire-reports/*.txt"))) == 2
    return folder


def test_the_manual_quotes_the_example():
    sources = "".join(it.read_text() for it in (ROOT / "deploy/java/example/src").rglob("*.*"))
    blocks = re.findall(r"(?s)```\w+\n(.*?)```", (ROOT / "docs/java.md").read_text())
    assert blocks and [it for it in blocks if "".join(it.split()) not in "".join(sources.split())] == []


def test_a_killed_jvm_leaves_no_broker(project, tmp_path):
    statements = "System.out.println(new replicamq.junit.Broker().url()); System.in.read();"
    source = tmp_path / "Main.java"
    source.write_text(f"class Main {{ public static void main(String[] a) throws Exception {{ {statements} }} }}")
    command = ["java", *maven.JVM_OPTIONS, "-cp", project / "junit/target/classes", source]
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
