"""Quotas on every protocol. Times are checked only as lower bounds, which a slow machine cannot break."""

import re
import socket
import struct
import time
from contextlib import ExitStack, closing, contextmanager
from types import SimpleNamespace

import pytest
from proton import ConnectionException, Message
from proton.reactor import AtMostOnce

from support.brokers.nodes import replicamq, until
from support.brokers.servers import Broker, ProtocolCluster
from support.clients import mqtt
from support.clients.amqp import Amqp, LinkError
from support.clients.defining import definitions
from support.clients.jms import Jms, java_shell
from support.clients.stomp import Bare, Client

EXCEEDED = 0x97
MQTT_LOGIN = b"\x10\x1e\0\x04MQTT\x04\xc2\0\0\0\x05other\0\x03ann\0\x06secret"


def stomp_login(name):
    return f"CONNECT\nlogin:{name}\npasscode:secret\n\n\0".encode()


def user(name, *groups):
    return f'[[user]]\nname = "{name}"\npassword = "secret"\ngroups = {list(groups)}\n'


def quota(**settings):
    return "[[quota]]\n" + "".join(f'{key} = "{value}"\n' for key, value in settings.items())


def numbers(count):
    return [str(number).encode() for number in range(count)]


@contextmanager
def at_least(seconds):
    start = time.monotonic()
    yield
    assert time.monotonic() - start >= seconds


class Site(ExitStack):
    """A broker with the users ann and bob in the group team, and eve. Clients log in as ann by default."""

    def __init__(self, folder):
        super().__init__()
        users = user("ann", "team") + user("bob", "team") + user("eve")
        self.broker = self.enter_context(Broker(folder, 'admin_groups = "team"\n' + users))
        self.base = self.broker.configuration.read_text()

    def configure(self, tables):
        self.broker.configuration.write_text(self.base + tables)
        self.broker.reload()

    def limit(self, **settings):
        self.configure(quota(user="ann", **settings))

    def stomp(self, name="ann", **options):
        return self.enter_context(closing(Client(self.broker.stomp, username=name, passcode="secret", **options)))

    def hangs_up(self, login):
        with Bare(self.broker.stomp) as client:
            client.send(login)
            return client.rest() == b""

    def watcher(self, destination):
        client = self.stomp("eve")
        client.subscribe(destination)
        return client

    def mqtt(self, *arguments, name="ann", **options):
        return self.enter_context(mqtt.Client(*arguments, **options)).login(name)

    def amqp(self):
        return Amqp(self.broker.amqp_url, user="ann", password="secret")

    def jms(self, shell):
        login = {"username": "ann", "passcode": "secret"}
        return Jms(shell, SimpleNamespace(addresses=[self.broker.openwire], client_login=login))

    def http(self, method, path, body=None):
        headers = {"Content-Type": "text/plain"} if body else {}
        return self.broker.request(method, path, body, headers, login=("ann", "secret"))

    def rest(self, method, body=None):
        return self.http(method, "/api/message?destination=queue://q" + ("" if body else "&readTimeout=0"), body).status

    def metric(self, name):
        return float(re.search(rf"(?m)^replicamq_{re.escape(name)} (\S+)", self.http("GET", "/metrics").text)[1])

    def refusals(self, resource):
        return self.metric(f'quota_refusals_total{{resource="{resource}"}}')

    def wait_for_connections(self, count):
        until(f"{count} connections", lambda: self.metric("connections") == count)


@pytest.fixture
def site(tmp_path):
    with Site(tmp_path) as running:
        yield running


@pytest.fixture(scope="module")
def shell():
    with java_shell() as running:
        yield running


def refused(resource, prefix=""):
    return pytest.raises(AssertionError, match=f"(?s){prefix}.*quota's {resource}_max".replace("'", r"\\?'"))


def test_every_protocol_refuses_a_connection(site, shell):
    site.limit(connections_max=0)
    with refused("connections"):
        site.stomp()
    with refused("connections", "ResourceAllocationException"):
        site.jms(shell)
    with pytest.raises(ConnectionException, match="amqp:resource-limit-exceeded"), site.amqp() as client:
        client.sync()
    assert site.mqtt().try_connect(site.broker.mqtt) == EXCEEDED
    assert site.mqtt("old", mqtt.V3_1_1).try_connect(site.broker.mqtt) == 0x88
    assert site.rest("POST", "x") == 429
    assert site.refusals("connections") == 6


def test_a_full_quota_invites_another_attempt(site):
    first = site.stomp()
    site.limit(connections_max=1)
    assert site.hangs_up(stomp_login("ann")) and site.hangs_up(MQTT_LOGIN)
    assert "quota's connections_max" in site.broker.log()
    assert site.rest("POST", "x") == 429
    first.close()
    site.wait_for_connections(0)
    assert site.rest("POST", "x") == 200


def test_a_client_takes_over_only_its_own_connection_at_the_limit(site):
    site.limit(connections_max=1)
    old = site.mqtt("own").connect(site.broker.mqtt)
    other = site.mqtt("other", name="eve").connect(site.broker.mqtt)
    site.mqtt("own").connect(site.broker.mqtt)
    old.closed()
    assert site.hangs_up(MQTT_LOGIN)
    assert other.subscribe("t") == 1


def test_defaults_are_for_each_user_and_groups_share(site):
    tables = quota(user="*", connections_max=1) + quota(user="ann") + quota(group="team", connections_max=3)
    site.configure(tables)
    for name in ("ann", "ann", "bob", "eve"):
        site.stomp(name)
    for name in ("ann", "eve"):
        assert site.hangs_up(stomp_login(name))
    site.base = site.base.replace(user("bob", "team"), user("bob"))
    site.configure(tables)
    until("bob's connection leaves the group", lambda: site.rest("POST", "x") == 200)


def test_every_protocol_refuses_a_consumer(site, shell):
    first = site.stomp()
    first.subscribe("/queue/a,/queue/b")
    site.limit(consumers_max=1)
    with refused("consumers"):
        site.stomp().subscribe("/queue/q")
    jms = site.jms(shell)
    with refused("consumers", "ResourceAllocationException"):
        jms("subscribe", "/queue/q")
    with site.amqp() as client, pytest.raises(LinkError, match="amqp:resource-limit-exceeded"):
        client.receiver("q")
    device = site.mqtt().connect(site.broker.mqtt)
    assert device.subscribe("t") == EXCEEDED
    assert site.rest("GET") == 429
    assert site.refusals("consumers") == 5
    first.with_receipt(first.connection.unsubscribe, "1")
    assert [device.subscribe(topic) for topic in "ttu"] == [1, 1, EXCEEDED]
    device.unsubscribe("t")
    jms("subscribe", "/queue/q")


def test_a_queue_with_the_name_of_an_advisory_topic_is_not_exempt(site):
    site.configure(quota(user="ann", consumers_max=1) + '[[policy]]\nqueue = ">"\nmatching_destinations_max = 1\n')
    site.stomp().subscribe("/queue/ActiveMQ.Advisory.Queue")
    site.stomp().subscribe("/topic/ActiveMQ.Advisory.Queue")
    with refused("consumers"):
        site.stomp().subscribe("/queue/ActiveMQ.Advisory.Queue")
    with pytest.raises(AssertionError, match="matching_destinations_max"):
        site.stomp("eve").send("/queue/ActiveMQ.Advisory.Topic", "x")


def test_a_resumed_mqtt_session_counts(site):
    site.limit(consumers_max=1)
    with site.mqtt("first", clean=False).connect(site.broker.mqtt) as first:
        assert first.subscribe("t") == 1
    site.wait_for_connections(0)
    assert site.mqtt("second", clean=False).connect(site.broker.mqtt).subscribe("t") == 1
    assert site.mqtt("second", clean=False).connect(site.broker.mqtt).subscribe("u") == EXCEEDED
    assert site.mqtt("first", clean=False).try_connect(site.broker.mqtt) == EXCEEDED


def test_created_destinations_count_across_a_restart(site, shell):
    site.limit(destinations_max=2)
    site.stomp().send("/queue/own", "x")
    site.stomp(headers={"client-id": "c"}).subscribe("/topic/own", **{"activemq.subscriptionName": "d"})
    site.broker.kill()
    site.broker.start()
    site.stomp("eve").send("/queue/foreign", "x")
    site.stomp().send("/queue/own,/queue/foreign", "x")
    with refused("destinations"):
        site.stomp().send("/queue/q", "x")
    jms = site.jms(shell)
    with refused("destinations", "ResourceAllocationException"):
        jms("subscribe-temporary", "queue")
    with site.amqp() as client, pytest.raises(LinkError, match="amqp:resource-limit-exceeded"):
        client.sender("q")
    assert site.mqtt().connect(site.broker.mqtt).publish("t", "x") == EXCEEDED
    old = site.mqtt("old", mqtt.V3_1_1).connect(site.broker.mqtt)
    old.paho.publish("t", "x", 1)
    old.closed()
    assert site.refusals("destinations") == 5
    assert site.http("DELETE", "/api/v1/queues/own").status == 200
    jms("subscribe-temporary", "queue")
    assert site.rest("POST", "x") == 429
    jms.close()
    until("the temporary queue is gone", lambda: site.rest("POST", "x") == 200)


@pytest.mark.long
def test_quotas_hold_after_a_failover(tmp_path):
    with ProtocolCluster(tmp_path, quota(user="*", destinations_max=1, messages_per_second=2)) as cluster:
        cluster.complete()
        with closing(Client(cluster.master_node().stomp)) as client:
            client.send("/queue/own", "x")
        with closing(Client(cluster.kill_master().stomp)) as client:
            with at_least(1):
                for body in numbers(5):
                    client.send("/queue/own", body)
            with refused("destinations"):
                client.send("/queue/q", "x")


def test_a_jms_transaction_is_slowed(site, shell):
    jms = site.jms(shell)
    site.limit(messages_per_second=50)
    with at_least(1):
        jms("send-numbers", "/queue/q", "0", "101")
    assert site.watcher("/queue/q").bodies(101) == numbers(101)


def test_presettled_amqp_sends_are_slowed(site):
    site.limit(messages_per_second=50)
    with at_least(1), site.amqp() as client:
        sender = client.sender("q", AtMostOnce())
        for number in range(101):
            sender.send(Message(body=str(number)))
        client.close(sender)
    assert site.watcher("/queue/q").bodies(101) == numbers(101)


@pytest.mark.long
def test_a_group_shares_its_rate_across_reconnects_and_rest(site):
    site.configure(quota(group="team", messages_per_second=4))
    with at_least(1.25):
        for _ in range(5):
            assert site.rest("POST", "x") == 200
            with closing(site.stomp("bob")) as client:
                client.send("/queue/q", "x")


@pytest.mark.parametrize("size", [1_000, 500_000, 3_000_000])
@pytest.mark.long
def test_a_message_may_exceed_the_bytes_of_a_second(site, size):
    site.limit(bytes_per_second=size // 2)
    client, bodies = site.stomp(), [b"a" * size, b"b" * size]
    with at_least(1):
        for body in bodies:
            client.send("/queue/q", body)
    assert site.watcher("/queue/q").bodies(2) == bodies


def test_a_throttled_connection_receives_and_a_reload_releases_it(site):
    site.limit(bytes_per_second=1)
    client = site.stomp()
    client.subscribe("/queue/q")
    client.send("/queue/other", "x" * 10_000)
    client.connection.send("/queue/q", "delayed")
    site.configure(quota(user="ann", bytes_per_second=1) + quota(user="bob"))
    site.stomp("eve").send("/queue/q", "unlimited")
    assert client.bodies(1) == [b"unlimited"]
    site.limit(bytes_per_second="1MiB")
    assert client.bodies(1) == [b"delayed"]


@pytest.mark.long
def test_heartbeats_continue_and_silence_is_tolerated(start_broker, raw_mqtt):
    broker = start_broker(quota(user="anonymous", bytes_per_second=1_000))
    device = raw_mqtt(broker.mqtt, "device", keep_alive=1)
    device.send(mqtt.publish_packet("t", b"x" * 3_500), mqtt.publish_packet("t", b"x", 1))
    device.expect(mqtt.PINGRESP)
    while (packet := device.read()) == (mqtt.PINGRESP, b""):
        pass
    assert packet[0] == mqtt.PUBACK
    pattern = r"quota_throttled_messages_total 1\n(?s:.*)quota_throttled_seconds_total [12]"
    until("the delay is counted", lambda: re.search(pattern, broker.get("/metrics").text))


@pytest.mark.parametrize("ending", ["close", "reset", "receipts", "error"])
def test_a_throttled_producer_that_leaves_loses_nothing(site, ending):
    site.limit(messages_per_second=200)
    watcher = site.watcher("/queue/q")
    header = b"receipt:r\n" if ending == "receipts" else b""
    # More than the broker reads at once, and less than its socket holds.
    frames = [b"SEND\ndestination:/queue/q\npad:%060d\n%s\n%s\0" % (0, header, body) for body in numbers(401)]
    with at_least(1):
        with Bare(site.broker.stomp) as producer:
            producer.send(b"CONNECT\nlogin:ann\npasscode:secret\n\n\0")
            assert producer.frame().startswith(b"CONNECTED")
            producer.send(b"".join(frames) + (b"INVALID\n\n\0" if ending == "error" else b""))
            first = watcher.inbox.wait(1, 20)
            if ending == "reset":
                producer.socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        assert first and watcher.bodies(401) == numbers(401)
    site.wait_for_connections(1)


def test_asynchronous_jms_sends_outlive_a_close_that_times_out(site):
    site.limit(messages_per_second=20)
    options = "jms.useAsyncSend=true&jms.closeTimeout=1000&jms.userName=ann&jms.password=secret"
    with java_shell() as shell:
        jms = Jms(shell, "tcp://{}:{}?wireFormat.maxInactivityDuration=3000&{}".format(*site.broker.openwire, options))
        for number in range(2000):
            jms("send", "/queue/q", f"{number:0200}")
        jms.close()
    closed_at = site.metric("messages")
    until("heartbeats have reached the closed socket", lambda: site.metric("messages") > closed_at + 80)
    site.configure("")
    site.wait_for_connections(0)
    assert (site.metric("messages"), site.metric("quota_cut_off_connections_total")) == (2000, 0)


def test_a_producer_that_leaves_with_unread_input_is_reported(site):
    site.limit(messages_per_second=20)
    with Bare(site.broker.stomp) as producer:
        producer.send(b"CONNECT\nlogin:ann\npasscode:secret\n\n\0")
        producer.socket.settimeout(3)
        with pytest.raises(TimeoutError):
            producer.send(b"SEND\ndestination:/queue/q\nreceipt:r\n\n%01000d\0" % 0 * 64_000)
    until("it is counted", lambda: site.metric("quota_cut_off_connections_total") == 1)
    assert "unconfirmed sends may be lost" in site.broker.log()


def test_a_reconnect_keeps_the_qos_0_backlog_of_the_previous_connection(site):
    site.limit(messages_per_second=50, connections_max=1)
    watcher = site.watcher("/topic/t")
    with at_least(1):
        with site.mqtt("device").connect(site.broker.mqtt) as device:
            for body in numbers(100):
                device.publish("t", body, 0)
            watcher.inbox.wait(55, 20)
        site.mqtt("device").connect(site.broker.mqtt).publish("t", "100")
    assert watcher.bodies(101) == numbers(101)


@pytest.mark.parametrize(
    ("tables", "problem"),
    [
        (quota(connections_max=1), "one user or one group"),
        (quota(user="a", group="b"), "one user or one group"),
        (quota(user="a") * 2, "second one for user a"),
        (quota(user="a", bytes_per_second=0), "a rate of 0"),
        (quota(user="a", consumer_max=1), "did you mean `consumers_max`"),
    ],
)
def test_an_invalid_table_is_refused_with_its_line(tmp_path, tables, problem):
    (tmp_path / "node.toml").write_text(tables)
    checked = replicamq("serve", "--check-config", "--config", tmp_path / "node.toml")
    assert checked.returncode != 0 and problem in checked.stderr and re.search(r"node.toml:\d", checked.stderr)


def test_quotas_are_definitions(start_broker):
    keys = 'security_token = "a-token-for-tests"\nadmin_groups = "team"\n'
    broker = start_broker(keys + user("ann", "team") + quota(user="ann", connections_max=0))
    definitions(broker, "adopt")
    assert '[[quota]]\nuser = "ann"\nconnections_max = 0' in definitions(broker, "export")
    assert "repeats the target" in broker.command("definitions", "apply", "-", stdin=quota(user="ann") * 2).stderr
    definitions(broker, "apply", "-", stdin=quota(user="ann", consumers_max=0, bytes_per_second="1KiB"))
    for restarts in (False, True):
        if restarts:
            broker.kill()
            broker.start()
        with closing(Client(broker.stomp, username="ann", passcode="secret")) as client:
            with at_least(1):
                client.send("/queue/q", "x" * 2_048)
                client.send("/queue/q", "x")
            with refused("consumers"):
                client.subscribe("/queue/q")


def test_an_operator_sees_traffic_and_throttling(site):
    site.limit(messages_per_second=2, connections_max=5)
    consumer, producer = site.watcher("/queue/q"), site.stomp()
    for _ in range(200):
        producer.connection.send("/queue/q", "12345")
    consumer.take(4)
    eve, ann = site.http("GET", "/api/v1/connections").json()["connections"]
    assert ann["is_throttled"] and not eve["is_throttled"]
    for traffic in (ann["received"], eve["delivered"]):
        assert traffic["bytes"] == 5 * traffic["messages"] >= 20 and 1 <= traffic["per_second"] <= 3
    assert ann["delivered"]["messages"] == eve["received"]["messages"] == 0
    page = site.http("GET", "/admin/connections").text
    assert "Throttled" in page and "uses 1 of 5 connections" in page
    assert "a quota is throttling a producer" in site.broker.log()
    site.limit()
