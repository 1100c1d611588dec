"""The .deb and the tarball of `make package`, in Debian containers that have neither Rust nor the checkout."""

import os
import subprocess
import time
from contextlib import contextmanager
from pathlib import Path

import pytest

from cluster_handle import binary, free_ports
from stomp_failover import Deliveries, Producer, connect
from support.brokers.nodes import WAIT_SECONDS
from support.services.containers import docker, require_docker

# These tests build container images.
pytestmark = pytest.mark.timeout(3600)

ROOT = Path(__file__).resolve().parents[2]
DEBIAN = "debian:bookworm-slim"
CONFIG = "--config /etc/replicamq/standalone.toml"
INSTALL = "apt-get install -y /packages/replicamq_*-{}_*.deb"


def make_package(folder, revision):
    variables = {"REVISION": revision, "DPKG_DEB_COMPRESSOR_TYPE": "none"}
    command = ["make", "package", f"BINARY={binary()}", f"PACKAGES={folder}"]
    subprocess.run(command, cwd=ROOT, env=os.environ | variables, check=True)


@pytest.fixture(scope="module")
def base_image():
    require_docker()
    subprocess.run([ROOT / "deploy/docker/base-image"], check=True)


@pytest.fixture(scope="module")
def packages(tmp_path_factory):
    """Two revisions of the .deb, and the tarball."""
    folder = tmp_path_factory.mktemp("packages")
    folder.chmod(0o755)
    make_package(folder, "1")
    (folder / "SHA256SUMS").rename(folder / "SHA256SUMS.1")
    make_package(folder, "2")
    return folder


@contextmanager
def machine(packages, *arguments):
    """Yields a function that runs a shell script in a new container, and returns its output."""
    container = docker("run", "--detach", "--rm", f"--volume={packages}:/packages:ro", *arguments).strip()
    try:
        yield lambda script, check=True: docker("exec", container, "bash", "-ec", script, check=check).strip()
    finally:
        docker("kill", container, check=False)


def test_the_checksums_match_and_the_tarball_is_reproducible(packages):
    assert "replicamq-junit-" in (packages / "SHA256SUMS").read_text()
    subprocess.run(["sha256sum", "--check", "SHA256SUMS", "SHA256SUMS.1"], cwd=packages, check=True)


def test_both_packages_have_the_licenses_and_the_chart(packages, tmp_path):
    subprocess.run(["dpkg-deb", "--extract", next(packages.glob("*.deb")), tmp_path], check=True)
    subprocess.run(["tar", "-xf", next(packages.glob("*.tar.gz")), "-C", tmp_path], check=True)
    for prefix in (tmp_path / "usr", next(tmp_path.glob("replicamq-*"))):
        assert "The LevelDB Authors" in (prefix / "share/doc/replicamq/THIRD-PARTY-LICENSES").read_text()
        subprocess.run(
            ["diff", "-r", ROOT / "deploy/helm/replicamq", prefix / "share/replicamq/helm/replicamq"], check=True
        )


@pytest.mark.usefixtures("base_image")
def test_upgrade_removal_and_purge_keep_the_messages(packages):
    (port,) = free_ports(1)
    with machine(packages, f"--publish=127.0.0.1:{port}:61613", DEBIAN, "sleep", "infinity") as run:
        run("apt-get update; " + INSTALL.format(1))
        run("test -s /etc/ssl/certs/ca-certificates.crt")
        assert run("stat -c '%a %s' /etc/replicamq/token") == "600 64"
        run("sed -i 's/127.0.0.1:61613/0.0.0.0:61613/' /etc/replicamq/standalone.toml")
        run("echo 'client_login = false' >>/etc/replicamq/standalone.toml")
        settings = run("cat /etc/replicamq/*")
        run(f"replicamq start {CONFIG}")
        producer = Producer(f"tcp://127.0.0.1:{port}", "/queue/kept")
        producer.send("1", b"survives")
        producer.flush()
        producer.close()

        run(INSTALL.format(2))
        assert "Stopped" in run(f"replicamq restart {CONFIG}")
        run(f"replicamq stop {CONFIG}; apt-get remove -y replicamq; test ! -e /usr/bin/replicamq")
        assert run("cat /etc/replicamq/*") == settings
        run("apt-get purge -y replicamq; test ! -e /etc/replicamq; test ! -e /usr/share/doc/replicamq")

        run(INSTALL.format(2))
        run(f"replicamq start {CONFIG} --stomp tcp://0.0.0.0:61613 --client-login false")
        client, inbox = connect([("127.0.0.1", port)], Deliveries, time.monotonic() + WAIT_SECONDS)
        client.subscribe("/queue/kept", id="1", ack="auto")
        assert [frame.body for frame in inbox.wait(1, WAIT_SECONDS)] == [b"survives"]
        client.disconnect()


@pytest.mark.usefixtures("base_image")
def test_the_tarball_runs_for_an_ordinary_user(packages):
    with machine(packages, "--network=none", DEBIAN, "sleep", "infinity") as run:
        run(
            "tar -xf /packages/*.tar.gz -C /usr/local --strip-components=1 --no-overwrite-dir; useradd --create-home mq"
        )
        assert "=/usr/local/bin/replicamq " in run("cat /usr/local/lib/systemd/system/replicamq@.service")
        session = (
            "replicamq start; replicamq send /queue/q kept; replicamq restart; replicamq receive /queue/q --count 1"
        )
        assert run(f"su - mq -c 'set -e; {session}'").endswith("\nkept")
        assert "Stopped" in run("su - mq -c 'replicamq stop'")


@pytest.mark.usefixtures("base_image")
def test_man_and_the_shells_find_their_files(packages):
    load = ". /usr/share/bash-completion/bash_completion; __load_completion replicamq"
    completions = {
        "bash": f"bash -c '{load}; complete -p replicamq'",
        "zsh": "zsh -c 'autoload compinit; compinit -D; print $_comps[replicamq]'",
        "fish": "XDG_DATA_DIRS=/usr/local/share fish -c 'complete -C \"replicamq cluster in\"'",
    }
    expected = {"bash": "-F _replicamq", "zsh": "_replicamq", "fish": "init"}
    with machine(packages, DEBIAN, "sleep", "infinity") as run:
        # Debian's slim image tells dpkg to skip documentation.
        run("rm -f /etc/dpkg/dpkg.cfg.d/docker")
        run("apt-get update; apt-get install -y --no-install-recommends man-db bash-completion zsh fish")
        tarball = "apt-get purge -y replicamq; tar -xf /packages/*.tar.gz -C /usr/local --strip-components=1"
        for install in (INSTALL.format(1) + "; test -z $(dpkg --verify replicamq)", tarball):
            run(install)
            assert "--zk-address" in run("man replicamq-cluster-init")
            site = f"{'/usr/local' if install == tarball else '/usr'}/share/doc/replicamq/html"
            assert "Production checklist" in run(f"runuser -u nobody cat {site}/index.html")
            run(f"test -s {site}/searchindex*.js")
            for shell, command in completions.items():
                assert expected[shell] in run(command), shell
