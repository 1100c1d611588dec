"""The manual's recipe for WildFly: XA over PostgreSQL, while masters and the server are killed."""

import os
import re
import shutil
import signal
import subprocess
from contextlib import contextmanager
from functools import partial
from pathlib import Path

import pytest

from cluster_handle import free_ports, until
from support.clients.logins import connect
from support.java import maven
from support.java.classes import Classes
from support.services.databases import Server

MANUAL = Path(__file__).parents[2] / "docs/application-servers.md"
RECOVERY = "-DRecoveryEnvironmentBean.periodicRecoveryPeriod=8 -DRecoveryEnvironmentBean.recoveryBackoffPeriod=2"
ENVIRONMENT = os.environ | {"JAVA_OPTS": f"{' '.join(maven.JVM_OPTIONS)} -Djava.net.preferIPv4Stack=true {RECOVERY}"}
pytestmark = [pytest.mark.long, pytest.mark.timeout(1500)]
# Allows for the server's start, a transaction timeout and recovery.
eventually = partial(until, seconds=240, pause=0.3)


def install(folder, cluster, database):
    maven.fetch(folder, "org.wildfly:wildfly-dist:39.0.1.Final:tar.gz", "unpack")
    maven.fetch(folder, "org.apache.activemq:activemq-rar:6.1.8:rar")
    [home], [adapter] = folder.glob("wildfly-*"), folder.glob("*.rar")
    deployments = home / "standalone/deployments"
    adapter.rename(deployments / "activemq.rar")
    shutil.copy(maven.resolve("org.postgresql:postgresql:42.7.7").split(":")[0], deployments / "postgresql.jar")
    apis = ":".join(map(str, home.glob("modules/system/layers/base/jakarta/*/api/main/*.jar")))
    beans = Classes([Path(__file__).with_name("Orders.java")], "-proc:none", "-cp", apis, cache=folder).compile()
    subprocess.run(["jar", "cf", deployments / "orders.jar", "-C", beans, "."], check=True)
    [recipe] = re.findall(r"(?s)```text\n(.*?)```", MANUAL.read_text())
    recipe = re.sub(r"broker-(\d):61616", lambda it: "{}:{}".format(*cluster.nodes[int(it[1]) - 1].openwire), recipe)
    source = (
        "xa-data-source add --name=orders --jndi-name=java:/Orders --driver-name=postgresql.jar"
        f" --xa-datasource-class=org.postgresql.xa.PGXADataSource --user-name={database.user}"
        f" --password={database.password} --xa-datasource-properties="
        f"ServerName=127.0.0.1,PortNumber={database.server.port},DatabaseName={database.name}"
    )
    (folder / "recipe").write_text(f"embed-server\n{source}\n{recipe}")
    subprocess.run([home / "bin/jboss-cli.sh", f"--file={folder}/recipe"], env=ENVIRONMENT, check=True)
    return home


@contextmanager
def running(home):
    """Kills the server at the end."""
    ports = map("-Djboss.{}.port={}".format, ("http", "https", "management.http"), free_ports(3))
    command = [home / "bin/standalone.sh", *ports]
    with subprocess.Popen(command, env=ENVIRONMENT, stdout=subprocess.DEVNULL, process_group=0) as server:
        try:
            yield
        finally:
            os.killpg(server.pid, signal.SIGKILL)


def test_each_order_gives_one_row_and_one_message(new_cluster, stack, tmp_path):
    cluster, server, orders = new_cluster().start(), Server("postgres"), []
    server.options["max_prepared_transactions"] = "100"
    database = stack.enter_context(server).create_database()
    database.run(f"CREATE TABLE orders (id text); GRANT ALL ON orders TO {database.user}")
    home = install(tmp_path, cluster, database)

    def rows():
        return sorted(row for (row,) in database.run("SELECT id FROM orders"))

    def begin(count, millis):
        """Returns when the beans are in the middle of these orders."""
        with connect(cluster.serving()) as client:
            client.connection.auto_content_length = False
            transaction = client.connection.begin()
            for _ in range(count):
                orders.append(f"{len(orders):05}")
                client.send("/queue/orders", orders[-1], millis=millis, transaction=transaction)
            client.with_receipt(client.connection.commit, transaction)
        eventually("the beans work", lambda: len(rows()) > len(orders) - count)

    def is_settled():
        prepared = (
            database.run("SELECT gid FROM pg_prepared_xacts")
            or cluster.serving().get("/api/v1/transactions").json()["transactions"]
        )
        return not prepared and cluster.depth("/queue/orders") == 0 and len(rows()) >= len(orders)

    with running(home):
        for count, millis in [(300, 20), (30, 5000), (300, 20)]:
            begin(count, millis)
            cluster.master().kill()
            cluster.start()
            eventually("all orders are finished after a failover", is_settled)
        begin(500, 0)
    with running(home):
        eventually("recovery completes every transaction", is_settled)
    assert rows() == orders == sorted(body.decode() for body in cluster.drain("/queue/invoices"))
