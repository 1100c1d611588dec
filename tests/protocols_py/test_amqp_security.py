"""Logins, certificates and permissions over AMQP."""

import pytest
from proton import ConnectionException, Delivery, Message, SSLDomain
from proton.reactor import DurableSubscription

from support.brokers.servers import Broker
from support.clients.amqp import Amqp, LinkError, capabilities

RULES = """
certificate_login = true
[[permission]]
queue = "orders.>"
read = ["billing"]
write = ["shop"]
admin = ["billing", "shop"]
[[permission]]
topic = "prices"
read = ["*"]
admin = ["*"]
"""
USERS = {"shop:shop": "secret", "billing:billing": "secret", "orders:shop": "unused"}


@pytest.fixture(scope="module")
def secured(tmp_path_factory, certificates):
    with Broker(tmp_path_factory.mktemp("secured"), RULES, USERS, certificates) as running:
        yield running


def login(broker, user, **options):
    return Amqp(broker.amqp_url, user=user, password="secret", **options)


@pytest.mark.parametrize("options", [{}, {"sasl_enabled": False}, {"user": "shop", "password": "wrong"}])
def test_unknown_clients_are_refused(secured, options):
    refused = pytest.raises(ConnectionException, match="amqp:unauthorized-access")
    with refused, Amqp(secured.amqp_url, **options) as client:
        client.sync()


def test_denials_end_only_their_link_or_delivery(secured):
    with login(secured, "shop") as shop, login(secured, "billing") as billing:
        for denied in (lambda: shop.receiver("orders.new"), lambda: billing.sender("orders.new")):
            with pytest.raises(LinkError, match="amqp:unauthorized-access"):
                denied()
        relay = shop.sender(None)
        refused, accepted = (shop.outcome(relay.send(Message(body=to, address=to))) for to in ("other", "orders.new"))
        assert refused.remote.condition.name == "amqp:unauthorized-access"
        assert accepted.remote_state == Delivery.ACCEPTED
        assert billing.receiver("orders.new").consume() == ["orders.new"]


@pytest.mark.parametrize("kinds", [("topic",), ("topic", "shared", "global")])
def test_a_subscription_belongs_to_its_user(secured, name, kinds):
    options = (capabilities(*kinds), DurableSubscription())
    with login(secured, "shop", container_id=name) as shop:
        shop.detach(shop.receiver("prices", *options, name=name).link)
        denied = pytest.raises(LinkError, match="amqp:unauthorized-access")
        with login(secured, "billing", container_id=name) as billing, denied:
            billing.receiver("prices", *options, name=name)


def tls(broker, certificates, identifies):
    domain = SSLDomain(SSLDomain.MODE_CLIENT)
    domain.set_trusted_ca_db(str(certificates / "ca.pem"))
    domain.set_peer_authentication(SSLDomain.VERIFY_PEER_NAME)
    if identifies:
        domain.set_credentials(str(certificates / "orders.pem"), str(certificates / "orders.key"), None)
    return {"url": f"amqps://localhost:{broker.connector('amqp', 'ssl')[1]}", "ssl_domain": domain}


def test_certificate_logs_in_with_external(secured, certificates):
    with Amqp(**tls(secured, certificates, identifies=True)) as client:
        assert client.connection.transport.sasl().mech == "EXTERNAL"
        client.send("orders.tls", "signed")
        with pytest.raises(LinkError, match="orders"):
            client.receiver("orders.tls")
    with Amqp(**tls(secured, certificates, identifies=False), user="billing", password="secret") as client:
        assert client.receiver("orders.tls").consume() == ["signed"]


def test_external_is_not_offered_for_a_certificate_without_a_user(start_broker, certificates, name):
    broker = start_broker(users={"shop": "secret"}, tls=True)
    with Amqp(**tls(broker, certificates, identifies=True), user="shop", password="secret") as client:
        assert client.connection.transport.sasl().mech == "PLAIN"
        client.send(name, "a")


def test_a_revoked_right_closes_the_receiver(start_broker):
    broker = start_broker(RULES, {"billing:billing": "secret"}, tls=True)
    with login(broker, "billing") as client:
        inbox = client.receiver("orders.new")
        broker.configuration.write_text(broker.configuration.read_text().replace('read = ["billing"]', 'read = ["x"]'))
        broker.reload()
        with pytest.raises(LinkError, match="amqp:unauthorized-access"):
            inbox.take()
        client.sync()
