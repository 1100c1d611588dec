"""XMPP clients for the tests: slixmpp, go-sendxmpp and a plain socket.

Each gets the broker's loopback address, so none of them looks up a name.
"""

import asyncio
import base64
import functools
import itertools
import os
import select
import shutil
import socket
import ssl
import subprocess
from collections import deque
from collections.abc import Awaitable, Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any, Self
from xml.etree.ElementTree import Element, XMLPullParser

import slixmpp

from cluster_handle import free_ports
from support.brokers.nodes import WAIT_SECONDS, until
from support.brokers.servers import Address, Broker, accepts
from support.lacking import not_tested

DOMAIN = "localhost"
PASSWORD = "secret"
HEADER = (
    f"<stream:stream xmlns='jabber:client' xmlns:stream='http://etherx.jabber.org/streams' to='{DOMAIN}' version='1.0'>"
)
STARTTLS = "<starttls xmlns='urn:ietf:params:xml:ns:xmpp-tls'/>"
NUMBERS = itertools.count(1)


class XmppBroker(Broker):
    """With `certificates`, tcp:// requires STARTTLS and there is an ssl:// port too. `options` follow each URI."""

    def __init__(
        self,
        folder: Path,
        configuration: str = "",
        users: Mapping[str, str] | None = None,
        certificates: Path | None = None,
        options: str = "",
    ) -> None:
        schemes = ("tcp", "ssl") if certificates else ("tcp",)
        ports = zip(schemes, free_ports(len(schemes)), strict=True)
        uris = ",".join(f"{scheme}://127.0.0.1:{port}{options}" for scheme, port in ports)
        super().__init__(folder, f'xmpp = "{uris}"\n{configuration}', users, certificates)
        self.authority = certificates / "ca.pem" if certificates else None

    @property
    def xmpp(self) -> Address:
        return self.connector("xmpp")

    def start(self, ready: bytes = b"listening for XMPP") -> Self:
        super().start(ready)
        count = len(self.key("xmpp").split(","))
        until("XMPP is served", lambda: self.log().count("listening for XMPP") >= count)
        until("JMS is served", lambda: accepts(self.openwire))
        return self


@functools.cache
def event_loop() -> asyncio.AbstractEventLoop:
    """One loop for all slixmpp clients. It runs while a test waits for any of them."""
    return asyncio.new_event_loop()


def wait(start: Callable[[], Awaitable[Any]]) -> Any:
    async def bounded() -> Any:
        return await asyncio.wait_for(start(), WAIT_SECONDS)

    return event_loop().run_until_complete(bounded())


class LoginFailed(Exception):
    """Holds the SASL condition."""


class Slix:
    """slixmpp with its default settings and the plugins for discovery, rooms and ping. Calls block."""

    def __init__(self, address: Address, user: str, authority: Path | None, password: str = PASSWORD) -> None:
        self.queues: dict[str, asyncio.Queue[Any]] = {}
        self.client: Any = None
        wait(lambda: self.connect(address, user, authority, password))

    async def connect(self, address: Address, user: str, authority: Path | None, password: str) -> None:
        self.client = slixmpp.ClientXMPP(f"{user}@{DOMAIN}", password)
        for plugin in ("xep_0030", "xep_0045", "xep_0199"):
            self.client.register_plugin(plugin)
        self.client.ca_certs = authority
        if not authority:
            self.client.plugin["feature_mechanisms"].unencrypted_plain = True
        for event in ("message", "message_error", "presence_error", "groupchat_presence", "stream_error"):
            self.queues[event] = asyncio.Queue()
            self.client.add_event_handler(event, self.queues[event].put_nowait)
        outcomes: asyncio.Queue[Any] = asyncio.Queue()
        self.client.add_event_handler("session_start", lambda _: outcomes.put_nowait(None))
        self.client.add_event_handler("failed_auth", lambda failure: outcomes.put_nowait(failure["condition"]))
        self.client.connect(*address)
        if condition := await outcomes.get():
            await self.disconnect()
            raise LoginFailed(condition)
        self.client.send_presence()
        await self.client.get_roster()

    @property
    def jid(self) -> str:
        return str(self.client.boundjid.full)

    def next(self, event: str = "message") -> Any:
        return wait(self.queues[event].get)

    def ping(self) -> None:
        wait(lambda: self.client.plugin["xep_0199"].send_ping(DOMAIN))

    def send(self, to: str, text: str, kind: str = "chat", **attributes: str) -> None:
        """Returns when the broker has confirmed or refused the message."""
        message = self.client.make_message(to, text, mtype=kind)
        for name, value in attributes.items():
            message[name] = value
        message.send()
        self.ping()

    def join(self, room: str, nick: str) -> Any:
        """Returns the self-presence."""
        return wait(lambda: self.client.plugin["xep_0045"].join_muc_wait(slixmpp.JID(room), nick))[0]

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        wait(self.disconnect)

    async def disconnect(self) -> None:
        await self.client.disconnect()
        # slixmpp leaves this task running until the client is collected.
        self.client._run_out_filters.cancel()
        await asyncio.wait([self.client._run_out_filters])


def local_name(element: Element) -> str:
    return element.tag.rpartition("}")[2]


def condition(element: Element | None) -> str:
    """The condition of a stream error, a stanza error or a SASL failure."""
    assert element is not None, "the stream ended without an error"
    error = element if local_name(element) in ("error", "failure") else element.find("{*}error")
    assert error is not None, f"not an error: {element.tag} {element.attrib}"
    return local_name(error[0])


def body(element: Element | None) -> str | None:
    assert element is not None, "the stream has ended"
    return element.findtext("{jabber:client}body")


def auth(user: str, password: str = PASSWORD) -> str:
    plain = base64.b64encode(f"\0{user}\0{password}".encode()).decode()
    return f"<auth xmlns='urn:ietf:params:xml:ns:xmpp-sasl' mechanism='PLAIN'>{plain}</auth>"


def message(topic: str, text: str, attributes: str = "") -> str:
    return f"<message to='{topic}@{DOMAIN}' {attributes}><body>{text}</body></message>"


class Raw:
    """A socket whose input is parsed by expat, for what the client libraries cannot be made to do."""

    def __init__(self, address: Address) -> None:
        self.socket = socket.create_connection(address, WAIT_SECONDS)
        self.is_closed_cleanly = False
        self.restart()

    def restart(self) -> None:
        self.parser: Any = XMLPullParser(("start", "end"))
        self.depth = 0
        self.arrived: deque[Element] = deque()

    def send(self, text: str) -> None:
        self.socket.sendall(text.encode())

    def next(self) -> Element | None:
        """The next child of the stream's element, or None when the connection has closed."""
        while not self.arrived:
            if not (data := self.socket.recv(1 << 20)):
                return None
            self.parser.feed(data)
            # Recent versions of expat postpone the parsing of small additions.
            getattr(self.parser, "flush", lambda: None)()
            for event, element in self.parser.read_events():
                self.depth += 1 if event == "start" else -1
                self.is_closed_cleanly = self.depth == 0
                if event == "end" and self.depth == 1:
                    self.arrived.append(element)
        return self.arrived.popleft()

    def ask(self, text: str) -> Element:
        self.send(text)
        answer = self.next()
        assert answer is not None, f"no answer to {text[:200]}"
        return answer

    def open(self) -> Element:
        """Starts a stream, and returns its features."""
        self.restart()
        return self.ask(HEADER)

    def start_tls(self, context: ssl.SSLContext) -> None:
        self.open()
        assert local_name(self.ask(STARTTLS)) == "proceed"
        self.socket = context.wrap_socket(self.socket, server_hostname=DOMAIN)

    def log_in(self, user: str, authority: Path | None = None) -> Self:
        if authority:
            self.start_tls(ssl.create_default_context(cafile=authority))
        self.open()
        assert local_name(self.ask(auth(user))) == "success"
        self.open()
        bound = self.ask("<iq type='set' id='b'><bind xmlns='urn:ietf:params:xml:ns:xmpp-bind'/></iq>")
        self.jid = bound.findtext("{*}bind/{*}jid")
        assert self.jid
        return self

    def confirm(self, text: str = "") -> list[Element]:
        """Sends the text and a ping, and returns the stanzas that precede the ping's answer."""
        mark = f"ping-{next(NUMBERS)}"
        self.send(f"{text}<iq type='get' id='{mark}'><ping xmlns='urn:xmpp:ping'/></iq>")
        before: list[Element] = []
        while (stanza := self.next()) is not None:
            if stanza.get("id") == mark:
                return before
            before.append(stanza)
        raise ConnectionError(f"the stream ended after {[condition(one) for one in before]}")

    def join(self, topic: str) -> list[Element]:
        return self.confirm(f"<presence to='{topic}@{DOMAIN}/nick'/>")

    def end(self) -> str:
        """Expects a stream error, the closing tag and the end of the connection. Returns the condition."""
        error = condition(self.next())
        assert self.next() is None and self.is_closed_cleanly
        return error

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        with suppress(OSError):
            self.socket.close()


@contextmanager
def sendxmpp(broker: XmppBroker, user: str, *arguments: str) -> Iterator[subprocess.Popen[bytes]]:
    """Runs go-sendxmpp, which verifies the broker's certificate. `--tls` selects the ssl:// port."""
    program = shutil.which("go-sendxmpp")
    if not program:
        not_tested("go-sendxmpp is missing: run make deps")
    host, port = broker.connector("xmpp", "ssl" if "--tls" in arguments else "tcp")
    command = [str(program), "-u", f"{user}@{DOMAIN}", "-p", PASSWORD, "-j", f"{host}:{port}", *arguments]
    # It would use a proxy from the caller's environment.
    environment = {"SSL_CERT_FILE": str(broker.authority), "HOME": str(broker.folder), "PATH": os.defpath}
    pipe = subprocess.PIPE
    with subprocess.Popen(command, 0, env=environment, stdin=pipe, stdout=pipe, stderr=subprocess.STDOUT) as process:
        try:
            yield process
        finally:
            process.kill()


def printed_line(process: subprocess.Popen[bytes]) -> str:
    """The next line that is not empty."""
    assert process.stdout
    while True:
        assert select.select([process.stdout], [], [], WAIT_SECONDS)[0], "go-sendxmpp printed nothing"
        line: bytes = process.stdout.readline()
        assert line, "go-sendxmpp has exited"
        if line.strip():
            return line.decode().strip()
