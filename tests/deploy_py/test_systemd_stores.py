"""The unit under a real systemd, set up as docs/deployment.md describes for a shared directory and for a database."""

import json

import pytest

from cluster_handle import has_standbys
from support.manual import example
from support.services.systemd_machine import DRILL, INSTALL, booted

pytestmark = pytest.mark.long

UNITS = ("replicamq@broker-1", "replicamq@broker-2")
DROP_INS = "/etc/systemd/system/replicamq@.service.d"
AS_POSTGRES = ("runuser", "-u", "postgres", "--")


@pytest.fixture(scope="module")
def installed(tmp_path_factory, deb):
    with booted(tmp_path_factory.mktemp("machine"), {"replicamq.deb": deb}) as machine:
        machine.shell(f"{INSTALL}; pg_dropcluster 17 main; pg_createcluster --locale C.UTF-8 --start 17 main")
        yield machine


@pytest.fixture
def machine(installed):
    installed.shell(f"systemctl stop {' '.join(UNITS)}; rm -rf {DROP_INS}")
    installed.run(*AS_POSTGRES, "dropdb", "--if-exists", "activemq")
    return installed


def start(machine, store_keys):
    """Leaves `node` at its default, which differs from the unit's name."""
    for number in (1, 2):
        machine.write(
            f"/etc/replicamq/broker-{number}.toml",
            f'hostname = "127.0.0.1"\nstomp = "tcp://127.0.0.1:616{number}3"\n'
            f'openwire = "tcp://127.0.0.1:616{number}6"\nadmin = "tcp://127.0.0.1:816{number}"\n{store_keys}',
        )
    machine.run("systemctl", "daemon-reload")
    machine.run("systemctl", "start", "--no-block", *UNITS)
    machine.until("a master and a standby", lambda status: has_standbys(status, 2))
    # The standby must report that it has started, or `systemctl start` would wait until it becomes master.
    machine.run("timeout", "120", "systemctl", "start", *UNITS)


def drill(machine):
    *rounds, _ = map(json.loads, machine.shell(f"{' '.join(DRILL)} --json 2>/dev/null").splitlines())
    assert len(rounds) == 2
    machine.run("systemctl", "stop", *UNITS)
    assert [machine.show(node, "Result") for node in ("broker-1", "broker-2")] == ["success", "success"]


def test_units_with_the_drop_in_share_a_directory(machine, root):
    machine.shell(example("deployment.md", "sh", "useradd --uid"))
    machine.write(f"{DROP_INS}/shared-directory.conf", (root / "deploy/systemd/shared-directory.conf").read_text())
    start(machine, 'store = "shared"\nshared_directory = "/srv/replicamq"\n')
    drill(machine)
    assert machine.run("stat", "-c", "%U", "/srv/replicamq/group/master.lock").strip() == "replicamq"


def test_units_reach_a_database_through_its_unix_socket(machine):
    machine.run(*AS_POSTGRES, "createuser", "replicamq")
    machine.run(*AS_POSTGRES, "createdb", "--owner", "replicamq", "activemq")
    keys = 'store = "sql"\nsql_url = "postgres:///activemq?host=/run/postgresql"\nsql_user = "replicamq"\n'
    start(machine, keys)
    drill(machine)
    query = "SELECT DISTINCT usename FROM pg_user JOIN pg_class ON relowner = usesysid WHERE relname = 'activemq_msgs'"
    assert machine.run(*AS_POSTGRES, "psql", "-At", "-c", query, "activemq").strip() == "replicamq"


def test_units_take_the_database_password_from_a_credential(machine):
    machine.run(*AS_POSTGRES, "psql", "-c", "CREATE ROLE activemq LOGIN PASSWORD 'of-this-test'")
    machine.run(*AS_POSTGRES, "createdb", "--owner", "activemq", "activemq")
    machine.run("sh", "-c", "umask 077; echo of-this-test > /etc/replicamq/sql-password")
    machine.write(f"{DROP_INS}/password.conf", example("deployment.md", "ini", "sql-password"))
    start(machine, 'store = "sql"\nsql_url = "postgres://127.0.0.1/activemq"\nsql_user = "activemq"\n')
    drill(machine)
