"""The deployments that ActiveMQ tutorials describe, each run from activemq.xml and used by ActiveMQ's Java client.

They keep their well-known ports and wildcard addresses, so the module runs in a network namespace.
"""

import shutil
from contextlib import closing

import pytest

from cluster_handle import caught_up
from deployments import Installation, master_of, zookeeper_on_default_port
from support.brokers.nodes import until
from support.clients.jms import Jms, java_shell
from support.namespace import multicast_namespace
from support.services.databases import Server

QUEUE = "/queue/FirstQueue"
TEXTS = [f"message {number}" for number in range(5)]
KAHADB = '<kahaDB directory="${activemq.data}/kahadb"/>'
JDBC = '<jdbcPersistenceAdapter dataDirectory="${activemq.base}/data" dataSource="#mysql-ds"/>'
LIMITS = "?maximumConnections=1000&amp;wireFormat.maxFrameSize=104857600"
REPLAY = """<destinationPolicy><policyMap><policyEntries>
  <policyEntry queue=">" enableAudit="false">
    <networkBridgeFilterFactory>
      <conditionalNetworkBridgeFilterFactory replayWhenNoConsumers="true"/>
    </networkBridgeFilterFactory>
  </policyEntry>
</policyEntries></policyMap></destinationPolicy>"""


def store(adapter):
    return f"<persistenceAdapter>{adapter}</persistenceAdapter>"


def network(uri, attributes='duplex="false"'):
    return f'<networkConnectors><networkConnector uri="{uri}" {attributes}/></networkConnectors>'


def replicated(**attributes):
    listed = " ".join(f'{name}="{value}"' for name, value in attributes.items())
    return store(f'<replicatedLevelDB directory="${{activemq.data}}/leveldb" {listed}/>')


@pytest.fixture(scope="module")
def shell():
    with multicast_namespace(), java_shell() as process:
        yield process


@pytest.fixture(scope="module")
def zookeeper(shell, tmp_path_factory):
    with zookeeper_on_default_port(tmp_path_factory.mktemp("zookeeper")):
        yield


@pytest.fixture(scope="module")
def mariadb(shell):
    with Server("mariadb") as server:
        yield server


@pytest.fixture
def database(mariadb):
    return mariadb.create_database()


@pytest.fixture
def data_source(database):
    properties = {
        "driverClassName": "com.mysql.jdbc.Driver",
        "url": f"jdbc:mysql://localhost:{database.server.port}/{database.name}?relaxAutoCommit=true",
        "username": database.user,
        "password": database.password,
        "maxActive": 200,
        "poolPreparedStatements": "true",
    }
    listed = "".join(f'<property name="{name}" value="{value}"/>' for name, value in properties.items())
    return f'<bean id="mysql-ds" class="org.apache.commons.dbcp.BasicDataSource" destroy-method="close">{listed}</bean>'


@pytest.fixture
def start(shell, tmp_path):
    """Starts a broker with this content of <broker>. The first has the ports 61616 and 8161, and so on."""
    started = []

    def start(content, name="localhost", attributes="", connector="", beans=""):
        port = 61616 + len(started)
        xml = f"""<beans xmlns="http://www.springframework.org/schema/beans">
          <broker xmlns="http://activemq.apache.org/schema/core" brokerName="{name}" useJmx="false"
              dataDirectory="${{activemq.data}}" {attributes}>
            {content}
            <transportConnectors>
              <transportConnector name="openwire" uri="tcp://0.0.0.0:{port}{LIMITS}" {connector}/>
            </transportConnectors>
          </broker>{beans}
        </beans>"""
        started.append(Installation(tmp_path / str(port), xml, port, 8161 + len(started)))
        return started[-1].start()

    yield start
    for broker in started:
        broker.kill()
        print(broker.log()[-3000:])
        shutil.rmtree(broker.configuration.parents[1] / "data", ignore_errors=True)


@pytest.fixture
def connect(shell, start):
    """Connects a Java client to the master of these brokers."""

    def connect(*group):
        master_of(list(group))
        urls = ",".join(f"tcp://127.0.0.1:{broker.port}" for broker in group)
        return closing(Jms(shell, f"failover:({urls})?randomize=false&maxReconnectAttempts=20"))

    return connect


def send(connection, queue=QUEUE):
    with connection as client:
        for text in TEXTS:
            client("send", queue, text)


def receive(connection, queue=QUEUE):
    with connection as client:
        client("subscribe", queue)
        return [client("receive") for _ in TEXTS]


def assert_survives_the_master(connect, group, confirms_early=False):
    until("every broker is ready", lambda: all(broker.passes("ready") for broker in group))
    master = master_of(group)
    assert [broker for broker in group if broker.accepts(broker.port)] == [master]
    with connect(*group) as client:
        for text in TEXTS:
            client("send", QUEUE, text)
        if confirms_early:
            until("the replicas have the messages", lambda: caught_up(master.get("/api/v1/status").json()))
        master.kill()
        client("subscribe", QUEUE)
        assert [client("receive") for _ in TEXTS] == TEXTS


def assert_forwards_both_ways(connect, one, other, queue=QUEUE):
    for number, (source, target) in enumerate([(one, other), (other, one)]):
        send(connect(*source), f"{queue}.{number}")
        assert receive(connect(*target), f"{queue}.{number}") == TEXTS


def assert_survives_a_restart(connect, broker):
    send(connect(broker))
    broker.kill()
    assert receive(connect(broker.start())) == TEXTS


@pytest.mark.long
@pytest.mark.parametrize(
    "adapter",
    [KAHADB, '<amqPersistenceAdapter directory="" maxFileLength=""/>', '<levelDB directory="${activemq.data}/db"/>'],
    ids=["kahaDB", "amq", "levelDB"],
)
def test_a_single_broker_with_a_file_store(start, connect, adapter):
    assert_survives_a_restart(connect, start(store(adapter)))


@pytest.mark.long
@pytest.mark.parametrize("is_journaled", [False, True])
def test_a_single_broker_with_a_database(start, connect, database, data_source, is_journaled):
    journal = """<persistenceFactory><journalPersistenceAdapterFactory journalLogFiles="4" useJournal="true"
        dataSource="#mysql-ds" dataDirectory="activemq-data"/></persistenceFactory>"""
    plain = store('<jdbcPersistenceAdapter dataSource="#mysql-ds" createTablesOnStartup="true"/>')
    assert_survives_a_restart(connect, start(journal if is_journaled else plain, beans=data_source))
    assert database.tables()


@pytest.mark.long
def test_a_single_broker_with_the_memory_store(start, connect):
    broker = start(store("<memoryPersistenceAdapter/>"))
    send(connect(broker))
    assert receive(connect(broker)) == TEXTS
    send(connect(broker))
    broker.kill()
    with connect(broker.start()) as client:
        client("send", QUEUE, "after the restart")
        client("subscribe", QUEUE)
        assert client("receive") == "after the restart"


@pytest.mark.long
def test_master_and_slaves_on_a_shared_directory(start, connect, tmp_path):
    group = [start(store(f'<kahaDB directory="{tmp_path}/kahaDB"/>')) for _ in range(3)]
    assert_survives_the_master(connect, group)


@pytest.mark.long
@pytest.mark.parametrize("count", [2, 3])
def test_master_and_slaves_on_a_database(start, connect, data_source, count):
    assert_survives_the_master(connect, [start(store(JDBC), "jdbcBroker", beans=data_source) for _ in range(count)])


@pytest.mark.long
def test_replicated_leveldb_with_identical_settings_on_one_host(start, connect, zookeeper):
    adapter = replicated(
        replicas=3,
        bind="tcp://0.0.0.0:0",
        securityToken="a-token-for-tests",
        zkAddress="127.0.0.1:2181",
        hostname="127.0.0.1",
        sync="local_disk",
        zkPath="/activemq/leveldb-stores",
    )
    assert_survives_the_master(connect, [start(adapter) for _ in range(3)], confirms_early=True)


@pytest.mark.long
def test_replicated_leveldb_with_two_replicas_on_three_hosts(start, connect, zookeeper):
    hosts = [f"127.0.0.{number}" for number in (1, 2, 3)]
    common = {"replicas": 2, "zkAddress": ",".join(hosts), "zkPath": "/activemq/leveldb"}
    group = [start(replicated(bind=f"tcp://{host}:61615", hostname=host, **common)) for host in hosts]
    assert_survives_the_master(connect, group)


@pytest.mark.long
def test_a_static_network_of_two(start, connect):
    a = start(network("static:(tcp:// 0.0.0.0:61617)") + store(KAHADB), "a")
    b = start(network("static:(tcp:// 0.0.0.0:61616)") + store(KAHADB), "b")
    assert_forwards_both_ways(connect, [a], [b])


@pytest.mark.long
def test_a_multicast_network_of_two(start, connect):
    options = 'dynamicOnly="true" networkTTL="3" prefetchSize="1" decreaseNetworkConsumerPriority="true"'
    content = network("multicast://default", options) + store(KAHADB)
    a, b = (start(content, name, connector='discoveryUri="multicast://default"') for name in "ab")
    assert_forwards_both_ways(connect, [a], [b])


@pytest.mark.long
def test_a_network_that_lists_every_broker_and_replays_messages(start, connect):
    content = REPLAY + network("static://(tcp://127.0.0.1:61616,127.0.0.1:61617)", "") + store(KAHADB)
    a, b = (start(content, name) for name in "ab")
    send(connect(a))
    with connect(b) as client:
        client("subscribe", QUEUE)
        assert client("receive") == TEXTS[0]
        until("all have crossed", lambda: b.get("/api/v1/queues/FirstQueue").json()["status"]["depth"] == 4)
    with connect(a) as client:
        client("subscribe", QUEUE)
        assert sorted(client("receive") for _ in TEXTS[1:]) == TEXTS[1:]


@pytest.mark.long
def test_a_non_persistent_broker_that_dials_two_others(start, connect):
    others = [start(store(KAHADB), name) for name in "ab"]
    dialing = network("static:( tcp://localhost:61616,tcp://127.0.0.2:61617)", "")
    broker = start(dialing, "receiver", 'persistent="false"')
    for other in others:
        send(connect(broker), f"{QUEUE}.{other.port}")
        assert receive(connect(other), f"{QUEUE}.{other.port}") == TEXTS


@pytest.mark.long
def test_a_broker_bridged_to_a_master_and_slave(start, connect, tmp_path):
    a = start(network("masterslave:(tcp://0.0.0.0:61617,tcp:// 0.0.0.0:61618)") + store(KAHADB), "a")
    content = network("static:(tcp:// 0.0.0.0:61616)") + store(f'<kahaDB directory="{tmp_path}/kahadb"/>')
    pair = [start(content, name) for name in "bc"]
    assert_forwards_both_ways(connect, [a], pair)
    assert_survives_the_master(connect, pair)
    assert_forwards_both_ways(connect, [a], pair, "/queue/later")


@pytest.mark.long
def test_a_network_of_two_replicated_groups(start, connect, zookeeper):
    def group(name, other_ports):
        uri = "masterslave:({})".format(",".join(f"tcp://127.0.0.1:{port}" for port in other_ports))
        common = {"replicas": 3, "bind": "tcp://0.0.0.0:0", "zkAddress": "127.0.0.1:2181", "hostname": "127.0.0.1"}
        common["securityToken"] = "a-token-for-tests"
        return [start(network(uri) + replicated(zkPath=f"/activemq/{name}", **common), name) for _ in range(3)]

    east, west = group("east", range(61619, 61622)), group("west", range(61616, 61619))
    assert_forwards_both_ways(connect, east, west)
    assert_survives_the_master(connect, west)
    assert_forwards_both_ways(connect, east, west, "/queue/later")
