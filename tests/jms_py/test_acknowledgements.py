"""An acknowledgement removes only what the application finished, and a reconnection dead-letters no sound message."""

import itertools
import subprocess
import time
from pathlib import Path

import pytest

from remote_session import POLICIES, SOURCES, Scenario, numbers
from support.brokers.nodes import until
from support.brokers.servers import Broker

PRIORITIES = "jms.messagePrioritySupported=true"
NON_BLOCKING = "jms.nonBlockingRedelivery=true"
# Like the C++ and .NET clients, a Java client at this version gets no new producer id for a redelivery.
OLD_WIRE_FORMAT = "nested.wireFormat.version=9"
DELIVERIES_MAX = 7
SIZES = {"small": 10, "medium": 70_000, "large": 1_200_000}
NAMES = (f"work{number}" for number in itertools.count())

queues_only = pytest.mark.parametrize("kind", ["queue"])
# A worker that leaves shows a loss, which its prefetched copies would hide. One that stays shows a stall.
leaving_or_staying = pytest.mark.parametrize("stays", [False, True], ids=["leaves", "stays"])
with_and_without_restart = pytest.mark.parametrize("restarts_broker", [False, True], ids=["reconnect", "restart"])


@pytest.fixture(scope="module")
def jvm(client):
    command = [*client.java(SOURCES), "RemoteSession"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        yield process
        process.kill()


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    with Broker(tmp_path_factory.mktemp("broker"), POLICIES) as started:
        yield started


@pytest.fixture(params=["queue", "topic"], ids=["queue", "durable"])
def kind(request):
    return request.param


@pytest.fixture(params=["small", *(pytest.param(name, marks=pytest.mark.long) for name in ("medium", "large"))])
def size(request):
    return request.param


@pytest.fixture
def scenario(jvm, broker, kind, size):
    with Scenario(jvm, broker, f"{kind}://{next(NAMES)}", SIZES[size]) as created:
        yield created


def assert_nothing_lost(scenario, stays=False):
    if stays:
        scenario.finish_everything()
    remaining = scenario.remaining()
    assert scenario.dead_letters() == []
    assert scenario.unfinished() <= set(remaining)
    for delivery in scenario.worker.finished:
        assert delivery.message_id == scenario.message_ids[delivery.number]


@queues_only
@leaving_or_staying
@with_and_without_restart
def test_commit_after_failover_spares_a_departed_rivals_messages(scenario, restarts_broker, stays):
    scenario.send(6)
    rival = scenario.start_rival(1, 3, 5)
    worker = scenario.start_worker("TRANSACTED")
    assert worker.receive(3) == [0, 2, 4]
    with scenario.disconnected(restarts_broker):
        rival.close()
    until("the rival's messages arrive", lambda: int(worker.call("prefetched")) >= 3)
    worker.finish()
    worker.receive(3)
    worker.finish()
    assert_nothing_lost(scenario, stays)


@queues_only
@leaving_or_staying
@pytest.mark.parametrize("mode", ["TRANSACTED", "CLIENT"])
def test_stale_range_with_matching_ends_and_count_spares_other_members(scenario, mode, stays):
    scenario.send(4)
    rival = scenario.start_rival(1)
    worker = scenario.start_worker(mode)
    assert worker.receive(3) == [0, 2, 3]
    worker.abandon()
    with scenario.disconnected():
        rival.close()
        rival = scenario.start_rival(2)
    worker.await_prefetched(3)
    worker.redeliver()
    assert worker.receive(3) == [0, 2, 3]
    worker.finish()
    rival.close()
    assert_nothing_lost(scenario, stays)


@leaving_or_staying
def test_acknowledge_spares_a_message_that_awaits_redelivery(scenario, stays):
    worker = scenario.start_worker("CLIENT", NON_BLOCKING)
    scenario.send(2)
    for number in (0, 1):
        assert worker.receive() == [number]
        worker.abandon()
    worker.redeliver()
    scenario.send()
    assert worker.receive(2) == [0, 2]
    worker.finish()
    worker.redeliver()
    assert_nothing_lost(scenario, stays)


@leaving_or_staying
def test_range_reordered_by_redelivery_spares_other_members(scenario, stays):
    worker = scenario.start_worker("CLIENT", NON_BLOCKING)
    scenario.send(2)
    worker.receive()
    worker.abandon()
    worker.await_prefetched(1)
    worker.redeliver()
    assert worker.receive(2) == [1, 0]
    worker.abandon()
    scenario.send()
    assert worker.receive() == [2]
    worker.abandon()
    worker.redeliver()
    scenario.send()
    assert worker.receive(3) == [1, 0, 3]
    worker.finish()
    worker.redeliver()
    assert_nothing_lost(scenario, stays)


def expire_in_stopped_client(scenario):
    scenario.worker.call("stop")
    before = scenario.worker.call("dispatches")
    # On a busy machine, the shorter lifetimes end in the broker.
    lifetime_ms = 100
    while scenario.worker.call("dispatches") == before:
        lifetime_ms *= 2
        scenario.producer.call("send", scenario.address, 99, 0, 4, lifetime_ms)
        time.sleep((lifetime_ms + 1) / 1000)


@pytest.mark.parametrize("batch", [1, 3])
def test_rollback_that_the_client_skips_during_an_expiry_loses_nothing(scenario, batch):
    worker = scenario.start_worker("TRANSACTED")
    scenario.send(batch)
    worker.receive(batch)
    expire_in_stopped_client(scenario)
    worker.call("abandon-during-expiry")
    worker.batch = []
    scenario.send()
    assert worker.receive() == [batch], "the client is expected to skip the redelivery"
    worker.finish()
    assert worker.finished == []
    scenario.finish_everything()
    assert numbers(worker.finished) == list(range(batch + 1))
    assert (worker.call("errors"), worker.call("interruptions")) == ("0", "0")
    assert scenario.remaining() == []


@pytest.mark.parametrize("prefetched", [1, 9])
def test_range_that_ends_at_an_expired_message_spares_the_prefetch(scenario, prefetched):
    worker = scenario.start_worker("CLIENT")
    scenario.send(1 + prefetched)
    worker.receive()
    worker.await_prefetched(prefetched)
    expire_in_stopped_client(scenario)
    worker.call("finish-during-expiry")
    assert set(scenario.remaining()) >= set(range(1, 1 + prefetched))


@leaving_or_staying
@pytest.mark.parametrize("mode", ["CLIENT", "TRANSACTED"])
def test_range_reversed_by_priorities_spares_other_members(scenario, mode, stays):
    worker = scenario.start_worker(mode, PRIORITIES)
    scenario.send(2)
    scenario.send(2, priority=9)
    worker.await_prefetched(4)
    assert worker.receive(3) == [2, 3, 0]
    worker.finish()
    assert_nothing_lost(scenario, stays)


@leaving_or_staying
def test_range_reordered_by_priorities_spares_other_members(scenario, stays):
    worker = scenario.start_worker("CLIENT", PRIORITIES)
    scenario.send()
    worker.receive()
    for priority in (0, 4, 9):
        scenario.send(priority=priority)
    worker.await_prefetched(3)
    assert worker.receive(2) == [3, 2]
    worker.finish()
    assert_nothing_lost(scenario, stays)


@pytest.mark.parametrize("mode", ["CLIENT", "DUPS_OK", "TRANSACTED"])
@pytest.mark.parametrize(
    "options", [(), (PRIORITIES,), ("jms.prefetchPolicy.all=8",)], ids=["default", "reordering", "small-prefetch"]
)
@pytest.mark.matrix
def test_consumer_of_mixed_priorities_sees_no_repeat(scenario, mode, options):
    worker = scenario.start_worker(mode, *options)
    for number in range(30):
        scenario.send(priority=number * 7 % 10)
    scenario.finish_everything(batch_size=4)
    assert sorted(numbers(worker.finished)) == list(range(30))
    assert scenario.remaining() == []


@pytest.mark.parametrize("mode", ["TRANSACTED", "CLIENT"])
@pytest.mark.matrix
def test_stale_acknowledgement_spares_another_brokers_message(jvm, kind, mode, tmp_path):
    # Two new brokers assign the same delivery numbers.
    with (
        Broker(tmp_path / "first", POLICIES) as first,
        Broker(tmp_path / "second", POLICIES) as second,
        Scenario(jvm, first, f"{kind}://work", SIZES["small"]) as scenario,
    ):
        worker = scenario.start_worker(mode, "jms.watchTopicAdvisories=false")
        scenario.send()
        worker.receive()
        worker.abandon()
        with scenario.disconnected():
            scenario.broker = second
            scenario.producer = scenario.connect()
        scenario.send()
        worker.await_prefetched(1)
        worker.redeliver()
        assert worker.receive() == [0]
        worker.finish()
        assert scenario.remaining() == [1]


@queues_only
@pytest.mark.parametrize("mode", ["TRANSACTED", "CLIENT"])
@pytest.mark.parametrize(("held", "received"), ["ab", "ba"])
def test_stale_acknowledgement_spares_another_queues_copy(scenario, mode, held, received):
    prefix = scenario.address
    scenario.address = f"{prefix}.a,{prefix}.b"
    scenario.send()
    rival = scenario.start_rival(0, address=f"{prefix}.{held}")
    worker = scenario.start_worker(mode)
    worker.receive()
    worker.abandon()
    with scenario.disconnected():
        rival.close()
        scenario.start_rival(0, address=f"{prefix}.{received}")
    worker.await_prefetched(1)
    worker.redeliver()
    worker.receive()
    assert worker.batch[0].destination == f"{prefix}.{received}"
    worker.finish()
    assert scenario.remaining(f"{prefix}.{held}") == [0]


@pytest.mark.parametrize("kind", ["topic"], ids=["durable"])
@pytest.mark.parametrize("count", [3, 60])
def test_lazy_acknowledgement_spares_the_message_at_which_a_listener_threw(scenario, count):
    worker = scenario.start_worker("DUPS_OK")
    worker.call("listen")
    scenario.send(count)
    for _ in range(count):
        if worker.receive() == [1]:
            worker.abandon()
        else:
            worker.finish()
    # Waits for the listener to return.
    worker.call("stop")
    assert_nothing_lost(scenario)


@with_and_without_restart
@pytest.mark.matrix
def test_consumer_progresses_after_reconnecting_during_a_redelivery_delay(scenario, restarts_broker):
    worker = scenario.start_worker("TRANSACTED")
    scenario.send()
    worker.receive()
    worker.abandon()
    scenario.reconnect(restarts_broker)
    scenario.send(2)
    worker.await_prefetched(3)
    worker.redeliver()
    assert worker.receive() == [0]
    interruptions = worker.call("interruptions")
    worker.finish()
    scenario.finish_everything()
    assert worker.call("interruptions") == interruptions
    assert_nothing_lost(scenario)
    assert sorted(numbers(worker.finished)) == [0, 1, 2]


@queues_only
@pytest.mark.matrix
def test_client_without_a_redelivery_limit_is_disconnected_once_for_a_stale_copy(scenario: Scenario) -> None:
    policy = ("maximumRedeliveries=-1", "initialRedeliveryDelay=10", "redeliveryDelay=10")
    worker = scenario.start_worker("TRANSACTED", *(f"jms.redeliveryPolicy.{each}" for each in policy))
    scenario.send()
    worker.receive()
    worker.abandon()
    scenario.reconnect()
    worker.await_prefetched(1)
    worker.redeliver()
    interruptions = int(worker.call("interruptions"))
    scenario.finish_everything()
    assert int(worker.call("interruptions")) == interruptions + 1
    assert_nothing_lost(scenario)


@pytest.mark.matrix
def test_broken_connections_do_not_dead_letter_an_untouched_prefetch(scenario):
    worker = scenario.start_worker("TRANSACTED")
    scenario.send(5)
    for _ in range(DELIVERIES_MAX + 2):
        worker.await_prefetched(5)
        scenario.reconnect()
    assert_nothing_lost(scenario, stays=True)


@with_and_without_restart
@pytest.mark.parametrize("size", ["small", "large"])
@pytest.mark.matrix
def test_message_in_a_listener_during_a_failover_is_not_dead_lettered(scenario, restarts_broker):
    worker = scenario.start_worker("AUTO")
    worker.call("listen")
    scenario.send()
    worker.receive()
    with scenario.disconnected(restarts_broker):
        worker.finish()
    scenario.send()
    scenario.finish_everything(batch_size=1)
    assert_nothing_lost(scenario)


@with_and_without_restart
@pytest.mark.parametrize("size", ["small", "large"])
@pytest.mark.matrix
def test_unfinished_message_passes_the_duplicate_check_with_its_id(scenario, restarts_broker):
    worker = scenario.start_worker("INDIVIDUAL")
    scenario.send(2)
    for _ in range(2):
        assert worker.receive(2) == [0, 1]
        scenario.reconnect(restarts_broker)
    assert worker.receive(2) == [0, 1]
    assert all(delivery.is_redelivered for delivery in worker.batch[2:])
    worker.finish()
    assert scenario.remaining() == []
    assert_nothing_lost(scenario)


@pytest.mark.parametrize("mode", ["TRANSACTED", "CLIENT", "AUTO"])
def test_failing_message_is_dead_lettered_after_a_reconnection(scenario, mode):
    delays = (f"jms.redeliveryPolicy.{name}=10" for name in ("initialRedeliveryDelay", "redeliveryDelay"))
    worker = scenario.start_worker(mode, *delays)
    scenario.send(2)
    worker.await_prefetched(2)
    scenario.reconnect()
    worker.await_prefetched(2)
    if mode == "AUTO":
        worker.call("listen")
    failures = 0
    while worker.receive() == [0]:
        failures += 1
        assert failures <= DELIVERIES_MAX
        worker.call("abandon")
    worker.finish()
    worker.call("stop")
    assert scenario.dead_letters() == [0]
    assert scenario.remaining() == []


@pytest.mark.matrix
def test_duplicate_that_cannot_get_a_fresh_id_can_wait_for_another_connection(jvm, kind, tmp_path):
    policies = POLICIES.replace("[[policy]]", "[[policy]]\ndead_letter_duplicates = false")
    with Broker(tmp_path, policies) as broker, Scenario(jvm, broker, f"{kind}://work", SIZES["small"]) as scenario:
        worker = scenario.start_worker("INDIVIDUAL", OLD_WIRE_FORMAT)
        scenario.send()
        worker.receive()
        scenario.reconnect()
        until("status shows it", lambda: "duplicates_rejected" in broker.command("status", "--json").stdout)
        worker.close()
        scenario.start_worker("INDIVIDUAL")
        assert_nothing_lost(scenario, stays=True)


@queues_only
@pytest.mark.matrix
def test_queue_drains_although_its_only_consumer_rejects_a_duplicate(scenario: Scenario) -> None:
    worker = scenario.start_worker("INDIVIDUAL", OLD_WIRE_FORMAT)
    scenario.send()
    worker.receive()
    scenario.reconnect()
    scenario.start_rival(0, address=f"queue://DLQ.{scenario.name}")
    assert scenario.remaining() == []


def test_policy_dead_letters_rejected_duplicates(jvm, kind, tmp_path):
    policies = POLICIES.replace("[[policy]]", "[[policy]]\ndead_letter_duplicates = true")
    with Broker(tmp_path, policies) as broker, Scenario(jvm, broker, f"{kind}://work", SIZES["small"]) as scenario:
        worker = scenario.start_worker("INDIVIDUAL")
        scenario.send()
        worker.receive()
        scenario.reconnect()
        scenario.send()
        assert worker.receive() == [1]
        assert scenario.dead_letters() == [0]


@pytest.mark.matrix
def test_policy_trusts_the_order_of_a_batch_of_mixed_priorities(
    jvm: subprocess.Popen[str], kind: str, tmp_path: Path
) -> None:
    policies = POLICIES.replace("[[policy]]", "[[policy]]\ntrust_delivery_order = true")
    with Broker(tmp_path, policies) as broker, Scenario(jvm, broker, f"{kind}://work", SIZES["small"]) as scenario:
        worker = scenario.start_worker("CLIENT")
        for priority in (4, 1, 4, 7):
            scenario.send(priority=priority)
        worker.await_prefetched(4)
        assert worker.receive(3) == [0, 1, 2]
        worker.finish()
        assert scenario.remaining() == [3]


@pytest.mark.parametrize("window", [0, 100_000])
@pytest.mark.matrix
def test_job_outlives_its_refused_asynchronous_result(jvm: subprocess.Popen[str], window: int, tmp_path: Path) -> None:
    policies = POLICIES + '[[policy]]\nqueue = "results"\nqueue_messages_max = 1\nsend_fail_if_no_space = true\n'
    with Broker(tmp_path, policies) as broker, Scenario(jvm, broker, "queue://work", SIZES["small"]) as scenario:
        scenario.producer.call("send", "queue://results", 0, 0, 4, 0)
        worker = scenario.start_worker("CLIENT", "jms.useAsyncSend=true", f"jms.producerWindowSize={window}")
        scenario.send()
        worker.receive()
        worker.call("send", "queue://results", 1, 0, 4, 0)
        worker.finish()
        assert scenario.remaining() == [0]
