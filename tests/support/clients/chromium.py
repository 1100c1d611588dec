"""Drives the console in the system's headless Chromium."""

import re
import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any
from urllib.parse import urlencode

from playwright.sync_api import Browser, ConsoleMessage, Locator, Request, expect, sync_playwright

from support.brokers.nodes import WAIT_SECONDS, Node
from support.lacking import not_tested

PROGRAM = next(filter(None, map(shutil.which, ("chromium-headless-shell", "chromium", "google-chrome"))), None)
# Chromium logs every error status and lost connection. Pages cause those on purpose.
EXPECTED = re.compile(r"Failed to load resource: (the server responded with a status of|net::ERR_(CONN|EMPTY))")


@contextmanager
def launch() -> Iterator[Browser]:
    if not PROGRAM:
        not_tested("no Chromium: run `make deps DEPS=tests`")
    expect.set_options(timeout=WAIT_SECONDS * 1000)
    with sync_playwright() as playwright:
        yield playwright.chromium.launch(executable_path=PROGRAM, timeout=3 * WAIT_SECONDS * 1000)


class Console:
    """A tab with its own cookies. `faults` collects script errors, CSP violations, alerts and outside requests."""

    def __init__(self, browser: Browser, node: Node, **options: Any) -> None:
        self.node = node
        self.faults: list[str] = []
        self.context = browser.new_context(**{"viewport": {"width": 1360, "height": 860}, **options})
        self.context.set_default_timeout(WAIT_SECONDS * 1000)
        self.page = self.context.new_page()
        self.page.on("console", self.logged)
        self.page.on("request", self.requested)
        self.page.on("pageerror", lambda error: self.faults.append(str(error)))
        self.page.on("dialog", lambda dialog: self.faults.append(f"alert: {dialog.message}"))

    def logged(self, message: ConsoleMessage) -> None:
        if message.type in ("error", "warning") and not EXPECTED.match(message.text):
            self.faults.append(message.text)

    def requested(self, request: Request) -> None:
        if not request.url.startswith(self.node.url + "/"):
            self.faults.append(f"outside request: {request.url}")

    def open(self, page: str, /, **query: object) -> None:
        self.page.goto(f"{self.node.url}/admin/{page}" + (f"?{urlencode(query)}" if query else ""))

    def log_in(self, user: str, password: str) -> None:
        """Submits the login page, which must be open."""
        self.page.get_by_label("User").fill(user)
        self.page.get_by_label("Password").fill(password)
        with self.page.expect_navigation():
            self.page.keyboard.press("Enter")

    def control(self, label: str, within: Locator | None = None) -> Locator:
        """The visible link or button with this label in the page's content."""
        scope = within or self.page.locator("#content")
        return scope.get_by_role("link", name=label, exact=True).or_(
            scope.get_by_role("button", name=label, exact=True)
        )

    def follow(self, label: str, within: Locator | None = None) -> None:
        with self.page.expect_navigation():
            self.control(label, within).click()

    def submit(self, label: str) -> str:
        """Submits the Send form or an editor, and returns the outcome."""
        self.page.evaluate("document.getElementById('outcome')?.remove()")
        self.control(label).click()
        return self.outcome()

    def outcome(self) -> str:
        return " ".join(self.page.locator("#outcome > div").inner_text().split())

    def row(self, text: str) -> Locator:
        return self.page.locator("tbody tr", has_text=text)

    def act(self, label: str, within: Locator | None = None, /, **fields: str) -> str:
        """Clicks a control, fills in and confirms its dialog, and returns the outcome."""
        self.control(label, within).click()
        for name, value in fields.items():
            self.page.locator(f"dialog [name={name}]").fill(value)
        return self.confirm()

    def confirm(self) -> str:
        with self.page.expect_navigation():
            self.page.locator("#prompt button").click()
        return self.outcome()
