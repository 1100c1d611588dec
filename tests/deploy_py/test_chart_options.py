"""What the chart's network policies, certificates and monitoring objects mean. The test node acts on none of them."""

import json
import re

import yaml

from support.kubernetes.rendering import find, pods, render
from support.services.prometheus import MONITORING, promtool

COMPONENT = "app.kubernetes.io/component"
JOB = "replicamq/shop/mq-replicamq"
VALUES = {
    "backup": {"enabled": True},
    "tls": {"certManager": {"enabled": True}, "extraHosts": ["mq.example.com", "192.0.2.7", "2001:db8::7"]},
    "networkPolicy": {
        "clientsFrom": [{"podSelector": {"matchLabels": {"app": "client"}}}],
        "adminFrom": [{"podSelector": {"matchLabels": {"app": "prometheus"}}}],
    },
    "monitoring": {
        "serviceMonitor": {"enabled": True, "labels": {"release": "prometheus"}},
        "alerts": {"enabled": True, "disabled": ["ReplicaMQDeadLetters"]},
        "dashboard": {"enabled": True},
    },
}


def selects(selector, labels):
    expressions = selector.get("matchExpressions", [])
    assert all(each["operator"] == "In" for each in expressions)
    listed = all(labels.get(each["key"]) in each["values"] for each in expressions)
    return listed and selector["matchLabels"].items() <= labels.items()


def admitted(objects, target, port):
    """The pods that may connect to a component's port: components, two applications, and another release's proxy."""
    sources = {pod["metadata"]["labels"][COMPONENT]: pod["metadata"]["labels"] for pod in pods(objects)}
    sources |= {name: {"app": name} for name in ("client", "prometheus")}
    sources["other"] = sources["proxy"] | {"app.kubernetes.io/instance": "other"}
    policies = [each["spec"] for each in objects if each["kind"] == "NetworkPolicy"]
    [policy] = [each for each in policies if selects(each["podSelector"], sources[target])]
    return {
        name
        for rule in policy["ingress"]
        if not rule["ports"] or {"port": port} in rule["ports"]
        for name, labels in sources.items()
        if not rule.get("from") or any(selects(peer["podSelector"], labels) for peer in rule["from"])
    }


def test_by_default_only_the_ports_of_the_service_are_open_to_everyone():
    objects = render({})
    public = {port["port"] for port in find(objects, "Service")["spec"]["ports"]}
    for port in public:
        assert "other" in admitted(objects, "proxy", port) & admitted(objects, "broker", port)
    haproxy = find(objects, "ConfigMap", "mq-replicamq-proxy")["data"]["haproxy.cfg"]
    proxied = set(map(int, re.findall(r"cluster\.local\.?:(\d+)", haproxy))) - public
    assert len(proxied) == len(public)
    for port in proxied:
        assert admitted(objects, "broker", port) == {"proxy"}
    assert admitted(objects, "broker", 61619) == {"broker"}
    assert admitted(objects, "zookeeper", 2181) == {"broker", "rollout", "hook"}
    assert admitted(objects, "zookeeper", 2888) == admitted(objects, "zookeeper", 3888) == {"zookeeper"}


def test_listed_peers_exclude_others_but_not_the_pods_of_the_release():
    objects = render(VALUES)
    for target in ("broker", "proxy"):
        assert admitted(objects, target, 61613) == {"client", "broker", "proxy", "test"}
        assert admitted(objects, target, 8161) == {
            "prometheus",
            "broker",
            "proxy",
            "rollout",
            "passwords",
            "hook",
            "backup",
            "test",
        }


def test_cert_manager_fills_the_secret_that_the_brokers_mount():
    objects = render(VALUES)
    certificate = find(objects, "Certificate")["spec"]
    volumes = find(objects, "StatefulSet")["spec"]["template"]["spec"]["volumes"]
    assert [each["secret"]["secretName"] for each in volumes if each["name"] == "tls"] == [certificate["secretName"]]
    assert "--tls-secret" not in json.dumps(objects)
    assert certificate["ipAddresses"] == ["127.0.0.1", "192.0.2.7", "2001:db8::7"]
    assert {"mq.example.com", "mq-replicamq-8.shop.svc.cluster.local"} <= set(certificate["dnsNames"])
    authority = find(objects, "Certificate", "mq-replicamq-issuer")["spec"]
    assert (
        find(objects, "Issuer", certificate["issuerRef"]["name"])["spec"]["ca"]["secretName"] == authority["secretName"]
    )
    assert find(objects, "Issuer", authority["issuerRef"]["name"])["spec"] == {"selfSigned": {}}


def test_a_given_issuer_replaces_that_of_the_chart():
    issuer = {"name": "company", "kind": "ClusterIssuer"}
    objects = render({"tls": {"certManager": {"enabled": True, "issuerRef": issuer}}})
    assert [each["spec"]["issuerRef"] for each in objects if each["apiVersion"] == "cert-manager.io/v1"] == [issuer]


def test_the_service_monitor_selects_each_broker_once():
    objects = render(VALUES)
    monitor = find(objects, "ServiceMonitor")
    services = [each["metadata"] for each in objects if each["kind"] == "Service"]
    selected = [each["name"] for each in services if selects(monitor["spec"]["selector"], each["labels"])]
    assert selected == ["mq-replicamq-headless"]
    assert monitor["metadata"]["labels"]["release"] == "prometheus"
    assert {"action": "replace", "targetLabel": "job", "replacement": JOB} in monitor["spec"]["endpoints"][0][
        "relabelings"
    ]


def test_the_dashboard_and_the_alerts_are_the_shipped_ones():
    objects = render(VALUES)
    [dashboard] = find(objects, "ConfigMap", "mq-replicamq-dashboard")["data"].values()
    assert json.loads(dashboard) == json.loads((MONITORING / "grafana.json").read_text())

    def annotations(rules):
        return {rule["alert"]: rule["annotations"] for group in rules["groups"] for rule in group["rules"]}

    shipped = annotations(yaml.safe_load((MONITORING / "alerts.yml").read_text()))
    rendered = annotations(find(objects, "PrometheusRule")["spec"])
    del shipped["ReplicaMQDeadLetters"], rendered["ReplicaMQPodsMissing"]
    assert rendered == shipped


def test_alerts_fire_only_for_their_own_release(tmp_path):
    def cluster(job, size=3, master=1, problems=0):
        values = {f'up{{job="{job}",instance="{number}"}}': 1 for number in range(size)}
        values[f'replicamq_master{{job="{job}"}}'] = master
        values[f'replicamq_problems{{job="{job}",level="critical"}}'] = problems
        values[f'replicamq_disk_short{{job="{job}"}}'] = problems
        return [{"series": series, "values": f"{value}+0x6"} for series, value in values.items()]

    def case(series, *alerts):
        labels = [f'{{alertname="ReplicaMQ{alert}",job="{JOB}",namespace="shop"}}' for alert in alerts]
        query = 'count by (alertname, job, namespace) (ALERTS{alertstate="firing"})'
        check = {"expr": query, "eval_time": "6m", "exp_samples": [{"labels": each, "value": 1} for each in labels]}
        return {"interval": "1m", "input_series": series, "promql_expr_test": [check]}

    cases = [
        case(cluster(JOB) + cluster("replicamq/other/mq-replicamq", master=0, problems=1)),
        case(cluster(JOB, master=0, problems=1), "NoMaster", "CriticalProblem", "DiskFull"),
        case(cluster(JOB, size=2), "PodsMissing"),
        case([], "PodsMissing"),
    ]
    (tmp_path / "rules.yml").write_text(yaml.safe_dump(find(render(VALUES), "PrometheusRule")["spec"]))
    (tmp_path / "test.yml").write_text(yaml.safe_dump({"rule_files": ["rules.yml"], "tests": cases}))
    promtool("test", "rules", tmp_path / "test.yml")
