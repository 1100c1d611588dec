"""The manual's recipe for hawtio, in a browser."""

import json
import subprocess

import pytest
from playwright.sync_api import expect

from cluster_handle import free_ports
from support.brokers.nodes import until
from support.brokers.servers import accepts
from support.clients.defining import PASSWORD, ROLES, users
from support.clients.logins import connect
from support.java import maven


@pytest.fixture
def hawtio(tmp_path):
    maven.fetch(tmp_path, "io.hawt:hawtio-app:2.17.7:jar")
    [port], [jar] = free_ports(1), tmp_path.glob("*.jar")
    command = ["java", *maven.JVM_OPTIONS, f"-Duser.home={tmp_path}", "-Dhawtio.localAddressProbing=false", "-jar", jar]
    with subprocess.Popen([*command, "--host", "127.0.0.1", "--port", str(port), "--openUrl", "false"]) as server:
        try:
            until("hawtio listens", lambda: accepts(("127.0.0.1", port)))
            yield f"http://127.0.0.1:{port}/hawtio"
        finally:
            server.kill()


@pytest.mark.long
@pytest.mark.timeout(600)
def test_hawtio_browses_a_queue(browser, start_broker, hawtio):
    node = start_broker('broker_name = "mq"\n' + ROLES + users("ann"))
    with connect(node, "ann", PASSWORD) as client:
        client.send("/queue/orders", "text", correlation_id="order-4711")
    host, port = node.address("admin")
    saved = [{"name": "mq", "scheme": "http", "host": host, "port": port, "path": "/api/jolokia", "useProxy": True}]
    page = browser.new_page()
    page.add_init_script(f"localStorage.jvmConnect = {json.dumps(json.dumps(saved))}")
    page.goto(f"{hawtio}/activemq/attributes?con=mq&nid=root-org.apache.activemq-Broker-mq-Queue-orders")
    page.get_by_label("Username").fill("ann")
    page.get_by_label("Password").fill(PASSWORD)
    page.keyboard.press("Enter")
    expect(page.locator("body")).to_contain_text("Queue size")
    page.get_by_text("Browse", exact=True).first.click()
    expect(page.locator("body")).to_contain_text("order-4711")


def test_the_log_says_why_the_default_password_fails_through_a_proxy(start_broker):
    node = start_broker()
    assert node.get("/api/jolokia/version", headers={"X-Forwarded-For": "127.0.0.1"}).status == 401
    assert "works only locally and without a proxy" in node.log()
