"""`export` and `import` between running brokers, with the JMS client, stomp.py, Qpid Proton and Paho."""

import json
import random
import stat
import struct
import subprocess
from contextlib import ExitStack, closing
from pathlib import Path

import pytest

from cluster_handle import binary, clean_environment
from database_server import is_installed
from support.brokers.nodes import WAIT_SECONDS, Cluster, Standalone, replicamq, until
from support.brokers.servers import Broker
from support.clients.jms import Jms, java_shell
from support.clients.matrix_peers import Amqp, Mqtt, Note
from support.lacking import not_tested
from support.networks.network import StreamingClient
from support.services.databases import Server

FIXTURE = Path(__file__).with_name("export-v1.rmq")
CHUNK = 512 << 10
LARGE_BYTES = random.Random(1).randbytes(9 * CHUNK)
LARGE_TEXT = "a😀€" * 150_000
HOUR = "3600000"
ROLES = 'admin_groups = "admins"\noperator_groups = "operators"'
TARGET_SETTINGS = """
store = "memory"

[[policy]]
queue = "small"
queue_messages_max = 3
"""


@pytest.fixture(scope="module")
def source(tmp_path_factory):
    with Broker(tmp_path_factory.mktemp("source")) as broker:
        yield broker


@pytest.fixture(scope="module")
def target(tmp_path_factory):
    with Broker(tmp_path_factory.mktemp("target"), TARGET_SETTINGS) as broker:
        yield broker


@pytest.fixture
def stomp():
    with ExitStack() as stack:

        def connect(node, client_id=None):
            headers = {"client-id": client_id} if client_id else {}
            return stack.enter_context(closing(StreamingClient(node.address("stomp"), headers=headers)))

        yield connect


@pytest.fixture
def file(tmp_path):
    return tmp_path / "messages.rmq"


def failure(node, *arguments):
    done = node.command(*arguments)
    assert done.returncode == 1, done.stdout + done.stderr
    return done.stderr


def move(source, target, file, *destinations):
    exported = source.command_json("export", *destinations, "--output", file)
    assert target.command_json("import", file)["targets"] == exported["targets"]
    return exported


def depth(node, queue):
    response = node.get(f"/api/v1/queues/{queue}")
    return response.json()["status"]["depth"] if response.status == 200 else None


def records(file):
    """The records between the header and the end record, split as docs/export.md says."""
    data, offset, found = file.read_bytes(), 12, []
    assert data[:offset] == b"RMQEXP\r\n\0\0\0\1"
    while offset < len(data):
        (length,) = struct.unpack_from(">I", data, offset)
        found.append(data[offset + 4 : offset + 4 + length])
        offset += length + 8
    return found[1:-1]


def subscribe(client, topic, **headers):
    client.subscribe(topic, **{"activemq.subscriptionName": "sub"}, **headers)


def leave_subscription(node, client_id, topic, **headers):
    with closing(StreamingClient(node.address("stomp"), headers={"client-id": client_id})) as client:
        subscribe(client, topic, **headers)
        client.with_receipt(client.connection.disconnect)


def fill(client, queue, count, size=10):
    bodies = [b"%0*d" % (size, number) for number in range(count)]
    for body in bodies[:-1]:
        client.connection.send(queue, body, persistent="true")
    client.send(queue, bodies[-1])
    return bodies


def start(node, *arguments, **streams):
    command = [binary(), *arguments, "--config", node.configuration]
    return subprocess.Popen(command, env=clean_environment(), **streams)


def test_jms_messages_keep_ids_headers_property_types_and_order(source, target, file):
    with java_shell() as shell:
        producer = Jms(shell, "tcp://{}:{}".format(*source.openwire))
        sent = producer("send-samples", "/queue/samples").split("\t")
        assert move(source, target, file, "samples")["messages"] == len(sent) == depth(source, "samples")
        consumer = Jms(shell, "tcp://{}:{}".format(*target.openwire))
        consumer("subscribe", "/queue/samples")
        assert [consumer("describe") for _ in sent] == sent
    assert stat.S_IMODE(file.stat().st_mode) == 0o600


def test_every_format_and_large_bodies_are_lossless(source, target, file, stomp):
    queue, bodies = "/queue/formats", ["Grüße", b"\0\xff", LARGE_TEXT, LARGE_BYTES]
    with closing(Amqp(source.amqp)) as amqp, closing(Mqtt(source.mqtt)) as mqtt, java_shell() as shell:
        for body in bodies:
            amqp.send(queue, Note(body, {"number": 7}))
            mqtt.send(queue, Note(body, {"number": 7}))
        maps = [{"list": [1, 2.5]}, {"large": "x" * 2 * CHUNK}]
        for body in maps:
            amqp.send(queue, Note(body))
        Jms(shell, "tcp://{}:{}".format(*source.openwire))("send", queue, "x" * (CHUNK + 1))
    stomp(source).send(queue, LARGE_BYTES)
    move(source, target, file, "formats")
    again = file.with_name("again.rmq")
    target.command_json("export", "formats", "--output", again)
    assert records(again) == records(file)
    expected = [body for body in bodies for _ in range(2)] + [*maps, "x" * (CHUNK + 1), LARGE_BYTES]
    with closing(Amqp(target.amqp)) as consumer:
        consumer.subscribe(queue)
        assert [consumer.receive().body == body for body in expected] == [True] * len(expected)


def test_each_durable_subscription_gets_its_own_backlog(source, target, file, stomp):
    terms = {
        "all": ("/topic/prices.eu", {}),
        "even": ("/topic/prices.eu", {"selector": "even = 'yes'"}),
        "wild": ("/topic/prices.*", {}),
        "late": ("/topic/prices.eu", {}),
    }
    producer = stomp(source)
    for number, (name, (topic, headers)) in enumerate(terms.items()):
        leave_subscription(source, name, topic, **headers)
        producer.send("/topic/prices.eu", str(number), even="no" if number % 2 else "yes")
    bystanders = [stomp(target), stomp(target, "resident")]
    bystanders[0].subscribe("/topic/prices.eu")
    subscribe(bystanders[1], "/topic/prices.eu")
    move(source, target, file, "/topic/prices.>")
    depths = {one["client_id"]: one["depth"] for one in target.get("/api/v1/durables").json()["durables"]}
    assert [depths[name] for name in (*terms, "resident")] == [4, 1, 2, 1, 0]
    stomp(target).send("/topic/prices.eu", "E", even="yes")
    for name, expected in {"all": b"0123E", "even": b"2E", "wild": b"23E", "late": b"3E"}.items():
        consumer = stomp(target, name)
        subscribe(consumer, terms[name][0], **terms[name][1])
        assert b"".join(consumer.bodies(len(expected))) == expected
    assert [one.bodies(1) for one in bystanders] == [[b"E"]] * 2


def test_scheduled_messages_keep_their_times_and_follow_the_selection(source, target, file, stomp):
    producer = stomp(source)
    for queue, headers in [
        ("jobs.a", {"AMQ_SCHEDULED_DELAY": HOUR, "AMQ_SCHEDULED_PERIOD": HOUR, "AMQ_SCHEDULED_REPEAT": "3"}),
        ("jobs.b", {"AMQ_SCHEDULED_CRON": "0 6 29 2 *"}),
        ("jobs.a", {"AMQ_SCHEDULED_DELAY": HOUR + "0"}),
    ]:
        producer.connection.send(f"/queue/{queue}", "job", headers=headers)
    producer.send("/queue/jobs.a", "now")
    assert source.command_json("export", "jobs.*", "--no-scheduled", "--output", file)["messages"] == 1
    assert source.command_json("export", "jobs.*", "--force", "--output", file)["messages"] == 4
    assert target.command_json("import", file, "jobs.b")["messages"] == 1
    assert target.command_json("import", file)["messages"] == 3

    def jobs(node):
        return [job | {"id": "", "position": ""} for job in node.get("/api/v1/scheduled").json()["jobs"]]

    assert jobs(target) == jobs(source)
    assert len(jobs(target)) == 3


def test_redelivery_counts_are_kept(source, target, file, stomp):
    client = stomp(source)
    client.send("/queue/failing", "body")
    client.subscribe("/queue/failing", ack="client-individual")
    for _ in range(2):
        client.nack(client.take(1)[0])
    client.take(1)
    client.with_receipt(client.connection.unsubscribe, "1")
    move(source, target, file, "failing")
    counts = []
    for node in (source, target):
        consumer = stomp(node)
        consumer.subscribe("/queue/failing")
        counts.append(consumer.take(1)[0].headers["JMSXDeliveryCount"])
    assert counts == ["4", "4"]


def test_a_killed_import_continues_and_a_finished_one_is_not_repeated(source, target, file, stomp):
    bodies = fill(stomp(source), "/queue/resumed", 2_500)
    source.command_json("export", "resumed", "--output", file)
    with start(target, "import", "-", stdin=subprocess.PIPE) as importing:
        importing.stdin.write(file.read_bytes()[: file.stat().st_size // 2])
        importing.stdin.flush()
        until("the first batch is imported", lambda: depth(target, "resumed"))
        importing.kill()
    resumed = target.command_json("import", file)
    assert (resumed["already_imported"], resumed["messages"]) == (1_000, 1_500)
    assert target.command_json("import", file)["messages"] == 0
    assert depth(target, "resumed") == len(bodies)
    assert target.command_json("import", file, "--label", "again")["messages"] == len(bodies)
    consumer = stomp(target)
    consumer.subscribe("/queue/resumed")
    assert consumer.bodies(2 * len(bodies)) == bodies * 2
    assert 'action="import" object="/queue/resumed" count=2500' in target.log()
    assert target.log().count('action="create for import" object="/queue/resumed"') == 1
    assert 'object="/queue/resumed" count=0' not in target.log()


def test_a_full_queue_stops_the_import_until_there_is_space(source, target, file, stomp):
    bodies = fill(stomp(source), "/queue/wide", 10)
    source.command_json("export", "wide", "--output", file)
    error = failure(target, "import", file, "--to", "small", "--wait", "1ms")
    assert "queue_messages_max" in error
    assert "run the same command" in error
    assert depth(target, "small") == 3
    consumer = stomp(target)
    consumer.subscribe("/queue/small")
    target.command_json("import", file, "--to", "small")
    assert [(one.body, one.headers["destination"]) for one in consumer.take(10)] == [
        (body, "/queue/small") for body in bodies
    ]


def test_bad_input_changes_nothing(source, target, file, stomp):
    for queue in ("/queue/bad.a", "/queue/bad.b"):
        fill(stomp(source), queue, 3)
    assert "/queue/bad.c matches no" in failure(source, "export", "bad.a", "bad.c", "--output", file)
    assert list(file.parent.iterdir()) == []
    source.command_json("export", "bad.*", "--output", file)
    intact = file.read_bytes()
    assert "--force" in failure(source, "export", "--output", file)
    assert file.read_bytes() == intact
    assert "several are selected" in failure(target, "import", file, "--to", "bad.a")
    assert "matches no" in failure(target, "import", file, "bad.a", "other")
    flipped = intact[:-30] + bytes([intact[-30] ^ 1]) + intact[-29:]
    for data, reason in [(intact[:-1], "incomplete"), (flipped, "wrong checksum"), (b"{}", "not an export")]:
        file.write_bytes(data)
        assert reason in failure(target, "import", file)
    assert depth(target, "bad.a") is None


def test_both_commands_need_the_admin_role(tmp_path, file):
    with Broker(tmp_path, ROLES, {"otto:operators": "secret", "ada:admins": "secret"}) as broker:
        for command in (("export", "--output", file), ("import", FIXTURE)):
            assert "needs the role admin" in failure(broker, *command, "--user", "otto", "--password", "secret")
            broker.command_json(*command, "--user", "ada", "--password", "secret")


def test_the_fixture_of_format_1_is_imported(target, stomp):
    listed = json.loads(replicamq("import", FIXTURE, "--dry-run", "--json").stdout)["targets"]
    expected = [("queue", 4), ("queue", 0), ("durable", 1), ("scheduled", 1)]
    assert [(one["kind"], one["messages"]) for one in listed] == expected
    target.command_json("import", FIXTURE)
    consumer = stomp(target, "fixture")
    consumer.subscribe("/queue/fixture", id="2")
    assert consumer.bodies(4) == [b"openwire", b"amqp", b"mqtt", b"s" * (CHUNK + 1)]
    subscribe(consumer, "/topic/fixture", selector="color = 'red'")
    assert consumer.bodies(1) == [b"durable"]
    until(
        "the job is delivered, or waits if the clock is before its time",
        lambda: depth(target, "fixture.later") == 1 or "fixture.later" in target.get("/api/v1/scheduled").text,
    )


@pytest.mark.long
@pytest.mark.parametrize(
    "store", ["shared", *(pytest.param(kind, marks=pytest.mark.long) for kind in ("postgres", "mariadb"))]
)
def test_a_pipe_moves_messages_to_another_store(source, tmp_path, file, stomp, store):
    leave_subscription(source, store, f"/topic/{store}")
    for address in (f"/queue/{store}", f"/topic/{store}"):
        fill(stomp(source), address, 600)
        stomp(source).send(address, LARGE_BYTES)
    with ExitStack() as stack:
        settings = {"store": "shared", "shared_directory": tmp_path / "shared"}
        if store != "shared":
            if not is_installed(store):
                not_tested(f"{store} is missing: run make deps")
            settings = stack.enter_context(Server(store)).create_database().settings()
        lines = "".join(f'{key} = "{value}"\n' for key, value in settings.items())
        other = stack.enter_context(Standalone(tmp_path / "other", lines))
        with start(source, "export", store, f"/topic/{store}", "--output", "-", stdout=subprocess.PIPE) as exporting:
            assert start(other, "import", "-", stdin=exporting.stdout).wait(WAIT_SECONDS) == 0
        other.stop()
        assert other.start().command_json("export", "--output", file)["messages"] == 1_202
    original = file.with_name("original.rmq")
    source.command_json("export", store, f"/topic/{store}", "--output", original)
    assert records(file) == records(original)


@pytest.mark.long
def test_import_and_export_survive_the_loss_of_the_master(source, tmp_path, file, stomp):
    producer = stomp(source)
    for _ in range(8):
        fill(producer, "/queue/failover", 3_000, size=500)
        producer.send("/queue/failover", LARGE_BYTES)
    source.command_json("export", "failover", "--output", file)
    with Cluster(tmp_path / "cluster") as cluster:
        replica, master = cluster.replica_node(), cluster.master()["master"]
        with start(cluster.nodes[master], "import", file) as importing:
            until("the import has begun", lambda: depth(replica, "failover"))
            cluster.kill(master)
            assert importing.wait(2 * WAIT_SECONDS) == 0
        cluster.restart(master)
        replica, master = cluster.replica_node(), cluster.master()["master"]
        with start(replica, "export", "failover", "--output", "-", stdout=subprocess.PIPE) as exporting:
            beginning = exporting.stdout.read(3 << 20)
            cluster.kill(master)
            again = file.with_name("again.rmq")
            again.write_bytes(beginning + exporting.stdout.read())
        assert exporting.returncode == 0
    assert records(again) == records(file)
