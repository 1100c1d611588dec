"""Scheduler input that only the compatibility key accepts."""

from collections.abc import Callable
from contextlib import closing

from support.brokers.servers import Broker
from support.clients.amqp import Amqp
from support.clients.stomp import Client


def test_an_unknown_property_is_passed_on_and_an_unknown_job_is_ignored(start_broker: Callable[..., Broker]) -> None:
    broker = start_broker('compatibility = "activemq"')
    headers = {"AMQ_SCHEDULED_DELAY": "1", "AMQ_SCHEDULED_ID": "own"}
    with closing(Client(broker.stomp)) as stomp, Amqp(broker.amqp_url) as amqp:
        removal = {"AMQ_SCHEDULER_ACTION": "REMOVE", "scheduledJobId": "ID:old-host-1-1:1:1:1:7"}
        stomp.with_receipt(stomp.connection.send, "/topic/ActiveMQ.Scheduler.Management", "", headers=removal)
        stomp.with_receipt(stomp.connection.send, "/queue/q", "stomp", headers=headers)
        amqp.send("q", "amqp", properties=headers)
        stomp.subscribe("/queue/q")
        for frame in stomp.take(2):
            assert frame.headers["AMQ_SCHEDULED_ID"] == "own" and "scheduledJobId" in frame.headers
