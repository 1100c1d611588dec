"""One release with the default values goes through faults while JMS, AMQP and MQTT clients use it.

Every drill ends with a healthy cluster from which the clients have received each confirmed message, in order.
"""

import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import pytest

from support.kubernetes.drills.cluster import Cluster, default_cluster, restart_values
from support.kubernetes.drills.traffic import Traffic
from support.kubernetes.waiting import POLL_SECONDS, until

# How long to watch for something that must not happen. An election or a step of a rollout begins within 2 s.
OBSERVATION_SECONDS = 12


@pytest.fixture(scope="module")
def cluster(node):
    with default_cluster(node) as cluster:
        yield cluster


@contextmanager
def ledger(cluster: Cluster) -> Iterator[Traffic]:
    try:
        cluster.settle()
        with Traffic(cluster.target()) as traffic:
            traffic.flows()
            traffic.take_pauses()
            yield traffic
            cluster.settle()
            traffic.verify()
            for name, pause in traffic.take_pauses().items():
                print(f"{name}: {traffic.confirmed()[name]} confirmed, longest pause {pause:.1f} s")
    except Exception:
        print(cluster.namespace.describe())
        raise


def remains(what: str, condition: Callable[[], bool]) -> None:
    deadline = time.monotonic() + OBSERVATION_SECONDS
    while time.monotonic() < deadline:
        assert condition(), f"no longer true: {what}"
        time.sleep(POLL_SECONDS)


@contextmanager
def one_at_a_time(cluster: Cluster) -> Iterator[list[str]]:
    """Fails if a broker or ZooKeeper pod is deleted before the previous one's successor is ready.

    After the block, the list has the deleted pods in order.
    """
    first, serving, order = len(cluster.watch.history), cluster.servers(), []
    yield order
    cluster.settle()
    down = set()
    for pods in cluster.watch.history[first:]:
        for name in serving:
            pod = pods.get(name)
            if pod and pod.is_ready:
                down.discard(name)
            elif (not pod or pod.is_deleted) and name not in down:
                assert not down, f"{name} was deleted while {down} was down"
                down.add(name)
                order.append(name)


def test_killed_master(cluster):
    with ledger(cluster):
        epoch = cluster.status()["epoch"]
        cluster.kill(cluster.master())
        cluster.settle()
        assert cluster.status()["epoch"] > epoch


def test_clients_leave_a_frozen_master(cluster):
    with ledger(cluster) as traffic:
        master = cluster.master()
        restarts = cluster.brokers()[master].restarts
        with cluster.frozen(master):
            traffic.flows()
            assert cluster.master() != master
            assert cluster.brokers()[master].restarts == restarts, "the clients waited for the liveness probe"


def test_eviction_hands_over_and_a_second_one_is_refused(cluster):
    with ledger(cluster) as traffic:
        master, replicas, epoch = cluster.master(), cluster.replicas(), cluster.status()["epoch"]
        with cluster.not_replaced(master):
            until("the budget allows an eviction", lambda: cluster.namespace.evict(master))
            assert not cluster.namespace.evict(replicas[0])
            until("the master stops", lambda: not cluster.brokers()[master].is_running)
            traffic.flows()
            assert not any(map(cluster.namespace.evict, replicas))
            causes = [each["cause"] for each in cluster.status()["recent_elections"] if each["epoch"] > epoch]
            assert f"{master} handed over the master role" in causes


def test_evicted_proxies(cluster):
    with ledger(cluster) as traffic:
        for proxy in cluster.watch.current("proxy"):
            until("the budget allows an eviction", lambda proxy=proxy: cluster.namespace.evict(proxy))
            until("the proxy stops", lambda proxy=proxy: proxy not in cluster.watch.current("proxy"))
            traffic.flows()


def test_upgrade_restarts_zookeeper_then_the_replicas_then_the_master(cluster):
    with ledger(cluster):
        master, old = cluster.master(), {pod.uid for pod in cluster.servers().values()}
        with one_at_a_time(cluster) as order:
            cluster.release.upgrade(restart_values() | {"zookeeper": restart_values()})
            assert old.isdisjoint(pod.uid for pod in cluster.servers().values()), "Helm did not wait"
        assert sorted(order[:3]) == list(cluster.zookeepers())
        assert sorted(order[3:]) == list(cluster.brokers())
        assert order[-1] == master


def test_upgrade_waits_while_pod_0_is_down(cluster):
    def revision():
        return cluster.namespace.require("statefulset", cluster.name)["status"]["updateRevision"]

    def untouched():
        return {pod.uid for pod in cluster.brokers().values() if not pod.is_deleted}

    with ledger(cluster) as traffic, ThreadPoolExecutor(1) as pool:
        first, old_revision = f"{cluster.name}-0", revision()
        with one_at_a_time(cluster) as order:
            with cluster.not_replaced(first):
                cluster.delete(first)
                quorum = untouched()
                upgrade = pool.submit(cluster.release.upgrade, restart_values())
                until("the StatefulSet is updated", lambda: upgrade.done() or revision() != old_revision)
                remains("the other brokers keep running", lambda: untouched() == quorum)
                traffic.flows()
                assert not upgrade.done(), upgrade.exception()
            upgrade.result()
        assert sorted(order) == list(cluster.brokers())


@pytest.mark.parametrize("grace_seconds", [-1, 1], ids=["orderly", "crashed"])
def test_all_pods_deleted_at_once(cluster, grace_seconds):
    with ledger(cluster), cluster.frozen(*(cluster.servers() if grace_seconds == 1 else ())):
        cluster.delete(*cluster.watch.current("broker", "zookeeper", "proxy", "rollout"), grace_seconds=grace_seconds)


def test_replica_with_a_lost_volume_gets_the_messages_back(cluster):
    with ledger(cluster):
        replica = cluster.replicas()[0]
        with cluster.losing_volumes(replica):
            cluster.crash(replica)
        cluster.settle()
        cluster.transfer(replica)


def test_master_serves_without_a_zookeeper_quorum(cluster):
    with ledger(cluster) as traffic:
        first, second, _ = cluster.zookeepers()
        with cluster.not_replaced(first), cluster.not_replaced(second):
            cluster.crash(first, second)
            remains("a master serves", lambda: bool(cluster.masters()))
            traffic.flows()
        cluster.settle()
        cluster.crash(cluster.master())


@pytest.mark.parametrize("count", [1, 2, 3])
def test_failover_after_lost_zookeeper_volumes(cluster, count):
    with ledger(cluster) as traffic:
        servers = list(cluster.zookeepers())[-count:]
        with cluster.losing_volumes(*servers):
            cluster.crash(*servers)
            traffic.flows()
        cluster.settle()
        master = cluster.master()
        with cluster.not_replaced(master):
            cluster.crash(master)
            traffic.flows()


def test_empty_pods_found_no_second_cluster(cluster):
    def is_live(name):
        return (pod := cluster.brokers().get(name)) and cluster.passes(pod, "live")

    with ledger(cluster) as traffic:
        # Only the master is certain to have every confirmed message.
        survivor, emptied = cluster.master(), cluster.replicas()
        with cluster.not_replaced(survivor):
            with cluster.losing_volumes(*emptied, *cluster.zookeepers()):
                cluster.crash(*cluster.servers())
            confirmed = traffic.confirmed()
            until("ZooKeeper is ready", lambda: sum(pod.is_ready for pod in cluster.zookeepers().values()) == 3)
            until(
                "the empty pods wait for the third",
                lambda: (
                    cluster.masters()
                    or all(f"waiting for {survivor}" in cluster.namespace.logs(name) for name in emptied)
                ),
            )
            remains("the empty pods elect no master", lambda: not cluster.masters())
        until("all brokers run", lambda: all(map(is_live, [survivor, *emptied])))
        remains("one copy of three elects no master", lambda: not cluster.masters())
        assert traffic.confirmed() == confirmed

        accept_loss = ("replicamq", "cluster", "accept-loss", "--online")
        assert survivor in cluster.namespace.exec(emptied[0], *accept_loss, "--dry-run")
        cluster.namespace.exec(emptied[0], *accept_loss)


def test_resizing_to_five_and_back(cluster):
    with ledger(cluster) as traffic:
        first, second, _ = cluster.brokers()
        cluster.release.upgrade({"replicaCount": 5})
        cluster.settle(5)
        with cluster.not_replaced(first), cluster.not_replaced(second):
            cluster.crash(first, second)
            traffic.flows()
        cluster.settle(5)
        cluster.transfer(f"{cluster.name}-4")
        traffic.flows()

        cluster.release.upgrade({"replicaCount": 3})
        cluster.settle(3)
        # Two brokers are a quorum only if the removed ones have lost their votes.
        with cluster.not_replaced(first):
            cluster.crash(first)
            traffic.flows()
