"""Schedules, dead letters, property types and container ids, as AMQP programs for ActiveMQ expect them."""

import time

import pytest
from proton import Delivery, int32, symbol
from proton.reactor import Selector
from proton.utils import ConnectionClosed

from support.brokers.servers import Broker
from support.clients.amqp import Amqp, LinkError
from support.clients.matrix_peers import Note, peers

CONFIGURATION = 'compatibility = "activemq"\n[[policy]]\nqueue = "limited.>"\nredeliveries_max = 6\n'
SOLE = {"desired_capabilities": ["sole-connection-for-container"]}


@pytest.fixture(scope="module")
def brokers(broker, tmp_path_factory):
    with Broker(tmp_path_factory.mktemp("activemq"), CONFIGURATION) as compatible:
        yield {"native": broker, "activemq": compatible}


@pytest.fixture
def client(broker):
    with Amqp(broker.amqp_url) as connected:
        yield connected


@pytest.mark.parametrize("message_id", ["mine", None])
def test_repetitions_have_new_ids_and_no_schedule(client, name, message_id):
    client.send(name, "a", id=message_id, properties={"AMQ_SCHEDULED_PERIOD": 20, "AMQ_SCHEDULED_REPEAT": 2, "n": 1})
    copies = [one.message for one in client.receiver(name).take(3)]
    assert len({copy.id for copy in copies}) == 3
    assert [(copy.body, copy.properties) for copy in copies] == [("a", {"n": 1})] * 3


def test_a_delayed_message_keeps_its_id_and_its_time_to_live(client, name):
    now = int(time.time())
    times = {"creation_time": now - 1, "expiry_time": now + 3600}
    client.send(name, "a", id=7, group_id="g", properties={"AMQ_SCHEDULED_DELAY": 20}, **times)
    message = client.receiver(name).take()[0].message
    assert (message.id, message.group_id, message.properties) == (7, "g", {})
    assert message.expiry_time > times["expiry_time"]


@pytest.mark.parametrize("mode", ["native", "activemq"])
def test_a_dead_letter_loses_its_expiry_time(brokers, name, mode):
    with Amqp(brokers[mode].amqp_url) as client:
        client.send(name, "a", expiry_time=1000, properties={"test": name})
        assert client.receiver(name).drain() == []
        [letter] = client.receiver("ActiveMQ.DLQ", Selector(f"test = '{name}'")).take()
        letter.settle()
        assert letter.message.expiry_time == 0
        assert letter.message.annotations[symbol("x-opt-originalExpiration")] == 1_000_000


@pytest.mark.parametrize(
    ("mode", "prefix", "rollbacks", "left"),
    [("native", "", 7, []), ("activemq", "", 10, ["a"]), ("activemq", "limited.", 7, [])],
)
def test_the_limit_on_rollbacks(brokers, name, mode, prefix, rollbacks, left):
    with Amqp(brokers[mode].amqp_url) as client:
        client.send(prefix + name, "a")
        inbox = client.receiver(prefix + name)
        for _ in range(rollbacks):
            transaction = client.begin(settle_before_discharge=True)
            transaction.accept(inbox.take()[0].delivery)
            client.discharge(transaction, fail=True)
        assert inbox.consume() == left


def test_a_null_text_differs_from_an_empty_one(broker, client, name):
    with peers() as connect:
        producer = connect("openwire", broker)
        producer.jms("send", f"/queue/{name}", "text")
        producer.send(f"/queue/{name}", Note("a"))
        connect("stomp", broker).send(f"/queue/{name}", Note(""))
    assert client.receiver(name).consume() == [None, "a", ""]


def test_a_converted_dead_letter_has_a_numeric_expiration(broker, client, name):
    expires = int(time.time() + 3600) * 1000
    with peers() as connect:
        connect("stomp", broker).send(f"/queue/{name}", Note("a", {"expires": expires, "test": name}))
    client.receiver(name).take()[0].settle(Delivery.REJECTED)
    [letter] = client.receiver("ActiveMQ.DLQ", Selector(f"test = '{name}'")).take()
    letter.settle()
    assert letter.message.properties["originalExpiration"] == expires


def test_an_advisory_has_a_numeric_count(client, name):
    advisories = client.receiver(f"topic://ActiveMQ.Advisory.Consumer.Queue.{name}")
    client.receiver(name)
    count = advisories.take()[0].message.properties["consumerCount"]
    assert (type(count), count) == (int32, 1)


def test_a_sole_connection_excludes_later_ones(brokers, name):
    url, refused = brokers["activemq"].amqp_url, pytest.raises(ConnectionClosed, match="amqp:invalid-field")
    with Amqp(url, name, **SOLE), refused, Amqp(url, name) as second:
        second.sync()


@pytest.mark.parametrize(("mode", "options"), [("native", SOLE), ("activemq", {})])
def test_connections_share_a_container_id(brokers, name, mode, options):
    with Amqp(brokers[mode].amqp_url, name, **options), Amqp(brokers[mode].amqp_url, name) as second:
        second.sync()


def test_an_unknown_consumer_option_refuses_the_link_only_in_activemq_mode(brokers, client, name):
    client.send(name, "a")
    assert client.receiver(f"{name}?consumer.prefetch=1").consume() == ["a"]
    with Amqp(brokers["activemq"].amqp_url) as strict:
        strict.receiver(f"{name}?consumer.prefetchSize=1&other=1")
        with pytest.raises(LinkError, match="amqp:invalid-field"):
            strict.receiver(f"{name}?consumer.x=1")


def test_open_names_the_platform(client):
    assert client.connection.remote_properties[symbol("platform")]
