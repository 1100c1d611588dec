"""Runs the Spring Boot and Camel application in Shop.java through a series of events."""

import select
import subprocess
from collections.abc import Callable, Sequence
from pathlib import Path

from support.brokers.nodes import WAIT_SECONDS
from support.java.launch import java_command
from support.java.maven import resolve

LIBRARIES = (
    "org.springframework.boot:spring-boot-starter-activemq:4.2.0",
    "org.messaginghub:pooled-jms:3.2.6",
    "org.apache.camel:camel-core:4.22.3",
    "org.apache.camel:camel-jms:4.22.3",
)


def run_shop(url: str, events: Sequence[Callable[[], object]], backlog: int, is_pooled: bool = False) -> dict[str, int]:
    """Each queue gets `backlog` messages of 20 ms before each event. Returns the application's counts."""
    command = java_command(Path(__file__).with_name("Shop.java"), resolve(*LIBRARIES))
    command += [f"--spring.activemq.broker-url={url}", f"--spring.activemq.pool.enabled={str(is_pooled).lower()}"]
    command += ["--logging.level.root=off", "--spring.main.banner-mode=off"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as shop:
        try:
            assert shop.stdout
            for event in events:
                print(backlog, file=shop.stdin, flush=True)
                assert select.select([shop.stdout], [], [], 2 * WAIT_SECONDS)[0], "the application hangs"
                assert shop.stdout.readline() == "ready\n"
                event()
            counts = shop.communicate("0\n", timeout=300)[0].split()[1:]
        finally:
            shop.kill()
    return {name: int(value) for name, value in (count.split("=") for count in counts)}
