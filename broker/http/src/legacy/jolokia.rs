//! Jolokia's protocol at `/api/jolokia`, over a fixed table of ActiveMQ's management beans.
//!
//! Nothing here loads code or files, changes an attribute, or contacts another agent.

mod attributes;
mod beans;
mod bridges;
mod destinations;
mod exec;
mod facts;
mod failure;
mod jobs;
mod list;
mod messages;
pub(super) mod name;
mod operations;
pub(super) mod path;
mod read;
pub(super) mod request;
pub(super) mod subscribers;
mod text;

use axum::extract::Request as HttpRequest;
use axum::http::{Method, header};
use axum::response::{IntoResponse, Response};
use replicamq::host::AdminHandle;
use replicamq::host::budget::{self, Upload};
use replicamq_core::Difference;
use replicamq_transport::clock;
use serde_json::{Value, json};

use self::failure::Failure;
use self::request::{Command, Options, Request};
use self::text::Text;
use super::rest;
use crate::BODY_BYTES_MAX;
use crate::body::check_json;
use crate::error::HttpError;
use crate::guard::Auth;

pub(super) const PATH: &str = "/api/jolokia";

/// Once a bulk response takes this much memory, its remaining requests fail.
const RESPONSE_BYTES_MAX: usize = 64 << 20;

/// The requests of a bulk, and those among them that list more than one bean.
const BULK_REQUESTS_MAX: usize = 10_000;
const BULK_LISTS_MAX: usize = 100;
/// Each of these may list every destination and client.
const BULK_PATTERNS_MAX: usize = 500;

/// The JSON objects and arrays of a request body.
const CONTAINERS_MAX: usize = 100_000;

/// Parsed JSON takes many times the memory of its text.
const UPLOAD: Upload = Upload::up_to(BODY_BYTES_MAX).weighted(16);

/// The release of Jolokia whose behavior this follows, and its protocol.
const AGENT: &str = "1.7.1";
const PROTOCOL: &str = "7.2";

/// The result of a request that succeeded.
#[derive(Debug)]
struct Answer<T = Value> {
    value: T,
    /// A list in the value ends before its last item. The shapes of ActiveMQ's values cannot say so, but the response does.
    is_truncated: bool,
}

impl<T> Answer<T> {
    fn complete(value: T) -> Self {
        Self {
            value,
            is_truncated: false,
        }
    }
}

/// As in Jolokia, the HTTP status is 200 also for a failure, whose status is in the body.
pub(super) async fn handle(Auth(admin): Auth, request: HttpRequest) -> Response {
    let (parts, body) = request.into_parts();
    let (method, uri) = (parts.method, parts.uri);
    let options = Options::of_query(uri.query().unwrap_or(""));
    let body = match method {
        Method::GET => {
            let path = uri.path().strip_prefix(PATH).unwrap_or("");
            answer(&admin, Request::of_path(path, &options)).await
        }
        Method::POST => match UPLOAD.read(&parts.headers, body).await {
            Ok(body) => post(&admin, &body, &options).await,
            Err(error) => return HttpError::from(error).into_response(),
        },
        _ => return rest::not_allowed("GET, POST"),
    };
    let accepted = parts
        .headers
        .get(header::ACCEPT)
        .and_then(|it| it.to_str().ok());
    let prefers_json = admin
        .config()
        .compatibility
        .selects(Difference::JolokiaMediaType)
        || accepted.is_some_and(|it| it.contains("application/json"));
    let media_type = match options.get("mimeType") {
        None if prefers_json => "application/json;charset=utf-8",
        Some("application/json") => "application/json;charset=utf-8",
        _ => "text/plain;charset=utf-8",
    };
    ([(header::CONTENT_TYPE, media_type)], body.into_body()).into_response()
}

/// One malformed request fails a whole bulk, before any of it is performed.
async fn post(admin: &AdminHandle, body: &[u8], options: &Options) -> Text {
    let body = body.strip_prefix(b"\xef\xbb\xbf").unwrap_or(body);
    if let Err(error) = check_json(body, CONTAINERS_MAX) {
        return refusal(&Failure::invalid(error.message));
    }
    let bulk = match serde_json::from_slice(body) {
        Ok(Value::Array(bulk)) => bulk,
        Ok(single) => return answer(admin, Request::of_json(&single, options)).await,
        Err(error) => return refusal(&Failure::invalid(format!("Invalid JSON request: {error}"))),
    };
    let requests = match parse_bulk(bulk, options) {
        Ok(requests) => requests,
        Err(failure) => return refusal(&failure),
    };
    let mut out = Text::default();
    for (index, request) in requests.into_iter().enumerate() {
        if index > 0 {
            out.push(",");
        }
        if out.held_bytes() > budget::SMALL_RESPONSE_BYTES {
            budget::reserve_response(RESPONSE_BYTES_MAX).await;
        }
        if out.held_bytes() > RESPONSE_BYTES_MAX {
            let failure = Failure::invalid("the response is too large: split the bulk request");
            out.append(envelope(&request, Err(failure)));
        } else {
            out.append(answer(admin, Ok(request)).await);
        }
        // Some requests are answered without waiting, and other connections share this thread.
        tokio::task::yield_now().await;
    }
    out.surrounded("[", "]")
}

fn refusal(failure: &Failure) -> Text {
    failure.response().to_string().into()
}

fn parse_bulk(bulk: Vec<Value>, options: &Options) -> Result<Vec<Request>, Failure> {
    let too_many =
        |limit, kind| Failure::invalid(format!("the bulk has more than {limit} {kind}: split it"));
    if bulk.len() > BULK_REQUESTS_MAX {
        return Err(too_many(BULK_REQUESTS_MAX, "requests"));
    }
    let requests = bulk.into_iter().map(|one| Request::of_json(&one, options));
    let requests: Vec<Request> = requests.collect::<Result<_, _>>()?;
    let lists = requests
        .iter()
        .filter(|one| matches!(one.command, Command::List) && one.path.len() < 2);
    if lists.count() > BULK_LISTS_MAX {
        return Err(too_many(BULK_LISTS_MAX, "list requests that name no MBean"));
    }
    let patterns = requests.iter().filter(|one| matches!(&one.command, Command::Search(name) | Command::Read(name, _) if name.is_pattern() && name.literal("destinationName").is_none()));
    if patterns.count() > BULK_PATTERNS_MAX {
        return Err(too_many(
            BULK_PATTERNS_MAX,
            "patterns that name no destination",
        ));
    }
    Ok(requests)
}

async fn answer(admin: &AdminHandle, request: Result<Request, Failure>) -> Text {
    match request {
        Ok(request) => envelope(&request, perform(admin, &request).await),
        Err(failure) => refusal(&failure),
    }
}

fn envelope(request: &Request, answer: Result<Answer<Text>, Failure>) -> Text {
    let mut response = match &answer {
        Ok(_) => json!({"status": 200, "timestamp": clock::unix_ms() / 1_000}),
        Err(failure) => failure.response(),
    };
    if answer.as_ref().is_ok_and(|answer| answer.is_truncated) {
        response["truncated"] = true.into();
    }
    if request.options.flag("includeRequest", true) {
        response["request"] = request.echo();
    }
    let response = response.to_string();
    match answer {
        Ok(Answer { value, .. }) => {
            value.surrounded("{\"value\":", &format!(",{}", &response[1..]))
        }
        Err(_) => response.into(),
    }
}

async fn perform(admin: &AdminHandle, request: &Request) -> Result<Answer<Text>, Failure> {
    if let Some(refusal) = request.refusal {
        return Err(admin
            .deny("use Jolokia", request.command.name(), refusal)
            .into());
    }
    let options = &request.options;
    let answer = match &request.command {
        Command::List => {
            let tree = list::list(admin, &request.path, options).await?;
            return Ok(Answer::complete(tree));
        }
        Command::Read(name, wanted) if name.is_pattern() => {
            return read::read_pattern(admin, name, wanted, request).await;
        }
        Command::Read(name, wanted) => read::read(admin, name, wanted, options).await?,
        Command::Search(pattern) => {
            let found = beans::find_names(admin, pattern, options).await?;
            Answer::complete(found.into_iter().map(|(name, _)| name).collect())
        }
        Command::Exec(call) => exec::exec(admin, call).await?,
        Command::Version => Answer::complete(version(admin)),
        Command::Write(_) => unreachable!("it has a refusal"),
    };
    let value = path::select(answer.value, &request.path).unwrap_or_default();
    Ok(Answer {
        value: limited(value, options, 0).into(),
        is_truncated: answer.is_truncated,
    })
}

/// The text of a value that lies `level` levels deep in an answer, within the request's limits.
fn limited(mut value: Value, options: &Options, level: usize) -> String {
    let depth = options.limit("maxDepth") - level;
    path::limit(&mut value, depth, options.limit("maxCollectionSize"));
    value.to_string()
}

fn version(admin: &AdminHandle) -> Value {
    json!({
        "agent": AGENT,
        "protocol": PROTOCOL,
        "config": {"agentId": admin.config().node, "agentType": "servlet", "agentContext": "/jolokia"},
        "info": {"product": "replicamq", "vendor": "ReplicaMQ", "version": env!("CARGO_PKG_VERSION")},
    })
}
