"""The chart's backup and restore scripts, against a broker outside Kubernetes."""

import subprocess

import pytest

from support.brokers.servers import Broker
from support.kubernetes.programs import CHART

OLD = ["2020-01-01T030000Z", "2020-01-02T030000Z", "2020-01-03T030000Z"]


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    with Broker(tmp_path_factory.mktemp("broker")) as broker:
        yield broker


@pytest.fixture
def volume(tmp_path):
    for name in [*OLD, "lost+found", ".partial/store"]:
        (tmp_path / "backups" / name).mkdir(parents=True)
    return tmp_path / "backups"


@pytest.fixture
def script(environment, volume):
    def run(name, *arguments, status=0):
        command = ["bash", CHART / "files" / name, volume, *arguments]
        done = subprocess.run(command, env=environment, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
        assert done.returncode == status, done.stdout
        return done.stdout

    return run


def names(volume):
    return sorted(path.name for path in volume.glob("[!.]*"))


def test_only_a_successful_backup_deletes_old_ones(script, volume, broker, replicamq):
    login = ["--config", broker.configuration]
    script("backup.sh", "2", *login, "--user=nobody", "--password=wrong", status=1)
    assert names(volume) == [*OLD, "lost+found"]
    script("backup.sh", "2", *login)
    kept, new, other = names(volume)
    assert (kept, other) == (OLD[-1], "lost+found")
    assert replicamq("backup", "verify", volume / new).returncode == 0


def test_a_new_backup_is_kept_after_the_clock_was_set_back(script, volume, broker):
    (volume / "2999-01-01T030000Z").mkdir()
    script("backup.sh", "1", "--config", broker.configuration)
    new, _ = names(volume)
    assert (volume / new / "manifest.json").exists()


def test_a_restore_is_repeated_until_it_completes_and_never_after(script, broker, tmp_path):
    script("backup.sh", "7", "--config", broker.configuration)
    data = tmp_path / "data"
    assert f"Available: {' '.join(OLD)}" in script("restore.sh", "monday", data, "mq-0", status=1)
    data.mkdir()
    for leftover in ("RESTORING", "IDENTITY"):
        (data / leftover).touch()
    assert f"Restored {data} for node mq-0" in script("restore.sh", "latest", data, "mq-0")
    assert "already has a store" in script("restore.sh", "latest", data, "mq-0")


def test_a_restore_waits_for_more_brokers_unless_it_may_serve_alone(script, broker, tmp_path):
    script("backup.sh", "7", "--config", broker.configuration)
    assert "takes no clients" in script("restore.sh", "latest", tmp_path / "waits", "mq-0")
    assert "takes no clients" not in script("restore.sh", "latest", tmp_path / "alone", "mq-0", "--serve-alone")
