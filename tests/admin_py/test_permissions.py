"""Permission rules with stomp.py and ActiveMQ's Java client: operation × protocol × right.

With PERMISSIONS_AGAINST=activemq, `--long -k needs_its_rights` runs the table against Debian's ActiveMQ.
"""

import json
import os
import re
import subprocess
from contextlib import closing, contextmanager

import pytest

from support.activemq.broker import PLAIN, ActiveMQ
from support.brokers.nodes import Standalone, replicamq, until
from support.clients.stomp import Client
from support.java.programs import CLASS_PATH, compile_sources

IS_ACTIVEMQ = os.environ.get("PERMISSIONS_AGAINST") == "activemq"
# Each letter of a name is one of the user's groups.
USERS = ("n", "r", "w", "a", "rw", "ra", "wa", "rwa", "o")
RULES = (
    ("queue", ">", "r", "w", "a"),
    ("topic", ">", "r", "w", "a"),
    ("queue", "open.>", "*", "*", "*"),
    ("queue", "mixed.*.open", "*", "", ""),
    ("topic", "ActiveMQ.Advisory.>", "", "*", "*"),
    ("topic", "ActiveMQ.Advisory.TempQueue", "*", "", ""),
    ("topic", "ActiveMQ.Advisory.TempTopic", "*", "", ""),
)
VERBS = {"r": "read from", "w": "write to", "a": "create"}

# The operation, its destination and the rights that it needs. The queue and topic {} exist; {}.new does not.
TABLE = (
    ("send", "queue://{}", "w"),
    ("send", "topic://{}", "w"),
    ("send", "queue://{}.new", "wa"),
    ("send", "queue://open.replies,queue://{}", "w"),
    ("send", "topic://VirtualTopic.{}", "w"),
    ("send_transacted", "queue://{}", "w"),
    ("send_scheduled", "queue://{}", "w"),
    ("send_large", "queue://{}", "w"),
    ("producer", "queue://{}", "w"),
    ("producer", "topic://{}.new", "wa"),
    ("consume", "queue://{}", "r"),
    ("consume", "topic://{}", "r"),
    ("consume", "queue://{}.new", "ra"),
    ("consume", "queue://open.replies,queue://{}", "r"),
    ("consume", "queue://{}.>", "r"),
    ("consume", "queue://Consumer.A.VirtualTopic.{}", "ra"),
    ("consume", "topic://ActiveMQ.Advisory.Connection", "r"),
    ("browse", "queue://{}", "r"),
    ("durable", "topic://{}", "r"),
    ("query", "queue://ActiveMQ.Statistics.Destination.{}", "w"),
    ("query", "topic://ActiveMQ.Scheduler.Management", "w"),
    ("temporary", "temp-queue://", "rwa"),
    ("delete", "queue://{}", "a"),
)
# The first row of each operation. The core's `each_operation_needs_exactly_its_rights` covers the other destinations.
FIRST_ROWS = {row[0]: row for row in reversed(TABLE)}.values()
JMS_ONLY = ("producer", "delete")


class Stomp:
    denial = ""

    def __init__(self, address):
        self.address = address

    def connect(self, user, **headers):
        return closing(Client(self.address, username=user, passcode="secret", headers=headers))

    def perform(self, user, operation, url):
        """Returns "ok", or the text of the ERROR frame."""
        to = re.sub(r"(queue|topic)://", r"/\1/", url)
        with self.connect(user, **({"client-id": url.split("://")[1]} if "durable" in operation else {})) as client:
            try:
                self.request(client, operation, to)
            except AssertionError:
                if not client.inbox.errors:
                    raise
            return client.inbox.errors[0] if client.inbox.errors else "ok"

    def request(self, client, operation, to):
        durable = {"activemq.subscriptionName": "d"}
        match operation:
            case "send":
                client.send(to, "x")
            case "send_large":
                client.send(to, "x" * (3 << 20))
            case "send_transacted":
                client.connection.begin("t")
                client.send(to, "x", transaction="t")
                client.with_receipt(client.connection.commit, "t")
            case "send_scheduled" | "send_forged":
                extra = {"AMQ_SCHEDULED_DELAY": "3600000"} if operation == "send_scheduled" else {"JMSXUserID": "rwa"}
                client.with_receipt(client.connection.send, to, "x", **extra)
            case "query":
                headers = {"reply-to": "/queue/open.replies", "AMQ_SCHEDULER_ACTION": "BROWSE"}
                client.with_receipt(client.connection.send, to, "", **headers)
            case "consume":
                client.subscribe(to, ack="client")
            case "browse":
                client.subscribe(to, browser="true")
            case "durable":
                client.subscribe(to, **durable)
            case "delete_durable":
                client.with_receipt(client.connection.unsubscribe, "1", durable)
            case "temporary":
                client.subscribe("/temp-queue/t")
                client.send("/temp-queue/t", "x")
                client.take(1)
            case _:
                raise ValueError(operation)


class Jms:
    denial = "JMSSecurityException: "

    def __init__(self, process):
        self.process = process

    def perform(self, user, operation, url):
        print(user, operation, url + ("t" if url.endswith("/") else ""), file=self.process.stdin, flush=True)
        return self.process.stdout.readline().strip()


@contextmanager
def our_broker(folder):
    _, hashed = replicamq("hash-password", "n", stdin="secret\n").stdout.strip().split(":", 1)
    (folder / "users").write_text("".join(f"{user}:{hashed}:{','.join(user)}\n" for user in USERS))
    tables = [f'{kind} = "{names}"\nread = "{r}"\nwrite = "{w}"\nadmin = "{a}"' for kind, names, r, w, a in RULES]
    tables += ['temporary = true\nread = ["r"]\nwrite = ["w"]\nadmin = ["a"]', 'other_users = true\nadmin = ["o"]']
    keys = f'users_file = "{folder}/users"\npopulate_jmsx_user_id = true\nlog_format = "json"'
    with Standalone(folder, "\n[[permission]]\n".join([keys, *tables])) as broker:
        yield broker


@contextmanager
def activemq(folder):
    users = "".join(
        f'<authenticationUser username="{user}" password="secret" groups="{",".join(user)}"/>' for user in USERS
    )
    entries = "".join(
        f'<authorizationEntry {kind}="{names}" read="{r}" write="{w}" admin="{a}"/>' for kind, names, r, w, a in RULES
    )
    plugins = f"""<plugins><statisticsBrokerPlugin/>
      <simpleAuthenticationPlugin><users>{users}</users></simpleAuthenticationPlugin>
      <authorizationPlugin><map><authorizationMap><authorizationEntries>{entries}</authorizationEntries>
        <tempDestinationAuthorizationEntry><tempDestinationAuthorizationEntry read="r" write="w" admin="a"/>
        </tempDestinationAuthorizationEntry>
      </authorizationMap></map></authorizationPlugin></plugins><transportConnectors>"""
    configuration = PLAIN.replace("<transportConnectors>", plugins).replace("useJmx", 'schedulerSupport="true" useJmx')
    broker = ActiveMQ(folder, configuration, "512m", "openwire", "stomp")
    broker.address = lambda key: ("127.0.0.1", broker.ports[key])
    broker.start()
    try:
        yield broker
    finally:
        broker.stop()


@pytest.fixture(scope="module")
def secured(tmp_path_factory):
    with (activemq if IS_ACTIVEMQ else our_broker)(tmp_path_factory.mktemp("secured")) as broker:
        yield broker


@pytest.fixture(scope="module")
def stomp(secured):
    return Stomp(secured.address("stomp"))


@pytest.fixture(scope="module")
def jms(secured):
    compile_sources()
    url = "tcp://{}:{}".format(*secured.address("openwire"))
    command = ["java", "-XX:TieredStopAtLevel=1", "-cp", CLASS_PATH, "replicamq.permissions.Operations", url]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        yield Jms(process)


@pytest.fixture(params=["stomp", "jms"])
def protocol(request):
    return request.getfixturevalue(request.param)


def logged(broker, message, **fields):
    """The log lines with this message and these fields, once there is one."""
    wanted = {"message": message, **fields}.items()

    def lines():
        complete = broker.log().split("\n")[:-1]
        return [
            line
            for line in map(json.loads, filter(lambda text: text.startswith("{"), complete))
            if wanted <= line.items()
        ]

    return until(f"a log line with {wanted}", lines)


def applies(speaks, operation):
    if speaks == "stomp":
        return operation not in JMS_ONLY
    # ActiveMQ 5.17.2 does not say why the commit fails, and lets every user delete a destination.
    return not (IS_ACTIVEMQ and operation in ("send_transacted", "delete"))


@pytest.mark.parametrize(
    ("speaks", "operation", "url", "needs"),
    [
        pytest.param(speaks, *row, marks=() if row in FIRST_ROWS else pytest.mark.long)
        for row in TABLE
        for speaks in ("stomp", "jms")
        if applies(speaks, row[0])
    ],
)
def test_an_operation_needs_its_rights(request, secured, stomp, name, speaks, operation, url, needs):
    protocol, url = request.getfixturevalue(speaks), url.format(name)
    for existing in (f"queue://open.replies,queue://{name},topic://{name}", f"topic://VirtualTopic.{name}"):
        assert stomp.perform("rwa", "send", existing) == "ok"
    for right in needs:
        user = "rwa".replace(right, "")
        verb = "remove" if operation == "delete" else VERBS[right]
        answer = protocol.perform(user, operation, url)
        denial = f"{protocol.denial}User {user} is not authorized to {verb}: "
        # A JMS client sends asynchronously in a transaction, and hears of the denial when it commits.
        is_commit = (speaks, operation) == ("jms", "send_transacted")
        assert (denial.replace(protocol.denial, "TransactionRolledBackException: ") if is_commit else denial) in answer
        if not IS_ACTIVEMQ:
            target = answer.split(f"{verb}: ")[1].rstrip("'")
            assert target.startswith(url.split(",")[-1])
            assert logged(secured, "denied", user=user, object=target)[0]["from"].startswith("127.0.0.1:")
    assert protocol.perform(needs, operation, url) == "ok"


def test_a_wildcard_delivers_only_from_readable_queues(stomp):
    assert stomp.perform("rwa", "send", "queue://mixed.old.secret,queue://mixed.old.open") == "ok"
    with stomp.connect("n") as client:
        client.subscribe("/queue/mixed.*.*")
        for queue in ("secret", "open"):
            assert stomp.perform("rwa", "send", f"queue://mixed.new.{queue}") == "ok"
        assert [frame.headers["destination"] for frame in client.take(2)] == [
            "/queue/mixed.old.open",
            "/queue/mixed.new.open",
        ]


def test_a_durable_subscription_belongs_to_its_user(secured, protocol, name):
    url = f"topic://{name}"
    assert protocol.perform("ra", "durable", url) == "ok"
    for operation, verb in (("durable", "use"), ("delete_durable", "remove")):
        denial = f"{protocol.denial}User rwa is not authorized to {verb} another user's subscription: {name}:d"
        assert denial in until("the client id is free", lambda: attempt(protocol, "rwa", operation, url))  # noqa: B023
    assert until("the client id is free", lambda: attempt(protocol, "o", "delete_durable", url)) == "ok"
    logged(secured, "done", user="o", action="delete_subscription", object=f"{name}:d", count=0)


def attempt(protocol, user, operation, url):
    """None while the broker has not seen the previous connection with this client id close."""
    try:
        answer = protocol.perform(user, operation, url)
    except AssertionError as error:
        answer = str(error)
    return None if "already connected" in answer else answer


def test_a_prepared_branch_belongs_to_its_user(jms, name):
    assert jms.perform("wa", "xa_prepare", name) == "ok"
    for operation in ("xa_commit", "xa_rollback"):
        assert re.match(
            "XAException: .*User rwa is not authorized to use another user's transaction",
            jms.perform("rwa", operation, name),
        )
    assert [jms.perform(user, "xa_recover", name) for user in ("wa", "rwa", "o")] == ["listed", "hidden", "listed"]
    assert jms.perform("o", "xa_commit", name) == "ok"


def test_a_branch_with_a_denied_send_is_rolled_back(jms, name):
    assert re.match("XAException: .*not authorized to write to", jms.perform("ra", "xa_prepare", name))
    assert jms.perform("ra", "xa_recover", name) == "hidden"


def test_the_user_id_is_the_senders_login(protocol, stomp, jms, name):
    assert stomp.perform("rwa", "send", f"queue://{name}") == "ok"
    for _ in range(2):
        assert protocol.perform("w", "send_forged", f"queue://{name}") == "ok"
    assert jms.perform("r", "sender", name) == "w"
    with stomp.connect("r") as client:
        client.subscribe(f"/queue/{name}", selector="JMSXUserID = 'w'")
        assert client.take(1)[0].headers["JMSXUserID"] == "w"


def test_a_refusal_of_a_jms_client_is_logged(secured, jms, name):
    assert jms.perform("rw", "send", f"queue://{name}.*,queue://{name}.*.x").startswith("InvalidDestinationException")
    assert name in logged(secured, "refused a request", user="rw")[-1]["error"]


def test_a_flood_of_denials_is_summarized_and_client_text_is_escaped(start_broker):
    broker = start_broker('compatibility = "activemq"\n[[permission]]\ntemporary = true\nread = "r"')
    with closing(Client(broker.address("stomp"))) as client:
        for _ in range(300):
            client.connection.send("/remote-temp-queue/a\nforged\x1b[2J", "x")
        with client.inbox.arrived:
            assert client.inbox.arrived.wait_for(lambda: len(client.inbox.errors) == 300, 60)
    broker.stop()
    assert "every client is the user anonymous" in broker.log()
    assert "\nforged" not in broker.log() and "\x1b" not in broker.log()
    counts = [int(count) for count in re.findall(r'audit: denied user="anonymous" .* count=(\d+)', broker.log())]
    assert sum(counts) == 300 and len(counts) < 300
