"""The OpenTelemetry collector Rotel on loopback, and the spans that it forwards."""

import gzip
import subprocess
import sysconfig
import threading
from contextlib import ExitStack
from http.server import BaseHTTPRequestHandler, HTTPServer
from typing import Any, NamedTuple

from cluster_handle import free_ports
from opentelemetry.proto.collector.trace.v1.trace_service_pb2 import (
    ExportTraceServiceRequest,
    ExportTraceServiceResponse,
)
from support.brokers.nodes import until
from support.brokers.servers import accepts


class Span(NamedTuple):
    name: str
    trace: str
    id: str
    parent: str
    # Includes those of its resource.
    attributes: dict[str, str]


class Sink(HTTPServer):
    spans: list[Span]
    reply = ExportTraceServiceResponse()


class Handler(BaseHTTPRequestHandler):
    server: Sink

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["Content-Length"]))
        if self.headers["Content-Encoding"] == "gzip":
            body = gzip.decompress(body)
        for group in ExportTraceServiceRequest.FromString(body).resource_spans:
            for span in (span for scope in group.scope_spans for span in scope.spans):
                attributes = {it.key: it.value.string_value for it in [*group.resource.attributes, *span.attributes]}
                ids = span.trace_id.hex(), span.span_id.hex(), span.parent_span_id.hex()
                self.server.spans.append(Span(span.name, *ids, attributes))
        reply = self.server.reply.SerializeToString()
        self.send_response(200)
        self.send_header("Content-Length", str(len(reply)))
        self.end_headers()
        self.wfile.write(reply)

    def log_message(self, *_: Any) -> None:
        pass


class Collector(ExitStack):
    def __init__(self) -> None:
        super().__init__()
        http, grpc, forwarded = free_ports(3)
        self.url = f"http://127.0.0.1:{http}"
        self.sink = self.enter_context(Sink(("127.0.0.1", forwarded), Handler))
        self.sink.spans = []
        threading.Thread(target=self.sink.serve_forever, daemon=True).start()
        self.callback(self.sink.shutdown)
        options = (
            f"start --otlp-http-endpoint 127.0.0.1:{http} --otlp-grpc-endpoint 127.0.0.1:{grpc} --exporter otlp"
            f" --otlp-exporter-protocol http --otlp-exporter-endpoint http://127.0.0.1:{forwarded}"
        )
        agent = f"{sysconfig.get_path('platlib')}/rotel/rotel-agent"
        self.callback(self.enter_context(subprocess.Popen([agent, *options.split()])).kill)
        until("the collector listens", lambda: accepts(("127.0.0.1", http)))

    def spans(self, name: str) -> list[Span]:
        return [it for it in self.sink.spans if it.name == name]

    def span(self, name: str) -> Span:
        return until(f"the span {name} arrives", lambda: self.spans(name))[0]
