//! Turns an HTTP request into a SOAP request: its method, media type, login and body.

use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use http_body_util::{BodyExt, Limited};
use hyper::body::{Body, Incoming};
use hyper::header::{self, HeaderName, HeaderValue};
use hyper::http::request::Parts;
use hyper::http::uri::Authority;
use hyper::{Method, Request, Response, StatusCode};
use replicamq::gateway::{Context, Identity, LoginError, Remote, Reservation};
use replicamq_transport::clock;
use tokio::sync::Mutex;
use tokio::time::{timeout, timeout_at};

use super::fault::Fault;
use super::memory::{self, SMALL_BYTES};
use super::record::{PULL_POINTS, Resource, SUBSCRIPTIONS};
use super::service::{Call, Reply, Session};
use super::soap::{self, Exchange, Version};
use super::{request, wsdl};

/// A request is held in memory as a whole, so `frame_bytes_max` can only lower this.
const REQUEST_BYTES_MAX: usize = 32 << 20;

/// The lowest average rate of a large request or response, in bytes per second.
const RATE_MIN: usize = 128 << 10;

/// So much of a refused request is read, so that the client sees the response and not a reset connection.
const DISCARDED_BYTES_MAX: usize = 8 * REQUEST_BYTES_MAX;

const HOST_BYTES_MAX: usize = 300;

/// The time that a client has to transfer so many bytes.
pub(super) fn transfer_time(context: &Context, bytes: usize) -> Duration {
    context.connect_timeout() + Duration::from_secs((bytes / RATE_MIN) as u64)
}

/// An error on the level of HTTP. It ends the connection.
struct Refusal {
    status: StatusCode,
    reason: String,
    header: Option<(HeaderName, HeaderValue)>,
}

impl Refusal {
    fn new(status: StatusCode, reason: impl Into<String>) -> Self {
        let (reason, header) = (reason.into(), None);
        Self {
            status,
            reason,
            header,
        }
    }

    fn with(mut self, name: HeaderName, value: &'static str) -> Self {
        self.header = Some((name, HeaderValue::from_static(value)));
        self
    }
}

impl From<LoginError> for Refusal {
    fn from(error: LoginError) -> Self {
        let reason = error.to_string();
        match error {
            LoginError::Denied | LoginError::NoRole => Self::new(StatusCode::UNAUTHORIZED, reason)
                .with(
                    header::WWW_AUTHENTICATE,
                    r#"Basic realm="ReplicaMQ", charset="UTF-8""#,
                ),
            LoginError::Throttled(time) => Self {
                header: Some((header::RETRY_AFTER, time.as_secs().max(1).into())),
                ..Self::new(StatusCode::TOO_MANY_REQUESTS, reason)
            },
            LoginError::Unavailable(_) => Self::new(StatusCode::SERVICE_UNAVAILABLE, reason),
        }
    }
}

/// The head of a POST request that may proceed.
struct Accepted {
    version: Version,
    charset: Option<String>,
    origin: String,
    query: String,
    resource: Option<Resource>,
    identity: Identity,
}

/// One client's side of the port.
pub(super) struct Endpoint {
    context: Context,
    pub(super) remote: Remote,
    /// Set if the client is beyond a connection limit.
    refusal: Option<String>,
    session: Mutex<Session>,
}

impl Endpoint {
    pub(super) fn new(context: Context, remote: Remote, refusal: Option<String>) -> Self {
        let session = Mutex::default();
        Self {
            context,
            remote,
            refusal,
            session,
        }
    }

    pub(super) async fn respond(&self, request: Request<Incoming>) -> Response<Reply> {
        let (head, mut body) = request.into_parts();
        let refusal = match self.route(&head, &mut body).await {
            Ok(response) => {
                self.context.wait_for_lease().await;
                return response;
            }
            Err(refusal) => refusal,
        };
        let Refusal {
            status,
            reason,
            header,
        } = refusal;
        // A failed login has its line in the audit log.
        if !matches!(
            status,
            StatusCode::UNAUTHORIZED | StatusCode::TOO_MANY_REQUESTS
        ) {
            tracing::warn!(peer = %self.remote.address, reason, "refused a WS-Notification request");
        }
        // Reading would invite such a client to send the body.
        if !head.headers.contains_key(header::EXPECT) {
            let mut body = Limited::new(body, DISCARDED_BYTES_MAX);
            let discard = async { while let Some(Ok(_)) = body.frame().await {} };
            timeout(self.context.connect_timeout(), discard)
                .await
                .unwrap_or_default();
        }
        let mut response = closing(response(status, "text/plain", Reply::of(reason + "\n")));
        response.headers_mut().extend(header);
        response
    }

    async fn route(&self, head: &Parts, body: &mut Incoming) -> Result<Response<Reply>, Refusal> {
        if let Some(full) = &self.refusal {
            return Err(Refusal::new(StatusCode::SERVICE_UNAVAILABLE, full));
        }
        let origin = self.origin(head)?;
        let resource = resource(head)?;
        if head.method == Method::GET
            && head
                .uri
                .query()
                .is_some_and(|it| it.eq_ignore_ascii_case("wsdl"))
        {
            let location = resource.map_or_else(|| format!("{origin}/"), |it| it.url(&origin));
            let reply = Reply::of(wsdl::document(&location));
            // A client that has not logged in keeps no connection slot.
            return Ok(closing(response(StatusCode::OK, "text/xml", reply)));
        }
        if head.method != Method::POST {
            let refusal = Refusal::new(
                StatusCode::METHOD_NOT_ALLOWED,
                "POST a SOAP request, or GET /?wsdl",
            );
            return Err(refusal.with(header::ALLOW, "POST"));
        }
        // A page of another site cannot send a SOAP media type without CORS. One that has rebound its name to this host
        // can, but browsers add this header to every POST.
        if head.headers.contains_key(header::ORIGIN) {
            return Err(Refusal::new(
                StatusCode::FORBIDDEN,
                "requests from web pages are not accepted",
            ));
        }
        let (version, charset) = media_type(head)?;
        let accepted = Accepted {
            version,
            charset,
            origin,
            resource,
            query: head.uri.query().unwrap_or_default().to_owned(),
            identity: self.log_in(head).await?,
        };
        let (bytes, reservation) = self.read(body).await?;
        Ok(self.answer(accepted, bytes, reservation).await)
    }

    async fn log_in(&self, head: &Parts) -> Result<Identity, Refusal> {
        let required = || Refusal {
            reason: "this broker requires an HTTP Basic login".to_owned(),
            ..LoginError::Denied.into()
        };
        let (user, password) = credentials(head).ok_or_else(required)?;
        match self.context.log_in(&self.remote, &user, &password).await {
            Err(LoginError::Denied) if user.is_empty() => Err(required()),
            result => Ok(result?),
        }
    }

    /// The scheme and authority under which the client has reached this port.
    fn origin(&self, head: &Parts) -> Result<String, Refusal> {
        let host = match header_text(head, header::HOST) {
            None if head.version < hyper::Version::HTTP_11 => {
                Some(self.context.port().listen.advertised.to_string())
            }
            host => host.map(str::to_owned),
        };
        let is_valid = |host: &String| {
            host.len() <= HOST_BYTES_MAX && !host.contains('@') && host.parse::<Authority>().is_ok()
        };
        let host = host.filter(is_valid);
        let host = host.ok_or_else(|| {
            Refusal::new(
                StatusCode::BAD_REQUEST,
                "the Host header is missing or invalid",
            )
        })?;
        Ok(format!(
            "{}://{host}",
            self.context.port().transport.scheme()
        ))
    }

    async fn read(&self, body: &mut Incoming) -> Result<(Vec<u8>, Option<Reservation>), Refusal> {
        let bytes_max = REQUEST_BYTES_MAX.min(self.context.port().frame_bytes_max);
        let too_large = || {
            let reason = format!("the request has more than {bytes_max} bytes: split it");
            Refusal::new(StatusCode::PAYLOAD_TOO_LARGE, reason)
        };
        let expected = body
            .size_hint()
            .upper()
            .map_or(Ok(bytes_max), usize::try_from);
        let expected = expected
            .ok()
            .filter(|it| *it <= bytes_max)
            .ok_or_else(too_large)?;
        let (mut bytes, mut reservation, mut started) = (Vec::new(), None, clock::now());
        loop {
            let idle = clock::now() + self.context.connect_timeout();
            let deadline = idle.min(started + transfer_time(&self.context, bytes.len()));
            let frame = timeout_at(deadline.into(), body.frame()).await;
            let frame = frame.map_err(|_| {
                Refusal::new(
                    StatusCode::REQUEST_TIMEOUT,
                    "the request arrived too slowly",
                )
            })?;
            let Some(frame) = frame else {
                return Ok((bytes, reservation));
            };
            let frame =
                frame.map_err(|error| Refusal::new(StatusCode::BAD_REQUEST, error.to_string()))?;
            let data = frame.into_data().unwrap_or_default();
            if bytes.len() + data.len() > bytes_max {
                return Err(too_large());
            }
            if bytes.len() + data.len() > SMALL_BYTES && reservation.is_none() {
                reservation = Some(memory::reserve_inbound(&self.context, expected).await);
                started = clock::now();
            }
            bytes.extend_from_slice(&data);
        }
    }

    async fn answer(
        &self,
        accepted: Accepted,
        bytes: Vec<u8>,
        reservation: Option<Reservation>,
    ) -> Response<Reply> {
        let Accepted {
            version,
            charset,
            origin,
            resource,
            query,
            identity,
        } = accepted;
        let length = bytes.len();
        let parse = move || {
            let mut exchange = Exchange::new(version);
            let parsed = soap::decode(bytes, charset.as_deref()).and_then(|text| {
                let (operation, request) =
                    request::read(&text, resource, &mut exchange, clock::unix_ms())?;
                Ok((text, operation, request))
            });
            (exchange, parsed, reservation)
        };
        let (exchange, parsed, _reservation) = memory::process(length, parse).await;
        let outcome: Result<Reply, Fault> = async {
            let (text, operation, request) = parsed?;
            let call = Call {
                context: &self.context,
                identity: &identity,
                origin: &origin,
                query: &query,
                resource,
                exchange: &exchange,
                operation,
            };
            call.perform(&mut *self.session.lock().await, request, text)
                .await
        }
        .await;
        let media_type = exchange.version.media_type();
        match outcome {
            Ok(reply) if reply.text.is_empty() => response(StatusCode::ACCEPTED, media_type, reply),
            Ok(reply) => response(StatusCode::OK, media_type, reply),
            Err(fault) => {
                let (peer, user) = (self.remote.address, super::xml::excerpt(identity.user()));
                tracing::warn!(%peer, user, reason = fault.reason, "refused a WS-Notification request");
                let status = StatusCode::from_u16(fault.status(exchange.version))
                    .expect("it has three digits");
                response(
                    status,
                    media_type,
                    Reply::of(fault.envelope(&exchange, clock::unix_ms())),
                )
            }
        }
    }
}

fn response(status: StatusCode, media_type: &str, reply: Reply) -> Response<Reply> {
    let mut response = Response::builder()
        .status(status)
        .header(header::X_CONTENT_TYPE_OPTIONS, "nosniff");
    if !reply.text.is_empty() {
        response = response.header(header::CONTENT_TYPE, format!("{media_type}; charset=utf-8"));
    }
    response.body(reply).expect("the headers are valid")
}

fn closing(mut response: Response<Reply>) -> Response<Reply> {
    response
        .headers_mut()
        .insert(header::CONNECTION, HeaderValue::from_static("close"));
    response
}

fn header_text(head: &Parts, name: HeaderName) -> Option<&str> {
    head.headers.get(name)?.to_str().ok()
}

/// `None` for the broker itself, which has every other path, such as those of Apache CXF.
fn resource(head: &Parts) -> Result<Option<Resource>, Refusal> {
    let path = head.uri.path().trim_start_matches('/');
    if !path.starts_with(PULL_POINTS) && !path.starts_with(SUBSCRIPTIONS) {
        return Ok(None);
    }
    let malformed = || Refusal::new(StatusCode::NOT_FOUND, "the id in the path is malformed");
    Resource::parse(path).map(Some).ok_or_else(malformed)
}

/// The SOAP version and the character encoding.
fn media_type(head: &Parts) -> Result<(Version, Option<String>), Refusal> {
    let mut parts = header_text(head, header::CONTENT_TYPE)
        .unwrap_or_default()
        .split(';')
        .map(str::trim);
    let name = parts.next().unwrap_or_default();
    let version = Version::ALL
        .into_iter()
        .find(|it| it.media_type().eq_ignore_ascii_case(name));
    let version = version
        .filter(|_| header_text(head, header::CONTENT_ENCODING).is_none_or(|it| it == "identity"));
    let version = version.ok_or_else(|| {
        let reason = "send text/xml for SOAP 1.1 or application/soap+xml for SOAP 1.2, without compression or attachments";
        Refusal::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, reason)
    })?;
    let charset = parts
        .filter_map(|it| it.split_once('='))
        .find(|(name, _)| name.eq_ignore_ascii_case("charset"));
    Ok((
        version,
        charset.map(|(_, value)| value.trim_matches('"').to_owned()),
    ))
}

/// The user name and password, which are empty without the header. `None` if the header is not a Basic login.
fn credentials(head: &Parts) -> Option<(String, String)> {
    if !head.headers.contains_key(header::AUTHORIZATION) {
        return Some(Default::default());
    }
    let (scheme, encoded) = header_text(head, header::AUTHORIZATION)?.split_once(' ')?;
    let decoded = STANDARD
        .decode(encoded.trim())
        .ok()
        .filter(|_| scheme.eq_ignore_ascii_case("basic"))?;
    // Many clients encode in ISO 8859-1.
    let text = String::from_utf8(decoded)
        .unwrap_or_else(|error| error.as_bytes().iter().copied().map(char::from).collect());
    let (user, password) = text.split_once(':')?;
    Some((user.to_owned(), password.to_owned()))
}
