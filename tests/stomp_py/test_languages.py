"""Clients that others wrote in other languages, each with its own way to find the master."""

import shutil
import subprocess
import threading
from pathlib import Path

import pytest
from support.lacking import not_tested

from support.clients.stomp import WAIT_SECONDS
from led import goes_on_with_the_next_master, sends_and_receives

FOLDER = Path(__file__).resolve().parent / "languages"
# The command, and what shows that the client is installed.
LANGUAGES = {
    "ruby": (["ruby", "client.rb"], ["ruby", "-e", "require 'stomp'"]),
    "perl": (["perl", "client.pl"], ["perl", "-MNet::Stomp", "-e", "1"]),
    "php": (["php", "client.php"], ["php", "-r", "exit(class_exists('Stomp') ? 0 : 1);"]),
}


class Led:
    """A client in another process: it does what it is told, and answers with a line."""

    def __init__(self, language):
        command, probe = LANGUAGES[language]
        if not shutil.which(command[0]) or subprocess.run(probe, capture_output=True).returncode != 0:
            not_tested(f"no STOMP client for {language}: run `make deps DEPS=tests`")
        self.process = subprocess.Popen(
            command, cwd=FOLDER, stdin=subprocess.PIPE, stdout=subprocess.PIPE, encoding="utf-8"
        )

    def tell(self, *words):
        """The answer; a client that gives none in time is killed, and the test fails."""
        late = threading.Timer(3 * WAIT_SECONDS, self.process.kill)
        late.start()
        try:
            self.process.stdin.write("\t".join(words) + "\n")
            self.process.stdin.flush()
            answer = self.process.stdout.readline()
        finally:
            late.cancel()
        assert answer, f"no answer to {words}"
        return answer.rstrip("\n")

    def close(self):
        self.process.kill()
        self.process.wait()


@pytest.fixture(params=LANGUAGES)
def led(request):
    client = Led(request.param)
    yield client
    client.close()


def test_a_client_of_another_language_sends_and_receives(cluster, led, queue):
    sends_and_receives(cluster, led, queue, [f"{host}:{port}" for host, port in cluster.clients().values()])


@pytest.mark.restarts_broker
@pytest.mark.long
def test_a_client_of_another_language_goes_on_with_the_next_master(cluster, led, queue):
    brokers = [f"{host}:{port}" for host, port in cluster.clients().values()]
    goes_on_with_the_next_master(cluster, led, queue, brokers, count=20)
