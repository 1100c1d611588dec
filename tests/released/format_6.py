"""The records that release 0.2.0 adds. record.py writes them; tests/deploy_py/test_released_format_6.py finds them."""

from released.support import Broker, run_java

FIRST_RELEASE = (0, 2, 0)

# Three chunks of 512 KiB. The length of the pattern does not divide that, so no two chunks are equal.
LARGE_BODY = b"chunked" * 170_000
# This body fits a frame. It is stored once because its copies together exceed 4 MiB.
SHARED_BODY = b"shared" * 11_000
SHARED_COPIES = 70
# Together more than the 4 MiB that a transaction holds in memory.
STAGED_SENDS = 45
STAGED_PADDING = 100_000
STAGED_BRANCHES = ("staged-to-commit", "staged-to-roll-back")
# More acknowledgements than the 64 that are always stored as single marks.
MARKED_MESSAGES = 100
UNACKNOWLEDGED = ("0", "80")
# Longer than the 8 KiB that release 0.1.0 parses.
LONG_SELECTOR = "region IN (" + "'nowhere', " * 900 + "'north')"
# Only ActiveMQ's dialect compares the characters of two headers.
ACTIVEMQ_SELECTOR = "low < high OR region = 'north'"
# Levels that are wildcards in other brokers and ordinary text here.
ODD_LEVELS = ("#", "a/*")
# Five and a half hours ahead of UTC.
TIME_ZONE = "IST-5:30"


def client_id(part: str) -> str:
    return f"{part}-format-6"


def durable(name: str, selector: str | None = None) -> dict[str, str]:
    return {"activemq.subscriptionName": name} | ({"selector": selector} if selector else {})


def broker_id(broker: Broker) -> str:
    with broker.connect() as client:
        client.subscribe("/topic/ActiveMQ.Advisory.MasterBroker", {"ack": "auto"})
        return client.receive().headers["originBrokerId"]


def record_bodies(broker: Broker, part: str) -> None:
    with broker.connect(client_id(part)) as client:
        client.subscribe(f"/topic/{part}.large", durable("large"))
    with broker.connect() as client:
        client.send(f"/queue/{part}.large.0,/queue/{part}.large.1", LARGE_BODY)
        client.send(f"/topic/{part}.large", LARGE_BODY)
    with broker.connect() as client:
        for number in range(SHARED_COPIES):
            client.subscribe(f"/queue/Consumer.{number}.VirtualTopic.{part}-shared")
    with broker.connect() as client:
        client.send(f"/topic/VirtualTopic.{part}-shared", SHARED_BODY)


def record_wildcard_consumer(broker: Broker, part: str) -> None:
    with broker.connect() as client:
        client.subscribe(f"/queue/Consumer.all.VirtualTopic.{part}-shop.>")
    with broker.connect() as client:
        client.send(f"/topic/VirtualTopic.{part}-shop.tea", "tea")


def record_range_marks(broker: Broker, part: str) -> None:
    with broker.connect(client_id(part)) as client:
        client.subscribe(f"/topic/{part}.ranges", durable("ranges"))
        for number in range(MARKED_MESSAGES):
            client.send(f"/topic/{part}.ranges", str(number))
        for message in [client.receive() for _ in range(MARKED_MESSAGES)]:
            if message.text not in UNACKNOWLEDGED:
                client.ack(message)


def record_long_selector(broker: Broker, part: str) -> None:
    with broker.connect(client_id(part)) as client:
        client.subscribe(f"/topic/{part}.long", durable("long", LONG_SELECTOR))
    with broker.connect() as client:
        for region in ("north", "south"):
            client.send(f"/topic/{part}.long", region, {"region": region})


def record_names(broker: Broker, part: str) -> None:
    with broker.connect(client_id(part)) as client:
        client.subscribe(f"/topic/{part}.deep.>.>", durable("deep"))
    with broker.connect() as client:
        client.send(f"/topic/{part}.deep.a.b", "stored")
        for level in ODD_LEVELS:
            client.send(f"/queue/{part}.odd.{level}", level)


def record(broker: Broker, part: str) -> None:
    record_bodies(broker, part)
    record_wildcard_consumer(broker, part)
    record_range_marks(broker, part)
    record_long_selector(broker, part)
    record_names(broker, part)
    run_java("RecordStaged.java", broker, part, str(STAGED_SENDS), str(STAGED_PADDING), *STAGED_BRANCHES)
    with broker.connect() as client:
        client.send(f"/queue/{part}.cron", f"{part} extended cron", {"AMQ_SCHEDULED_CRON": "0 6 1 7 ?"})
        for body, header in (("first", "_AMQ_DUPL_ID"), ("second", "message-id")):
            client.send(f"/queue/{part}.reused-id", body, {header: "reused"})
        # The id is random, so the fixture carries the value that the test expects.
        client.send(f"/queue/{part}.broker-id", broker_id(broker))


def record_activemq_dialect(broker: Broker, part: str) -> None:
    """The broker must run with `compatibility = "activemq"` in TIME_ZONE."""
    for name, topic in (("dialect", f"{part}.dialect"), ("dialects", f"{part}.dialects.*")):
        with broker.connect(client_id(part)) as client:
            client.subscribe(f"/topic/{topic}", durable(name, ACTIVEMQ_SELECTOR))
        with broker.connect() as client:
            client.send(f"/topic/{topic.replace('*', 'a')}", "stored", {"low": "a", "high": "b"})
    with broker.connect() as client:
        client.send(f"/queue/{part}.cron", f"{part} ActiveMQ cron", {"AMQ_SCHEDULED_CRON": "1-59/4 * * * *"})
