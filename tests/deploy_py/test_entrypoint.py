"""The image's entry point, run without a container."""

import re
import shutil
import subprocess
import tomllib
import uuid
from contextlib import contextmanager

import pytest

from cluster_handle import free_ports
from support import ROOT
from support.brokers.nodes import WAIT_SECONDS, replicamq, until
from support.namespace import ADDRESS, network_namespace
from support.services.authority import Authority

SERVE = [ROOT / "deploy/docker/entrypoint", "serve"]
CLIENT = {"ACTIVEMQ_CONNECTION_USER": "shop", "ACTIVEMQ_CONNECTION_PASSWORD": "secret"}
USER = '[[user]]\nname = "shop"\npassword = "secret"\n'


@pytest.fixture
def variables(environment, tmp_path):
    host = f"test-{uuid.uuid4()}"
    ports = zip(("OPENWIRE", "STOMP", "ADMIN"), free_ports(3), strict=True)
    listeners = {f"REPLICAMQ_{name}": f"tcp://127.0.0.1:{port}" for name, port in ports}
    yield environment | listeners | {"HOSTNAME": host, "REPLICAMQ_DIRECTORY": str(tmp_path / "data")}
    shutil.rmtree(f"/dev/shm/replicamq-logins-{host}", ignore_errors=True)


@contextmanager
def serving(variables):
    """Yields a function that runs an admin command."""

    def command(*arguments):
        return replicamq(*arguments, "--node", variables["REPLICAMQ_ADMIN"].removeprefix("tcp://"))

    with subprocess.Popen(SERVE, env=variables) as process:
        try:
            assert command("check", "master", "--wait", f"{WAIT_SECONDS}s").returncode == 0
            yield command
        finally:
            process.terminate()


def test_with_a_client_user_only_an_administrator_changes_anything(variables):
    purge = ("queue", "purge", "orders", "--yes")
    with serving(variables) as command:
        assert command("queue", "create", "orders").returncode == 0
    with serving(variables | CLIENT) as command:
        for change in (purge, ("queue", "delete", "orders", "--yes"), ("queue", "pause", "orders"), ("reload",)):
            assert "a login is required" in command(*change).stderr
        assert "no role" in command(*purge, "--user", "shop", "--password", "secret").stderr
        assert command("check", "ready").returncode == 0
    with serving(variables | CLIENT | {"ACTIVEMQ_WEB_PASSWORD": "other"}) as command:
        assert command(*purge, "--user", "admin", "--password", "other").returncode == 0


def test_definitions_without_an_administrator_start_guarded(variables, tmp_path):
    (tmp_path / "definitions.toml").write_text(USER)
    with serving(variables | {"REPLICAMQ_DEFINITIONS_FILE": str(tmp_path / "definitions.toml")}) as command:
        assert "a login is required" in command("queue", "create", "orders").stderr


def test_users_that_are_created_at_run_time_never_leave_the_port_open(variables, tmp_path):
    (tmp_path / "definitions.toml").write_text(USER)
    apply = ("definitions", "apply", tmp_path / "definitions.toml")
    with serving(variables) as command:
        assert "admin_groups" in command(*apply).stderr
        assert command("queue", "create", "first").returncode == 0
    with serving(variables | {"REPLICAMQ_ADMIN_LOGIN": "false"}) as command:
        assert command(*apply).returncode == 0
        assert command("queue", "create", "second").returncode == 0
    with serving(variables) as command:
        assert "a login is required" in command("queue", "create", "third").stderr


@pytest.mark.parametrize(
    ("configuration", "given", "expected"),
    [
        ("", {}, False),
        (USER, {}, True),
        ("", {"REPLICAMQ_CLIENT_LOGIN": "true"}, True),
        ("", CLIENT | {"ACTIVEMQ_CONNECTION_PASSWORD": "ENC(abcd)"}, True),
        ('ldap_url = "ldap://127.0.0.1:1"\nldap_user_base = "dc=example"', {}, True),
        ('[[issuer]]\nname = "corp"\nurl = "https://127.0.0.1:1"\naudience = "mq"', {}, True),
        ("admin_login = false", CLIENT, False),
        (USER, {"REPLICAMQ_ADMIN_LOGIN": "false"}, False),
        (USER, {"REPLICAMQ_SECURITY_TOKEN": "t" * 32}, False),
    ],
)
def test_every_source_of_logins_changes_the_default(variables, tmp_path, configuration, given, expected):
    (tmp_path / "node.toml").write_text(configuration)
    command = [*SERVE, "--config", tmp_path / "node.toml", "--check-config"]
    checked = subprocess.run(command, env=variables | given, capture_output=True, text=True)
    assert checked.returncode == 0, checked.stderr
    assert tomllib.loads(checked.stdout)["admin_login"] == expected
    assert ("there is no administrator" in checked.stderr) == expected


@pytest.fixture
def in_image(variables, tmp_path):
    """Turns a command into one with the Dockerfile's variables, and with `tmp_path / "lib"` as /var/lib."""
    image = dict(re.findall(r"(REPLICAMQ_\w+)=(\S+)", (ROOT / "deploy/docker/Dockerfile").read_text()))
    (tmp_path / "lib/replicamq").mkdir(parents=True)
    mounted = ["unshare", "--mount", "sh", "-c", f'mount --bind {tmp_path}/lib /var/lib && exec "$@"', "sh"]
    with network_namespace(f"address add {ADDRESS}/32 dev lo"):
        yield lambda *command: {"args": [*mounted, *command], "env": variables | image}


def test_a_file_decides_the_directory_and_the_listeners_and_the_health_check_follows(in_image, tmp_path):
    keys = Authority(tmp_path / "tls").keys("tls", "node") | {"directory": tmp_path / "own"}
    keys |= {"openwire": "ssl://0.0.0.0:61617", "stomp": "ssl://0.0.0.0:61614", "admin": "https://0.0.0.0:8443"}
    (tmp_path / "node.toml").write_text("".join(f'{key} = "{value}"\n' for key, value in keys.items()))
    health = in_image(SERVE[0], "health")
    with subprocess.Popen(**in_image(*SERVE, "--config", tmp_path / "node.toml")) as broker:
        try:
            until("the container is healthy", lambda: subprocess.run(**health).returncode == 0)
            listening = re.findall(r"0\.0\.0\.0:(\d+)", subprocess.check_output(["ss", "-Hltn"], text=True))
        finally:
            broker.terminate()
    assert sorted(listening) == ["61614", "61617", "8443"]
    assert (tmp_path / "own/IDENTITY").exists() and not list((tmp_path / "lib/replicamq").iterdir())
    assert subprocess.run(**health).returncode == 1


def test_commands_in_the_container_find_an_admin_port_with_tls(in_image, variables, tmp_path):
    assert "XDG_CONFIG_HOME=/dev/shm/replicamq-" in (ROOT / "deploy/docker/Dockerfile").read_text()
    variables["XDG_CONFIG_HOME"] = f"/dev/shm/replicamq-logins-{variables['HOSTNAME']}/config"
    authority = Authority(tmp_path / "tls")
    keys = authority.keys("tls", "node") | {"admin_tls_ca": authority.ca, "hostname": "127.0.0.1"}
    status = in_image("replicamq", "status")
    # The second start has no file, so the context of the first must be gone.
    for arguments in (["--config", tmp_path / "node.toml"], []):
        lines = [f'{key} = "{value}"\n' for key, value in (keys | {"admin": "https://0.0.0.0:8443"}).items()]
        (tmp_path / "node.toml").write_text("".join(lines))
        with subprocess.Popen(**in_image(*SERVE, *arguments)) as broker:
            try:
                until("the status is shown", lambda: subprocess.run(**status).returncode == 0)
            finally:
                broker.terminate()


def test_the_announcement_of_the_start_leaves_no_process(in_image, tmp_path):
    start, log = in_image(*SERVE), tmp_path / "log"
    start["env"] |= {"ACTIVEMQ_DEFAULTS": "true"}
    with log.open("w") as file, subprocess.Popen(**start, stdout=file) as broker:
        try:
            until("the start is announced", lambda: "has started" in log.read_text())
            children = ["ps", "--no-headers", "--ppid", str(broker.pid)]
            until("the broker has no child", lambda: not subprocess.run(children, capture_output=True).stdout)
        finally:
            broker.terminate()


def test_a_store_in_the_images_volume_stays_in_use(in_image, tmp_path):
    with subprocess.Popen(**in_image(*SERVE)) as broker:
        try:
            until("the container is healthy", lambda: subprocess.run(**in_image(SERVE[0], "health")).returncode == 0)
        finally:
            broker.terminate()
    (tmp_path / "node.toml").write_text(f'directory = "{tmp_path}/own"')
    check = in_image(*SERVE, "--config", tmp_path / "node.toml", "--check-config")
    checked = subprocess.run(**check, capture_output=True, text=True)
    keys = tomllib.loads(checked.stdout)
    assert (keys["directory"], keys["stomp"]) == ("/var/lib/replicamq", "tcp://0.0.0.0:61613")
    assert "because it holds a store" in checked.stderr


@pytest.fixture
def container(in_image, tmp_path):
    """Runs the image with further variables, and yields the log of that run."""

    @contextmanager
    def run(**variables):
        start, log = in_image(*SERVE), tmp_path / "log"
        start["env"] |= variables
        with log.open("w") as file, subprocess.Popen(**start, stderr=file) as broker:
            try:
                assert replicamq("check", "master", "--wait", f"{WAIT_SECONDS}s").returncode == 0, log.read_text()
                yield log.read_text
            finally:
                broker.terminate()

    return run


def admits(*login):
    return replicamq("send", "orders", "x", "--broker", f"tcp://{ADDRESS}:61613", *login).returncode == 0


def administers(*login):
    return replicamq("queue", "create", "orders", "--node", f"{ADDRESS}:8161", *login).returncode == 0


def test_a_new_store_generates_a_messaging_user_and_a_console_password_once(container):
    with container() as log:
        console = until("it is logged", lambda: re.search(r"console password for the user admin: (\S+)", log()))[1]
        password = re.search(r"messaging password for the user app: (\S+)", log())[1]
        assert not admits() and not admits("--user", "app", "--passcode", console)
        assert not administers() and not administers("--user", "app", "--password", password)
        assert administers("--user", "admin", "--password", console)
    with container() as log:
        assert "generated" not in log()
        for change in [("reload",), ("definitions", "adopt")]:
            assert replicamq(*change).returncode == 0
            assert admits("--user", "app", "--passcode", password) and not admits()
    with container(REPLICAMQ_CLIENT_LOGIN="false"):
        assert admits()


def test_an_existing_store_gets_no_user_but_a_refusal(container, in_image):
    with container(ACTIVEMQ_DEFAULTS="true"):
        assert admits() and administers("--user", "admin", "--password", "admin")
    for flags in [(), ("--check-config",)]:
        refused = subprocess.run(**in_image(*SERVE, *flags), capture_output=True, text=True, timeout=WAIT_SECONDS)
        assert refused.returncode == 2
        assert "ACTIVEMQ_CONNECTION_USER" in refused.stderr and "REPLICAMQ_CLIENT_LOGIN=false" in refused.stderr
    with container(ACTIVEMQ_DEFAULTS="true", **CLIENT):
        assert admits("--user", "shop", "--passcode", "secret") and not admits()
        assert not administers("--user", "admin", "--password", "admin")


@pytest.mark.parametrize("given", [{}, CLIENT | {"ACTIVEMQ_DEFAULTS": "true"}])
def test_a_console_user_needs_a_password(variables, given):
    environment = variables | given | {"ACTIVEMQ_WEB_USER": "admin"}
    refused = subprocess.run([*SERVE, "--check-config"], env=environment, capture_output=True, text=True)
    assert refused.returncode == 2 and "set ACTIVEMQ_WEB_PASSWORD" in refused.stderr
