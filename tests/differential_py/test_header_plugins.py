"""The plugins that change the headers of every message."""

import time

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
def test_longest_time_to_live(broker, value, expected):
    assert hours_to_live(broker, f'ttlCeiling="{value}"', expires=int(time.time() * 1000) + 5 * HOUR_MS) == expected


@scenario("forcePersistencyModeBrokerPlugin", outcomes={"true": ["true", "false"], "false": []})
def test_forced_delivery_mode(broker, value, expected):
    client = broker.serve(f'<plugins><forcePersistencyModeBrokerPlugin persistenceFlag="{value}"/></plugins>').stomp()
    for persistent in ("true", "false"):
        client.send("/queue/q", persistent, persistent=persistent)
    broker.restart()
    assert texts(broker, "/queue/q") == expected
