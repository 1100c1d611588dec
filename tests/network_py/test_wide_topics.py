"""A virtual topic whose list of consumer queues exceeds one OpenWire string."""

from support.clients.bulk import Bulk
from support.networks.network import settle

TOPIC = "VirtualTopic.wide"


def test_an_idle_queue_gets_a_copy_unless_the_sender_has_made_one(network):
    source, target = network.broker("source"), network.broker("target")
    source.dial(target)
    network.start()
    queues = [f"/queue/Consumer.{number}.{TOPIC}" for number in range(4_101)]
    for member, own in ((source, queues[1:]), (target, queues[:20])):
        with Bulk(member.stomp_address()) as producer:
            producer.send(own)
    subscriber = target.consumer(f"/topic/{TOPIC}")
    settle(source, target)
    source.send(f"/topic/{TOPIC}", [b"news"])
    assert subscriber.bodies(1) == [b"news"]
    assert [target.depth(queue) for queue in queues[:20]] == [2] + [1] * 19
