"""Two sites that replicate over TLS. `east` begins as the primary, and `west` as the standby site."""

import secrets
from contextlib import ExitStack
from pathlib import Path
from typing import Self

from support.brokers import doors
from support.brokers.nodes import WAIT_SECONDS
from support.brokers.servers import Address
from support.networks.network import static
from support.sites.site import Site
from support.sites.wan import Wan

# A command reports its own timeout before the harness kills it.
COMMAND_TIMEOUT = f"{WAIT_SECONDS - 10}s"


class Pair(ExitStack):
    """Configures both sites without starting them, and ends their processes when it is closed.

    `configuration` is TOML for every node. `nodes` has the sizes of east and west. Unless `proxied` is false, the sites
    reach each other through `wan`.
    """

    def __init__(
        self,
        folder: Path,
        configuration: str = "",
        nodes: tuple[int, int] = (1, 1),
        round_trip: float = 0.0,
        proxied: bool = True,
    ) -> None:
        super().__init__()
        self.folder = folder
        self.east = self.primary = Site(folder / "east", nodes[0], configuration)
        self.west = self.standby = Site(folder / "west", nodes[1], configuration)
        self.sites = self.east, self.west
        self.wan = Wan(round_trip)
        self.callback(self.wan.close)
        self._write_secrets()
        for site, peer in (self.sites, self.sites[::-1]):
            self.callback(site.erase)
            self.callback(site.close_clients)
            self._configure(site, peer, proxied)

    def _write_secrets(self) -> None:
        doors.authority(self.folder)
        doors.issue(self.folder, "broker", "subjectAltName=IP:127.0.0.1")
        for name in ("token", "site-token"):
            (self.folder / name).touch(mode=0o600)
            (self.folder / name).write_text(secrets.token_hex(32))

    def _configure(self, site: Site, peer: Site, proxied: bool) -> None:
        for node in site.nodes:
            node.set_defaults(broker_name="paired", log_segment_bytes="1MiB", security_token_file=self.folder / "token")
        peers = [node.site_address for node in peer.nodes]
        if proxied:
            peers = [self.wan.listen(address, site.name, peer.name) for address in peers]
        site.configure_site(
            name=site.name,
            role="primary" if site is self.primary else "standby",
            peers=",".join(f"{host}:{port}" for host, port in peers),
            token_file=self.folder / "site-token",
            tls_ca=self.folder / "ca.pem",
            tls_certificate=self.folder / "broker.pem",
            tls_key=self.folder / "broker.key",
        )

    def start(self) -> Self:
        """Starts whatever does not run, and waits until the standby site has caught up."""
        for site in self.sites:
            site.start()
        self.primary.serving()
        self.sync()
        return self

    def sync(self) -> None:
        """Waits until the standby site has committed everything that the primary has committed so far."""
        self.primary.run("site", "status", "--wait", COMMAND_TIMEOUT)

    def swap(self) -> None:
        """Records that the roles have changed."""
        self.primary, self.standby = self.standby, self.primary

    def switchover(self, at: Site | None = None) -> None:
        (at or self.primary).run("site", "switchover", "--to", self.standby.name, "--timeout", COMMAND_TIMEOUT)
        self.swap()
        self.primary.serving()

    def promote(self) -> None:
        self.standby.run("site", "promote", "--force")
        self.swap()
        self.primary.serving()

    def uri(self, key: str = "openwire") -> str:
        """A `failover:` URI with every node of both sites."""
        return static(*(node.address(key) for site in self.sites for node in site.nodes), scheme="failover")

    def stomp_addresses(self) -> list[Address]:
        return self.east.stomp_addresses() + self.west.stomp_addresses()
