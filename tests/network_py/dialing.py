"""Ways to observe what a broker's network connectors dial."""

from typing import Any

from support.brokers.nodes import until
from support.networks.network import ReplicaMQ

LOGIN = {"user": "bridge", "password": "bridge-secret"}


def url(member: ReplicaMQ, scheme: str = "tcp", host: str = "127.0.0.1") -> str:
    """The first OpenWire address of the master."""
    return f"{scheme}://{host}:{member.master().address('openwire')[1]}"


def entries(member: ReplicaMQ, **fields: str) -> list[Any]:
    """The dialed addresses whose status has these values."""
    return [entry for entry in member.api("network")["addresses"] if fields.items() <= entry.items()]


def entry(member: ReplicaMQ, attempts: int = 0, **fields: str) -> Any:
    """Waits for an address with these values and at least this many attempts."""

    def found() -> Any:
        return next((one for one in entries(member, **fields) if one["attempts"] >= attempts), None)

    return until(f"{member.name} dials an address with {fields}", found)


def lines(member: ReplicaMQ, text: str) -> list[str]:
    return [line for line in member.log().splitlines() if text in line]
