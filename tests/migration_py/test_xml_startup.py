"""The verdict of `config convert` compared with `serve`, and forms of activemq.xml that must start."""

import socket
import subprocess
import tomllib
from contextlib import closing, contextmanager

import pytest

import requests
from cluster_handle import binary, clean_environment, wait_for_port
from support.brokers.nodes import WAIT_SECONDS, replicamq, until
from support.brokers.servers import accepts, make_certificates
from support.clients.stomp import Client
from support.namespace import ADDRESS, network_namespace
from support.services import slapd

STARTS, FAILS = "Nothing in this report stops the broker.", "The broker will not start"
STOMP = ("127.0.0.1", 61613)
PLAIN = "stomp://127.0.0.1:61613"
JETTY = """<bean class="org.eclipse.jetty.security.HashLoginService" p:config="missing.properties"/>
  <bean id="open" class="org.eclipse.jetty.util.security.Constraint" p:roles="admin" p:authenticate="false"/>
  <bean class="org.eclipse.jetty.security.ConstraintMapping" p:constraint-ref="open" p:pathSpec="/"/>
  <bean class="org.apache.activemq.web.WebConsolePort" p:host="127.0.0.1" p:port="8161"/>"""
JASYPT = """<bean id="e" class="org.jasypt.encryption.pbe.StandardPBEStringEncryptor" p:password="${master}"/>
  <bean class="org.jasypt.spring4.properties.EncryptablePropertyPlaceholderConfigurer">
  <constructor-arg ref="e"/></bean>"""
# `pässword 1`, as Jasypt encrypts it with the password `master`.
ENCRYPTED = "ENC(/iWzlhgnePZ+4vD1vvy65SYNuDA3UAG6)"


@pytest.fixture
def namespace():
    with network_namespace(f"address add {ADDRESS}/32 dev lo"):
        yield


@pytest.fixture
def write(tmp_path):
    def write(content="", beans="", name="b"):
        path = tmp_path / "activemq.xml"
        path.write_text(f'<beans>{beans}<broker brokerName="{name}">{content}</broker></beans>')
        return path

    return write


def connectors(*uris):
    listed = "".join(f'<transportConnector uri="{uri}"/>' for uri in uris)
    return f"<transportConnectors>{listed}</transportConnectors>"


def convert(*arguments, **variables):
    command = [binary(), "config", "convert", *arguments]
    environment = clean_environment() | variables
    done = subprocess.run(command, env=environment, capture_output=True, text=True, timeout=WAIT_SECONDS, check=True)
    return tomllib.loads(done.stdout), done.stderr


@contextmanager
def serving(path):
    with subprocess.Popen([binary(), "serve", "--config", path], env=clean_environment()) as process:
        try:
            wait_for_port(STOMP[1], process)
            yield process
        finally:
            process.kill()


@pytest.mark.parametrize(
    ("content", "beans", "cause"),
    [
        (connectors(PLAIN, "ssl://127.0.0.1:61617"), "", "tls_"),
        (connectors(PLAIN), JETTY, "missing.properties"),
        (connectors(PLAIN, "tcp://127.0.0.1:61613"), "", "the same port"),
        (connectors("tcp://192.0.2.2:61616"), "", "192.0.2.2"),
    ],
    ids=["key store", "realm", "port", "address"],
)
def test_the_verdict_names_the_error_of_serve(namespace, write, content, beans, cause):
    path = write(content, beans)
    _, report = convert(path)
    assert STARTS not in report and cause in report.partition(FAILS)[2]
    served = replicamq("serve", "--config", path)
    assert served.returncode != 0 and cause in served.stderr


def test_the_verdict_names_tables_that_are_not_created(write):
    adapter = '<jdbcPersistenceAdapter dataSource="#db" createTablesOnStartup="false"/>'
    source = '<bean id="db" class="a.DataSource" p:url="jdbc:postgresql://127.0.0.1/d"/>'
    path = write(f"<persistenceAdapter>{adapter}</persistenceAdapter>", source)
    assert "replicamq sql schema" in convert(path)[1].partition(FAILS)[2]
    assert STARTS in convert(path, REPLICAMQ_SQL_CREATE_TABLES="true")[1]


@pytest.mark.parametrize("uris", [(), ("vm://b",)])
def test_the_verdict_names_a_broker_without_client_ports(write, uris):
    assert "will open no client port" in convert(write(connectors(*uris)))[1]


def test_a_websocket_connector_gets_a_warning_about_origins(write):
    assert "web_origins" in convert(write(connectors("ws://127.0.0.1:61614")))[1]
    assert "web_origins" not in convert(write(connectors(PLAIN)))[1]


@pytest.mark.parametrize(
    "content", ["", '<transportConnectors><transportConnector name="openwire"/></transportConnectors>']
)
def test_amazons_form_opens_the_usual_ports_on_loopback(namespace, write, content):
    path = write(content)
    _, report = convert(path)
    assert STARTS in report and "--openwire tcp://0.0.0.0:61616" in report
    assert list(path.parent.iterdir()) == [path]
    with serving(path) as process, closing(Client(STOMP)) as client:
        client.send("/queue/a", "served")
        client.subscribe("/queue/a")
        assert client.bodies(1) == [b"served"]
        for port in (61616, 61613, 61614, 5672, 1883):
            wait_for_port(port, process)
            with pytest.raises(ConnectionRefusedError):
                socket.create_connection((ADDRESS, port))


@pytest.mark.parametrize(
    ("strategy", "expected"),
    [
        ('abortSlowAckConsumerStrategy maxTimeSinceLastAck="1000" maxSlowDuration="20000"', "21s"),
        ('abortSlowAckConsumerStrategy maxTimeSinceLastAck="5000"', "35s"),
        ('abortSlowAckConsumerStrategy maxSlowCount="2" checkPeriod="1000"', "32s"),
        ('abortSlowAckConsumerStrategy maxTimeSinceLastAck="-1"', "0ms"),
        ('abortSlowAckConsumerStrategy maxSlowDuration="-1"', "0ms"),
        ('abortSlowConsumerStrategy maxSlowDuration="-1"', "0ms"),
    ],
)
def test_a_slow_consumer_gets_both_times(write, strategy, expected):
    entry = f'<policyEntry queue="a"><slowConsumerStrategy><{strategy}/></slowConsumerStrategy></policyEntry>'
    policy = f"<destinationPolicy><policyMap><policyEntries>{entry}</policyEntries></policyMap></destinationPolicy>"
    keys, _ = convert(write(policy))
    assert [it["abort_slow_consumer_after"] for it in keys["policy"] if it.get("queue") == "a"] == [expected]


@pytest.mark.parametrize(
    "options",
    [
        'authentication=none connectionUsername=dummy connectionPassword=dummy userSearchMatching="(uid={0})"',
        'userSearchMatching="( & (description=on  duty) (! (sn=x) ) ( uid ={0}) )"',
    ],
    ids=["anonymous", "whitespace"],
)
def test_ldap_finds_the_user_and_checks_the_password(namespace, write, tmp_path, options):
    with closing(slapd.Slapd(tmp_path, access="by anonymous read")) as server:
        server.change(
            f"dn: {slapd.BASE}\nobjectClass: domain\ndc: example\n",
            f"dn: ou=people,{slapd.BASE}\nobjectClass: organizationalUnit\n",
            slapd.person("alice", "secret") + "description: on duty\n",
        )
        (tmp_path / "login.config").write_text(f"""activemq-domain {{ org.apache.activemq.jaas.LDAPLoginModule required
          connectionURL="{server.url}/{slapd.BASE}" userBase="ou=people" {options}; }};""")
        with serving(write(connectors(PLAIN) + "<plugins><jaasAuthenticationPlugin/></plugins>")):
            Client(STOMP, username="alice", passcode="secret").close()
            for password in ("wrong", ""):
                with pytest.raises(AssertionError, match="password"):
                    Client(STOMP, username="alice", passcode=password)


@pytest.mark.parametrize(("prefix", "suffix"), [("$db{", "}"), ("#{", "}"), ("[[", "]]"), ("§", "§")])
def test_each_placeholder_syntax_has_its_own_files(write, tmp_path, prefix, suffix):
    def custom(text):
        return text.replace("<", prefix).replace(">", suffix)

    (tmp_path / "custom").write_text("a=custom")
    (tmp_path / "standard").write_text("a=standard\nb=a")
    bean = '<bean class="org.springframework.beans.factory.config.PropertyPlaceholderConfigurer"'
    beans = f"""{bean} p:location="custom" p:placeholderPrefix="{prefix}" p:placeholderSuffix="{suffix}"
      p:valueSeparator="?:"/>{bean} p:location="standard"/>"""
    keys, report = convert(write(beans=beans, name=custom("<a> ${${b}} <b?:default> ${x:${b}!}")))
    assert keys["broker_name"] == "custom standard default a!" and STARTS in report
    keys, report = convert(write(beans=beans, name=custom("<b>")))
    assert "broker_name" not in keys and "--property b=VALUE" in report


@pytest.mark.parametrize(
    ("arguments", "variables"),
    [([f"-Dsecret={ENCRYPTED}"], {}), ([], {"secret": ENCRYPTED}), ([], {"ACTIVEMQ_OPTS": f"-Dsecret={ENCRYPTED}"})],
)
def test_an_encrypted_value_from_outside_the_files_is_decrypted_or_undefined(write, arguments, variables):
    users = '<users><authenticationUser username="a" password="${secret:default}"/></users>'
    path = write(f"<plugins><simpleAuthenticationPlugin>{users}</simpleAuthenticationPlugin></plugins>", JASYPT)
    keys, report = convert(path, *arguments, master="master", **variables)
    assert keys["user"][0]["password"] == "pässword 1" and "pässword" not in report
    keys, report = convert(path, *arguments, master="wrong", **variables)
    assert "password" not in keys["user"][0] and "secret cannot be decrypted" in report and STARTS not in report


def test_an_encrypted_value_in_a_file_is_decrypted_or_undefined(write, tmp_path):
    (tmp_path / "secrets").write_text(f"secret={ENCRYPTED}")
    path = write(beans=JASYPT.replace('Configurer"', 'Configurer" p:location="secrets"'), name="${secret}")
    assert convert(path, master="master")[0]["broker_name"] == "pässword 1"
    assert "--property secret=" in convert(path, master="wrong")[1]


def test_a_taken_default_port_is_left_out(namespace, write):
    with socket.create_server(("127.0.0.1", 1883)), serving(write()), closing(Client(STOMP)) as client:
        client.send("/queue/a", "served")
        until("the other ports are open", lambda: accepts(("127.0.0.1", 5672)))


def test_no_default_port_opens_beside_a_tls_connector(write, tmp_path):
    files = make_certificates(tmp_path)
    identity = "--tls-certificate", files / "broker.pem", "--tls-key", files / "broker.key"
    checked = replicamq(
        "serve", "--check-config", "--config", write(), "--openwire", "ssl://127.0.0.1:61617", *identity
    )
    assert [tomllib.loads(checked.stdout)[key] for key in ("stomp", "amqp", "mqtt")] == ["none"] * 3


def test_the_operations_that_jolokias_policy_denies_are_refused(namespace, write, tmp_path):
    bean = "org.apache.activemq:type=Broker,brokerName={},destinationType=Queue,destinationName={}"
    rule = f"<mbean><name>{bean.format('*', 'kept*')}</name><operation>purge</operation></mbean>"
    (tmp_path / "jolokia-access.xml").write_text(f"<restrict><deny>{rule}</deny></restrict>")
    with serving(write(beans=JETTY.splitlines()[-1])), closing(Client(STOMP)) as client:
        for queue, operation, status in [("kept", "purge()", 403), ("kept", "pause", 200), ("other", "purge()", 200)]:
            client.send(f"/queue/{queue}", "a")
            call = {"type": "exec", "mbean": bean.format("b", queue), "operation": operation}
            answer = requests.post("http://127.0.0.1:8161/api/jolokia", json=call, auth=("admin", "admin"), timeout=30)
            assert answer.json()["status"] == status
