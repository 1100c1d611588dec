"""The admin commands name consumers and subscriptions that their applications have abandoned."""

from contextlib import closing

from support.brokers.nodes import until
from support.brokers.servers import Broker
from support.clients.stomp import Client


def test_queue_show_names_a_consumer_that_acknowledges_nothing(tmp_path):
    with Broker(tmp_path) as broker, closing(Client(broker.stomp, headers={"client-id": "leaked"})) as client:
        client.subscribe("/queue/jobs", "client-individual")
        client.send("/queue/jobs", "job")
        until("it is named", lambda: "has acknowledged none" in broker.command("queue", "show", "jobs").stdout)
        shown = broker.command("queue", "show", "jobs").stdout
    assert "leaked" in shown
    assert "abort_slow_consumer_after" in shown


def test_status_names_a_subscription_that_nobody_resumes(tmp_path):
    with Broker(tmp_path, 'store_bytes_max = "16MiB"\n') as broker:
        with closing(Client(broker.stomp, headers={"client-id": "worker-1"})) as worker:
            worker.subscribe("/topic/orders", "client", id="random", durable="true")
        with closing(Client(broker.stomp)) as sender:
            for _ in range(10):
                sender.send("/topic/orders", "x" * 400_000)
        problems = broker.command_json("status")["problems"]
    (summary,) = [it["summary"] for it in problems if it["code"] == "subscription_abandoned"]
    assert '"random" of client id "worker-1"' in summary
