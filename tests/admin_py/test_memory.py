"""The memory plan in docs/limits.md, and the memory that read-only requests take."""

import re
import resource
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

import pytest

from support import ROOT
from support.activemq.http import DOMAIN
from support.brokers.servers import Broker
from support.clients.bulk import Bulk
from support.clients.mqtt import Raw

JOLOKIA = "/api/jolokia"
BROKER = f"{DOMAIN}:type=Broker,brokerName=localhost"
REQUESTS = [
    "/metrics",
    "/admin/",
    "/admin/queues",
    *(f"/admin/xml/{page}.jsp" for page in ("queues", "topics", "subscribers")),
    "/api/v1/status",
    *(f"/api/v1/{of}?limit=1000000" for of in ("queues", "topics", "consumers", "durables", "mqtt/sessions")),
    "/api/v1/queues?sort=oldest_age_ms",
    f"{JOLOKIA}/list",
    f"{JOLOKIA}/search/{DOMAIN}:*",
    f"{JOLOKIA}/read/{BROKER},destinationType=*,*",
    f"{JOLOKIA}/read/{BROKER}",
    f"{JOLOKIA}/exec/{BROKER}/queryQueues/%7B%7D/1/10",
]
# The plan's base covers the store's buffers, which the first writes fill.
STORE_BUFFER_BYTES = 32 << 20


def memory(broker, field):
    status = Path(f"/proc/{broker.process.pid}/status").read_text()
    return int(re.search(rf"{field}:\s*(\d+)", status)[1]) << 10


def reset_peak(broker):
    Path(f"/proc/{broker.process.pid}/clear_refs").write_text("5")
    return memory(broker, "VmRSS")


def connect(broker, stack, headers=""):
    return stack.enter_context(Bulk(broker.stomp, headers))


def subscribe(broker, stack, count, headers):
    for first in range(0, count, 5_000):
        client = connect(broker, stack, f"\nclient-id:c{first}")
        frames = (f"SUBSCRIBE\nid:{n}\n{headers.format(n)}\n\n\0" for n in range(first, min(count, first + 5_000)))
        client.socket.sendall("".join(frames).encode())
        client.request("BEGIN\ntransaction:barrier")


def queues(broker, stack, count):
    connect(broker, stack).send(f"/queue/tenant.{number}" for number in range(count))


def durables(broker, stack, count):
    subscribe(broker, stack, count, "destination:/topic/news\nactivemq.subscriptionName:s{}")


def sessions(broker, _, count):
    def leave(number):
        Raw(broker.mqtt, f"device-{number}", clean=False).subscribe(f"devices/{number}", 1).disconnect()

    with ThreadPoolExecutor(16) as pool:
        list(pool.map(leave, range(count)))


def connections(broker, stack, count):
    for _ in range(count):
        connect(broker, stack)


def consumers(broker, stack, count):
    subscribe(broker, stack, count, "destination:/queue/work")


def temporaries(broker, stack, count):
    subscribe(broker, stack, count, "destination:/temp-queue/replies{}")


def wildcard_queues(broker, stack, count):
    queues(broker, stack, 1_000)
    subscribe(broker, stack, count // 1_000, "destination:/queue/tenant.>\nack:client")


def wildcard_topics(broker, stack, count):
    connect(broker, stack).send(f"/topic/tenant.{number}" for number in range(1_000))
    subscribe(broker, stack, count // 1_000, "destination:/topic/tenant.>")


def groups(broker, stack, count):
    client = connect(broker, stack)
    client.subscribe("/queue/grouped")
    for first in range(0, count, 500):
        client.send(f"/queue/grouped\nJMSXGroupID:order-{number}" for number in range(first, first + 500))
        client.settle(500)


def test_jolokia_streams_the_list_of_many_queues(tmp_path):
    with Broker(tmp_path) as broker, ExitStack() as stack:
        queues(broker, stack, 2_000)
        before = reset_peak(broker)
        response = broker.get(f"{JOLOKIA}/list")
        assert memory(broker, "VmHWM") - before < len(response.body)
        assert sum("destinationName=tenant." in name for name in response.json()["value"][DOMAIN]) == 2_000


@pytest.mark.long
@pytest.mark.parametrize("create", [queues, durables, sessions, consumers])
def test_no_read_only_request_doubles_the_memory(tmp_path, create):
    with Broker(tmp_path, 'broker_name = "localhost"') as broker, ExitStack() as stack:
        create(broker, stack, 24_000)
        before, ratios = memory(broker, "VmRSS"), {}
        for path in REQUESTS:
            reset_peak(broker)
            response = broker.get(path)
            assert response.status == 200 and b'"error_type"' not in response.body[:2_000], path
            ratios[path] = round(memory(broker, "VmHWM") / before, 2)
        assert "in separate requests" in broker.get(f"{JOLOKIA}/read/{DOMAIN}:*").json()["error"]
        lists = broker.get(f"{JOLOKIA}/read/{BROKER}").json()
        assert lists.get("truncated", False) == (create != queues)
        assert {path: ratio for path, ratio in ratios.items() if ratio >= 2} == {}


@pytest.mark.long
@pytest.mark.parametrize(
    ("term", "create", "count"),
    [
        ("Queue or topic", queues, 50_000),
        ("Durable subscription", durables, 50_000),
        ("MQTT session", sessions, 30_000),
        ("Connection", connections, 5_000),
        ("Consumer", consumers, 100_000),
        ("Temporary destination", temporaries, 50_000),
        ("Queue that a wildcard", wildcard_queues, 200_000),
        ("Topic that a wildcard", wildcard_topics, 500_000),
        ("Sticky message group", groups, 60_000),
    ],
)
def test_the_plan_pays_for_each_term(tmp_path, term, create, count):
    _, most = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
    with Broker(tmp_path) as broker, ExitStack() as stack:
        before = memory(broker, "RssAnon")
        create(broker, stack, count)
        growth = memory(broker, "RssAnon") - before
        [kib] = re.findall(rf"(?m)^\| {term}[^|]* \| ([\d.]+) KiB", (ROOT / "docs/limits.md").read_text())
        assert growth <= STORE_BUFFER_BYTES + count * float(kib) * 1024


@pytest.mark.long
@pytest.mark.parametrize("group_size", [1, 2, 1_000_000])
def test_a_million_messages_in_ordered_groups_fit_the_base_memory(tmp_path, group_size):
    """The consumer selects only the last message, so the queue has to look at all the others."""
    queue = "/queue/ordered"
    with Broker(tmp_path, '[[policy]]\nqueue = ">"\ngroup_dispatch = "ordered"') as broker, ExitStack() as stack:
        client = connect(broker, stack)
        client.subscribe(f"{queue}\nselector:JMSXGroupID = 'last'")
        client.send(f"{queue}\nJMSXGroupID:order-{number // group_size}" for number in range(1_000_000))
        client.send([f"{queue}\nJMSXGroupID:last"])
        client.settle(1)
        assert memory(broker, "VmHWM") < 512 << 20
