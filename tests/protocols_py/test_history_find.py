"""`history find` finds messages by their group and by their duplicate key."""

import secrets
import uuid
from contextlib import closing

import pytest
from proton import ulong

from support.brokers.servers import Broker
from support.clients.amqp import Amqp
from support.clients.bulk import Bulk
from support.clients.matrix_peers import PROTOCOLS, Note, peers
from support.clients.stomp import Client
from support.history import POLICY, find, replay


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    with Broker(tmp_path_factory.mktemp("find"), POLICY) as running:
        yield running


def states(node, wanted):
    return sorted(it["outcome"] or it["state"] for it in find(node, wanted))


def purge(node, queue):
    node.command("queue", "purge", queue).check_returncode()


@pytest.mark.parametrize("source", [*PROTOCOLS, "rest"])
def test_each_protocol_sets_a_group_and_a_key_that_are_found(node, name, source):
    key = "duplicate_key" if source == "stomp" else "_AMQ_DUPL_ID"
    properties = {"JMSXGroupID": f"{name}-group", key: f"{name}-key"}
    if source == "rest":
        query = "&".join(map("=".join, properties.items()))
        assert node.request("POST", f"/api/message/{name}?type=queue&body=order&{query}").status == 200
    else:
        with peers() as connect:
            connect(source, node).send(f"/queue/{name}", Note("order", properties))
    assert [states(node, it) for it in properties.values()] == [["waiting"]] * 2
    purge(node, name)
    assert [states(node, it) for it in properties.values()] == [["purged"]] * 2


def test_an_amqp_key_of_any_type_is_found(node, name):
    number, unique, binary = secrets.randbits(60), uuid.uuid4(), secrets.token_bytes(8)
    keys = {str(number): ulong(number), str(unique): unique, binary.hex(): binary}
    with Amqp(node.amqp_url) as client:
        for key in keys.values():
            client.send(name, "order", group_id=name, properties={"_AMQ_DUPL_ID": key})
    purge(node, name)
    assert [states(node, it) for it in (*keys, name)] == [["purged"]] * 3 + [["purged"] * 3]


def test_a_stomp_key_beside_a_message_id_is_found_in_every_state_and_is_not_delivered(node, name):
    queue, key = f"/queue/{name}", f"{name}-key"

    def check(*expected):
        assert states(node, key) == states(node, name) == list(expected)

    with closing(Client(node.address("stomp"))) as client:
        client.send(queue, "order", duplicate_key=key, message_id=f"{name}-id", JMSXGroupID=name)
        check("waiting")
        client.subscribe(queue, ack="client-individual")
        frame = client.take_next()
        assert key not in frame.headers.values()
        check("in_flight")
        client.nack(frame, requeue="false")
        check("dead_letter", "dead_lettered")
        assert replay(node, name) == 1
        client.ack(client.take_next())
        check("acknowledged", "dead_letter", "dead_lettered")
        for destination in (name, "ActiveMQ.DLQ"):
            purge(node, destination)
            node.command("history", "erase", destination).check_returncode()
        check()
        headers = {"_AMQ_DUPL_ID": f"{key}-2", "message-id": f"{name}-2", "AMQ_SCHEDULED_DELAY": 3_600_000}
        client.with_receipt(client.connection.send, queue, "reminder", JMSXGroupID=name, **headers)
        assert states(node, f"{key}-2") == states(node, name) == ["scheduled"]


@pytest.mark.parametrize("place", ["queue", "durable", "schedule"])
def test_a_large_group_is_found_in_order_and_in_bounded_responses(node, name, place):
    address = f"/topic/{name}" if place == "durable" else f"/queue/{name}"
    headers = f"{address}\nJMSXGroupID:{name}\ntype:{'x' * 4_000}"
    if place == "durable":
        node.command("durable", "create", name, "--client-id", name, name).check_returncode()
    elif place == "schedule":
        headers += "\nAMQ_SCHEDULED_DELAY:3600000"
    with Bulk(node.address("stomp")) as client:
        for first in (0, 250):
            client.send(f"{headers}\ncorrelation-id:{number}" for number in range(first, first + 250))
            if (place, first) == ("queue", 0):
                purge(node, name)
    numbers, cursor = [], ""
    while cursor or not numbers:
        response = node.get(f"/api/v1/message-history/find?id={name}&from={cursor}").json()
        assert len(response["copies"]) <= 130 and (response["copies"] or response["next"] or numbers)
        numbers += [int(it["message"]["correlation_id"]) for it in response["copies"]]
        cursor = response["next"]
    assert numbers == list(range(500))
