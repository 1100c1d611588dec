"""The authentication plugins, and the login modules that read files."""

import pytest

from identities import JAAS, REFUSED, identity, identity_of, module, serve_realm, serve_with, simple, write_realms
from installation import CONNECTORS
from support.brokers import doors
from support.clients.stomp import Client
from support.clients.tunnel import through_tls
from support.java.brokers import for_java
from variation import scenario

FILES = {
    "user": "ann=secret",
    "group": "red=ann",
    "other/user": "ann=another\nbob=secret",
    "other/group": "blue=ann,bob",
    "padded": "red=bob, ann",
    # `pässword 1`, as Jasypt encrypts it with the password `master`.
    "encrypted": "ann=ENC(/iWzlhgnePZ+4vD1vvy65SYNuDA3UAG6)",
    "ann.dn": "ann=CN=orders, O=Shop",
    "bob.dn": "bob=CN=orders, O=Shop",
    "nobody.dn": "ann=CN=billing, O=Shop",
}
PROPERTIES = module("PropertiesLoginModule", "sufficient", {})
OTHER_GROUPS = module("PropertiesLoginModule", "required", {f"{JAAS}.properties.group": "other/group"})


@pytest.fixture(autouse=True)
def files(broker):
    (broker.conf / "other").mkdir()
    for name, text in FILES.items():
        (broker.conf / name).write_text(text)


@scenario(
    "simpleAuthenticationPlugin",
    "authenticationUser",
    outcomes={
        "ann/secret/red": "ann red",
        "ann/secret/red, blue": "ann red blue",
        "ann/Secret/red": REFUSED,
        "Ann/secret/red": REFUSED,
    },
)
def test_listed_user(broker, value, expected):
    serve_with(broker, simple(*value.split("/")))
    assert identity(broker) == expected


@scenario(
    "simpleAuthenticationPlugin anonymousAccessAllowed",
    "simpleAuthenticationPlugin anonymousGroup",
    outcomes={"false red": None, "true red": ["red"], "true blue": ["blue"]},
)
def test_anonymous_access(broker, value, expected):
    serve_with(broker, simple(attributes='anonymousAccessAllowed="{}" anonymousGroup="{}"'.format(*value.split())))
    name, *groups = identity(broker, None, None).split()
    assert (None if name == REFUSED else groups) == expected
    assert identity(broker, "ann", "wrong") == identity(broker, "ann", None) == REFUSED


@scenario("simpleAuthenticationPlugin anonymousUser", outcomes={"visitor": "User visitor ", "tourist": "User tourist "})
def test_anonymous_user(broker, value, expected):
    serve_with(broker, simple(attributes=f'anonymousAccessAllowed="true" anonymousUser="{value}"'))
    with pytest.raises(AssertionError, match=expected):
        broker.stomp().send("/queue/red", "x")


@scenario("jaasAuthenticationPlugin", outcomes={"first": "ann red", "missing": "ann blue"})
def test_realm_name(broker, value, expected):
    write_realms(broker, {"first": PROPERTIES, "other": OTHER_GROUPS})
    # Only the last plugin counts.
    serve_with(broker, simple(password="unused") + f'<jaasAuthenticationPlugin configuration="{value}"/>')
    assert (identity(broker), identity(broker, password="unused")) == (expected, REFUSED)


@scenario(
    "PropertiesLoginModule",
    "PropertiesLoginModule org.apache.activemq.jaas.properties.user",
    "PropertiesLoginModule org.apache.activemq.jaas.properties.group",
    outcomes={
        ". user group": ("ann red", REFUSED),
        ". other/user group": (REFUSED, "bob"),
        ". user padded": ("ann", REFUSED),
        "other user group": (REFUSED, "bob blue"),
    },
)
def test_properties_files(broker, value, expected):
    base, users, groups = value.split()
    options = {"baseDir": broker.conf / base, f"{JAAS}.properties.user": users, f"{JAAS}.properties.group": groups}
    serve_realm(broker, module("PropertiesLoginModule", "required", options))
    assert (identity(broker), identity(broker, "bob")) == expected


@scenario("PropertiesLoginModule", outcomes={"encrypted": "ann red", "user": REFUSED})
def test_encrypted_password(broker, monkeypatch, value, expected):
    monkeypatch.setenv("ACTIVEMQ_ENCRYPTION_PASSWORD", "master")
    broker.properties["users"] = value
    options = {"decrypt": "true", f"{JAAS}.properties.user": "${users}"}
    serve_realm(broker, module("PropertiesLoginModule", "required", options))
    assert identity(broker, password="pässword 1") == expected


@scenario(
    "GuestLoginModule",
    outcomes={
        "first false": ["gus blue", "gus blue", "gus blue", "gus blue", "gus blue"],
        "last false": ["ann red", "gus blue", "gus blue", "gus blue", "gus blue"],
        "first true": ["ann red", REFUSED, REFUSED, "gus blue", "gus blue"],
    },
)
def test_guests(broker, value, expected):
    position, invalidates = value.split()
    options = {"credentialsInvalidate": invalidates, f"{JAAS}.guest.user": "gus", f"{JAAS}.guest.group": "blue"}
    guest = module("GuestLoginModule", "sufficient", options)
    serve_realm(broker, guest + PROPERTIES if position == "first" else PROPERTIES + guest)
    logins = [("ann", "secret"), ("ann", "wrong"), ("stranger", "secret"), ("ann", None), (None, None)]
    assert [identity(broker, *login) for login in logins] == expected


@pytest.fixture(scope="module")
def pki(tmp_path_factory):
    folder = tmp_path_factory.mktemp("pki")
    doors.certificates(folder)
    for_java(folder)
    return folder


def certificate_module(users, groups):
    options = {f"{JAAS}.textfiledn.user": users, f"{JAAS}.textfiledn.group": groups}
    return module("TextFileCertificateLoginModule", "required", options)


def serve_tls(broker, pki, plugin):
    stores = f'keyStore="{pki}/broker.p12" keyStorePassword="secret" '
    stores += f'trustStore="{pki}/ca.p12" trustStorePassword="secret"'
    secure = '<transportConnector name="secure" uri="stomp+ssl://127.0.0.1:@secure@?needClientAuth=true"/>'
    serve_with(broker, plugin, f"<sslContext><sslContext {stores}/></sslContext>", CONNECTORS + secure)


def certified_identity(broker, pki):
    """The client also sends a valid password."""
    address = broker.address("secure")
    return identity_of(lambda: Client(through_tls(address, pki, "orders"), username="ann", passcode="secret"))


@scenario(
    "jaasCertificateAuthenticationPlugin",
    "TextFileCertificateLoginModule",
    "TextFileCertificateLoginModule org.apache.activemq.jaas.textfiledn.user",
    "TextFileCertificateLoginModule org.apache.activemq.jaas.textfiledn.group",
    outcomes={"ann.dn group": "ann red", "ann.dn other/group": "ann blue", "nobody.dn group": REFUSED},
)
def test_certificate_login(broker, pki, value, expected):
    write_realms(broker, {"subjects": certificate_module(*value.split())})
    serve_tls(broker, pki, '<jaasCertificateAuthenticationPlugin configuration="subjects"/>')
    assert (certified_identity(broker, pki), identity(broker)) == (expected, REFUSED)


@scenario(
    "jaasDualAuthenticationPlugin",
    outcomes={"red bob": ("ann red", "bob blue"), "blue nobody": ("ann blue", REFUSED)},
)
def test_dual_login(broker, pki, value, expected):
    subjects = {name: certificate_module(f"{name}.dn", "other/group") for name in ("bob", "nobody")}
    write_realms(broker, {"red": PROPERTIES, "blue": OTHER_GROUPS} | subjects)
    plain, secure = value.split()
    serve_tls(broker, pki, f'<jaasDualAuthenticationPlugin configuration="{plain}" sslConfiguration="{secure}"/>')
    assert (identity(broker), certified_identity(broker, pki)) == expected
