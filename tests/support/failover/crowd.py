"""Thousands of minimal STOMP clients over TLS on one thread. Arguments: the ports, a CA file, and the users.

They behave like those of echo.py, at a small part of the CPU time.
"""

import asyncio
import itertools
import os
import re
import ssl
import sys
from contextlib import suppress
from dataclasses import dataclass

CONNECT_SECONDS, HANDSHAKE_SECONDS, SILENCE_SECONDS = 4, 30, 4.5
PAUSE_SECONDS = int(os.environ["ECHO_PAUSE_SECONDS"])


@dataclass
class Client:
    user: str
    number: int = 0

    async def converse(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        def write(head: str, body: object = "") -> None:
            if not writer.is_closing():
                writer.write(f"{head}\n\n{body}\0".encode())

        def send() -> None:
            write(f"SEND\n{destination}\npersistent:true\n_AMQ_DUPL_ID:{self.user}-{self.number}", self.number)

        destination, partial = f"destination:/queue/echo.{self.user}", ""
        write(f"CONNECT\naccept-version:1.2\nheart-beat:0,3000\nlogin:{self.user}\npasscode:{self.user}-secret")
        write(f"SUBSCRIBE\nid:1\nack:client-individual\n{destination}")
        send()
        timeout: float = HANDSHAKE_SECONDS
        while data := await asyncio.wait_for(reader.read(4096), timeout):
            complete, _, partial = (partial + data.decode()).rpartition("\0")
            timeout = SILENCE_SECONDS
            for ack, body in re.findall(r"(?s)\nack:([^\n]*).*?\n\n(\d+)", complete):
                write(f"ACK\nid:{ack}")
                is_new = int(body) == self.number
                print(self.user, "ok" if is_new else "duplicate", flush=True)
                if is_new:
                    self.number += 1
                    asyncio.get_running_loop().call_later(PAUSE_SECONDS, send)

    async def run(self, ports: list[int], context: ssl.SSLContext) -> None:
        for attempt, port in enumerate(itertools.cycle(ports), start=1):
            with suppress(OSError):
                reader, writer = await asyncio.wait_for(asyncio.open_connection("127.0.0.1", port), CONNECT_SECONDS)
                transport = writer.transport
                with suppress(OSError):
                    await writer.start_tls(
                        context, server_hostname="127.0.0.1", ssl_handshake_timeout=HANDSHAKE_SECONDS
                    )
                    await self.converse(reader, writer)
                transport.abort()
            if attempt % len(ports) == 0:
                await asyncio.sleep(1)


async def main(ports: str, ca: str, *users: str) -> None:
    context = ssl.create_default_context(cafile=ca)
    # Some systems prefer P-384, which makes OpenSSL 3.0 spend several times the broker's CPU time on a handshake.
    context.set_ecdh_curve("prime256v1")
    async with asyncio.TaskGroup() as tasks:
        for user in users:
            tasks.create_task(Client(user).run(list(map(int, ports.split(","))), context))
            await asyncio.sleep(PAUSE_SECONDS / len(users))


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
