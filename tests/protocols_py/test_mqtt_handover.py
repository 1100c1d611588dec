"""A master that stops on purpose does not report its clients as lost."""

import signal

import pytest


def test_a_clean_restart_publishes_no_will(start_broker, paho, raw_mqtt):
    broker = start_broker()

    def restart():
        broker.stop()
        return broker.start()

    check_no_will(broker, restart, paho, raw_mqtt, "device")


@pytest.mark.long
def test_a_handover_publishes_no_will(cluster, paho, raw_mqtt, name):
    check_no_will(cluster.master_node(), lambda: cluster.kill_master(signal.SIGTERM), paho, raw_mqtt, name)


def check_no_will(before, stop, paho, raw_mqtt, name):
    raw_mqtt(before.mqtt, f"{name}-watcher", clean=False).subscribe(name, 1).disconnect()
    device = paho(name).will(name, "lost").connect(before.mqtt)
    after = stop()
    device.connect(after.mqtt).disconnect()
    assert paho(f"{name}-watcher", clean=False).connect(after.mqtt).drain_texts(name) == []
