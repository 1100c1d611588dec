"""Captures the console's Network page for the manual: `python tests/network_py/screenshot.py FILE.png`."""

import sys
import tempfile
from pathlib import Path

import _bootstrap  # noqa: F401
from cluster_handle import free_ports
from support.brokers.nodes import until
from support.clients.chromium import Console, launch
from support.networks.network import Network, static


def main(path: str) -> None:
    with tempfile.TemporaryDirectory() as folder, Network(Path(folder)) as network, launch() as browser:
        hub, billing, shop, warehouse, *distant = network.brokers(["hub", "billing", "shop", "warehouse", "x", "y"])
        hub.dial(billing, name="finance", duplex=True).dial(warehouse, name="stock", network_ttl=2)
        hub.dial(static(("127.0.0.1", free_ports(1)[0])), name="archive")
        shop.dial(hub, name="orders")
        for broker in distant:
            warehouse.dial(broker, network_ttl=2)
        network.start()
        flows = {
            "/queue/orders": (shop, [hub], 9),
            "/queue/invoices": (hub, [billing], 4),
            "/queue/payments": (billing, [hub], 3),
            "/queue/picking": (hub, distant, 6),
        }
        for queue, (_, consumers, _) in flows.items():
            for broker in consumers:
                broker.consumer(queue)

        def has_flowed() -> bool:
            for queue, (source, _, count) in flows.items():
                source.send(queue, [b"x"] * count)
            return bool(hub.peer(shop) and hub.peer(shop)["receive_rate"] and hub.peer(shop)["received"] > 200)

        until("messages have flowed for a while", has_flowed)
        console = Console(browser, hub.master(), viewport={"width": 1360, "height": 960})
        console.open("network")
        console.log_in(*hub.master().login)
        console.page.screenshot(path=path)


if __name__ == "__main__":
    main(sys.argv[1])
