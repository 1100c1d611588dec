"""Listings are complete, or fail."""

import time
from collections.abc import Callable
from contextlib import closing
from typing import Any
from xml.etree import ElementTree

import pytest

from support.activemq.http import Jolokia
from support.brokers.nodes import Standalone
from support.clients.stomp import Client

MANAGEMENT = "/topic/ActiveMQ.Scheduler.Management"
IN_A_DAY_MS = (int(time.time()) + 86_400) * 1000


def schedule(client: Client, count: int, due_ms: int) -> None:
    for order in range(count):
        client.connection.send("/queue/later", "", headers={"_AMQ_SCHED_DELIVERY": due_ms, "order": order})
        if order % 5_000 == 0 or order == count - 1:
            client.send("/topic/barrier", "")
    client.with_receipt(client.connection.send, "/queue/later", "", _AMQ_SCHED_DELIVERY=due_ms + 1_000, order="last")


def scheduler(jolokia: Jolokia) -> str:
    return f"{jolokia.broker},service=JobScheduler,name=JMS"


def test_more_jobs_than_one_page_are_listed(start_broker: Callable[..., Standalone]) -> None:
    broker = start_broker()
    with closing(Client(broker.address("stomp"))) as client:
        schedule(client, 1_100, IN_A_DAY_MS)
        client.subscribe("/temp-queue/jobs")
        request = {"AMQ_SCHEDULER_ACTION": "BROWSE", "reply-to": "/temp-queue/jobs"}
        client.with_receipt(client.connection.send, MANAGEMENT, "", headers=request)
        assert [job.headers["order"] for job in client.take(1_101)] == [*map(str, range(1_100)), "last"]
    jolokia = Jolokia(broker)
    assert len(jolokia.execute(scheduler(jolokia), "getNextScheduleJobs", False)) == 1_100
    assert len(jolokia.read(scheduler(jolokia), "NextScheduleJobs")) == 1_100
    assert len(jolokia.read(scheduler(jolokia), "AllJobs")) == 1_101


@pytest.mark.long
def test_jolokia_refuses_more_jobs_than_it_can_list(start_broker: Callable[..., Standalone]) -> None:
    broker = start_broker()
    with closing(Client(broker.address("stomp"))) as client:
        schedule(client, 100_000, IN_A_DAY_MS)
    jolokia = Jolokia(broker)
    assert "more than 100000" in jolokia.attempt(scheduler(jolokia), "getAllJobs()")["error"]
    assert "more than 100000" in jolokia.read(scheduler(jolokia), "AllJobs")
    last = time.strftime("%Y-%m-%d %H:%M:%S", time.gmtime(IN_A_DAY_MS // 1000 + 1))
    assert len(jolokia.execute(scheduler(jolokia), "getAllJobs(S,S)", last, last)) == 1


def test_jolokia_cuts_large_bodies_instead_of_the_list(broker: Standalone, name: str) -> None:
    with closing(Client(broker.address("stomp"))) as client:
        for _ in range(30):
            client.send(name, "x" * 1_000_000, amq_msg_type="text")
    jolokia = Jolokia(broker)
    messages: list[dict[str, Any]] = jolokia.execute(jolokia.queue(name), "browse()")
    assert len(messages) == 30
    assert (len(messages[0]["Text"]), messages[-1]["BodyTruncated"]) == (1_000_000, True)


def test_a_queues_feed_has_every_message_or_the_selected_ones(broker: Standalone, name: str) -> None:
    def feed(query: str) -> ElementTree.Element:
        response = broker.get(f"/admin/queueBrowse/{name}?{query}")
        assert response.status == 200, response.text
        return ElementTree.fromstring(response.text)

    with closing(Client(broker.address("stomp"))) as client:
        for _ in range(1_100):
            client.connection.send(name, "early", headers={"amq-msg-type": "text"})
        client.send(name, "<late> &", kind="late", amq_msg_type="text", timestamp="1700000000000")
    ids = [message.get("id") for message in feed("")]
    assert len(set(ids)) == 1_101
    assert [message.get("id") for message in feed("maxMessages=2")] == ids[:2]
    (item,) = feed("view=rss&selector=kind%3D'late'").iter("item")
    assert [field.text for field in item] == [ids[-1], "<late> &", "Tue, 14 Nov 2023 22:13:20 GMT"]
    assert feed("view=rss&feedType=atom_1.0&maxMessages=1").findtext("{*}entry/{*}summary") == "early"
    assert broker.get(f"/admin/queueBrowse/{name}?view=xml").status == 400
    assert broker.get(f"/admin/queueBrowse/{name}.missing").status == 404
