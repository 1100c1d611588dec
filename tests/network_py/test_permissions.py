"""A bridge's user is subject to the permission rules of both brokers."""

import pytest

from support.brokers.nodes import until
from support.networks.network import settle, table
from support.networks.traffic import numbered, quiet, remaining

BRIDGE = {"user": "bridge", "password": "secret"}


def grant(group, rights=("read", "write", "admin"), **destinations):
    return table("permission", **destinations, **dict.fromkeys(rights, group))


@pytest.fixture
def pair(network, tmp_path):
    """Clients may do everything. The bridge may use `open.>`, and the probes of `settle`."""
    (tmp_path / "users").write_text("bridge=secret\nshop=secret\n")
    (tmp_path / "groups").write_text("bridges=bridge\nshops=shop\n")
    keys = f'users_properties = "{tmp_path}/users"\ngroups_properties = "{tmp_path}/groups"\n'
    keys += 'security_token = "a-token-for-these-tests"\n'
    rules = grant("shops", queue=">", topic=">") + grant("bridges", queue="open.>", topic="open.>")
    rules += grant("bridges", topic="probe.>") + grant("bridges", ["read"], topic="ActiveMQ.Advisory.>")
    brokers = network.brokers("ab", keys + rules)
    for broker in brokers:
        broker.client_login = {"username": "shop", "passcode": "secret"}
    return brokers


def bridge(source, target, is_reverse):
    if is_reverse:
        target.dial(source, duplex=True, **BRIDGE)
    else:
        source.dial(target, **BRIDGE)
    source.start()
    target.start()


directions = pytest.mark.parametrize("is_reverse", [False, True])


@directions
def test_messages_that_the_bridge_may_not_write_wait_until_it_may(pair, is_reverse):
    a, b = pair
    a.append(grant("bridges", queue="closed"))
    bridge(a, b, is_reverse)
    consumer = b.consumer("/queue/closed")
    a.send("/queue/closed", numbered(5))
    (refusal,) = until("the refusal is reported", lambda: a.peer(b) and a.peer(b)["blocked"])
    assert refusal["destination"] == "queue://closed"
    assert "User bridge is not authorized" in refusal["reason"]
    a.send("/queue/open.1", numbered(5))
    assert b.consumer("/queue/open.1").bodies(5) == numbered(5)
    assert remaining(consumer, b, "/queue/closed") == []
    b.append(grant("bridges", queue="closed")).node.reload()
    assert consumer.bodies(5) == numbered(5)


@directions
@pytest.mark.parametrize("kind", ["queue", "topic"])
@pytest.mark.parametrize("subscription", ["closed", ">"])
@pytest.mark.matrix
def test_messages_that_the_bridge_may_not_read_do_not_leave(pair, is_reverse, kind, subscription):
    a, b = pair
    b.append(grant("bridges", **{kind: ">"}))
    bridge(a, b, is_reverse)
    consumer = b.consumer(f"/{kind}/{subscription}", selector="wanted = 'yes'")
    settle(a, b)
    a.send(f"/{kind}/closed", numbered(5), wanted="yes")
    quiet(a, b)
    assert remaining(consumer, b, f"/{kind}/closed", wanted="yes") == []
    assert a.depth("closed") == (5 if kind == "queue" else 0)


def test_a_reload_that_takes_a_right_from_the_bridge_stops_the_forwarding(pair):
    a, b = pair
    rule = grant("bridges", queue="closed")
    for broker in pair:
        broker.append(rule)
    bridge(a, b, is_reverse=False)
    consumer = b.consumer("/queue/closed")
    a.send("/queue/closed", [b"allowed"])
    assert consumer.bodies(1) == [b"allowed"]
    a.node.configuration.write_text(a.node.configuration.read_text().replace(rule, ""))
    a.node.reload()
    a.send("/queue/closed", [b"denied"])
    settle(a, b)
    assert a.depth("closed") == 1
    a.append(rule).node.reload()
    assert consumer.bodies(1) == [b"denied"]


def test_a_bridge_that_may_not_read_advisories_learns_of_no_consumer(pair):
    a, b = pair
    text = b.node.configuration.read_text()
    b.node.configuration.write_text(text.replace(grant("bridges", ["read"], topic="ActiveMQ.Advisory.>"), ""))
    b.start().consumer("/queue/open.1")
    a.dial(b, **BRIDGE).start().send("/queue/open.1", numbered(5))
    until("the denial is logged", lambda: "ActiveMQ.Advisory" in a.log() and "not authorized" in a.log())
    assert a.depth("open.1") == 5
