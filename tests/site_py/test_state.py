"""Every kind of state reaches the standby site, both in the snapshot and in the log, and is served after a promotion.

The records and checks of the release fixtures are reused: the part "table" is written before the standby site attaches,
and the part "log" afterwards.
"""

import random

import pytest

from released import record
from released import test_records as checks
from released.support import HERE, PARTS, Broker
from support.clients.defining import define, definitions
from support.clients.mqtt import Client
from support.sites.pair import Pair

LARGE = random.Random(48).randbytes(1_200_000)
POLICY = '[[policy]]\nqueue = "defined.{0}"\ndead_letter_queue = "rejected.{0}"\n'

pytestmark = pytest.mark.parametrize("part", PARTS)
globals().update(checks.TESTS)


class SiteBroker(Broker):
    """A serving site behind the interface of the release fixtures."""

    def __init__(self, site):
        self.site, self.node = site, site.serving()
        self.port = self.node.address("stomp")[1]

    def cli(self, *arguments):
        return self.site.run(*arguments)


def write_state(broker, part):
    policies = "".join(map(POLICY.format, PARTS[: PARTS.index(part) + 1]))
    define(broker.node, (HERE / "policies.toml").read_text() + policies)
    record.record_queues(broker, part)
    record.record_failures(broker, part)
    record.record_topics(broker, part)
    record.record_schedules(broker, part)
    record.record_duplicate_keys(broker, part)
    record.record_jms(broker, part)
    with broker.connect() as client:
        client.send(f"/queue/{part}.large", LARGE)
    with Client(f"display-{part}", clean=False).connect(broker.node.mqtt) as client:
        client.subscribe(f"{part}/rooms/+", qos=2)
        client.subscribe(f"$share/crew/{part}/jobs")
    with Client().connect(broker.node.mqtt) as client:
        client.publish(f"{part}/rooms/hall", "19", qos=2)
        client.publish(f"{part}/jobs", "paint")
        client.publish(f"{part}/door", "open", retain=True)


@pytest.fixture(scope="module", params=["switchover", pytest.param("forced", marks=pytest.mark.long)])
def broker(request, tmp_path_factory):
    with Pair(tmp_path_factory.mktemp("state")) as pair:
        write_state(SiteBroker(pair.east.start()), "table")
        pair.start()
        write_state(SiteBroker(pair.east), "log")
        if request.param == "switchover":
            pair.switchover()
        else:
            pair.sync()
            pair.east.kill()
            pair.west.fail_over()
            pair.promote()
        yield SiteBroker(pair.west)


def test_large_body(broker, part):
    assert [message.body for message in checks.stored(broker, f"/queue/{part}.large")] == [LARGE]


def test_mqtt_session_and_shared_subscription(broker, part):
    with Client(f"display-{part}", clean=False).connect(broker.node.mqtt) as client:
        assert client.session_present
        assert sorted(client.texts(2)) == ["19", "paint"]
        assert client.drain_texts(f"{part}/rooms/new") == []


def test_retained_message(broker, part):
    with Client().connect(broker.node.mqtt) as client:
        client.subscribe(f"{part}/door")
        assert [(one.payload, one.retain) for one in client.drain(f"{part}/door")] == [(b"open", True)]


def test_definitions_are_stored_and_enforced(broker, part):
    assert f"defined.{part}" in definitions(broker.node, "export")
    with broker.connect() as client:
        client.subscribe(f"/queue/defined.{part}")
        client.send(f"/queue/defined.{part}", "rejected")
        client.nack(client.receive(), requeue=False)
    assert checks.texts(checks.stored(broker, f"/queue/rejected.{part}")) == ["rejected"]
