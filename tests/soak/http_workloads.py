"""Workloads for the admin port: REST messaging and Prometheus metrics."""

from urllib.parse import urlencode

from soak.stomp_workloads import connected, consume
from soak.workload import Context, Steps, Workload
from support.brokers.nodes import Response

READ_MILLISECONDS = 2000


def call(context: Context, method: str, destination: str, body: bytes | None = None, **parameters: object) -> Response:
    path = "/api/message?" + urlencode({"destination": destination, **parameters})
    response = context.node.request(method, path, body, {"Content-Type": "text/plain"})
    if response.status not in (200, 204):
        raise ConnectionError(f"{method} {destination}: {response.status} {response.text}")
    return response


def send(context: Context) -> Steps:
    """The consumer uses STOMP, because REST may lose a delivery when its connection breaks."""
    with connected(context) as client:
        client.subscribe("/queue/soak.http-send", ack="client-individual")
        while True:
            for body in context.outgoing():
                call(context, "POST", "queue://soak.http-send", body)
            yield consume(context, client)


def receive(context: Context) -> Steps:
    """Reads from a queue, and from a topic subscription that lasts between requests."""
    queue, topic = "queue://soak.http-receive", "topic://soak.http-receive"
    subscriber = f"reader-{next(context.numbers)}"
    call(context, "GET", topic, clientId=subscriber, readTimeout=1)
    for destination in (queue, topic):
        call(context, "POST", destination, b"hello")
    responses = [
        call(context, "GET", one, clientId=subscriber, readTimeout=READ_MILLISECONDS) for one in (queue, topic)
    ]
    call(context, "POST", topic, clientId=subscriber, action="unsubscribe")
    yield all(response.body == b"hello" for response in responses)


def metrics(context: Context) -> Steps:
    """Progress needs a response from every node, one of them with the metrics of a master."""
    responses = [node.get("/metrics") for node in context.nodes]
    yield all(one.status == 200 for one in responses) and any(b"replicamq_queues" in one.body for one in responses)


WORKLOADS = {
    "http-send": Workload(send, 1),
    "http-receive": Workload(receive, 0.4),
    "http-metrics": Workload(metrics, 0.3),
}
