"""Configures authentication, and observes the name and the groups that a login gets."""

import itertools
from collections.abc import Callable, Mapping
from contextlib import closing

from installation import CONNECTORS, Installation
from support.clients.stomp import Client

JAAS = "org.apache.activemq.jaas"
GROUPS = ("red", "blue")
REFUSED = "refused"
NUMBERS = itertools.count()


def entry(scope: str, group: str) -> str:
    return f'<authorizationEntry {scope} read="{group}" write="{group}" admin="{group}"/>'


def authorization(*entries: str, more: str = "") -> str:
    listed = entry('topic="ActiveMQ.Advisory.>"', "*") + "".join(entries)
    rules = f"<authorizationMap><authorizationEntries>{listed}</authorizationEntries>{more}</authorizationMap>"
    return f"<authorizationPlugin><map>{rules}</map></authorizationPlugin>"


def simple(name: str = "ann", password: str = "secret", groups: str = "red", attributes: str = "") -> str:
    user = f'<authenticationUser username="{name}" password="{password}" groups="{groups}"/>'
    return f"<simpleAuthenticationPlugin {attributes}><users>{user}</users></simpleAuthenticationPlugin>"


def module(name: str, flag: str, options: Mapping[str, str]) -> str:
    return f"{JAAS}.{name} {flag} " + " ".join(f'{key}="{value}"' for key, value in options.items()) + ";"


def write_realms(broker: Installation, realms: Mapping[str, str]) -> None:
    (broker.conf / "login.config").write_text("".join(f"{name} {{ {text} }};\n" for name, text in realms.items()))


def serve_with(broker: Installation, plugin: str, content: str = "", connectors: str = CONNECTORS) -> None:
    """Starts the broker with an authentication plugin and the rules that `identity` needs."""
    rules = authorization(entry('queue="open.>"', "*"), *(entry(f'queue="{group}"', group) for group in GROUPS))
    names = {"populateJMSXUserID": "true", "useAuthenticatedPrincipalForJMSXUserID": "true"}
    broker.serve(f"<plugins>{plugin}{rules}</plugins>{content}", connectors, persistent="false", **names)


def serve_realm(broker: Installation, modules: str) -> None:
    write_realms(broker, {"activemq-domain": modules})
    serve_with(broker, "<jaasAuthenticationPlugin/>")


def is_allowed(action: Callable[..., object], *arguments: str) -> bool:
    try:
        action(*arguments)
    except AssertionError as error:
        if "not authorized" not in str(error):
            raise
        return False
    return True


def identity_of(connect: Callable[[], Client]) -> str:
    """The user's name followed by its groups, or `REFUSED`."""
    try:
        client = connect()
    except AssertionError as error:
        if "errors []" in str(error):
            raise
        return REFUSED
    with closing(client):
        queue = f"/queue/open.{next(NUMBERS)}"
        client.subscribe(queue)
        client.send(queue, "x")
        words = [client.take(1)[0].headers.get("JMSXUserID", "nameless")]
    for group in GROUPS:
        with closing(connect()) as client:
            if is_allowed(client.send, f"/queue/{group}", "x"):
                words.append(group)
    return " ".join(words)


def identity(broker: Installation, name: str | None = "ann", password: str | None = "secret") -> str:
    return identity_of(lambda: Client(broker.address("stomp"), username=name, passcode=password))
