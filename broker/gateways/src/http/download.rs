//! Answers a tunnel's GET requests with the commands of its session, and notices when the requests stop.

use std::convert::Infallible;

use bytes::{Buf, Bytes, BytesMut};
use futures::FutureExt;
use futures::future::BoxFuture;
use http_body_util::{BodyExt, StreamBody};
use hyper::StatusCode;
use hyper::body::Frame;
use hyper::header::{self, HeaderValue};
use replicamq::gateway::{Context, Pipe, Reservation};
use replicamq_transport::clock;
use tokio::sync::{mpsc, oneshot};

use super::cookies::Receipt;
use super::exceptions::Exceptions;
use super::refusal::{Refusal, respond, set_cookie};
use super::sockets::SocketId;
use super::tunnel::{End, Transfer, Tunnel};
use super::{Response, SMALL_BYTES, gzip, lock, off_thread, schema, to_xml};

/// A GET gets a `KeepAliveInfo` after this time. It is far below the read timeouts of clients and proxies.
const POLL_MS: u64 = 5_000;

/// `KeepAliveInfo` without its size prefix.
const KEEP_ALIVE: [u8; 6] = [10, 0, 0, 0, 0, 0];

/// Compression saves nothing on a body that fits into one packet.
const COMPRESS_BYTES_MIN: usize = 1024;

/// The reservation for each byte of a large frame: the frame and its XML, or the XML and its compressed form.
const MEMORY_FACTOR: usize = 3;

const SIZE_BYTES: usize = 4;

/// A waiting GET.
#[derive(Debug)]
pub(super) struct Poll {
    pub(super) receipt: Receipt,
    pub(super) socket: SocketId,
    pub(super) wants_gzip: bool,
    pub(super) reply: oneshot::Sender<Result<Response, Refusal>>,
}

pub(super) struct Download<'a> {
    context: &'a Context,
    tunnel: &'a Tunnel,
    pipe: &'a Pipe,
    inactivity_ms: u64,
    /// The session's output, starting with a frame.
    output: BytesMut,
    /// The request for the memory of that frame. It keeps its place in the queue from one GET to the next.
    reserving: Option<BoxFuture<'a, Reservation>>,
}

impl<'a> Download<'a> {
    pub(super) fn new(
        context: &'a Context,
        tunnel: &'a Tunnel,
        pipe: &'a Pipe,
        inactivity_ms: u64,
    ) -> Self {
        Self {
            context,
            tunnel,
            pipe,
            inactivity_ms,
            output: BytesMut::new(),
            reserving: None,
        }
    }

    pub(super) async fn run(mut self, mut polls: mpsc::Receiver<Poll>) -> End {
        let mut next = None;
        loop {
            let served = match next.take() {
                Some(poll) => self.serve(poll, &mut polls).await,
                None => self.wait_for_poll(&mut polls).await.map(Some),
            };
            match served {
                Ok(poll) => next = poll,
                Err(end) => return end,
            }
            self.tunnel.touch();
        }
    }

    async fn wait_for_poll(&mut self, polls: &mut mpsc::Receiver<Poll>) -> Result<Poll, End> {
        let mut is_open = true;
        let patience_ms = self
            .reserving
            .as_ref()
            .map(|_| clock::monotonic_ms() + POLL_MS);
        loop {
            let deadline_ms = self.tunnel.active_ms().saturating_add(self.inactivity_ms);
            // A `failover:` client makes no GET while it restores its connection, and its large messages wait for the
            // login. So the result of the login is read ahead.
            let reads_ahead = is_open && !self.is_logged_in() && self.output.len() < SMALL_BYTES;
            let is_reserving = self.reserving.is_some();
            let (tunnel, inactivity_ms) = (self.tunnel, self.inactivity_ms);
            tokio::select! {
                biased;
                Some(poll) = polls.recv() => return Ok(poll),
                received = self.receive(), if reads_ahead => is_open = received.is_ok(),
                // A client that has stopped polling must not hold up the queue.
                () = clock::until(patience_ms), if is_reserving => self.reserving = None,
                () = clock::until(Some(deadline_ms)) => {
                    if tunnel.active_ms().saturating_add(inactivity_ms) <= deadline_ms {
                        return Err(End::Abandoned(inactivity_ms));
                    }
                }
            }
        }
    }

    /// Answers one GET, or returns the GET that has replaced it.
    async fn serve(
        &mut self,
        mut poll: Poll,
        polls: &mut mpsc::Receiver<Poll>,
    ) -> Result<Option<Poll>, End> {
        if !lock(&self.tunnel.cookies).confirm(poll.receipt) {
            self.tunnel.end(End::Refused);
            drop(poll.reply.send(Err(Refusal::Lost)));
            return Err(End::Refused);
        }
        let size = tokio::select! {
            biased;
            () = poll.reply.closed() => return Ok(None),
            Some(newer) = polls.recv() => {
                drop(poll.reply.send(Err(Refusal::Replaced)));
                return Ok(Some(newer));
            }
            size = self.wait_for_frame() => size?,
        };
        let encoding = Encoding {
            exceptions: self.tunnel.exceptions,
            wants_gzip: poll.wants_gzip,
        };
        match size {
            None => drop(poll.reply.send(Ok(encoding.respond(&KEEP_ALIVE)?))),
            Some(size) if size > SMALL_BYTES => {
                Box::pin(self.send_large(poll, size, encoding)).await?;
            }
            Some(size) => {
                let response = encoding.respond(&self.take(size))?;
                self.send(poll, response);
            }
        }
        Ok(None)
    }

    /// Waits for a complete small frame or for the start of a large one, and returns its size. Returns `None` when a
    /// keep-alive is due. It can be cancelled.
    async fn wait_for_frame(&mut self) -> Result<Option<usize>, End> {
        let deadline_ms = clock::monotonic_ms() + POLL_MS;
        let size = loop {
            match header(&self.output) {
                Some((size, code)) if size > SMALL_BYTES || self.has_frame(size) => {
                    if code != schema::WIRE_FORMAT_INFO || !self.has_frame(size) {
                        break Some(size);
                    }
                    self.take(size);
                }
                _ => tokio::select! {
                    biased;
                    received = self.receive() => received?,
                    () = clock::until(Some(deadline_ms)) => break None,
                },
            }
        };
        // Keep-alives wait too, so that the clients of a node that hangs fail over.
        self.context.wait_for_lease().await;
        Ok(size)
    }

    async fn send_large(
        &mut self,
        mut poll: Poll,
        size: usize,
        encoding: Encoding,
    ) -> Result<(), End> {
        let (context, bytes) = (self.context, size.saturating_mul(MEMORY_FACTOR));
        let reserving = self.reserving.take();
        let mut reserving = reserving.unwrap_or_else(|| context.reserve_outbound(bytes).boxed());
        let memory = tokio::select! {
            memory = &mut reserving => memory,
            () = poll.reply.closed() => return Ok(()),
            // The client would take a longer silence for a dead broker.
            () = clock::until(Some(clock::monotonic_ms() + POLL_MS)) => {
                self.reserving = Some(reserving);
                context.wait_for_lease().await;
                drop(poll.reply.send(Ok(encoding.respond(&KEEP_ALIVE)?)));
                return Ok(());
            }
        };
        let missing = (SIZE_BYTES + size + SMALL_BYTES).saturating_sub(self.output.len());
        self.output.reserve(missing);
        let transfer = Transfer::start();
        while !self.has_frame(size) {
            let received = transfer.step(self.receive()).await;
            received.ok_or(End::SlowDelivery)??;
        }
        let frame = self.take(size);
        // The rest would keep the large buffer alive.
        self.output = BytesMut::from(&self.output[..]);
        let (encoded, _memory) = off_thread(move || (encoding.encode(frame), memory)).await;
        let (body, is_gzip) = encoded?;
        let (chunks, mut received) = mpsc::channel::<Result<_, Infallible>>(1);
        let stream = futures::stream::poll_fn(move |task| received.poll_recv(task));
        let mut response = command_response(Bytes::new(), is_gzip);
        *response.body_mut() = StreamBody::new(stream).boxed_unsync();
        let headers = response.headers_mut();
        headers.insert(header::CONTENT_LENGTH, body.len().into());
        self.context.wait_for_lease().await;
        self.send(poll, response);
        for chunk in body.chunks(SMALL_BYTES) {
            // A copy, so that a stalled socket does not keep the whole body alive.
            let chunk = Frame::data(Bytes::copy_from_slice(chunk));
            let sent = transfer.step(chunks.send(Ok(chunk))).await;
            sent.ok_or(End::SlowDelivery)?
                .map_err(|_| End::Interrupted)?;
        }
        Ok(())
    }

    /// If the GET has been cancelled meanwhile, the next one shows the loss.
    fn send(&self, poll: Poll, mut response: Response) {
        let cookie = lock(&self.tunnel.cookies).count_command(poll.socket);
        set_cookie(&mut response, cookie);
        drop(poll.reply.send(Ok(response)));
    }

    async fn receive(&mut self) -> Result<(), End> {
        if self.pipe.receive(&mut self.output).await == 0 {
            return Err(End::Closed);
        }
        self.tunnel.login.note_output(&self.output);
        Ok(())
    }

    fn is_logged_in(&self) -> bool {
        self.tunnel.login.is_accepted()
    }

    fn has_frame(&self, size: usize) -> bool {
        self.output.len() >= SIZE_BYTES + size
    }

    fn take(&mut self, size: usize) -> BytesMut {
        self.output.advance(SIZE_BYTES);
        let frame = self.output.split_to(size);
        if self.output.is_empty() {
            self.output = BytesMut::new();
        }
        frame
    }
}

/// The size and the type of the first frame.
fn header(output: &[u8]) -> Option<(usize, u8)> {
    let (size, rest) = output.split_first_chunk()?;
    Some((u32::from_be_bytes(*size) as usize, *rest.first()?))
}

#[derive(Debug, Clone, Copy)]
struct Encoding {
    exceptions: Exceptions,
    wants_gzip: bool,
}

impl Encoding {
    fn respond(self, frame: &[u8]) -> Result<Response, End> {
        let (body, is_gzip) = self.encode(frame)?;
        Ok(command_response(body.into(), is_gzip))
    }

    /// Returns the body, and whether it is compressed.
    fn encode(self, frame: impl AsRef<[u8]>) -> Result<(Vec<u8>, bool), End> {
        let body = to_xml::translate(frame.as_ref(), self.exceptions);
        drop(frame);
        match body.map_err(|_| End::Untranslatable)? {
            body if self.wants_gzip && body.len() >= COMPRESS_BYTES_MIN => {
                Ok((gzip::compress(&body), true))
            }
            body => Ok((body, false)),
        }
    }
}

fn command_response(body: Bytes, is_gzip: bool) -> Response {
    let mut response = respond(StatusCode::OK, body);
    if is_gzip {
        let gzip = HeaderValue::from_static("gzip");
        response
            .headers_mut()
            .insert(header::CONTENT_ENCODING, gzip);
    }
    response
}
