"""Times two routes to a new master in the same failover: the chart's HAProxy, and a Service without a selector.

A master would write that Service's EndpointSlice itself. Here the benchmark does so, on an open connection to the API
server, as soon as the master answers.
"""

import http.client
import json
import os
import signal
import socket
import ssl
import time
from collections.abc import Iterable
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress

from support.kubernetes.drills.cluster import Cluster
from support.kubernetes.namespaces import Object
from support.kubernetes.node import NODE_ADDRESS
from support.kubernetes.waiting import WAIT_SECONDS

NAME = "direct-to-master"
AMQP_PORT = 5672
SASL_HEADER = b"AMQP\x03\x01\x00\x00"
RETRY_SECONDS = 0.01


def first_to_answer(addresses: Iterable[str]) -> str:
    deadline = time.monotonic() + WAIT_SECONDS
    while time.monotonic() < deadline:
        for address in addresses:
            with suppress(OSError), socket.create_connection((address, AMQP_PORT), timeout=5) as connection:
                connection.sendall(SASL_HEADER)
                if connection.recv(len(SASL_HEADER)) == SASL_HEADER:
                    return address
        time.sleep(RETRY_SECONDS)
    raise TimeoutError(f"no broker answers at {addresses}")


def time_of_answer(address: str) -> float:
    first_to_answer([address])
    return time.monotonic()


def endpoint_slice(address: str) -> Object:
    return {
        "apiVersion": "discovery.k8s.io/v1",
        "kind": "EndpointSlice",
        "metadata": {"name": NAME, "labels": {"kubernetes.io/service-name": NAME}},
        "addressType": "IPv4",
        "ports": [{"name": "", "port": AMQP_PORT}],
        "endpoints": [{"addresses": [address]}],
    }


def connect_to_api(cluster: Cluster) -> http.client.HTTPSConnection:
    ca = cluster.namespace.require("configmap", "kube-root-ca.crt")["data"]["ca.crt"]
    connection = http.client.HTTPSConnection(NODE_ADDRESS, 6443, context=ssl.create_default_context(cadata=ca))
    connection.connect()
    return connection


def prepare(cluster: Cluster) -> str:
    """Creates the Service, and returns the token of an account that may change its EndpointSlice."""
    named, rbac = {"metadata": {"name": NAME}}, {"apiVersion": "rbac.authorization.k8s.io/v1"}
    rule = {"apiGroups": ["discovery.k8s.io"], "resources": ["endpointslices"], "verbs": ["patch"]}
    binding = {"roleRef": {"kind": "Role", "name": NAME}, "subjects": [{"kind": "ServiceAccount", "name": NAME}]}
    cluster.namespace.apply(
        {"apiVersion": "v1", "kind": "Service", **named, "spec": {"ports": [{"port": AMQP_PORT}]}},
        {"apiVersion": "v1", "kind": "ServiceAccount", **named},
        {**rbac, "kind": "Role", **named, "rules": [rule]},
        {**rbac, "kind": "RoleBinding", **named, **binding},
        endpoint_slice(cluster.brokers()[cluster.master()].address),
    )
    return cluster.namespace.kubectl("create", "token", NAME).strip()


def compare_routes(cluster: Cluster) -> dict[str, float]:
    """Kills the master. Returns the seconds until its successor answers directly and on each route."""
    namespace = cluster.namespace
    headers = {"Authorization": f"Bearer {prepare(cluster)}", "Content-Type": "application/merge-patch+json"}
    path = f"/apis/discovery.k8s.io/v1/namespaces/{namespace.name}/endpointslices/{NAME}"
    services = {"HAProxy": cluster.name, "EndpointSlice": NAME}
    routes = {route: namespace.require("service", name)["spec"]["clusterIP"] for route, name in services.items()}
    for address in routes.values():
        first_to_answer([address])
    pods = [pod.address for pod in cluster.brokers().values()]
    pid = namespace.pid(cluster.master())
    with closing(connect_to_api(cluster)) as api, ThreadPoolExecutor() as pool:
        killed = time.monotonic()
        os.kill(pid, signal.SIGKILL)
        answers = {route: pool.submit(time_of_answer, address) for route, address in routes.items()}
        successor = first_to_answer(pods)
        elected = time.monotonic()
        api.request("PATCH", path, json.dumps(endpoint_slice(successor)), headers)
        response = api.getresponse()
        assert response.status == http.HTTPStatus.OK, response.read()
        return {"pod": elected - killed} | {route: answer.result() - killed for route, answer in answers.items()}
