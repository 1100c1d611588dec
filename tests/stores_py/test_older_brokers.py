"""What a group needs from brokers of earlier releases: a keyspace format that it can share, and equal digests."""

import fcntl
import json
import threading
import time
from contextlib import contextmanager, suppress

import pytest

from support.brokers.nodes import until
from support.brokers.servers import make_certificates

OLDER = json.dumps({"node": "old", "keyspace_format": 7})


@contextmanager
def older_broker(store):
    """Lists a standby that reads keyspace format 7."""
    if store.mode == "shared":
        with (store.path / "group" / "older.broker").open("w") as entry:
            fcntl.flock(entry, fcntl.LOCK_EX)
            print(OLDER, file=entry, flush=True)
            yield
    else:
        list_in_database(store, time.time() + 6)
        has_stopped = threading.Event()

        def renew():
            while not has_stopped.wait(1):
                expires_ms = int(time.time() * 1000) + 6000
                store.run(f"UPDATE ACTIVEMQ_BROKERS SET TIME = {expires_ms} WHERE PROCESS_ID = 'older'")

        renewer = threading.Thread(target=renew)
        renewer.start()
        try:
            yield
        finally:
            has_stopped.set()
            renewer.join()
        store.run("DELETE FROM ACTIVEMQ_BROKERS WHERE PROCESS_ID = 'older'")


def list_in_database(database, expires):
    expires_ms = int(expires * 1000)
    database.run(f"INSERT INTO ACTIVEMQ_BROKERS (PROCESS_ID, TIME, INFO) VALUES ('older', {expires_ms}, '{OLDER}')")


def test_an_older_standby_is_reported_and_keeps_a_broker_from_starting(groups, store):
    (broker,) = groups.start(store, 1).brokers
    with older_broker(store):
        problem = until(
            "the status names it",
            lambda: next((it for it in broker.status()["problems"] if it["code"] == "mixed_versions"), None),
        )
        assert "runs on old" in problem["summary"]
        assert "there is no standby" in broker.command("check", "can-stop").stderr
        broker.stop()
        assert "runs on old: upgrade the cluster to 0.5.0 first, or stop all nodes" in broker.refusal()
    assert broker.start().passes("master")


def test_the_row_of_a_killed_older_broker_only_delays_the_start(groups, database):
    (broker,) = groups.start(database, 1).brokers
    broker.stop()
    expires = time.time() + 3
    list_in_database(database, expires)
    assert broker.start().passes("master")
    assert time.time() > expires


TABLES = """
[[user]]
name = "ann"
password = "secret"
groups = ["ops"]

[[permission]]
queue = "orders.>"
read = ["ops"]

[[policy]]
queue = "orders.>"
queue_messages_max = 7

[[quota]]
user = "*"
connections_max = 20

[[issuer]]
name = "corp"
url = "https://127.0.0.1:1/realms/main"
audience = "replicamq"
"""
DEFINITIONS = 'require_login = true\nadmin_groups = ["ops"]\n'

# Every key that is part of a digest. Neighbours have different values, so that their order matters.
KEYS = {
    "populate_jmsx_user_id": True,
    "admin_groups": "ops",
    "operator_groups": "support",
    "monitor_groups": "viewers",
    "anonymous_access": True,
    "anonymous_user": "guest",
    "anonymous_group": "guests",
    "anonymous_fallback": "always",
    "ldap_url": "ldap://127.0.0.1:1",
    "ldap_user_base": "ou=people",
    "ldap_user_filter": "(cn={0})",
    "ldap_user_group_attribute": "memberOf",
    "ldap_group_base": "ou=groups",
    "ldap_group_filter": "(member={0})",
    "ldap_nested_group_filter": "(uniqueMember={0})",
    "ldap_group_attribute": "ou",
    "certificate_login": True,
    "certificate_fallback": False,
    "ldap_user_subtree": True,
    "ldap_group_subtree": False,
    "ldap_dn_groups": True,
}

# The digests of users, rules and policies that release 0.5.0 advertises.
DIGESTS = {
    "defaults": "1825cd74e064b03c c7d3b0f45e9c6b1b c2049c2edf804abc",
    "files": "d88f1f5b190129d5 d0daf2c812541691 fb35379a425207f7",
    "definitions": "8c010dd33bcc11a9 ab4089c44e35c73e 9dc522d94adb4c17",
}


@pytest.mark.parametrize("source", DIGESTS)
def test_the_digests_equal_those_of_the_previous_release(groups, directory, tmp_path, source):
    (broker,) = groups.create(directory, 1).brokers
    if source != "defaults":
        make_certificates(tmp_path)
        files = {"tls_certificate": "broker.pem", "tls_key": "broker.key", "tls_client_ca": "ca.pem"}
        broker.configure(stomp=broker.key("stomp").replace("tcp", "ssl"), **KEYS)
        broker.configure(**{key: str(tmp_path / name) for key, name in files.items()})
        broker.configuration.write_text(broker.configuration.read_text() + TABLES)
    if source == "definitions":
        (tmp_path / "first.toml").write_text(DEFINITIONS)
        broker.configure(definitions_file=str(tmp_path / "first.toml"))
    broker.start()

    def advertised():
        (entry,) = directory.path.glob("group/*.broker")
        with suppress(json.JSONDecodeError):
            access = json.loads(entry.read_text())["access"]
            if access and (source != "definitions" or access["definitions_version"]):
                return " ".join(access[part] for part in ("users", "rules", "policies"))
        return None

    assert until("the broker advertises its digests", advertised) == DIGESTS[source]
