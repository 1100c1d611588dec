"""The image in place of ActiveMQ's: its ports, its login variables and the manual's Testcontainers example."""

import os
import random
import re
import subprocess
import sys
from contextlib import closing, contextmanager

import pytest

import requests
from cluster_handle import binary
from support import ROOT
from support.brokers.nodes import WAIT_SECONDS, until
from support.clients import mqtt, stomp
from support.clients.amqp import Amqp
from support.clients.logins import java_logins
from support.services.authority import Authority
from support.services.containers import docker, require_docker

# These tests build a container image.
pytestmark = pytest.mark.timeout(3600)

IMAGE = f"replicamq:test-{os.getpid()}"
PORTS = {"openwire": 61616, "stomp": 61613, "amqp": 5672, "mqtt": 1883, "ws": 61614, "admin": 8161}
DEFAULTS = {"ACTIVEMQ_DEFAULTS": "true"}
CHARACTERS = [*map(chr, range(1, 128)), *"äß€😀", "\\u0041", "${HOME}", "$(id)"]


@pytest.fixture(scope="module", autouse=True)
def image():
    require_docker()
    subprocess.run([ROOT / "deploy/docker/base-image"], check=True)
    subprocess.run([ROOT / "deploy/docker/prebuilt-image", binary(), IMAGE], check=True)
    yield
    docker("image", "rm", "--no-prune", IMAGE, check=False)


class Container:
    def __init__(self, name):
        self.name = name

    def address(self, kind):
        return "127.0.0.1", int(docker("port", self.name, PORTS[kind]).rsplit(":", 1)[1])

    def log(self):
        return subprocess.check_output(["docker", "logs", self.name], stderr=subprocess.STDOUT, text=True)

    def wait(self):
        # The entry point may not have saved its context yet.
        until(
            "the broker has started",
            lambda: subprocess.run(["docker", "exec", self.name, "replicamq", "check", "master"]).returncode == 0,
        )

    def listening(self):
        sockets = docker("exec", self.name, "sh", "-c", "cat /proc/net/tcp*")
        return {int(port, 16) for port in re.findall(r":(\w+) 0+:0+ 0A", sockets)}

    def get(self, user, password, path="/api/v1/queues"):
        with requests.Session() as session:
            session.trust_env = False
            url = "http://{}:{}{}".format(*self.address("admin"), path)
            return session.get(url, auth=(user.encode(), password.encode()), timeout=WAIT_SECONDS)

    def admits(self, *login):
        """MQTT is used because it can carry any password."""
        with mqtt.Client("probe") as client:
            return (client.login(*login) if login else client).try_connect(self.address("mqtt")) == 0


def flags(variables):
    return ["--read-only", "--cap-drop=ALL", *(f"--env={name}={value}" for name, value in variables.items())]


@contextmanager
def running(variables, *arguments, options=()):
    ports = [f"--publish=127.0.0.1::{port}" for port in PORTS.values()]
    container = Container(docker("run", "--detach", *ports, *flags(variables), *options, IMAGE, *arguments).strip())
    try:
        container.wait()
        yield container
    finally:
        print(container.log())
        docker("rm", "--force", "--volumes", container.name)


def logins(client, web, password):
    users = {"ACTIVEMQ_CONNECTION_USER": client, "ACTIVEMQ_WEB_USER": web}
    return users | {"ACTIVEMQ_CONNECTION_PASSWORD": password, "ACTIVEMQ_WEB_PASSWORD": password}


@pytest.mark.long
def test_by_default_there_is_no_further_port_and_no_known_password():
    with running({}) as broker:
        assert broker.listening() == {61616, 61613, 8161}
        assert broker.get("admin", "admin").status_code == 401
        for path in ("/etc/ssl/certs/ca-certificates.crt", "/usr/share/doc/replicamq/THIRD-PARTY-LICENSES"):
            assert docker("exec", broker.name, "head", "-1", path)


@pytest.mark.long
def test_by_default_clients_need_the_generated_password_also_after_a_restart():
    with running({"REPLICAMQ_MQTT": "tcp://0.0.0.0:1883"}) as broker:
        docker("restart", broker.name)
        broker.wait()
        [password] = re.findall(r"messaging password for the user app: (\w+)", broker.log())
        assert broker.admits("app", password)
        assert not broker.admits() and not broker.admits("app", "wrong")


def test_activemqs_command_opens_its_ports():
    with running({}, "activemq", "console") as broker:
        until("it announces its start", lambda: re.search("Apache ActiveMQ.*started", broker.log()))
        assert broker.listening() == set(PORTS.values())
        with closing(stomp.Client(broker.address("stomp"))) as subscriber:
            subscriber.subscribe("/topic/news")
            with Amqp("amqp://{}:{}".format(*broker.address("amqp"))) as client:
                client.send("topic://news", "amqp")
            for kind, transport in (("mqtt", "tcp"), ("ws", "websockets")):
                with mqtt.Client(kind, transport=transport).connect(broker.address(kind)) as client:
                    client.publish("news", kind)
            assert [frame.body for frame in subscriber.take(3)] == [b"amqp", b"mqtt", b"ws"]
        bean = "org.apache.activemq:type=Broker,brokerName=localhost"
        assert broker.get("admin", "admin", f"/api/jolokia/read/{bean}/BrokerName").json()["value"] == "localhost"
        docker("exec", broker.name, "replicamq", "status", "--user", "admin", "--password", "admin")
        docker("stop", broker.name)
        assert docker("wait", broker.name).strip() == "0"


@pytest.mark.parametrize(
    "password",
    [
        pytest.param(f" {''.join(random.Random(1).sample(CHARACTERS, len(CHARACTERS)))}\\\n", id="every-character"),
        *(pytest.param(text, marks=pytest.mark.long) for text in ("ENC(abcd)", "OBF:1v2j", "-n", " ")),
    ],
)
def test_each_login_works_only_where_it_belongs(password):
    client, web = "shöp =1", "#öps, 2"
    with running(DEFAULTS | logins(client, web, password)) as broker:
        assert broker.admits(client, password)
        assert not any(broker.admits(*login) for login in [(), (client, password[:-1]), (web, password)])
        tried = [(web, password), (web, password[:-1]), ("admin", "admin"), (client, password)]
        assert [broker.get(*login).status_code for login in tried] == [200, 401, 401, 403]


@pytest.mark.long
def test_the_logins_work_alone_beside_a_token_and_after_a_restart():
    with running(logins("admin", "admin", "s3cr/t&") | {"REPLICAMQ_SECURITY_TOKEN": "t" * 32}) as broker:
        docker("restart", broker.name)
        broker.wait()
        docker("exec", broker.name, "replicamq", "reload")
        assert broker.listening() == {61616, 61613, 8161}
        assert java_logins(broker, "admin:s3cr/t&", "admin:admin") == ["ok", "JMSSecurityException"]
        assert broker.get("admin", "s3cr/t&").ok
        assert "s3cr" not in broker.log()


@pytest.mark.long
def test_the_announcement_of_the_start_leaves_no_zombie():
    with running(DEFAULTS) as broker:
        until("the start is announced", lambda: "has started" in broker.log())
        states = ("exec", broker.name, "sh", "-c", "cat /proc/[0-9]*/stat || true")
        until("its process is gone", lambda: not re.search(r"^\d+ \(.*\) . 1 ", docker(*states), re.MULTILINE))


@pytest.mark.long
def test_docker_exec_reaches_an_admin_port_with_tls(tmp_path):
    Authority(tmp_path / "tls").issue("node")
    keys = {"tls_certificate": "/tls/node.pem", "tls_key": "/tls/node.key", "admin_tls_ca": "/tls/ca.pem"}
    keys |= {"admin": "https://0.0.0.0:8161", "hostname": "127.0.0.1"}
    (tmp_path / "tls/node.toml").write_text("".join(f'{key} = "{value}"\n' for key, value in keys.items()))
    (tmp_path / "tls/node.key").chmod(0o644)
    with running({}, "serve", "--config", "/tls/node.toml", options=[f"--volume={tmp_path}/tls:/tls:ro"]) as broker:
        assert "master" in docker("exec", broker.name, "replicamq", "status")


@pytest.mark.long
def test_a_configuration_file_keeps_its_ports_and_users(tmp_path):
    tmp_path.chmod(0o755)
    (tmp_path / "users").write_text("own=kept\n")
    (tmp_path / "groups").write_text("staff=own\n")
    (tmp_path / "node.toml").write_text(
        'mqtt = "tcp://0.0.0.0:1883"\nadmin_groups = "staff"\n'
        'users_properties = "/conf/users"\ngroups_properties = "/conf/groups"\n'
    )
    variables = DEFAULTS | logins("shop", "ops", "secret")
    with running(variables, "serve", "--config=/conf/node.toml", options=[f"--volume={tmp_path}:/conf:ro"]) as broker:
        assert broker.listening() == {61616, 61613, 8161, 1883}
        assert broker.admits("own", "kept") and broker.get("own", "kept").ok
        assert not broker.admits("shop", "secret") and not broker.get("ops", "secret").ok
        assert broker.log().count("ignored, because the configuration has") == 2


@pytest.mark.long
def test_the_logins_apply_to_an_activemq_xml(tmp_path):
    (tmp_path / "activemq.xml").write_text(
        '<beans xmlns="http://www.springframework.org/schema/beans">'
        '<broker xmlns="http://activemq.apache.org/schema/core" dataDirectory="${activemq.data}"><transportConnectors>'
        '<transportConnector name="mqtt" uri="mqtt://0.0.0.0:1883"/></transportConnectors></broker></beans>'
    )
    variables = DEFAULTS | logins("shop", "ops", "sécret") | {"REPLICAMQ_CONFIG": "/conf/activemq.xml"}
    with running(variables, options=[f"--volume={tmp_path}/activemq.xml:/conf/activemq.xml:ro"]) as broker:
        assert broker.listening() == {1883, 8161}
        assert broker.admits("shop", "sécret") and not broker.admits()
        assert broker.get("ops", "sécret").ok


@pytest.mark.long
@pytest.mark.parametrize(
    ("name", "error"), [("ACTIVEMQ_DEFAULTS", "true or false"), ("ACTIVEMQ_CONNECTION_USER", "no password")]
)
def test_invalid_variables_are_refused(name, error):
    command = ["docker", "run", "--rm", *flags({name: "x"}), IMAGE, "serve", "--check-config"]
    done = subprocess.run(command, capture_output=True, text=True)
    assert done.returncode == 2 and error in done.stderr


@pytest.mark.long
def test_the_testcontainers_example_passes(tmp_path):
    [example] = re.findall(r"```python\n(.*?)```", (ROOT / "docs/containers.md").read_text(), re.DOTALL)
    (tmp_path / "test_orders.py").write_text(example.replace("replicamq:local", IMAGE))
    # Ryuk, which removes leftover containers, is an image from a registry.
    settings = {"RYUK_DISABLED": "true", "CONNECTION_MODE": "docker_host", "HOST_OVERRIDE": "127.0.0.1"}
    environment = os.environ | {f"TESTCONTAINERS_{name}": value for name, value in settings.items()}
    environment.pop("PYTEST_ADDOPTS", None)
    subprocess.run([sys.executable, "-m", "pytest", "test_orders.py"], cwd=tmp_path, env=environment, check=True)
