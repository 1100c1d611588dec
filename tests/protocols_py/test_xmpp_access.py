"""TLS, logins and permission rules for XMPP clients."""

import ssl

import pytest
from slixmpp.exceptions import PresenceError

from support.brokers.nodes import replicamq
from support.clients.xmpp import (
    PASSWORD,
    STARTTLS,
    LoginFailed,
    Raw,
    Slix,
    XmppBroker,
    auth,
    body,
    condition,
    local_name,
    message,
)

USERS = dict.fromkeys(("ann:staff", "bob:staff", "cron:robots", "ada:admins"), PASSWORD)
OPERATOR = ("ada", PASSWORD)
RULES = """
[[permission]]
topic = "ann"
read = ["staff"]
write = ["*"]
admin = ["*"]

[[permission]]
topic = "bob"
read = ["*"]
admin = ["*"]

[[permission]]
topic = "news"
read = ["staff"]
write = ["robots"]
admin = ["*"]

[[permission]]
temporary = true
read = ["robots"]
write = ["*"]
admin = ["robots"]
"""


@pytest.fixture(scope="module")
def broker(tmp_path_factory, certificates):
    configuration = 'admin_groups = "admins"' + RULES
    with XmppBroker(tmp_path_factory.mktemp("xmpp"), configuration, USERS, certificates) as shared:
        yield shared


def test_no_password_is_accepted_before_starttls(broker):
    with Raw(broker.xmpp) as client:
        assert [local_name(one) for one in client.open().iter()] == ["features", "starttls", "required"]
        assert condition(client.ask(auth("ann"))) == "encryption-required"
        client.send(message("ann", "early"))
        assert client.end() == "not-authorized"


def test_plaintext_after_starttls_ends_the_stream(broker):
    with Raw(broker.xmpp) as client:
        client.open()
        client.send(STARTTLS + auth("ann"))
        assert client.end() == "policy-violation"


def test_a_wrong_password_is_refused_and_audited(broker):
    with pytest.raises(LoginFailed, match="not-authorized"):
        Slix(broker.xmpp, "ann", broker.authority, "wrong")
    assert 'denied a login: wrong user name or password user="ann"' in broker.log()


def test_a_client_certificate_decides_the_user(tmp_path, certificates):
    configuration = "certificate_login = true"
    context = ssl.create_default_context(cafile=certificates / "ca.pem")
    context.load_cert_chain(certificates / "orders.pem", certificates / "orders.key")
    with XmppBroker(tmp_path, configuration, certificates=certificates) as broker, Raw(broker.xmpp) as client:
        client.start_tls(context)
        assert client.log_in("admin").jid.startswith("orders@localhost/")


def test_denials_are_stanza_errors(broker):
    with Slix(broker.xmpp, "ann", broker.authority) as ann, Slix(broker.xmpp, "cron", broker.authority) as cron:
        ann.join("news@localhost", "ann")
        ann.send("news@localhost", "denied", "groupchat", id="m1")
        refusal = ann.next("message_error")
        assert (refusal["id"], refusal["error"]["condition"]) == ("m1", "forbidden")
        assert "not authorized to write to: topic://news" in refusal["error"]["text"]

        # This user may not read its own topic, and can still send.
        assert cron.next("presence_error")["error"]["condition"] == "forbidden"
        with pytest.raises(PresenceError) as denied:
            cron.join("ann@localhost", "spy")
        assert denied.value.condition == "forbidden"
        cron.send("news@localhost", "allowed", "groupchat")
        assert ann.next()["body"] == "allowed"


def test_a_user_who_may_not_have_an_inbox_can_send(broker):
    with Raw(broker.xmpp) as ann, Raw(broker.xmpp) as bob:
        ann.log_in("ann", broker.authority)
        assert bob.log_in("bob", broker.authority).confirm(message("ann", "hello")) == []
        assert body(ann.next()) == "hello"


def test_an_operator_can_close_a_stream_that_has_no_subscription(broker):
    with Raw(broker.xmpp) as cron:
        cron.log_in("cron", broker.authority)
        search = "/api/v1/connections?search={}:{}".format(*cron.socket.getsockname())
        (listed,) = broker.get(search, login=OPERATOR).json()["connections"]
        assert broker.request("DELETE", f"/api/v1/connections/{listed['id']}", login=OPERATOR).status < 300
        assert cron.end() == "reset"


@pytest.mark.parametrize("topic", ["*", "news.&gt;", "ann,news", "news?consumer.retroactive=true", "queue:ann"])
def test_a_name_cannot_reach_further_destinations(broker, topic):
    with Raw(broker.xmpp) as ann:
        ann.log_in("ann", broker.authority)
        refusals = ann.join(topic) + ann.confirm(message(topic, "text"))
        assert [condition(one) for one in refusals] == ["jid-malformed"] * 2


def test_a_reload_removes_occupants_and_revokes_logins(tmp_path):
    with XmppBroker(tmp_path, RULES, USERS) as broker, Raw(broker.xmpp) as ann, Raw(broker.xmpp) as bob:
        ann.log_in("ann")
        bob.log_in("bob").join("news")
        assert replicamq("user", "remove", "ann", "--users-file", tmp_path / "users").returncode == 0
        rules = broker.configuration.read_text()
        broker.configuration.write_text(rules.replace('"news"\nread = ["staff"]', '"news"\nread = ["robots"]'))
        broker.reload()
        assert ann.end() == "not-authorized"
        removal = bob.next()
        assert (removal.get("type"), removal.get("from")) == ("unavailable", "news@localhost/nick")
        assert [one.get("code") for one in removal.findall("{*}x/{*}status")] == ["110", "307"]
        assert [condition(one) for one in bob.join("news")] == ["forbidden"]
