"""`replicamq drill switchover` against two running sites."""

import json

import pytest

from support.brokers.nodes import WAIT_SECONDS, replicamq, until

DRILL = ("drill", "switchover", "--load", "200ms")


@pytest.mark.parametrize("nodes", [(1, 1), pytest.param((3, 3), marks=pytest.mark.long)])
def test_two_rounds_restore_the_roles_and_lose_nothing(new_pair, nodes):
    pair = new_pair(nodes=nodes, round_trip=0.08).start()
    generation = pair.east.status()["generation"]
    *rows, summary = map(json.loads, pair.east.run(*DRILL, "--json").splitlines())
    assert [(row["old_primary"], row["new_primary"]) for row in rows] == [("east", "west"), ("west", "east")]
    assert summary["sent"] == summary["acknowledged"] == summary["received"] > 0
    assert [summary[name] for name in ("lost", "duplicated", "reordered", "unknown", "redelivered")] == [0] * 5
    pair.east.wait(role="primary", generation=generation + 2)
    assert "drill-load" not in pair.east.run("queue", "list")


@pytest.mark.long
def test_the_load_logs_in_over_tls_before_the_first_switchover(new_pair, tmp_path):
    pair = new_pair('[[user]]\nname = "drill"\npassword = "secret"\n')
    for site in pair.sites:
        stomp = "ssl://{}:{}".format(*site.nodes[0].stomp)
        site.configure(stomp=stomp, tls_certificate=pair.folder / "broker.pem", tls_key=pair.folder / "broker.key")
    pair.start()
    drill = (*DRILL, "--rounds", 1, "--brokers-tls-ca", pair.folder / "ca.pem")
    assert pair.east.command(*drill).returncode == 1
    assert pair.east.status()["role"] == "primary"
    (tmp_path / "password").write_text("secret\n")
    assert "east > west" in pair.west.run(*drill, "--login", "drill", "--passcode-file", tmp_path / "password")
    assert "drill-load" not in pair.west.run("queue", "list")


@pytest.mark.long
def test_a_message_that_the_drill_did_not_send_fails_it(pair):
    with pair.east.spawn(*DRILL, "--pairs", 1, "--rounds", 1000) as drill:

        def send():
            for site in pair.sites:
                for queue in json.loads(site.run("status", "--json"))["destinations"]:
                    if queue["name"].startswith("drill-"):
                        return replicamq("send", queue["name"], "stray", "--broker", pair.uri("stomp")).returncode == 0
            return False

        try:
            until("a stray message is in the drill's queue", send)
            output = drill.communicate(timeout=WAIT_SECONDS)[0]
        finally:
            drill.kill()
    assert drill.returncode == 1
    assert "delivery guarantees were violated: 0 lost, 0 duplicated, 0 reordered" in output


@pytest.mark.long
def test_the_drill_does_not_start_unless_clients_could_follow(pair):
    single = pair.east.command(*DRILL, "--brokers", "tcp://{}:{}".format(*pair.east.master().stomp))
    assert "must be a failover: URI" in single.stderr
    pair.west.kill()
    pair.east.wait(state="disconnected")
    absent = pair.east.command(*DRILL, "--catch-up-timeout", "100ms")
    assert "the state is disconnected" in absent.stderr
    assert (single.returncode, absent.returncode, pair.east.status()["role"]) == (1, 1, "primary")
