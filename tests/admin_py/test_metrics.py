"""/metrics, and the alert rules and the dashboard in deploy/monitoring."""

import json
import os
import re
import time
from contextlib import closing
from pathlib import Path

import pytest
import yaml

from cluster_handle import free_ports
from support import ROOT
from support.brokers.nodes import replicamq, until
from support.clients.stomp import Client
from support.services.authority import Authority
from support.services.prometheus import MONITORING, promtool, scraping

ODD_NAME = 'a"} 1 x{y="\\n\\ ü漢 <b>'


def series(node, name, login=True):
    """The values of one metric, by the text of their labels."""
    found = re.findall(
        rf"^replicamq_{name}(?:\{{(.*)\}})? (\S+)$", node.get("/metrics", login=login).text, re.MULTILINE
    )
    return {labels: float(value) for labels, value in found}


@pytest.fixture(scope="module")
def prometheus(cluster, tmp_path_factory):
    cluster.complete()
    with scraping(tmp_path_factory.mktemp("prometheus"), list(cluster.nodes.values())) as server:
        until("every node is scraped", lambda: len(server.query("up == 1")) == 3)
        yield server


@pytest.fixture
def client(cluster):
    connected = Client(cluster.master_node().address("stomp"))
    yield connected
    connected.close()


def test_metrics_need_a_login_and_take_a_bearer_token(cluster):
    node = cluster.master_node()
    assert node.get("/metrics", login=False).status == 401
    response = node.get("/metrics", login=False, headers={"Authorization": f"Bearer {node.login[1]}"})
    assert response.status == 200 and response.headers["Content-Type"].startswith("text/plain; version=0.0.4")


def test_promtool_accepts_the_metrics_and_the_manual_names_them_all(cluster, client, name):
    client.send(f"/queue/{name}", "x")
    manual = (MONITORING / "../../docs/monitoring.md").read_text()
    for node in cluster.nodes.values():
        text = node.get("/metrics").text
        promtool("check", "metrics", stdin=text)
        names = re.findall(r"^# TYPE replicamq_(\w+)", text, re.MULTILINE)
        assert len(names) > 10 and [one for one in names if f"`{one}`" not in manual] == []


def test_every_alert_has_a_passing_test():
    promtool("test", "rules", MONITORING / "alerts_test.yml")
    alerts = set(re.findall(r"alert: (\w+)", (MONITORING / "alerts.yml").read_text()))
    assert alerts == set(re.findall(r"- alertname: (\w+)", (MONITORING / "alerts_test.yml").read_text()))


def test_every_alert_names_its_subject_and_links_to_the_manual():
    [group] = yaml.safe_load((MONITORING / "alerts.yml").read_text())["groups"]
    rules = {rule["alert"].removeprefix("ReplicaMQ"): rule["annotations"] for rule in group["rules"]}
    # No single node or queue is the subject of these.
    about_the_cluster = {"NoMaster", "NoSpareNode", "FrequentElections", "StoreNearLimit", "MemoryNearLimit"}
    about_the_cluster |= {"MessagesDiscarded", "BridgeDown", "ForwardingStalled", "BackupOverdue", "RestoreIncomplete"}
    about_the_cluster |= {"CriticalProblem", "LastingProblem", *(name for name in rules if name.startswith("Site"))}
    for name, annotations in rules.items():
        subject = "job" if name in about_the_cluster else "instance|node|replica|destination|subscription"
        assert re.search(rf"\$labels\.({subject})\b", annotations["summary"]), name
        page, _, anchor = annotations["runbook"].partition("#")
        headings = re.findall(r"(?m)^#+ (.*)", (ROOT / page).read_text())
        assert anchor in ["", *(re.sub(r"[^\w -]", "", text.lower()).replace(" ", "-") for text in headings)], name


def test_destinations_beyond_the_limit_are_summed_and_temporary_ones_have_no_series(start_broker):
    node = start_broker("metrics_destinations_max = 3")
    client = Client(node.address("stomp"))
    client.subscribe("/temp-queue/replies")
    client.send("/temp-queue/replies", "x")
    client.send("/queue/q5", "x")
    assert list(series(node, "destination_messages")) == ['kind="queue",destination="q5"']
    for depth in range(1, 5):
        for _ in range(depth):
            client.send(f"/queue/q{depth}", "x")
    depths = {labels.split('"')[3]: depth for labels, depth in series(node, "destination_messages").items()}
    assert depths == {"q5": 1, "q4": 4, "q3": 3, ">": 3}
    assert series(node, "commit_duration_seconds_count")[""] >= 11
    assert series(node, "fsync_duration_seconds_count")[""] >= 11
    assert series(node, "fsync_duration_seconds_sum")[""] > 0
    client.close()


def test_the_busy_time_of_the_nodes_thread_grows_with_work_and_not_with_the_clock(start_broker):
    started = time.monotonic()
    node = start_broker()

    def busy():
        return series(node, "node_thread_busy_seconds_total")[""]

    before = until("the thread is sampled", busy)
    with closing(Client(node.address("stomp"))) as client:
        for _ in range(100):
            client.send("/queue/work", "x")
    until("the work is counted", lambda: busy() > before)
    until("waiting is not counted", lambda: busy() < (time.monotonic() - started) / 2)


def test_the_cpu_time_and_the_memory_of_the_process_are_the_kernels(start_broker):
    node = start_broker()

    def from_kernel():
        fields = Path(f"/proc/{node.process.pid}/stat").read_text().rsplit(") ", 1)[1].split()
        return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK"), int(fields[21]) * os.sysconf(
            "SC_PAGESIZE"
        )

    before, _ = from_kernel()
    cpu, memory = (series(node, f"process_{name}")[""] for name in ("cpu_seconds_total", "resident_memory_bytes"))
    after, resident = from_kernel()
    # The kernel rounds both of its times down to a tick.
    assert cpu > 0 and before - 0.001 <= cpu <= after + 0.02
    assert memory == pytest.approx(resident, rel=0.2)


def test_the_largest_backlogs_and_the_last_backup_have_series(start_broker, tmp_path):
    node = start_broker("metrics_destinations_max = 2")
    for name, depth in (("a", 0), ("b", 2), ("c", 1)):
        node.request("POST", "/api/v1/durables", {"client_id": "app", "name": name, "topic": name})
        for _ in range(depth):
            node.request("POST", f"/api/v1/topics/{name}/messages", {})
    assert series(node, "durable_subscription_messages") == {
        'client_id="app",subscription="b"': 2,
        'client_id="app",subscription="c"': 1,
    }
    assert series(node, "last_backup_timestamp_seconds") == {"": 0}
    started = time.time()
    assert node.command("backup", tmp_path / "backup").returncode == 0
    assert (
        started
        <= until("the backup is noted", lambda: series(node, "last_backup_timestamp_seconds")[""])
        <= time.time()
    )


@pytest.mark.long
def test_the_expiry_of_a_certificate_follows_its_renewal(start_broker, tmp_path):
    authority = Authority(tmp_path / "tls")
    certificate, key = authority.request("broker", "-days", "3")
    keys = {
        "openwire": f"ssl://127.0.0.1:{free_ports(1)[0]}",
        "tls_certificate": certificate,
        "tls_key": key,
        "tls_client_ca": authority.ca,
    }
    node = start_broker("\n".join(f'{name} = "{value}"' for name, value in keys.items()))

    def days_left():
        found = series(node, "certificate_expiry_timestamp_seconds")
        return {labels.split('"')[1]: round((end - time.time()) / 86400) for labels, end in found.items()}

    assert days_left() == {"server": 3, "client_ca": 30}
    authority.request("broker", "-days", "90")
    until("the renewal is noticed", lambda: days_left()["server"] == 90)


def test_a_monitor_sees_failed_logins_and_denials(start_broker, tmp_path):
    users = tmp_path / "users"
    users.write_text(replicamq("hash-password", "watcher", "--groups", "monitors", stdin="secret").stdout)
    node = start_broker(
        f'users_file = "{users}"\nmonitor_groups = "monitors"\n[[permission]]\nqueue = "open"\nread = "monitors"'
    )
    login = ("watcher", "secret")
    assert node.get("/metrics", login=("watcher", "wrong")).status == 401
    assert node.request("DELETE", "/api/v1/queues/open", login=login).status == 403
    client = Client(node.address("stomp"), username="watcher", passcode="secret")
    client.connection.send("/queue/closed", "x")
    client.expect_error()
    until("both denials", lambda: series(node, "denials_total", login) == {'source="client"': 1, 'source="admin"': 1})
    assert series(node, "login_failures_total", login)['reason="denied"'] == 1


def test_names_stay_text_and_sums_over_nodes_count_a_message_once(prometheus, client):
    for _ in range(3):
        client.send(f"/queue/{ODD_NAME}", "x")
    depth = f"sum(replicamq_destination_messages{{destination={json.dumps(ODD_NAME, ensure_ascii=False)}}})"
    until("Prometheus has the queue", lambda: prometheus.query(depth) == [({}, 3)])


@pytest.mark.long
def test_every_query_of_the_dashboard_has_a_result(prometheus, client, name):
    dashboard = json.loads((MONITORING / "grafana.json").read_text())
    queries = [target["expr"] for panel in dashboard["panels"] for target in panel.get("targets", [])]
    for variable in dashboard["templating"]["list"]:
        if found := re.fullmatch(r"label_values\((.*), (\w+)\)", variable["query"]):
            queries.append(f'count by ({found[2]}) ({found[1]}) and on ({found[2]}) {{{found[2]}!=""}}')
    assert len(queries) > 30
    client.subscribe(f"/queue/{name}")

    def has_result(query):
        client.send(f"/queue/{name}", "x")
        client.send(f"/topic/{name}", "discarded")
        return prometheus.query(query)

    for query in queries:
        query = query.replace("$job", "replicamq").replace("$destination", ".*").replace("$__rate_interval", "1m")
        until(query, lambda query=query: has_result(query))


@pytest.mark.long
def test_the_alerts_use_real_metrics_and_notice_real_faults(prometheus, cluster, client, name):
    rules = {
        rule["name"].removeprefix("ReplicaMQ"): rule["query"] for rule in prometheus.api("rules")["groups"][0]["rules"]
    }

    def active():
        return {alert for alert, query in rules.items() if prometheus.query(query)}

    client.send(f"/queue/{name}", "x")
    client.send("/queue/ActiveMQ.DLQ", "x")
    cluster.master_node().request("POST", "/api/v1/durables", {"client_id": "app", "name": name, "topic": name})
    only_with_sql_or_tls = {"replicamq_store_rolled_back", "replicamq_certificate_expiry_timestamp_seconds"}
    # tests/site_py/test_monitoring.py covers the metrics of a second site.
    for metric in set(re.findall(r"replicamq_(?!site_)\w+", " ".join(rules.values()))) - only_with_sql_or_tls:
        until(metric, lambda metric=metric: prometheus.query(metric))
    until("the queues' alerts", lambda: {"QueueWithoutConsumer", "DeadLetters", "LastingProblem"} <= active())
    until(
        "no outage", lambda: not {"NoMaster", "NodeDown", "NoSpareNode", "ZooKeeperUnreachable", "DiskFull"} & active()
    )
    master = cluster.complete()["master"]
    assert cluster.nodes[master].command("queue", "purge", "ActiveMQ.DLQ").returncode == 0
    first, second = (node[-1] for node in cluster.nodes if node != master)
    try:
        cluster.run("kill-node", first, quiet=True)
        until("one node is missed", lambda: {"NodeDown", "NoSpareNode"} <= active())
        cluster.run("kill-node", second, quiet=True)
        until("the outage is noticed", lambda: {"NoMaster", "CriticalProblem"} <= active())
    finally:
        cluster.run("start", quiet=True)
        cluster.complete()
