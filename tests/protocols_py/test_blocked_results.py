"""A worker sends a result without waiting, and acknowledges its job. The broker keeps one of the two."""

from contextlib import closing

import pytest
from proton import Delivery, Message

from support.brokers.nodes import until
from support.brokers.servers import Broker
from support.clients.amqp import Amqp
from support.clients.matrix_peers import Note, peers
from support.clients.stomp import Client
from support.clients.workers import queue_status, remaining

POLICIES = """
[[policy]]
queue = "full.>"
queue_messages_max = 1

[[policy]]
queue = "full.refusing.>"
send_fail_if_no_space = true

[[policy]]
queue = "full.impatient.>"
send_fail_if_no_space_after = "200ms"

[[policy]]
queue = "Consumer.>"
queue_messages_max = 1
"""


@pytest.fixture(scope="module", params=["", 'compatibility = "activemq"\n'], ids=["default", "activemq"])
def limited(request, tmp_path_factory):
    with Broker(tmp_path_factory.mktemp("limited"), request.param + POLICIES) as started:
        yield started


def fill(broker, *queues):
    with closing(Client(broker.stomp)) as client:
        for queue in queues:
            client.send(f"/queue/{queue}", "job")


def work(worker, source, target):
    """Writes both frames at once, so that the broker reads the second even if it refuses the first."""
    worker.subscribe(f"/queue/{source}", "client-individual")
    job = worker.take_next()
    result = f"SEND\ndestination:{target}\npersistent:true\n\nresult\0"
    worker.connection.transport.send(f"{result}ACK\nid:{job.headers['ack']}\nreceipt:done\n\n\0".encode())


def wait_until_blocked(broker, queue):
    until("the result is blocked", lambda: queue_status(broker, queue)["waiting"])


@pytest.mark.parametrize("dies", [True, False])
def test_a_stomp_job_stays_until_its_result_is_stored(limited, name, dies):
    full = f"full.{name}"
    fill(limited, name, full)
    with closing(Client(limited.stomp)) as worker, closing(Client(limited.stomp)) as reader:
        work(worker, name, f"/queue/{full}")
        wait_until_blocked(limited, full)
        assert queue_status(limited, name)["depth"] == 1
        if not dies:
            reader.subscribe(f"/queue/{full}")
            assert reader.bodies(2) == [b"job", b"result"]
            worker.until(lambda: "done" in worker.inbox.receipts, "receipt of the ACK")
    assert remaining(limited, name) == [b"job"] * dies


@pytest.mark.parametrize("target", ["/queue/full.refusing.{}", "/queue/full.impatient.{}", ""])
def test_a_stomp_job_stays_if_its_result_is_refused(limited, name, target):
    fill(limited, name, f"full.refusing.{name}", f"full.impatient.{name}")
    with closing(Client(limited.stomp)) as worker:
        work(worker, name, target.format(name))
        until("both answers", lambda: worker.inbox.errors and ("done" in worker.inbox.receipts or worker.inbox.gone))
    assert remaining(limited, name) == [b"job"]


def test_workers_that_fill_each_others_queues_do_not_deadlock(limited, name):
    one, other = f"full.{name}.one", f"full.{name}.other"
    fill(limited, one, other)
    with closing(Client(limited.stomp)) as first, closing(Client(limited.stomp)) as second:
        work(first, one, f"/queue/{other}")
        work(second, other, f"/queue/{one}")
        until("both are answered", lambda: all("done" in it.inbox.receipts for it in (first, second)))
    assert remaining(limited, one) == remaining(limited, other) == [b"result"]


@pytest.mark.parametrize("closes", [True, False])
def test_an_amqp_job_stays_until_its_result_is_stored(limited, name, closes):
    full = f"full.{name}"
    fill(limited, name, full)
    with Amqp(limited.amqp_url) as worker:
        [job] = worker.receiver(name).take()
        sender = worker.sender(full)
        sender.send(Message(body="result", durable=True))
        worker.sync()
        job.settle()
        worker.sync()
        assert queue_status(limited, name)["depth"] == 1
        if closes:
            worker.close(sender)
        else:
            assert limited.command("queue", "purge", full, "--yes").returncode == 0
    expected = ([b"job"], [b"job"]) if closes else ([], [b"result"])
    assert (remaining(limited, name), remaining(limited, full)) == expected


def test_a_producer_that_empties_its_own_full_queue_is_still_slowed(limited, name):
    full = f"full.{name}"
    fill(limited, full)
    with Amqp(limited.amqp_url) as client:
        inbox, sender = client.receiver(full), client.sender(full)
        sent = [sender.send(Message(body=number, durable=True)) for number in range(5)]
        client.sync()
        for count, delivery in enumerate(sent, 1):
            inbox.take()[0].settle()
            assert client.outcome(delivery).remote_state == Delivery.ACCEPTED
            assert sum(bool(it.remote_state) for it in sent) == count


def test_a_jms_job_stays_until_an_earlier_asynchronous_send_is_stored(limited, name):
    full = f"full.{name}"
    fill(limited, name, full, f"{name}.later")
    with peers() as connect:
        worker = connect("openwire", limited, options="?jms.useAsyncSend=true")
        worker.send(f"/queue/{full}", Note("result"))
        worker.subscribe(f"/queue/{name}")
        worker.receive()
        worker.send(f"/queue/{name}.later", Note("after the acknowledgement"))
        until("the later send is stored", lambda: queue_status(limited, f"{name}.later")["depth"] == 2)
        depth = queue_status(limited, name)["depth"]
        assert limited.command("queue", "purge", full, "--yes").returncode == 0
        until("the job is removed", lambda: not queue_status(limited, name)["depth"])
    assert (depth, remaining(limited, full)) == (1, [b"result"])


def test_an_mqtt_job_stays_until_its_result_is_stored(limited, paho, name):
    full = f"Consumer.A.VirtualTopic.{name}"
    fill(limited, full)
    worker = paho(name, clean=False, manual_ack=True).connect(limited.mqtt)
    worker.subscribe(name)
    worker.publish(name, "job")
    job = worker.receive()
    worker.paho.publish(f"VirtualTopic/{name}", "result", 1)
    worker.paho.ack(job.mid, 1)
    worker.subscribe("unused")
    wait_until_blocked(limited, full)
    worker.drop()
    assert paho(name, clean=False).connect(limited.mqtt).drain_texts(name) == ["job"]
