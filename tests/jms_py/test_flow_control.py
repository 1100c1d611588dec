"""Flow control does not deadlock an application that sends and consumes on one connection."""

import subprocess
from pathlib import Path

from support.brokers.servers import Broker


def test_a_listener_empties_the_queue_that_blocks_the_sends_of_its_connection(client, tmp_path):
    java = client.java([Path(__file__).parent / "java/OwnQueue.java"])
    with Broker(tmp_path, '[[policy]]\nqueue = "own"\nqueue_messages_max = 100\n') as broker:
        url = "tcp://{}:{}".format(*broker.openwire)
        done = subprocess.run([*java, "OwnQueue", url, "1500", "60"], stdout=subprocess.PIPE, text=True, timeout=180)
    assert done.stdout == "0 missing\n"
