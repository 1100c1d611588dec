"""REST and Ajax consumers behind HAProxy and nginx with their stock settings."""

from collections import Counter
from xml.etree import ElementTree

import pytest

import requests
from cluster_handle import free_ports
from support.brokers.nodes import WAIT_SECONDS, until
from support.brokers.servers import accepts
from support.failover.observe import metric
from support.services.haproxy import haproxy
from support.services.nginx import run_nginx

TOKEN = "a-token-for-proxied-clients"
HAPROXY = [
    "",
    "option httpclose",
    "option http-server-close",
    "http-reuse never",
    "option httpclose\n option forwardfor",
]


def proxy(folder, setting, port, broker):
    if setting == "nginx":
        return run_nginx(
            folder, port, f"server {{ listen 127.0.0.1:{port}; location / {{ proxy_pass {broker.url}; }} }}"
        )
    server = "{}:{}".format(*broker.address("admin"))
    return haproxy(folder, f"listen mq\n mode http\n {setting}\n bind 127.0.0.1:{port}\n server one {server}\n")


@pytest.mark.parametrize("api", ["rest", "ajax"])
@pytest.mark.parametrize("setting", ["nginx", *HAPROXY])
@pytest.mark.matrix
def test_a_queue_drains_through_a_proxy(start_broker, tmp_path, setting, api):
    broker, (port,) = start_broker(f'security_token = "{TOKEN}"'), free_ports(1)
    received = Counter()
    with proxy(tmp_path, setting, port, broker), requests.Session() as session:
        session.auth, session.headers["Connection"] = ("admin", TOKEN), "close"

        def call(path, form=None):
            url = f"http://127.0.0.1:{port}/api/{path}"
            response = session.request("POST" if form else "GET", url, data=form, timeout=WAIT_SECONDS)
            response.raise_for_status()
            return response.text

        def is_drained():
            if api == "rest":
                received.update(call("message/q?type=queue&readTimeout=50").split())
            else:
                received.update(it.text for it in ElementTree.fromstring(call("amq?timeout=50")))
            return not metric(broker, "messages")

        until("the proxy listens", lambda: accepts(("127.0.0.1", port)))
        if api == "ajax":
            call("amq", {"destination": "queue://q", "message": "id", "type": "listen"})
        for number in range(10):
            call("message/q?type=queue", {"body": number})
            until("it is acknowledged", is_drained)
    assert list(received) == list("0123456789")
    assert max(received.values()) <= (1 if setting == "nginx" or "forwardfor" in setting else 3)
