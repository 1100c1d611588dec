"""With the key `members`, empty nodes found a cluster only together, and a survivor keeps its messages."""

import itertools
import shutil

import pytest

from cluster_handle import ask
from support.brokers.nodes import Standalone, until
from support.brokers.resizable import Resizable

THREE = "n1,n2,n3"
FIVE = "n1,n2,n3,n4,n5"


@pytest.fixture
def cluster(tmp_path):
    with Resizable(tmp_path) as started:
        yield started


def configure(cluster, name, members=THREE, keys=""):
    return cluster.nodes[name].configure(cluster.zookeeper, replicas=None, keys=f'members = "{members}"\n{keys}')


def start(cluster, names, **options):
    """Starts each node after the previous one has joined, or has found that it must wait."""
    for name in names.split(","):
        node = configure(cluster, name, **options).start(ready=b"connected to ZooKeeper")
        until(f"{name} has read ZooKeeper", lambda node=node: status(node).get("zookeeper") == "connected")


def status(node):
    return ask(node.configuration) or {}


def reports(cluster, name, reason):
    node = cluster.nodes[name]
    until(f"{name} reports: {reason}", lambda: reason in status(node).get("no_master", ""))
    return node


def found(cluster, members=THREE):
    start(cluster, members, members=members)
    cluster.master(len(members.split(","))).send(50)
    replicated(cluster)


def replicated(cluster):
    def caught_up():
        members = status(cluster.running()[0])["members"]
        return len({str(one["durable"]) for one in members}) == 1

    until("the replicas have caught up", caught_up)


def kept(cluster, size=3):
    master = cluster.master(size)
    destinations = until("the master serves", lambda: status(master).get("destinations"))
    return next(one["depth"] for one in destinations if one["name"].endswith("kept"))


def lose(cluster, names):
    for name in names.split(","):
        cluster.nodes[name].kill()
        shutil.rmtree(cluster.nodes[name].key("directory"))


def disaster(cluster, lost):
    for node in cluster.running():
        node.kill()
    lose(cluster, lost)
    cluster.erase_zookeeper()


def accept(node, *flags, code=0):
    done = node.command("cluster", "accept-loss", "--online", *flags)
    assert done.returncode == code, done.stderr
    return done.stdout + done.stderr


def recover(cluster, survivor):
    node = reports(cluster, survivor, "too few nodes are in sync")
    until("all nodes have registered", lambda: all(one["alive"] for one in cluster.view().values()))
    assert f"continues with the data of {survivor}" in accept(node)


def test_two_empty_nodes_wait_for_the_survivor_whose_messages_return(cluster):
    found(cluster)
    disaster(cluster, "n1,n2")
    start(cluster, "n1,n2")
    waiting = reports(cluster, "n1", "waiting for n3 to start")
    assert "waiting for n3 to start" in waiting.log()
    assert [waiting.get(f"/health/{check}").status for check in ("live", "ready")] == [200, 503]
    assert "there is no cluster" in cluster.command("nodes", status=1)
    waiting.stop()
    start(cluster, "n3")
    assert "of 3 members are running" in accept(waiting, code=1)
    start(cluster, "n1")
    survivor = reports(cluster, "n3", "too few nodes are in sync")
    assert "get a vote: n1." in accept(survivor, "--dry-run")
    recover(cluster, "n3")
    assert "get a vote: n2" not in accept(survivor)
    assert kept(cluster) == 50
    assert "Nothing to accept" in accept(survivor)
    survivor.kill()
    assert kept(cluster) == 50


@pytest.mark.parametrize(
    ("keys", "problem"),
    [
        ('members = "a"', "members applies only to a cluster node"),
        ('zk_address = "127.0.0.1:1"\nmembers = ["a", "b", "a"]', "members lists a twice"),
        ('zk_address = "127.0.0.1:1"\nmembers = "a:61619"', "not a valid node name"),
        ('zk_address = "127.0.0.1:1"\nmembers = "a,b,c,d,e,f,g,h,i,j"', "too many names"),
    ],
)
def test_a_bad_list_is_refused(tmp_path, keys, problem):
    done = Standalone(tmp_path, keys).command("serve", "--check-config")
    assert done.returncode != 0
    assert problem in done.stderr


@pytest.mark.long
def test_the_survivor_wins_in_every_start_order(cluster):
    found(cluster)
    for order in itertools.permutations(THREE.split(",")):
        disaster(cluster, "n1,n3")
        start(cluster, ",".join(order))
        recover(cluster, "n2")
        assert kept(cluster) == 50


@pytest.mark.long
@pytest.mark.parametrize("erases_zookeeper", [False, True])
def test_a_survivor_that_keeps_running_gets_its_quorum_back(cluster, erases_zookeeper):
    found(cluster)
    survivor = cluster.master(3).name
    others = ",".join(name for name in THREE.split(",") if name != survivor)
    lose(cluster, others)
    if erases_zookeeper:
        cluster.erase_zookeeper()
    start(cluster, others)
    recover(cluster, survivor)
    assert kept(cluster) == 50


@pytest.mark.long
def test_a_node_that_was_empty_and_has_died_is_waited_for(cluster):
    found(cluster)
    disaster(cluster, "n1,n2")
    # n3 starts without its volume, and its session outlives it.
    survivor = cluster.nodes["n3"]
    text = survivor.configuration.read_text()
    survivor.configuration.write_text(text.replace('/data"', '/unmounted"').replace('"2s"', '"30s"'))
    survivor.start(ready=b"waiting for n1, n2").kill()
    start(cluster, "n1,n2")
    for name in ("n1", "n2"):
        reports(cluster, name, "waiting for n3 to start")
    start(cluster, "n3")
    recover(cluster, "n3")
    assert kept(cluster) == 50


@pytest.mark.long
def test_founding_with_a_password_survives_a_crash_an_erased_zookeeper_and_an_unlisted_node(cluster):
    password = 'zk_password = "for this test"\n'
    start(cluster, "n1,n2,n4", keys=password)
    stranger = reports(cluster, "n4", "does not list n4")
    assert "ZooKeeper denies access" in configure(cluster, "n3").refusal()
    cluster.erase_zookeeper()
    cluster.nodes["n2"].kill()
    start(cluster, "n2,n3", keys=password)
    assert stranger.ended() == 1
    for node in cluster.running():
        until(f"{node.name} is ready", lambda node=node: node.get("/health/ready").status == 200)


@pytest.mark.long
def test_running_nodes_restore_an_erased_zookeeper(cluster):
    found(cluster)
    cluster.erase_zookeeper()
    registered(cluster)
    master = cluster.master(3).name
    lose(cluster, master)
    start(cluster, master)
    assert kept(cluster) == 50


def registered(cluster):
    until("the cluster is back", lambda: cluster.running()[0].command("cluster", "nodes").returncode == 0)


@pytest.mark.long
def test_lost_directories_while_the_cluster_grows_and_shrinks(cluster):
    found(cluster)
    # The list grows before the cluster does.
    cluster.nodes["n1"].stop()
    start(cluster, "n1,n4,n5", members=FIVE)
    until("n1 takes the recorded size", lambda: status(cluster.nodes["n1"])["replicas"] == 3)
    for name in ("n4", "n5"):
        reports(cluster, name, "waiting to be added")
        cluster.command("add", name)
    assert "`members` does not list n5" in cluster.nodes["n2"].log()
    cluster.master(5)
    lose(cluster, "n2,n5")
    cluster.erase_zookeeper()
    start(cluster, "n2,n5", members=FIVE)
    registered(cluster)
    assert kept(cluster, 5) == 50

    disaster(cluster, "n1,n2,n3,n4")
    start(cluster, "n1,n2")
    start(cluster, "n3,n4", members=FIVE)
    reports(cluster, "n1", "waiting for n5 to start")
    start(cluster, "n5", members=FIVE)
    recover(cluster, "n5")
    assert kept(cluster, 5) == 50

    cluster.remove("n5")
    cluster.remove("n4")
    lose(cluster, "n3")
    start(cluster, "n3", members=FIVE)
    assert kept(cluster) == 50
    disaster(cluster, "n1,n2")
    start(cluster, THREE, members=FIVE)
    recover(cluster, "n3")
    assert kept(cluster) == 50


@pytest.mark.long
def test_a_directory_without_its_identity_is_not_empty(cluster):
    found(cluster)
    disaster(cluster, "n1,n2")
    (cluster.nodes["n3"].folder / "data/IDENTITY").write_bytes(b"corrupt")
    start(cluster, THREE)
    survivor = reports(cluster, "n3", "too few nodes are in sync")
    assert "n3 is out of sync" in accept(survivor, code=1)
    survivor.stop()
    assert "Accepted" in survivor.command("cluster", "accept-loss").stdout
    start(cluster, "n3")
    recover(cluster, "n3")
    assert kept(cluster) == 50


@pytest.mark.long
def test_a_standalone_directory_founds_although_empty_nodes_started_first(cluster):
    with cluster.nodes["n3"] as alone:
        alone.send(50)
    start(cluster, THREE)
    until("n3 is master", lambda: status(alone).get("master") == "n3")
    for name in ("n1", "n2"):
        reports(cluster, name, "waiting to be added")
        cluster.command("add", name)
    assert kept(cluster) == 50


@pytest.mark.long
def test_a_cluster_that_has_lost_every_directory_continues_empty_on_request(cluster):
    found(cluster)
    lose(cluster, THREE)
    start(cluster, THREE)
    assert "No node has data" in accept(reports(cluster, "n1", "too few nodes are in sync"))
    cluster.master(3).send(5)
    assert kept(cluster) == 5
