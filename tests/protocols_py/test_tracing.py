"""The broker's spans, through a real collector."""

import secrets
import socket
import subprocess
from contextlib import closing
from pathlib import Path

import pytest

from opentelemetry.proto.collector.trace.v1.trace_service_pb2 import ExportTraceServiceResponse
from support.brokers.nodes import until
from support.brokers.servers import Broker
from support.clients.bulk import Bulk
from support.clients.matrix_peers import PROTOCOLS, Note, peers
from support.clients.stomp import Client
from support.failover.observe import await_problem, metric
from support.java import maven
from support.services.collector import Collector

STAGES = ("store", "wait", "deliver")
SAMPLED = f"00-{'1' * 32}-{'2' * 16}-01"


@pytest.fixture(scope="module")
def collector():
    with Collector() as running, pytest.MonkeyPatch.context() as patch:
        patch.setenv("OTEL_BSP_SCHEDULE_DELAY", "50")
        patch.setenv("OTEL_EXPORTER_OTLP_ENDPOINT", running.url)
        yield running


@pytest.fixture(scope="module")
def node(tmp_path_factory, collector):
    with Broker(tmp_path_factory.mktemp("traced"), f'otlp_endpoint = "{collector.url}"') as running:
        yield running


@pytest.mark.parametrize("protocol", PROTOCOLS)
def test_a_sampled_message_gets_spans_and_stays_unchanged(node, collector, name, protocol):
    trace, parent = secrets.token_hex(16), secrets.token_hex(8)
    ignored = [f"00-{trace}-{parent}-00", f"00-{'0' * 32}-{parent}-01", "é" * 40, "1" * 55]
    with peers() as connect:
        peer = connect(protocol, node)
        address = f"/topic/{name}" if protocol == "mqtt" else f"/queue/{name}"
        peer.subscribe(address)
        # Without this, a message for a clean MQTT session would not be stored.
        assert node.command("durable", "create", "s", "--client-id", name, name).returncode == 0
        for header in [*ignored, f"00-{trace}-{parent}-01"]:
            peer.send(address, Note("order", {"traceparent": header}))
            assert peer.receive().properties["traceparent"] == header
    collector.span(f"{name} deliver")
    for stage in STAGES:
        collector.span(f"{name} {stage}")
        [span] = collector.spans(f"{name} {stage}")
        assert (span.trace, span.parent, span.attributes["service.name"]) == (trace, parent, "replicamq")


def test_each_delivery_has_its_outcome(node, collector, name):
    with closing(Client(node.stomp)) as client:
        client.send(f"/queue/{name}", "x", traceparent=SAMPLED)
    for answers in ([Client.nack, lambda *_: None], [Client.ack]):
        with closing(Client(node.stomp)) as client:
            client.subscribe(f"/queue/{name}", ack="client-individual")
            for answer in answers:
                answer(client, client.take_next())
    until("three deliveries have ended", lambda: len(collector.spans(f"{name} deliver")) == 3)
    outcomes = {it.attributes["messaging.replicamq.outcome"] for it in collector.spans(f"{name} deliver")}
    assert outcomes == {"rejected", "unacknowledged", "acknowledged"}


def test_the_variables_apply_only_with_the_key(start_broker, collector, monkeypatch):
    monkeypatch.setenv("OTEL_SERVICE_NAME", "mq-east")
    for queue, key in {"off": "", "on": 'otlp_endpoint = "environment"'}.items():
        with closing(Client(start_broker(key).stomp)) as client:
            client.send(f"/queue/{queue}", "x", traceparent=SAMPLED)
    assert collector.span("on store").attributes["service.name"] == "mq-east"
    assert collector.spans("off store") == []


def test_a_failing_collector_is_named_without_its_password(start_broker, collector, monkeypatch):
    address = collector.url.removeprefix("http://") + "/wrong"
    monkeypatch.setenv("OTEL_EXPORTER_OTLP_TIMEOUT", "0")
    broker = start_broker(f'otlp_endpoint = "http://user:hunter2@{address}"')
    with closing(Client(broker.stomp)) as client:
        client.send("/queue/q", "x", traceparent=SAMPLED)
    summary = await_problem(broker, "collector_failing")
    assert f"http://{address}/v1/traces: it responded with 404" in summary
    metrics = broker.get("/metrics").text
    assert address in metrics and "hunter2" not in metrics + broker.log()


def test_spans_that_a_successful_response_rejects_are_a_failure(start_broker, collector):
    collector.sink.reply = ExportTraceServiceResponse(partial_success={"rejected_spans": 1, "error_message": "too old"})
    broker = start_broker(f'otlp_endpoint = "http://127.0.0.1:{collector.sink.server_port}"')
    try:
        with closing(Client(broker.stomp)) as client:
            client.send("/queue/q", "x", traceparent=SAMPLED)
        assert 'it rejected some of them: "too old"' in await_problem(broker, "collector_failing")
    finally:
        collector.sink.reply = ExportTraceServiceResponse()
    assert 'rejected 1 spans: "too old"' in broker.log()


def test_resource_attributes_are_decoded(start_broker, collector, monkeypatch, name):
    monkeypatch.setenv("OTEL_RESOURCE_ATTRIBUTES", "team=a%2Cb%20c")
    with closing(Client(start_broker(f'otlp_endpoint = "{collector.url}"').stomp)) as client:
        client.send(f"/queue/{name}", "x", traceparent=SAMPLED)
    assert collector.span(f"{name} store").attributes["team"] == "a,b c"


@pytest.mark.long
def test_a_silent_collector_costs_only_spans(start_broker):
    with socket.create_server(("127.0.0.1", 0)) as silent:
        node = start_broker(f'otlp_endpoint = "http://127.0.0.1:{silent.getsockname()[1]}"')
        with Bulk(node.stomp) as client:
            client.send([f"/queue/q\ntraceparent:{SAMPLED}"] * 40_000)
        assert metric(node, "messages") == 40_000
        until("the broker notices", lambda: "recording fewer spans" in node.log())
        node.stop()


@pytest.mark.long
def test_the_spans_join_the_trace_of_the_java_agent(node, collector, tmp_path):
    maven.fetch(tmp_path, "io.opentelemetry.javaagent:opentelemetry-javaagent:2.34.0:jar")
    [agent] = tmp_path.glob("*.jar")
    options = [f"-javaagent:{agent}", "-Dotel.metrics.exporter=none", "-Dotel.logs.exporter=none"]
    java = maven.JAKARTA.java([Path(__file__).with_name("Traced.java")])
    subprocess.run([*java, *options, "Traced", "tcp://{}:{}".format(*node.openwire)], check=True)
    sent = collector.span("traced publish")
    for span in (collector.span(f"traced {stage}") for stage in (*STAGES, "process")):
        assert (span.trace, span.parent) == (sent.trace, sent.id)
        assert span.attributes["messaging.message.id"] == sent.attributes["messaging.message.id"]
