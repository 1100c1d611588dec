"""stomp.py at a release's single address, inside the cluster."""

from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress

from stomp.exception import StompException

from support.clients.stomp import WAIT_SECONDS, Client
from support.kubernetes.release import Release
from support.kubernetes.waiting import until

STOMP_PORT = 61613
Login = tuple[str, str]


@contextmanager
def connected(release: Release, login: Login | None = None) -> Iterator[Client]:
    """Logs in as `app` by default. The broker's refusal is an AssertionError with its text."""
    user, password = login or release.login()
    with release.namespace.node.inside():
        client = Client((release.host, STOMP_PORT), username=user, passcode=password)
    with closing(client):
        yield client


def send(release: Release, queue: str, body: str, login: Login | None = None) -> None:
    with connected(release, login) as client:
        client.send(f"/queue/{queue}", body)


def receive(release: Release, queue: str, login: Login | None = None) -> str:
    """Consumes only the first message."""
    with connected(release, login) as client:
        client.subscribe(f"/queue/{queue}", ack="client-individual")
        frames = client.inbox.wait(1, WAIT_SECONDS)
        assert frames, f"no message in {queue}; errors {client.inbox.errors}"
        client.ack(frames[0])
        return str(frames[0].body.decode())


def await_service(release: Release, login: Login | None = None) -> None:
    def logs_in() -> bool:
        with suppress(AssertionError, OSError, StompException), connected(release, login):
            return True
        return False

    until("a client logs in at the single address", logs_in)
