"""A page in a real browser that speaks STOMP over WebSocket, and finds the next master."""

import http.server
import json
import os
import queue as queues
import shutil
import signal
import subprocess
import threading
from pathlib import Path

from support.brokers import doors
import pytest
from support.lacking import not_tested

from support.clients.stomp import WAIT_SECONDS
from led import goes_on_with_the_next_master, sends_and_receives

PAGE = Path(__file__).resolve().parent / "browser/page.html"
BROWSERS = ("chromium-headless-shell", "chromium", "google-chrome")
# A browser takes its time to start on a busy machine.
PATIENCE = 6 * WAIT_SECONDS


class Page:
    """A page that does what it is told: it asks for an order, and brings the answer with the next question."""

    def __init__(self, folder, *flags):
        browser = next(filter(None, map(shutil.which, BROWSERS)), None)
        if not browser:
            not_tested("no Chromium: run `make deps DEPS=tests`")
        self.orders, self.answers = queues.Queue(), queues.Queue()
        self.server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), self.handler())
        self.server.daemon_threads = True
        threading.Thread(target=self.server.serve_forever, daemon=True).start()
        url = f"http://127.0.0.1:{self.server.server_port}/"
        command = [browser, "--headless", "--no-sandbox", "--disable-gpu", "--disable-dev-shm-usage"]
        command += ["--remote-debugging-port=0", f"--user-data-dir={folder}/profile", *flags, url]
        self.log = open(folder / "browser.log", "w+")
        # Debian's command is a script that starts the browser: they go together.
        self.process = subprocess.Popen(command, stdout=self.log, stderr=self.log, start_new_session=True)
        assert self.answer() is None, "the page says nothing before it is told to"

    def handler(self):
        page = self

        class Handler(http.server.BaseHTTPRequestHandler):
            def do_GET(self):
                self.reply(PAGE.read_bytes() if self.path == "/" else b"", "text/html")

            def do_POST(self):
                page.answers.put(json.loads(self.rfile.read(int(self.headers["content-length"]))))
                self.reply(json.dumps(page.orders.get()).encode(), "application/json")

            def reply(self, body, kind):
                self.send_response(200)
                self.send_header("content-type", kind)
                self.send_header("content-length", str(len(body)))
                self.end_headers()
                self.wfile.write(body)

            def log_message(self, *_):
                pass

        return Handler

    def answer(self):
        try:
            return self.answers.get(timeout=PATIENCE)
        except queues.Empty:
            self.log.seek(0)
            pytest.fail(f"no answer from the page; the browser said:\n{self.log.read()}")

    def tell(self, *order):
        self.orders.put(order)
        answer = self.answer()
        assert "done" in answer, answer
        return answer["done"]

    def close(self):
        os.killpg(self.process.pid, signal.SIGKILL)
        self.process.wait()
        self.server.shutdown()
        self.server.server_close()
        self.log.close()


@pytest.fixture(params=["ws", "wss"])
def page(request, tmp_path):
    """A page, and the scheme by which it connects."""
    # Its authority is one of the test's own.
    page = Page(tmp_path, "--ignore-certificate-errors")
    yield page, request.param
    page.close()


def test_a_page_sends_and_receives(cluster, page, queue):
    page, scheme = page
    brokers = [f"{scheme}://{doors.of_master(cluster, scheme)}/ws"]
    assert sends_and_receives(cluster, page, queue, [brokers]) == "v12.stomp"


@pytest.mark.restarts_broker
@pytest.mark.long
def test_a_page_goes_on_with_the_next_master(cluster, page, queue):
    page, scheme = page
    brokers = [f"{scheme}://{host}/ws" for host in doors.of(cluster, scheme).values()]
    assert goes_on_with_the_next_master(cluster, page, queue, [brokers], count=10) == "v12.stomp"
