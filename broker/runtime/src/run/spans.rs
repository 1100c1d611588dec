//! Exports the core's spans over OTLP/HTTP on other threads. The node loop never waits for them.

use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::mpsc::{SyncSender, sync_channel};
use std::sync::{Arc, Mutex, OnceLock};
use std::thread::JoinHandle;
use std::time::{Duration, UNIX_EPOCH};

use anyhow::Context as _;
use opentelemetry::KeyValue;
use opentelemetry::propagation::{Extractor, TextMapPropagator};
use opentelemetry::trace::{Span as _, SpanBuilder, Status, TraceContextExt, TracerProvider};
use opentelemetry_http::{Bytes, HttpClient, HttpError, Request, Response};
use opentelemetry_otlp::{Protocol, SpanExporter, WithExportConfig, WithHttpConfig};
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceResponse;
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::propagation::TraceContextPropagator;
use opentelemetry_sdk::trace::{
    BatchConfigBuilder, BatchSpanProcessor, SdkTracer, SdkTracerProvider,
};
use percent_encoding::percent_decode_str;
use prost::Message as _;
use replicamq_config::{Config, hide_url_passwords};
use replicamq_core::{Address, Disposition, Span, SpanStage};
use replicamq_transport::clock;

use crate::base::http_client;
use crate::base::mutex::lock;

/// The spans of so many ticks can wait for the exporting thread.
const TICKS_MAX: usize = 4;
/// The SDK's default is too small for one large transaction.
const QUEUE_SPANS: usize = 16_384;
const DEFAULT_TIMEOUT_MS: u64 = 10_000;
/// Stands for the timeout 0, which means no limit.
const UNLIMITED_MS: u64 = 365 * 86_400_000;
/// A node that exports nothing more, such as a former master, reports its last failure for this long.
const FAILURE_SHOWN_MS: u64 = 600_000;
const STALL_MS: u64 = 1_000;
const LOG_EVERY_MS: u64 = 60_000;
/// Of a collector's error message.
const MESSAGE_BYTES_MAX: usize = 300;
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(1);

/// The time and the description of the last export, if it failed.
type Failure = Arc<Mutex<Option<(u64, String)>>>;

#[derive(Debug)]
pub(crate) struct Exporter {
    failure: Failure,
    thread: Option<(SyncSender<Vec<Span>>, JoinHandle<()>)>,
    /// When the collector counts as stalled, unless it accepts a request first.
    stalls_at_ms: Arc<AtomicU64>,
    was_stalled: bool,
    next_probe_ms: u64,
}

impl Exporter {
    /// Invalid `OTEL_` variables only turn tracing off, because the platform may have set them.
    pub(crate) fn start(config: &Config) -> Self {
        let is = |name, value| variable(name).is_some_and(|it| it.eq_ignore_ascii_case(value));
        let endpoint = config
            .otlp_endpoint
            .as_ref()
            .filter(|_| !is("SDK_DISABLED", "true") && !is("TRACES_EXPORTER", "none"));
        let stalls_at_ms = Arc::new(AtomicU64::new(u64::MAX));
        let failure = Failure::default();
        let client = Client {
            failure: Arc::clone(&failure),
            agent: OnceLock::new(),
            next_log_ms: AtomicU64::new(0),
            stalls_at_ms: Arc::clone(&stalls_at_ms),
        };
        let started = endpoint.map(|endpoint| {
            let (provider, (sender, receiver)) = (
                provider(endpoint, config, client)?,
                sync_channel::<Vec<Span>>(TICKS_MAX),
            );
            let export = move || {
                let tracer = provider.tracer("replicamq");
                // The SDK gets copies. Holding the node thread's small allocations while the collector is down
                // would fragment that thread's heap, and slow every message.
                for spans in receiver {
                    for span in &spans {
                        record(&tracer, span);
                    }
                }
                drop(provider.shutdown_with_timeout(SHUTDOWN_TIMEOUT));
            };
            let thread = std::thread::Builder::new()
                .name("spans".to_owned())
                .spawn(export)
                .context("start a thread")?;
            anyhow::Ok((sender, thread))
        });
        let thread = started.and_then(|it| {
            it.inspect_err(|error| {
                let reason = hide_url_passwords(&format!("{error:#}"));
                tracing::warn!("tracing is off: {reason}");
            })
            .ok()
        });
        Self {
            failure,
            thread,
            stalls_at_ms,
            was_stalled: false,
            next_probe_ms: 0,
        }
    }

    /// The collector's address and the cause, while exports fail.
    pub(crate) fn failure(&self, now_ms: u64) -> Option<String> {
        let last = lock(&self.failure).clone();
        let recent = last.filter(|(time_ms, _)| now_ms < time_ms + FAILURE_SHOWN_MS);
        recent.map(|(_, text)| text)
    }

    fn is_stalled(&mut self) -> bool {
        let is_stalled = self.stalls_at_ms.load(Relaxed) <= clock::monotonic_ms();
        if is_stalled && !self.was_stalled {
            tracing::warn!("recording fewer spans until the collector accepts them");
        }
        self.was_stalled = is_stalled;
        is_stalled
    }

    /// Exports the spans that `take` returns when told whether the collector is stalled. Drops them if the
    /// exporting thread is behind.
    pub(crate) fn export(&mut self, take: impl FnOnce(bool) -> Vec<Span>) {
        let is_stalled = self.is_stalled();
        // The core records nothing while its few spans wait. They only serve to notice the collector's return.
        if is_stalled {
            if clock::monotonic_ms() < self.next_probe_ms {
                return;
            }
            self.next_probe_ms = clock::monotonic_ms() + STALL_MS;
        }
        let spans = take(is_stalled);
        if let Some((sender, _)) = self.thread.as_ref().filter(|_| !spans.is_empty()) {
            drop(sender.try_send(spans));
        }
    }
}

impl Drop for Exporter {
    fn drop(&mut self) {
        if let Some((sender, thread)) = self.thread.take() {
            drop(sender);
            drop(thread.join());
        }
    }
}

fn variable(name: &str) -> Option<String> {
    std::env::var(format!("OTEL_{name}"))
        .ok()
        .filter(|it| !it.is_empty())
}

fn exporter_variable(name: &str) -> Option<String> {
    variable(&format!("EXPORTER_OTLP_TRACES_{name}"))
        .or_else(|| variable(&format!("EXPORTER_OTLP_{name}")))
}

fn provider(endpoint: &str, config: &Config, client: Client) -> anyhow::Result<SdkTracerProvider> {
    if endpoint.is_empty() && exporter_variable("PROTOCOL").is_some_and(|it| it == "grpc") {
        anyhow::bail!("OTLP over gRPC is not supported: set otlp_endpoint to the HTTP port");
    }
    let exporter = SpanExporter::builder()
        .with_http()
        .with_protocol(Protocol::HttpBinary)
        .with_endpoint(endpoint)
        .with_http_client(client)
        .build()?;
    let mut batches = BatchConfigBuilder::default();
    if variable("BSP_MAX_QUEUE_SIZE").is_none() {
        batches = batches.with_max_queue_size(QUEUE_SPANS);
    }
    let detected = Resource::builder().build();
    let defaults = [
        ("service.name", "replicamq"),
        ("service.instance.id", &config.node),
    ]
    .map(|(key, value)| KeyValue::new(key, value.to_owned()));
    let is_unset = |it: &KeyValue| {
        detected
            .get(&it.key)
            .is_none_or(|set| set.as_str().starts_with("unknown_service"))
    };
    Ok(SdkTracerProvider::builder()
        .with_resource(
            Resource::builder()
                .with_attributes(defaults.into_iter().filter(is_unset))
                .with_attributes(decoded_attributes())
                .build(),
        )
        .with_span_processor(
            BatchSpanProcessor::builder(exporter)
                .with_batch_config(batches.build())
                .build(),
        )
        .build())
}

/// The SDK reads `OTEL_RESOURCE_ATTRIBUTES` without the percent-decoding that the specification requires.
fn decoded_attributes() -> Vec<KeyValue> {
    let text = variable("RESOURCE_ATTRIBUTES").unwrap_or_default();
    let pairs = text.split(',').filter_map(|pair| pair.split_once('='));
    let decode = |text: &str| {
        percent_decode_str(text.trim())
            .decode_utf8_lossy()
            .into_owned()
    };
    pairs
        .map(|(key, value)| KeyValue::new(decode(key), decode(value)))
        .filter(|it| it.key.as_str() != "service.name" || variable("SERVICE_NAME").is_none())
        .collect()
}

struct Headers<'a>(&'a Span);

impl Extractor for Headers<'_> {
    fn get(&self, key: &str) -> Option<&str> {
        match key {
            "traceparent" => Some(&self.0.traceparent),
            "tracestate" => Some(&self.0.tracestate),
            _ => None,
        }
    }

    fn keys(&self) -> Vec<&str> {
        vec!["traceparent", "tracestate"]
    }
}

fn record(tracer: &SdkTracer, span: &Span) {
    let parent = TraceContextPropagator::new().extract(&Headers(span));
    if !parent.has_active_span() {
        return;
    }
    let operation = match span.stage {
        SpanStage::Store => "store",
        SpanStage::Wait => "wait",
        SpanStage::Deliver => "deliver",
    };
    let outcome = match span.disposition {
        None if span.stage != SpanStage::Deliver => "",
        None => "unacknowledged",
        Some(Disposition::Accepted) => "acknowledged",
        Some(Disposition::Released | Disposition::ReleasedUntil(_)) => "released",
        Some(Disposition::Expired) => "expired",
        Some(Disposition::Rejected | Disposition::RejectedUntil(_) | Disposition::Poisoned) => {
            "rejected"
        }
    };
    let name =
        Address::parse(&span.destination, usize::MAX).map_or(&*span.destination, |it| it.name);
    let attributes = [
        ("messaging.system", "replicamq"),
        ("messaging.operation.name", operation),
        ("messaging.destination.name", name),
        ("messaging.message.id", &span.message_id),
        ("messaging.client.id", &span.client_id),
        ("messaging.replicamq.outcome", outcome),
    ];
    let attributes = attributes
        .into_iter()
        .filter(|(_, value)| !value.is_empty())
        .map(|(key, value)| KeyValue::new(key, value.to_owned()));
    let time = |ms| UNIX_EPOCH + Duration::from_millis(ms);
    let mut recorded = SpanBuilder::from_name(format!("{name} {operation}"))
        .with_start_time(time(span.start_ms))
        .with_attributes(attributes)
        .start_with_context(tracer, &parent);
    if outcome == "rejected" {
        recorded.set_status(Status::error("the consumer rejected the message"));
    }
    recorded.end_with_timestamp(time(span.end_ms.max(span.start_ms)));
}

/// Blocks the SDK's own thread. The SDK's default client would add a second HTTP stack to the binary.
#[derive(Debug)]
struct Client {
    agent: OnceLock<anyhow::Result<ureq::Agent>>,
    failure: Failure,
    stalls_at_ms: Arc<AtomicU64>,
    /// When the collector's next remark may be logged.
    next_log_ms: AtomicU64,
}

#[tonic::async_trait]
impl HttpClient for Client {
    async fn send_bytes(&self, request: Request<Bytes>) -> Result<Response<Bytes>, HttpError> {
        let uri = request.uri().clone();
        let response = self.send(request);
        let cause = match &response {
            Ok(response) if response.status().is_success() => self.rejection(response.body()),
            Ok(response) => Some(format!("it responded with {}", response.status())),
            Err(error) => Some(error.to_string()),
        };
        *lock(&self.failure) = cause.map(|cause| {
            // The user, the password and the query may all be secret.
            let host = uri
                .authority()
                .and_then(|it| it.as_str().rsplit('@').next());
            let (scheme, host) = (uri.scheme_str().unwrap_or("http"), host.unwrap_or(""));
            let address = format!("{scheme}://{host}{}", uri.path());
            let cause = hide_url_passwords(&cause);
            let text = format!("spans cannot be exported to {address}: {cause}");
            (clock::monotonic_ms(), text)
        });
        response
    }
}

impl Client {
    /// A collector reports rejected spans, and mere warnings, in the body of a successful response.
    fn rejection(&self, body: &[u8]) -> Option<String> {
        let partial = ExportTraceServiceResponse::decode(body)
            .ok()?
            .partial_success?;
        let (rejected, message) = (partial.rejected_spans, partial.error_message);
        let message = &message[..message.floor_char_boundary(MESSAGE_BYTES_MAX)];
        let now_ms = clock::monotonic_ms();
        if (rejected > 0 || !message.is_empty()) && self.next_log_ms.load(Relaxed) <= now_ms {
            self.next_log_ms.store(now_ms + LOG_EVERY_MS, Relaxed);
            tracing::warn!("the collector rejected {rejected} spans: {message:?}");
        }
        (rejected > 0).then(|| format!("it rejected some of them: {message:?}"))
    }

    fn send(&self, request: Request<Bytes>) -> Result<Response<Bytes>, HttpError> {
        self.stalls_at_ms
            .fetch_min(clock::monotonic_ms() + STALL_MS, Relaxed);
        let agent = self.agent.get_or_init(|| {
            let timeout_ms = exporter_variable("TIMEOUT")
                .and_then(|it| it.parse().ok())
                .map_or(
                    DEFAULT_TIMEOUT_MS,
                    |it| if it == 0 { UNLIMITED_MS } else { it },
                );
            let ca = exporter_variable("CERTIFICATE");
            http_client::agent(
                &request.uri().to_string(),
                ca.as_ref().map(Path::new),
                Duration::from_millis(timeout_ms),
            )
        });
        let agent = agent.as_ref().map_err(|error| format!("{error:#}"))?;
        let (head, mut body) = agent.run(request.map(Vec::from))?.into_parts();
        if head.status.is_success() {
            self.stalls_at_ms.store(u64::MAX, Relaxed);
        }
        Ok(Response::from_parts(head, body.read_to_vec()?.into()))
    }
}
