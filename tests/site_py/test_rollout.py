"""`replicamq kubernetes rollout` on a standby cluster, with a stand-in for the Kubernetes API."""

import json
import shutil
import ssl
import subprocess
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest

from cluster_handle import binary, clean_environment
from support.brokers.nodes import until
from support.lacking import not_tested

PODS = {f"mq-{ordinal}": f"127.0.0.{ordinal + 1}" for ordinal in range(3)}
STATEFUL_SET = {"metadata": {"uid": "set"}, "spec": {"replicas": 3}, "status": {"updateRevision": "new"}}


class Api(BaseHTTPRequestHandler):
    """An evicted pod is terminating until the test adds it to `updated`."""

    def pod(self, name):
        is_updated = name in self.server.updated
        metadata = {
            "name": name,
            "ownerReferences": [{"uid": "set"}],
            "labels": {"controller-revision-hash": "new" if is_updated else "old"},
            "deletionTimestamp": "now" if name in self.server.evicted and not is_updated else None,
        }
        status = {"podIP": PODS[name], "conditions": [{"type": "Ready", "status": "True"}]}
        return {"metadata": metadata, "status": status}

    def respond(self, document):
        body = json.dumps(document).encode()
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.send_header("Connection", "close")
        self.end_headers()
        self.wfile.write(body)

    def do_GET(self):
        self.respond(STATEFUL_SET if "/statefulsets/" in self.path else {"items": [self.pod(name) for name in PODS]})

    def do_POST(self):
        created = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        if created["kind"] == "Eviction":
            self.server.evicted.append(created["metadata"]["name"])
        self.respond({})


def start_api(pair):
    server = pair.enter_context(HTTPServer(("127.0.0.1", 0), Api))
    server.evicted, server.updated = [], []
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(pair.folder / "broker.pem", pair.folder / "broker.key")
    server.socket = context.wrap_socket(server.socket, server_side=True)
    threading.Thread(target=server.serve_forever).start()
    pair.callback(server.shutdown)
    return server


def start_rollout(pair, api, admin_port):
    """The command gets its own /etc/hosts with the names of the pods."""
    folder = pair.folder
    shutil.copy(folder / "ca.pem", folder / "ca.crt")
    (folder / "namespace").write_text("west")
    (folder / "hosts").write_text("".join(f"{address} {name}\n" for name, address in PODS.items()))
    command = ["unshare", "--mount", "sh", "-c", 'mount --bind "$0" /etc/hosts && exec "$@"', folder / "hosts"]
    command += [binary(), "kubernetes", "rollout", "--service-account", folder, "--brokers", "mq"]
    command += ["--admin", f"{{pod}}:{admin_port}", "--dns-cache", "1s", "--security-token-file", folder / "token"]
    variables = {"KUBERNETES_SERVICE_HOST": "127.0.0.1", "KUBERNETES_SERVICE_PORT": str(api.server_port)}
    pair.callback(pair.enter_context(subprocess.Popen(command, env=clean_environment() | variables)).kill)


@pytest.mark.long
def test_a_rollout_replaces_the_master_of_a_standby_site_last(new_pair):
    if subprocess.run(["unshare", "--mount", "true"]).returncode:
        not_tested("a mount namespace cannot be created")
    pair = new_pair(nodes=(1, 3))
    west, admin_port = pair.west, pair.west.nodes[0].address("admin")[1]
    nodes = dict(zip(PODS, west.nodes, strict=True))
    for name, node in nodes.items():
        node.name = name
        node.configure(node=name, admin=f"tcp://{PODS[name]}:{admin_port}")
    sent = pair.start().east.fill("/queue/orders", 20)
    # Among replicas, the highest ordinal goes first.
    if west.master().name != "mq-2":
        west.run("cluster", "transfer", "mq-2")
    api = start_api(pair)
    start_rollout(pair, api, admin_port)
    for expected in ("mq-1", "mq-0", "mq-2"):
        assert until("a pod is evicted", lambda: api.evicted[len(api.updated) :]) == [expected]
        nodes[expected].stop()
        west.start()
        api.updated.append(expected)
    pair.sync()
    pair.switchover()
    assert west.drain("/queue/orders") == sent
