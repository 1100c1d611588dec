//! Checks each HTTP request and passes it to its tunnel.

use std::collections::btree_map::Entry;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::body::{Body, Incoming};
use hyper::header::{self, HeaderMap, HeaderValue};
use hyper::http::request::Parts;
use hyper::{Method, Request, StatusCode};
use replicamq::gateway::Remote;
use replicamq_transport::clock;
use tokio::sync::{OwnedSemaphorePermit, oneshot};
use tokio::time::{sleep, timeout};

use super::download::Poll;
use super::exceptions::Exceptions;
use super::refusal::{METHODS, Refusal, respond, set_cookie};
use super::sockets::SocketId;
use super::tunnel::{End, Post, Task, Tunnel};
use super::upload::Upload;
use super::{Response, Shared, Table, lock, schema};

/// The Java client's ids consist of a host name and about 30 characters.
const ID_BYTES_MAX: usize = 512;

/// A client that closes its connection cancels its last GET. An error that came sooner would look like a failure.
const GONE_DELAY: Duration = Duration::from_secs(1);

/// A client reads the response only after it has written its request, so a refused body is read for this long.
const DISCARD_MAX: Duration = Duration::from_secs(5);

/// One socket.
pub(super) struct Client<'a> {
    pub(super) shared: &'a Shared,
    pub(super) remote: Remote,
    pub(super) socket: SocketId,
}

impl Client<'_> {
    pub(super) async fn answer(&self, request: Request<Incoming>) -> Response {
        let (head, mut body) = request.into_parts();
        let refusal = match self.route(&head, &mut body).await {
            Ok(response) => return response,
            Err(refusal) => refusal,
        };
        let (peer, tunnel) = (self.remote.address, client_id(&head.headers).ok());
        if matches!(refusal, Refusal::Gone | Refusal::Replaced | Refusal::NoId) {
            tracing::debug!(%peer, tunnel, "refused an HTTP request: {refusal}");
        } else {
            tracing::warn!(%peer, tunnel, "refused an HTTP request: {refusal}");
        }
        if !body.is_end_stream() {
            let discard = async { while let Some(Ok(_)) = body.frame().await {} };
            drop(timeout(DISCARD_MAX, discard).await);
        }
        refusal.response()
    }

    async fn route(&self, head: &Parts, body: &mut Incoming) -> Result<Response, Refusal> {
        let headers = &head.headers;
        // Without CORS headers, other sites cannot send `clientID`. This also stops a page after DNS rebinding.
        if headers.contains_key(header::ORIGIN) || headers.contains_key("sec-fetch-site") {
            return Err(Refusal::Browser);
        }
        match head.method {
            Method::OPTIONS => {
                let mut response = respond(StatusCode::OK, Bytes::new());
                let headers = response.headers_mut();
                headers.insert("accepts-encoding", HeaderValue::from_static("gzip"));
                headers.insert(header::ALLOW, HeaderValue::from_static(METHODS));
                Ok(response)
            }
            Method::HEAD => self.open(head).await,
            Method::POST => self.post(headers, body).await,
            Method::GET => {
                let response = self.get(headers).await;
                if matches!(response, Err(Refusal::Gone)) {
                    sleep(GONE_DELAY).await;
                }
                response
            }
            _ => Err(Refusal::Method),
        }
    }

    async fn open(&self, head: &Parts) -> Result<Response, Refusal> {
        let name = client_id(&head.headers)?;
        // The only wait comes first, so that a cancelled request leaves no tunnel without a task.
        let start = self.shared.starting.reserve().await;
        let start = start.map_err(|_| Refusal::Gone)?;
        let mut table = self.shared.table();
        let Table { tunnels, sockets } = &mut *table;
        let Entry::Vacant(entry) = tunnels.entry(name.to_owned()) else {
            return Err(Refusal::Taken);
        };
        let slot = self.shared.context.admit();
        let slot = slot.map_err(|reason| Refusal::Full(reason.to_owned()))?;
        let id = sockets.add_tunnel();
        sockets.assign(self.socket, id, clock::monotonic_ms());
        let exceptions = Exceptions::of_path(head.uri.path());
        let (tunnel, task) = Task::new(name, id, self.remote.clone(), exceptions, slot);
        let mut response = respond(StatusCode::OK, Bytes::new());
        set_cookie(&mut response, lock(&tunnel.cookies).for_get());
        entry.insert(tunnel);
        start.send(task);
        Ok(response)
    }

    async fn get(&self, headers: &HeaderMap) -> Result<Response, Refusal> {
        let tunnel = self.find(headers)?;
        let receipt = lock(&tunnel.cookies).check_get(cookies(headers), self.socket);
        let receipt = receipt.map_err(|_| Refusal::Foreign)?;
        self.accept(&tunnel);
        let (reply, response) = oneshot::channel();
        // The HTTP library of newer clients always offers `gzip,deflate`. The option `useCompression` adds `gzip`.
        let mut encodings = headers.get_all(header::ACCEPT_ENCODING).iter();
        let poll = Poll {
            receipt,
            socket: self.socket,
            wants_gzip: encodings.any(|value| value == "gzip"),
            reply,
        };
        tunnel.polls.send(poll).await.map_err(|_| Refusal::Gone)?;
        response.await.unwrap_or(Err(Refusal::Gone))
    }

    async fn post(&self, headers: &HeaderMap, body: &mut Incoming) -> Result<Response, Refusal> {
        let tunnel = self.find(headers)?;
        let cookie = lock(&tunnel.cookies).check_post(cookies(headers));
        let cookie = cookie.map_err(|_| Refusal::Foreign)?;
        self.accept(&tunnel);
        // If this command fails, later ones must not be executed. So the tunnel ends before the turn is released.
        let mut turn = None;
        let mut unfinished = EndOnDrop(&tunnel, Some(End::Interrupted));
        let passed = tokio::select! {
            biased;
            passed = self.pass_on(&tunnel, &mut turn, headers, body) => passed,
            () = tunnel.posts.closed() => Err(Refusal::Gone),
        };
        let is_bad = !matches!(passed, Ok(()) | Err(Refusal::Gone));
        unfinished.1 = is_bad.then_some(End::Refused);
        passed?;
        let mut response = respond(StatusCode::OK, Bytes::new());
        if let Some(cookie) = cookie {
            set_cookie(&mut response, cookie);
        }
        Ok(response)
    }

    async fn pass_on(
        &self,
        tunnel: &Tunnel,
        turn: &mut Option<OwnedSemaphorePermit>,
        headers: &HeaderMap,
        body: &mut Incoming,
    ) -> Result<(), Refusal> {
        let acquired = Arc::clone(&tunnel.turn).acquire_owned().await;
        *turn = Some(acquired.map_err(|_| Refusal::Gone)?);
        let has = |name, value: &str| headers.get(name).is_some_and(|it| it == value);
        let is_gzip = has(header::CONTENT_TYPE, "application/x-gzip")
            || has(header::CONTENT_ENCODING, "gzip");
        let upload = Upload::new(self.shared, tunnel, body, is_gzip);
        let (frame, memory) = upload.read().await?;
        // The tunnel has negotiated with the session, and ActiveMQ ignores this command too.
        if frame.code == schema::WIRE_FORMAT_INFO {
            return Ok(());
        }
        tunnel.login.note_command(&frame);
        let post = Post {
            frame,
            memory,
            _turn: turn.take(),
        };
        tunnel.posts.send(post).await.map_err(|_| Refusal::Gone)
    }

    fn find(&self, headers: &HeaderMap) -> Result<Arc<Tunnel>, Refusal> {
        let name = client_id(headers)?;
        let tunnel = self.shared.table().tunnels.get(name).cloned();
        let tunnel = tunnel.ok_or(Refusal::Gone)?;
        let required = &tunnel.remote.certificate;
        if required.is_some() && *required != self.remote.certificate {
            return Err(Refusal::Foreign);
        }
        Ok(tunnel)
    }

    /// Records a request that comes from the tunnel's own client.
    fn accept(&self, tunnel: &Tunnel) {
        let now_ms = tunnel.touch();
        let mut table = self.shared.table();
        table.sockets.assign(self.socket, tunnel.id, now_ms);
    }
}

struct EndOnDrop<'a>(&'a Tunnel, Option<End>);

impl Drop for EndOnDrop<'_> {
    fn drop(&mut self) {
        if let Some(end) = self.1.take() {
            self.0.end(end);
        }
    }
}

fn client_id(headers: &HeaderMap) -> Result<&str, Refusal> {
    let id = headers.get("clientid").ok_or(Refusal::NoId)?.to_str().ok();
    id.filter(|id| (1..=ID_BYTES_MAX).contains(&id.len()))
        .ok_or(Refusal::InvalidId(ID_BYTES_MAX))
}

fn cookies(headers: &HeaderMap) -> impl Iterator<Item = &str> {
    let values = headers.get_all(header::COOKIE).iter();
    values.filter_map(|value| value.to_str().ok())
}
