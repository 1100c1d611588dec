"""Takes screenshots of the console of a local cluster under load.

    python tests/admin_py/screenshots.py docs/images/console.png
    python tests/admin_py/screenshots.py --all FOLDER     every page: light, dark and 390 pixels wide

The picture in the manual uses the font Inter (Debian: fonts-inter).
"""

import argparse
import itertools
import json
import math
import random
import tempfile
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

from playwright.sync_api import Browser

import _bootstrap  # noqa: F401
from support.brokers.nodes import Cluster, Node
from support.clients.chromium import Console, launch
from support.clients.stomp import Client

TICK_SECONDS = 0.1
# Each queue's messages per tick, and whether it has a consumer.
LOAD = {"orders.created": (9, True), "payments.authorize": (5, True), "emails.outgoing": (1, False)}
VARIANTS: dict[str, dict[str, Any]] = {
    "light": {},
    "dark": {"color_scheme": "dark"},
    "narrow": {"viewport": {"width": 390, "height": 800}},
}
PAGES = [
    *("", "queues", "topics", "queue?name=orders.created", "queue?name=invoices.render", "topic?name=prices"),
    *("messages?name=invoices.render", "dead-letters", "dead-letters?name=ActiveMQ.DLQ", "scheduled", "send"),
    *("connections", "consumers", "subscriptions", "transactions", "nodes", "network", "queue?name=missing", "login"),
    *("mqtt", "retained"),
]


def order(number: int) -> str:
    items = [{"sku": f"A-{number % 97:03}", "quantity": 1 + number % 3, "price": 19.95}]
    return json.dumps({"order": 48000 + number, "region": "EU", "express": number % 4 == 0, "items": items})


def populate(address: tuple[str, int]) -> list[Any]:
    """Creates a backlog, dead letters, subscriptions and schedules. Returns the clients, which stay connected."""
    shop, billing, audit = (Client(address, headers={"client-id": name}) for name in ("shop", "billing", "audit"))
    for number in range(140):
        shop.send("/queue/invoices.render", order(number), region=("EU", "US")[number % 2], correlation_id=str(number))
    billing.subscribe("/queue/invoices.render", ack="client-individual", **{"activemq.prefetchSize": "2"})
    billing.take(2)
    for queue, count in (("payments.refund", 12), ("shipping.labels", 5)):
        billing.subscribe(f"/queue/{queue}", ack="client-individual", id=queue)
        for number in range(count):
            shop.send(f"/queue/{queue}", order(number))
            billing.nack(*billing.take(1), requeue="false")
    shop.send("/queue/thumbnails", random.Random(1).randbytes(200))
    audit.subscribe("/topic/prices", selector="market = 'EU'", **{"activemq.subscriptionName": "price-history"})
    shop.send("/topic/prices", "19.95", market="EU")
    shop.connection.send("/queue/reports.daily", "run", persistent="true", AMQ_SCHEDULED_CRON="0 6 * * *")
    shop.connection.send("/queue/carts.remind", order(1), persistent="true", AMQ_SCHEDULED_DELAY="7200000")
    return [shop, billing, audit]


@contextmanager
def traffic(address: tuple[str, int]) -> Iterator[None]:
    clients = populate(address)
    for queue in (queue for queue, (_, is_read) in LOAD.items() if is_read):
        clients.append(Client(address, headers={"client-id": f"{queue.split('.')[0]}-worker"}))
        clients[-1].subscribe(f"/queue/{queue}")
    stop = threading.Event()

    def produce() -> None:
        for tick in itertools.takewhile(lambda _: not stop.wait(TICK_SECONDS), itertools.count()):
            wave = 1 + 0.45 * math.sin(tick / 60) + 0.2 * math.sin(tick / 17)
            for queue, (count, _) in LOAD.items():
                for _ in range(round(count * wave)):
                    clients[0].connection.send(f"/queue/{queue}", order(tick), headers={"persistent": "true"})

    producer = threading.Thread(target=produce)
    producer.start()
    try:
        yield
    finally:
        stop.set()
        producer.join()
        for client in clients:
            with suppress(OSError):
                client.close()


def log_in(browser: Browser, node: Node, **options: Any) -> Console:
    console = Console(browser, node, **options)
    console.open("")
    console.log_in(*node.login)
    return console


def every_page(console: Console, prefix: str) -> None:
    def save(name: str, is_whole: bool = True) -> None:
        console.page.screenshot(path=f"{prefix}-{name}.png", full_page=is_whole)

    for page in PAGES:
        console.open(page)
        save(page.replace("?name=", "-") or "overview")
    for queue in ("ActiveMQ.DLQ", "thumbnails"):
        console.open("messages", name=queue)
        with console.page.expect_navigation():
            console.page.locator("td.name a").first.click()
        save(f"message-{queue}")
    console.open("messages", name="invoices.render")
    console.page.locator("td.check input").nth(3).check()
    console.control("Move").click()
    console.page.locator("#prompt").wait_for()
    save("dialog", is_whole=False)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("path", type=Path)
    parser.add_argument("--all", action="store_true")
    parser.add_argument("--seconds", type=int, default=95, help="how long the load fills the charts")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as folder, Cluster(Path(folder)) as cluster, launch() as browser:
        cluster.complete()
        first = cluster.master()["master"]
        cluster.kill(first)
        cluster.master(besides=first)
        cluster.restart(first)
        node = cluster.replica_node()
        with traffic(cluster.master_node().address("stomp")):
            time.sleep(options.seconds)
            if options.all:
                for name, variant in VARIANTS.items():
                    every_page(log_in(browser, node, **variant), str(options.path / name))
            else:
                log_in(browser, node, viewport={"width": 1360, "height": 1040}).page.screenshot(path=options.path)


if __name__ == "__main__":
    main()
