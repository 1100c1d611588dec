"""The plugins that change the headers of every message."""

import time

import pytest

from bridging import send_over_bridge
from observations import frames, texts
from variation import scenario

HOUR_MS = 3_600_000


def hours_to_live(broker, attribute, **headers):
    broker.serve(f"<plugins><timeStampingBrokerPlugin {attribute}/></plugins>")
    broker.stomp().send("/queue/q", "order", **headers)
    [frame] = frames(broker, "/queue/q")
    return round((int(frame.headers["expires"]) - int(frame.headers["timestamp"])) / HOUR_MS)


@scenario("timeStampingBrokerPlugin zeroExpirationOverride", outcomes={f"{HOUR_MS}": 1, f"{3 * HOUR_MS}": 3})
def test_default_time_to_live(broker, value, expected):
    assert hours_to_live(broker, f'zeroExpirationOverride="{value}"') == expected


@scenario("timeStampingBrokerPlugin ttlCeiling", outcomes={f"{HOUR_MS}": 1, f"{9 * HOUR_MS}": 5})
@pytest.mark.long
def test_longest_time_to_live(broker, value, expected):
    assert hours_to_live(broker, f'ttlCeiling="{value}"', expires=int(time.time() * 1000) + 5 * HOUR_MS) == expected


@scenario("forcePersistencyModeBrokerPlugin", outcomes={"true": ["true", "false"], "false": []})
@pytest.mark.long
def test_forced_delivery_mode(broker, value, expected):
    client = broker.serve(f'<plugins><forcePersistencyModeBrokerPlugin persistenceFlag="{value}"/></plugins>').stomp()
    for persistent in ("true", "false"):
        client.send("/queue/q", persistent, persistent=persistent)
    broker.restart()
    assert texts(broker, "/queue/q") == expected


@scenario(
    "timeStampingBrokerPlugin",
    "timeStampingBrokerPlugin futureOnly",
    outcomes={"": 5, "<timeStampingBrokerPlugin/>": 1, '<timeStampingBrokerPlugin futureOnly="true"/>': 5},
)
def test_producer_whose_clock_is_ahead(broker, value, expected):
    now = int(time.time() * 1000)
    client = broker.serve(value and f"<plugins>{value}</plugins>").stomp()
    client.send("/queue/q", "order", timestamp=now + 4 * HOUR_MS, expires=now + 5 * HOUR_MS)
    [frame] = frames(broker, "/queue/q")
    assert round((int(frame.headers["expires"]) - now) / HOUR_MS) == expected


@scenario("timeStampingBrokerPlugin processNetworkMessages", outcomes={"true": False, "false": True})
@pytest.mark.long
def test_timestamp_from_another_broker(install, broker, value, expected):
    client = broker.serve(f'<plugins><timeStampingBrokerPlugin processNetworkMessages="{value}"/></plugins>').stomp()
    client.subscribe("/queue/q")
    send_over_bridge(install("a"), broker, "q", timestamp="1000")
    assert (client.take(1)[0].headers["timestamp"] == "1000") == expected
