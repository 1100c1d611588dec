"""The attributes of <broker>, and its <destinations>."""

import time

import pytest

from bridging import assert_receives, consumer, produce
from observations import DURABLE, drain, frames, texts
from variation import scenario


def is_confirmed(client):
    client.until(lambda: "asked" in client.inbox.receipts or client.inbox.errors, "answer")
    return not client.inbox.errors


@scenario("broker", "broker brokerName", outcomes={"east": "east", "west": "west"})
@pytest.mark.long
def test_name(broker, value, expected):
    watcher = consumer(broker.serve(brokerName=value), "/topic/ActiveMQ.Advisory.Queue")
    produce(broker)
    assert watcher.take(1)[0].headers["originBrokerName"] == expected


@scenario("broker persistent", outcomes={"true": ["0"], "false": []})
def test_persistence(broker, value, expected):
    produce(broker.serve(persistent=value))
    broker.restart()
    assert texts(broker, "/queue/q") == expected


@scenario("broker dataDirectory", outcomes={"same": ["0"], "other": []})
def test_data_directory(broker, value, expected):
    produce(broker.serve(dataDirectory=broker.folder / "same"))
    broker.stop()
    assert texts(broker.serve(dataDirectory=broker.folder / value), "/queue/q") == expected


@scenario("broker populateJMSXUserID", outcomes={"true": "u", "false": None})
def test_user_id(broker, value, expected):
    users = '<users><authenticationUser username="u" password="p" groups="g"/></users>'
    plugin = f'<simpleAuthenticationPlugin anonymousAccessAllowed="true">{users}</simpleAuthenticationPlugin>'
    broker.serve(f"<plugins>{plugin}</plugins>", populateJMSXUserID=value)
    broker.stomp(username="u", passcode="p").send("/queue/q", "order")
    assert frames(broker, "/queue/q")[0].headers.get("JMSXUserID") == expected


@scenario("broker advisorySupport", outcomes={"true": 2, "false": 0})
def test_advisories(broker, value, expected):
    produce(broker.serve(advisorySupport=value), 1, "/queue/before")
    watcher = consumer(broker, "/topic/ActiveMQ.Advisory.Queue")
    produce(broker, 1, "/queue/after")
    assert_receives(watcher, expected)


@scenario("broker schedulerSupport", outcomes={"true": [], "false": ["later"]})
def test_scheduler(broker, value, expected):
    client = broker.serve(schedulerSupport=value).stomp()
    client.with_receipt(client.connection.send, "/queue/q", "later", persistent="true", AMQ_SCHEDULED_DELAY="600000")
    assert texts(broker, "/queue/q") == expected


@scenario("broker maxSchedulerRepeatAllowed", outcomes={"5": True, "4": False})
@pytest.mark.long
def test_repeat_limit(broker, value, expected):
    client = broker.serve(schedulerSupport="true", maxSchedulerRepeatAllowed=value).stomp()
    client.connection.send(
        "/queue/q", "again", receipt="asked", AMQ_SCHEDULED_PERIOD="600000", AMQ_SCHEDULED_REPEAT="5"
    )
    assert is_confirmed(client) == expected


@scenario("broker rejectDurableConsumers", outcomes={"true": False, "false": True})
def test_durable_consumers(broker, value, expected):
    client = broker.serve(rejectDurableConsumers=value).stomp(headers={"client-id": "c"})
    client.subscribe("/topic/t")
    client.connection.subscribe("/topic/t", "2", receipt="asked", headers=DURABLE)
    assert is_confirmed(client) == expected


@scenario(
    "broker offlineDurableSubscriberTimeout",
    "broker offlineDurableSubscriberTaskSchedule",
    outcomes={"100 100": 0, "600000 100": 1, "100 -1": 1},
)
def test_offline_subscriptions(broker, value, expected):
    timeout, period = value.split()
    broker.serve(offlineDurableSubscriberTimeout=timeout, offlineDurableSubscriberTaskSchedule=period)
    client = broker.stomp(headers={"client-id": "c"})
    client.subscribe("/topic/t", **DURABLE)

    def collected_while_offline():
        client.with_receipt(client.connection.unsubscribe, "1")
        client.inbox.frames.clear()
        produce(broker, 1, "/topic/t")
        time.sleep(1.2)
        client.subscribe("/topic/t", **DURABLE)
        return [frame.body for frame in drain(client, "/topic/t")].count(b"0")

    # A busy broker can be late with the removal.
    assert any(collected_while_offline() == expected for _ in range(1 if expected else 10))


@scenario("queue", "topic", outcomes={"queue": 1, "topic": 0})
@pytest.mark.long
def test_startup_destinations(broker, value, expected):
    broker.serve(f'<destinations><{value} physicalName="orders"/></destinations>')
    watcher = consumer(broker, f"/topic/ActiveMQ.Advisory.{value.title()}")
    watcher.until(lambda: any(b"orders" in frame.body for frame in watcher.inbox.frames), "advisory")
    assert_receives(consumer(broker, "/topic/ActiveMQ.Advisory.Queue"), expected)
