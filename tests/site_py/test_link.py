"""TLS and the token on the link between sites, and the files of `replicamq site init`."""

import shutil
import tomllib
from pathlib import Path

import pytest

from support.brokers import doors
from support.brokers.nodes import replicamq, until

ESTABLISHED = "01"


def reports(site, expected):
    site.wait(state="disconnected")
    until(f"{site.name} reports {expected!r}", lambda: expected in site.status()["link_error"])


def init(output, *sites):
    return replicamq("site", "init", *sites, "--output", output)


def contents(folder):
    return {path: path.read_bytes() for path in folder.rglob("*") if path.is_file()}


@pytest.mark.parametrize("listener", ["east", pytest.param("west", marks=pytest.mark.long)])
def test_generated_files_pair_sites_of_which_only_one_can_dial(new_pair, tmp_path, listener):
    pair, output = new_pair(), tmp_path / "sites"
    host, port = getattr(pair, listener).nodes[0].site_address
    sites = [f"{name}={host}:{port}" if name == listener else name for name in ("east", "west")]
    assert init(output, *sites).returncode == 0
    # A renewed certificate must work with the other site's existing files.
    shutil.rmtree(output / "west")
    assert init(output, *sites).returncode == 0
    for site in pair.sites:
        folder = output / site.name
        keys = tomllib.loads((folder / "site.toml").read_text().replace("/etc/replicamq", str(folder)))
        assert keys["site_peers" if site.name == listener else "site_bind"] == "none"
        assert {path.name for path in folder.iterdir() if not path.stat().st_mode & 0o077} == {"site-token", "site.key"}
        site.paired(False).configure(**keys)
    pair.start()
    sent = pair.east.fill("/queue/orders", 3, size=200_000)
    pair.switchover()
    assert pair.west.drain("/queue/orders") == sent


def test_init_never_changes_existing_files(tmp_path):
    assert init(tmp_path, "east=a", "west=b").returncode == 0
    before = contents(tmp_path)
    assert init(tmp_path, "east=a", "west=b").stdout.count("unchanged") == 2
    assert "exists with other settings" in init(tmp_path, "east=a", "north=c").stderr
    assert contents(tmp_path) == before
    shutil.rmtree(tmp_path / "west")
    (tmp_path / "site-token").unlink()
    assert "site-token is missing" in init(tmp_path, "east=a", "west=b").stderr
    assert not (tmp_path / "west").exists()


@pytest.mark.parametrize(
    ("primary", "standby", "expected"),
    [
        ("east", "west", "needs an address"),
        ("east=a", "East=b", "different names"),
        ("east=a", "west=a", "both sites"),
        ("east=a,a", "west", "twice"),
        ("east=0.0.0.0", "west", "cannot be dialed"),
        ("../east=a", "west", "not a valid site name"),
        ("ca.key=a", "west", "collide"),
    ],
)
def test_init_refuses_mistakes_before_it_writes(tmp_path, primary, standby, expected):
    done = init(tmp_path / "sites", primary, standby)
    assert done.returncode != 0
    assert expected in done.stderr
    assert not (tmp_path / "sites").exists()


@pytest.mark.parametrize(
    ("changed", "mistake", "expected"),
    [
        ("west", "token", "same site_token"),
        ("west", "clear text", "requires TLS"),
        ("east", "clear text", "does not use TLS"),
        ("west", "other CA", "does not accept this node's certificate"),
        ("east", "other CA", "not signed by a CA in site_tls_ca"),
    ],
)
def test_a_misconfigured_site_gets_a_reason_and_no_data(new_pair, tmp_path, changed, mistake, expected):
    pair = new_pair(proxied=False)
    doors.certificates(tmp_path)
    keys = {
        "token": {"token_file": None, "token": "another-secret"},
        "clear text": {"tls": "off"},
        "other CA": {"tls_certificate": tmp_path / "broker.pem", "tls_key": tmp_path / "broker.key"},
    }
    getattr(pair, changed).configure_site(**keys[mistake])
    pair.east.configure_site(peers="none").start().fill("/queue/orders", 1)
    reports(pair.west.start(), expected)
    assert expected in pair.west.log()
    assert not pair.west.status()["is_promotable"]
    assert "another-secret" not in pair.east.log() + pair.west.log()


@pytest.mark.long
def test_a_certificate_need_not_name_the_load_balancer(new_pair):
    pair = new_pair()
    doors.issue(pair.folder, "broker", "subjectAltName=DNS:sites.test")
    pair.east.configure_site(peers="none").start()
    reports(pair.west.start(), "set site_tls_server_name")
    pair.west.stop()
    pair.west.configure_site(tls_server_name="sites.test")
    assert pair.start().west.status()["is_connected"]


@pytest.mark.long
def test_the_admin_port_is_not_taken_for_a_site_port(new_pair):
    pair = new_pair()
    pair.east.configure_site(peers="none").start()
    pair.west.configure_site(tls="off", peers="{}:{}".format(*pair.east.master().address("admin")))
    reports(pair.west.start(), "not a site port")


@pytest.mark.long
def test_a_silent_cut_releases_the_listeners_socket(new_pair):
    pair = new_pair()
    pair.east.configure_site(peers="none")
    pair.start()

    def connections():
        rows = map(str.split, Path("/proc/net/tcp").read_text().splitlines())
        port = f":{pair.east.master().site_address[1]:04X}"
        return {row[2] for row in rows if row[1].endswith(port) and row[3] == ESTABLISHED}

    before = until("the sites are connected", connections)
    pair.wan.freeze()
    sent = pair.east.fill("/queue/orders", 20, size=1_000_000)
    until("the connection is closed", lambda: not before & connections())
    assert "nothing received for 5 s" in pair.east.log()
    pair.wan.restore()
    pair.sync()
    pair.switchover()
    assert pair.west.drain("/queue/orders") == sent


def test_an_unusable_file_is_refused_with_its_key(new_pair):
    pair = new_pair()
    node = pair.east.configure_site(tls_key=pair.folder / "ca.pem").nodes[0]
    done = node.command("serve", "--check-config")
    assert done.returncode != 0
    assert "site_tls_key" in done.stderr
