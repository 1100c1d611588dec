"""An asynchronous JMS send returns before the broker refuses it, so operators must see the refusal."""

from support.brokers.nodes import until
from support.clients.matrix_peers import Note, peers


def test_an_oversized_asynchronous_send_is_logged_and_counted(start_broker):
    broker = start_broker('frame_bytes_max = "64KiB"')
    with peers() as connect:
        jms = connect("openwire", broker, options="?jms.useAsyncSend=true")
        for body in (b"x" * 70_000, b"x" * 2_000_000, "fits"):
            jms.send("/queue/orders", Note(body))
        jms.subscribe("/queue/orders")
        assert jms.receive().body == "fits"
    assert broker.command_json("status")["discarded"]["refused"] == 2
    until("it warns", lambda: any("WARN" in it and "the limit is 65536" in it for it in broker.log().splitlines()))
