"""Users, rules, key stores and console logins from activemq.xml, tried with stomp.py and ActiveMQ's Java client."""

import hashlib
import itertools
import socket
import ssl
import subprocess
from contextlib import closing

import pytest

from cluster_handle import free_ports
from support.activemq.broker import ActiveMQ
from support.brokers import doors
from support.brokers.nodes import WAIT_SECONDS, Standalone, replicamq, until
from support.clients.jms import Jms, java_shell
from support.clients.logins import Tls, connect, log_in
from support.services.slapd import BASE, MANAGER, MANAGER_PASSWORD, Slapd, dn, group, person

JAAS = "org.apache.activemq.jaas"
WRONG = "the password is wrong"
PORTS = ("stomp", "openwire", "admin", "secure", "strict")

XML = """<beans xmlns="http://www.springframework.org/schema/beans" xmlns:xsi="http://www.w3.org/2001/XMLSchema-instance"
  xsi:schemaLocation="http://www.springframework.org/schema/beans http://www.springframework.org/schema/beans/spring-beans.xsd
  http://activemq.apache.org/schema/core http://activemq.apache.org/schema/core/activemq-core.xsd">
  BEANS
  <broker xmlns="http://activemq.apache.org/schema/core" brokerName="b{stomp}" persistent="false" useJmx="false"
          populateJMSXUserID="true" useAuthenticatedPrincipalForJMSXUserID="true">
    CONTENT
    <transportConnectors>
      <transportConnector uri="stomp://127.0.0.1:{stomp}"/>
      <transportConnector uri="tcp://127.0.0.1:{openwire}"/>
      CONNECTORS
    </transportConnectors>
  </broker>
</beans>"""

JETTY = """<beans>
  <bean class="org.eclipse.jetty.security.HashLoginService" p:config="${{activemq.conf}}/realm"/>
  <bean id="view" class="org.eclipse.jetty.util.security.Constraint" p:roles="viewers,admins" p:authenticate="true"/>
  <bean id="change" class="org.eclipse.jetty.util.security.Constraint" p:roles="admins" p:authenticate="true"/>
  <bean class="org.eclipse.jetty.security.ConstraintMapping" p:constraint-ref="view" p:pathSpec="/"/>
  <bean class="org.eclipse.jetty.security.ConstraintMapping" p:constraint-ref="change" p:pathSpec="*.action"/>
  <bean class="org.apache.activemq.web.WebConsolePort" p:host="127.0.0.1" p:port="{admin}"/>
</beans>"""

# The first password is `password`.
REALM = f"""otto: OBF:1v2j1uum1xtv1zej1zer1xtn1uvk1v1v, admins
mona: MD5:{hashlib.md5(b"digest").hexdigest()}, viewers
shop: console, admins
nobody: plain, others
"""

# `pässword 1`, as Jasypt encrypts it with the password `master`.
ENCRYPTED = "ENC(/iWzlhgnePZ+4vD1vvy65SYNuDA3UAG6)"

SIMPLE = """<simpleAuthenticationPlugin anonymousAccessAllowed="true"
    anonymousUser="visitor" anonymousGroup="guests"><users>
  <authenticationUser username="shop" password="secret" groups="orders, staff"/>
  <authenticationUser username="boss" password="&lt;&quot;x" groups="admins"/>
</users></simpleAuthenticationPlugin>"""
REALM_PLUGIN = '<jaasAuthenticationPlugin configuration="clients"/>'


def xml(content, connectors="", beans=""):
    return XML.replace("CONTENT", content).replace("CONNECTORS", connectors).replace("BEANS", beans)


def plugins(authentication, entries="", extra=""):
    """Opens the queues `open.>` to all, and the queue `only.GROUP` to each group."""
    grants = [("queue", "open.>", "*"), ("topic", "ActiveMQ.Advisory.>", "*")]
    grants += [("queue", f"only.{name}", name) for name in ("orders", "admins", "guests")]
    entries += "".join(
        f'<authorizationEntry {kind}="{name}" read="{who}" write="{who}" admin="{who}"/>' for kind, name, who in grants
    )
    rules = f"<authorizationMap><authorizationEntries>{entries}</authorizationEntries>{extra}</authorizationMap>"
    return f"<plugins>{authentication}<authorizationPlugin><map>{rules}</map></authorizationPlugin></plugins>"


class FromXml(Standalone):
    """`files` are written beside activemq.xml, which imports a console with the users of `REALM`."""

    def __init__(self, folder, template, files=None):
        super().__init__(folder)
        self.ports = dict(zip(PORTS, free_ports(len(PORTS)), strict=True))
        self.configuration = folder / "activemq.xml"
        template = template.replace("</beans>", '<import resource="jetty.xml"/></beans>')
        self.configuration.write_text(template.format(**self.ports))
        for name, text in {"jetty.xml": JETTY.format(**self.ports), "realm": REALM, **(files or {})}.items():
            (folder / name).write_text(text)

    def address(self, key):
        return "127.0.0.1", self.ports[key]

    def role(self, user, password):
        """The role on the admin port, or the status of the refusal."""
        response = self.get("/api/v1/user", login=(user, password))
        return response.json()["role"] if response.status == 200 else response.status


class Port:
    """One STOMP port, for the functions of `logins`."""

    def __init__(self, port):
        self.port = port

    def address(self, _):
        return "127.0.0.1", self.port


def is_allowed(node, login, destination, action="send"):
    try:
        with connect(node, *login) as client:
            client.send(destination, "x") if action == "send" else client.subscribe(destination)
    except AssertionError:
        return False
    return True


def is_member(node, name, *login):
    return is_allowed(node, login, f"/queue/only.{name}")


def keytool(folder, *arguments):
    command = ["keytool", "-J-XX:TieredStopAtLevel=1", "-J-XX:+UseSerialGC", "-noprompt", "-storepass", "changeit"]
    subprocess.run([*command, *arguments], cwd=folder, check=True, capture_output=True)


@pytest.fixture(scope="module")
def stores(tmp_path_factory):
    """keytool's self-signed certificates for a broker and a client, and a trust store with the client's and a CA's."""
    folder = tmp_path_factory.mktemp("stores")
    doors.certificates(folder)
    new_key = ("-genkeypair", "-alias", "key", "-keyalg")
    keytool(folder, *new_key, "RSA", "-dname", "CN=localhost", "-keystore", "broker.p12")
    as_jks = ("-storetype", "jks", "-keystore")
    keytool(folder, *new_key, "EC", "-dname", "CN=java, O=Shop", "-keypass", "changeit", *as_jks, "client.ks")
    keytool(folder, "-exportcert", "-alias", "key", "-file", "client.der", *as_jks, "client.ks")
    for name in ("client.der", "ca.pem"):
        keytool(folder, "-importcert", "-alias", name, "-file", name, *as_jks, "broker.ts")
    return folder


def ssl_context(key_store, trust_store, more=""):
    return f"""<sslContext><sslContext keyStore="file:{key_store}" keyStorePassword="changeit"
      trustStore="file:{trust_store}" trustStorePassword="changeit" {more}/></sslContext>"""


def test_inline_users_and_console_users_stay_apart(tmp_path):
    with FromXml(tmp_path, xml(plugins(SIMPLE))) as node:
        assert [log_in(node, "boss", '<"x'), log_in(node)] == ["boss", "visitor"]
        assert is_member(node, "orders", "shop", "secret") and not is_member(node, "admins", "shop", "secret")
        assert is_member(node, "guests") and not is_member(node, "orders")
        assert WRONG in log_in(node, "otto", "password") and WRONG in log_in(node, "shop", "console")

        assert [node.role("otto", "password"), node.role("mona", "digest")] == ["admin", "monitor"]
        for login in (("otto", "wrong"), ("admin", "admin"), ("shop", "secret")):
            assert node.role(*login) == 401, login
        assert node.role("nobody", "plain") == 403
        # Both files have a group named admins.
        assert node.get("/api/v1/queues", login=("boss", '<"x')).status == 403
        for queue, status in (("open.a", 200), ("only.admins", 403)):
            sent = node.request("POST", f"/api/message/{queue}?type=queue", "x", login=("otto", "password"))
            assert sent.status == status, sent.text

        node.configuration.write_text(node.configuration.read_text().replace('"secret"', '"changed"'))
        node.reload()
        assert log_in(node, "shop", "changed") == "shop" and WRONG in log_in(node, "shop", "secret")
        assert "secret" not in node.log()


def test_console_users_leave_the_client_ports_open(tmp_path):
    with FromXml(tmp_path, xml("")) as node:
        with connect(node) as client:
            client.send("/queue/a", "x")
        assert node.role("admin", "admin") == 401
        assert "a login is required" in node.command("status").stderr
        (tmp_path / "password").write_text("password")
        done = node.command("status", "--user", "otto", "--password-file", tmp_path / "password")
        assert done.returncode == 0, done.stderr


def test_a_jaas_realm_with_encrypted_passwords_and_guests(tmp_path, monkeypatch):
    monkeypatch.setenv("ACTIVEMQ_ENCRYPTION_PASSWORD", "master")
    login = f"""clients {{
      {JAAS}.GuestLoginModule sufficient credentialsInvalidate=true;
      {JAAS}.PropertiesLoginModule requisite decrypt=true {JAAS}.properties.user="u" {JAAS}.properties.group="g";
    }};"""
    files = {"login.config": login, "u": f"shop={ENCRYPTED}", "g": "orders=shop"}
    with FromXml(tmp_path, xml(plugins(REALM_PLUGIN)), files) as node:
        assert is_member(node, "orders", "shop", "pässword 1")
        assert WRONG in log_in(node, "shop", ENCRYPTED)
        assert log_in(node) == "guest"


def test_the_guest_fallback_spares_the_admin_port_and_counts_failures(tmp_path):
    login = f"clients {{ {JAAS}.PropertiesLoginModule sufficient; {JAAS}.GuestLoginModule sufficient; }};"
    files = {"login.config": login, "user": "ann=secret", "group": ""}
    with FromXml(tmp_path, xml(plugins(REALM_PLUGIN)), files) as node:
        assert log_in(node, "ann", "wrong") == "guest"
        assert node.role("ann", "wrong") == 401
        assert any("too many failed logins" in log_in(node, "ann", f"wrong{number}") for number in range(100))


def test_the_dual_plugin_logs_in_by_certificate_from_java_stores(tmp_path, stores, monkeypatch):
    login = f"""activemq-domain {{ {JAAS}.PropertiesLoginModule required; }};
    activemq-ssl-domain {{
      {JAAS}.TextFileCertificateLoginModule required {JAAS}.textfiledn.user=dn {JAAS}.textfiledn.group=dn-groups;
    }};"""
    files = {"login.config": login, "user": "java=secret", "group": "admins=java"}
    files |= {"dn": "java=CN=java, O=Shop", "dn-groups": "orders=java"}
    content = plugins("<jaasDualAuthenticationPlugin/>") + ssl_context(stores / "broker.p12", stores / "broker.ts")
    connectors = '<transportConnector uri="ssl://127.0.0.1:{secure}?wantClientAuth=true"/>'
    java = {"keyStore": stores / "client.ks", "trustStore": stores / "broker.p12"}
    options = (f"-Djavax.net.ssl.{name}={path} -Djavax.net.ssl.{name}Password=changeit" for name, path in java.items())
    monkeypatch.setenv("JDK_JAVA_OPTIONS", " ".join(options))
    with FromXml(tmp_path, xml(content, connectors), files) as node, java_shell() as shell:
        client = Jms(shell, f"ssl://localhost:{node.ports['secure']}")
        client("send", "/queue/only.orders", "x")
        with pytest.raises(AssertionError, match="User java is not authorized"):
            client("send", "/queue/only.admins", "x")
        assert is_member(node, "admins", "java", "secret")
        assert WRONG in log_in(Port(node.ports["secure"]), "java", "secret", Tls(stores, "orders", verify=False))


def test_only_the_connector_with_need_client_auth_requires_a_certificate(tmp_path, stores):
    content = plugins(SIMPLE) + ssl_context(stores / "client.ks", stores / "broker.ts")
    connectors = """<transportConnector uri="stomp+ssl://127.0.0.1:{secure}"/>
      <transportConnector uri="stomp+nio+ssl://127.0.0.1:{strict}?transport.needClientAuth=true"/>"""
    with FromXml(tmp_path, xml(content, connectors)) as node:
        secure, strict = Port(node.ports["secure"]), Port(node.ports["strict"])
        assert log_in(secure, "shop", "secret", Tls(stores, verify=False)) == "shop"
        assert log_in(strict, "shop", "secret", Tls(stores, "orders", verify=False)) == "shop"
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        stream = context.wrap_socket(socket.create_connection(strict.address(None), WAIT_SECONDS))
        with stream, pytest.raises(ssl.SSLError, match="CERTIFICATE_REQUIRED"):
            stream.recv(1)


@pytest.mark.long
def test_a_bridge_uses_the_stores_of_the_ssl_context(tmp_path, stores):
    connectors = '<transportConnector uri="ssl://127.0.0.1:{secure}?needClientAuth=true"/>'
    hub = FromXml(tmp_path / "hub", xml(ssl_context(stores / "broker.p12", stores / "broker.ts"), connectors))
    network = f"""<networkConnectors>
      <networkConnector uri="static:(ssl://localhost:{hub.ports["secure"]})"/></networkConnectors>"""
    spoke = FromXml(tmp_path / "spoke", xml(network + ssl_context(stores / "client.ks", stores / "broker.p12")))
    with hub, spoke, connect(hub) as consumer, connect(spoke) as producer:
        consumer.subscribe("/queue/a")
        producer.send("/queue/a", "over the bridge")
        assert consumer.take(1)[0].body == b"over the bridge"
        with FromXml(tmp_path / "wary", xml(network + ssl_context(stores / "client.ks", stores / "client.ks"))) as wary:
            until("another trust store rejects the hub", lambda: "invalid peer certificate" in wary.log())


def test_a_wrong_store_password_is_named_without_its_value(tmp_path, stores):
    context = ssl_context(stores / "client.ks", stores / "broker.ts", 'keyStoreKeyPassword="hunter2"')
    node = FromXml(tmp_path, xml(context, '<transportConnector uri="ssl://127.0.0.1:{secure}"/>'))
    done = replicamq("serve", "--check-config", "--config", node.configuration)
    assert done.returncode != 0 and "activemq.xml:7" in done.stderr and "password of the private key" in done.stderr
    assert "hunter2" not in done.stderr and "changeit" not in done.stderr


def test_ldap_searches_one_level_unless_the_module_says_otherwise(tmp_path):
    (tmp_path / "slapd").mkdir()
    with closing(Slapd(tmp_path / "slapd")) as slapd:
        names = ("people", "groups", "old,ou=people")
        units = (f"dn: ou={name},{BASE}\nobjectClass: organizationalUnit\n" for name in names)
        nested = (person(name, "secret").replace("ou=people", "ou=old,ou=people") for name in ("bob", "carol"))
        people = (person("alice", "secret"), *nested, group("orders", dn("alice")))
        slapd.change(f"dn: {BASE}\nobjectClass: domain\ndc: example\n", *units, *people)
        login = f"""clients {{ {JAAS}.LDAPLoginModule required connectionURL="{slapd.url}/{BASE}" authentication=simple
          connectionUsername="{MANAGER}" connectionPassword="{MANAGER_PASSWORD}"
          userBase="ou=people" userSearchMatching="(uid={{0}})"
          roleBase="ou=groups" roleName=cn roleSearchMatching="(member={{0}})"; }};"""
        with FromXml(tmp_path, xml(plugins(REALM_PLUGIN)), {"login.config": login}) as node:
            assert is_member(node, "orders", "alice", "secret")
            assert WRONG in log_in(node, "bob", "secret")
            (tmp_path / "login.config").write_text(login.replace("roleName", "userSearchSubtree=true roleName"))
            node.reload()
            assert log_in(node, "carol", "secret") == "carol"


def test_a_dn_in_the_users_role_attribute_gives_no_group(tmp_path):
    (tmp_path / "slapd").mkdir()
    with closing(Slapd(tmp_path / "slapd")) as slapd:
        alice = person("alice", "secret") + "description: cn=admins,ou=chessclub,dc=x\ndescription: orders\n"
        unit = f"dn: ou=people,{BASE}\nobjectClass: organizationalUnit\n"
        slapd.change(f"dn: {BASE}\nobjectClass: domain\ndc: example\n", unit, alice)
        login = f"""clients {{ {JAAS}.LDAPLoginModule required connectionURL="{slapd.url}/{BASE}"
          connectionUsername="{MANAGER}" connectionPassword="{MANAGER_PASSWORD}"
          userBase="ou=people" userSearchMatching="(uid={{0}})" userRoleName=description; }};"""
        with FromXml(tmp_path, xml(plugins(REALM_PLUGIN)), {"login.config": login}) as node:
            assert is_member(node, "orders", "alice", "secret")
            assert not is_member(node, "admins", "alice", "secret")


@pytest.mark.parametrize("broker", ["replicamq", pytest.param("activemq", marks=pytest.mark.long)])
def test_blanks_and_encodings_grant_nothing_that_activemq_denies(tmp_path, broker):
    users = ("first", "alice", "bob", "carol", "dave", "erin", "jörg", "zoë")
    files = {
        "login.config": f"clients {{ {JAAS}.PropertiesLoginModule required "
        f'{JAAS}.properties.user="u" {JAAS}.properties.group="g"; }};',
        "u": "\ufefffirst=x\nalice=x\nbob=x\ncarol=x\ndave\\ =x\nerin=x\njörg=x\nzo\\u00eb=x\n",
        "g": "# Groups\nadmins = alice, bob,first,dave,jörg,zo\\u00eb,carol \norders=erin\n",
    }
    template = xml(plugins(REALM_PLUGIN, '<authorizationEntry queue="only.admins" write="x,&#160;orders"/>'))
    if broker == "activemq":
        node = ActiveMQ(tmp_path, template, "128m", "stomp", "openwire")
        for name, text in files.items():
            (tmp_path / "conf" / name).write_text(text)
    else:
        node = FromXml(tmp_path, template, files)
    node.start()
    try:
        assert [user for user in users if is_member(Port(node.ports["stomp"]), "admins", user, "x")] == ["alice", "zoë"]
    finally:
        node.stop()
    if broker == "replicamq":
        assert 'line 2 has a blank beside "bob"' in node.log() and "line 1 may not match" in node.log()


def test_a_subject_counts_only_in_javas_spelling(tmp_path, stores):
    module = f"{JAAS}.TextFileCertificateLoginModule required {JAAS}.textfiledn.user=dn {JAAS}.textfiledn.group=g"
    files = {"login.config": f"activemq-domain {{ {module}; }};", "g": "", "dn": "orders=CN=orders,O=Shop"}
    content = plugins("<jaasCertificateAuthenticationPlugin/>") + ssl_context(
        stores / "client.ks", stores / "broker.ts"
    )
    connectors = '<transportConnector uri="stomp+ssl://127.0.0.1:{secure}?needClientAuth=true"/>'
    with FromXml(tmp_path, xml(content, connectors), files) as node:
        secure, tls = Port(node.ports["secure"]), Tls(stores, "orders", verify=False)
        assert "no CONNECTED" in log_in(secure, tls=tls)
        assert 'not written exactly as "CN=orders, O=Shop"' in node.log()
        (tmp_path / "dn").write_text("orders=CN=orders, O=Shop")
        node.reload()
        assert log_in(secure, tls=tls) == "orders"


def test_a_connector_offers_only_its_listed_tls_versions(tmp_path, stores):
    def is_offered(port, version):
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        context.minimum_version = context.maximum_version = version
        try:
            context.wrap_socket(socket.create_connection(node.address(port), WAIT_SECONDS)).close()
        except ssl.SSLError:
            return False
        return True

    connectors = """<transportConnector uri="ssl://127.0.0.1:{strict}?transport.enabledProtocols=TLSv1.3,TLSv1.1"/>
      <transportConnector uri="wss://127.0.0.1:{secure}?enabledProtocols=TLSv1.2"/>"""
    with FromXml(tmp_path, xml(ssl_context(stores / "client.ks", stores / "broker.ts"), connectors)) as node:
        versions = (ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3)
        assert [is_offered("strict", version) for version in versions] == [False, True]
        assert [is_offered("secure", version) for version in versions] == [True, False]


def test_the_report_warns_of_a_jolokia_policy(tmp_path):
    node = FromXml(tmp_path, xml(""))
    assert "jolokia-access.xml" not in replicamq("config", "convert", node.configuration).stderr
    (tmp_path / "jolokia-access.xml").write_text("<restrict><commands><command>read</command></commands></restrict>")
    assert "jolokia-access.xml is not applied" in replicamq("config", "convert", node.configuration).stderr


@pytest.mark.long
def test_activemq_allows_the_same_operations_with_the_same_file(tmp_path):
    entries = """<authorizationEntry queue="a.>" read="staff" write="admins" admin="*"/>
      <authorizationEntry queue="a.b,c" write="orders" admin="orders"/>
      <authorizationEntry topic="t.*" read="guests,staff" write="staff" admin="*"/>
      <authorizationEntry tempQueue="true" write="*"/>"""
    default = '<defaultEntry><authorizationEntry read="admins" admin="admins"/></defaultEntry>'
    earlier = """<simpleAuthenticationPlugin><users>
      <authenticationUser username="old" password="old" groups="admins"/></users></simpleAuthenticationPlugin>"""
    template = xml(plugins(earlier + SIMPLE, entries, default))
    logins = [("shop", "secret"), ("boss", '<"x'), (None, None), ("old", "old"), ("shop", "wrong")]
    destinations = ["/queue/a", "/queue/a.b", "/queue/a.b.c", "/queue/c", "/queue/d", "/topic/t.u", "/topic/t.u.v"]

    def allowed(port):
        cases = itertools.product(logins, destinations, ("send", "subscribe"))
        return [case for case in cases if is_allowed(Port(port), *case)]

    reference = ActiveMQ(tmp_path / "activemq", template, "128m", "stomp", "openwire")
    reference.start()
    try:
        expected = allowed(reference.ports["stomp"])
    finally:
        reference.stop()
    assert (logins[0], "/queue/c", "send") in expected
    with FromXml(tmp_path / "own", template) as node:
        assert allowed(node.ports["stomp"]) == expected
