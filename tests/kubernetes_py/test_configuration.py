"""`helm upgrade` applies the definitions or the activemq.xml in the values."""

import pytest

from support.kubernetes.messaging import connected, receive, send
from support.kubernetes.programs import CommandError
from support.kubernetes.release import SMALL

ALICE, BOB = ("alice", "{{ not a template }}"), ("bob", "second password")


def definitions(login, queue):
    text = f"""
[[user]]
name = "{login[0]}"
password = "{login[1]}"
groups = ["shop"]

[[permission]]
queue = "{queue}"
read = ["shop"]
write = ["shop"]
admin = ["shop"]
"""
    return {"definitions": {"toml": text}}


def activemq(login, queue, attributes=""):
    text = f"""<beans xmlns="http://www.springframework.org/schema/beans">
  <broker xmlns="http://activemq.apache.org/schema/core" brokerName="shop" {attributes}>
    <persistenceAdapter><kahaDB directory="${{activemq.data}}/kahadb"/></persistenceAdapter>
    <plugins>
      <simpleAuthenticationPlugin><users>
        <authenticationUser username="{login[0]}" password="{login[1]}" groups="shop"/>
      </users></simpleAuthenticationPlugin>
      <authorizationPlugin><map><authorizationMap><authorizationEntries>
        <authorizationEntry queue="{queue}" read="shop" write="shop" admin="shop"/>
        <authorizationEntry topic="ActiveMQ.Advisory.>" read="shop" write="shop" admin="shop"/>
      </authorizationEntries></authorizationMap></map></authorizationPlugin>
    </plugins>
    <transportConnectors><transportConnector name="openwire" uri="tcp://0.0.0.0:61616"/></transportConnectors>
  </broker>
</beans>
"""
    return {"activemq": {"xml": text}}


def assert_access(release, *, user, queue, other_user, other_queue):
    send(release, queue, "allowed", user)
    assert receive(release, queue, user) == "allowed"
    with pytest.raises(AssertionError, match="not authorized"):
        send(release, other_queue, "refused", user)
    with pytest.raises(AssertionError, match="login denied"):
        send(release, queue, "refused", other_user)


def test_definitions_change_without_a_restart(release):
    release.install(SMALL | definitions(ALICE, "orders"))
    assert_access(release, user=ALICE, queue="orders", other_user=BOB, other_queue="invoices")
    containers = release.containers("broker,proxy")

    release.upgrade(definitions(BOB, "invoices"))
    assert_access(release, user=BOB, queue="invoices", other_user=ALICE, other_queue="orders")
    release.test()

    with pytest.raises(CommandError, match="pasword"):
        release.upgrade({"definitions": {"toml": '[[user]]\nname = "carol"\npasword = "misspelled"'}})
    assert_access(release, user=BOB, queue="invoices", other_user=ALICE, other_queue="orders")

    release.namespace.helm("rollback", release.name, 1, "--wait")
    assert_access(release, user=ALICE, queue="orders", other_user=BOB, other_queue="invoices")
    assert release.containers("broker,proxy") == containers


def test_the_users_rules_and_settings_of_an_activemq_xml_change(release):
    def stamped_user(login, queue):
        with connected(release, login) as client:
            client.subscribe(f"/queue/{queue}")
            client.send(f"/queue/{queue}", "hello")
            return client.take(1)[0].headers.get("JMSXUserID")

    release.install(SMALL | activemq(ALICE, "orders"))
    assert_access(release, user=ALICE, queue="orders", other_user=BOB, other_queue="invoices")
    assert stamped_user(ALICE, "orders") is None

    release.upgrade(activemq(BOB, "invoices", 'populateJMSXUserID="true"'))
    assert_access(release, user=BOB, queue="invoices", other_user=ALICE, other_queue="orders")
    assert stamped_user(BOB, "invoices") == "bob"
