//! One stream between two masters, from the handshake to its end. Both ends run the same code.

use bytes::Bytes;
use futures::stream::{self, BoxStream};
use futures::{StreamExt, future};
use replicamq_proto::site_link::v1::frame::Kind;
use replicamq_proto::site_link::v1::{Frame, Hello, Ready};
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::{CancellationToken, DropGuard};
use tonic::{Status, Streaming};

use super::SitePeer;
use super::frames::{Assembler, frame, split};
use super::limits::{
    HEARTBEAT, INBOUND_MAX, NAME_BYTES_MAX, OUTBOUND_MAX, PIECE_BYTES, SILENCE_MAX,
};
use super::state::{Shared, describe};

/// The node's side of the selected stream.
#[derive(Debug)]
pub(super) struct Established {
    pub(super) peer: SitePeer,
    pub(super) outbound: mpsc::Sender<Bytes>,
    pub(super) inbound: mpsc::Receiver<Bytes>,
    pub(super) closed: CancellationToken,
}

/// The local end of a stream. Dropping it closes the connection.
pub(super) struct Session {
    epoch: u64,
    /// Sends `Ready`, followed by the messages of the given queue.
    ready: oneshot::Sender<mpsc::Receiver<Bytes>>,
    closed: CancellationToken,
    _close: DropGuard,
}

/// The remote end of a stream, after its `Hello`.
pub(super) struct Remote {
    peer: SitePeer,
    frames: Streaming<Frame>,
}

impl Session {
    /// Also returns the frames to send. Cancelling `closed` must close the connection.
    pub(super) fn new(
        hello: Hello,
        closed: CancellationToken,
    ) -> (Self, BoxStream<'static, Frame>) {
        let (ready, queue) = oneshot::channel();
        let session = Self {
            epoch: hello.epoch,
            ready,
            _close: closed.clone().drop_guard(),
            closed,
        };
        let rest = stream::once(queue).filter_map(|queue| future::ready(queue.ok()));
        let frames = stream::iter([frame(Kind::Hello(hello))]).chain(rest.flat_map(outgoing));
        (session, frames.boxed())
    }

    /// Completes the handshake, and carries messages until the stream ends. `Ok`: this node closed it.
    ///
    /// When both masters dial at once, the site with the lesser name selects one of the streams.
    pub(super) async fn run(self, shared: &Shared, mut remote: Remote) -> Result<(), Status> {
        let (outbound, queue) = mpsc::channel(OUTBOUND_MAX);
        let is_selector = shared.config.site < remote.peer.site;
        let selection = async {
            match read(&mut remote.frames).await? {
                Some(Kind::Ready(_)) => shared.select(self.epoch, &remote.peer, &self.closed),
                _ => Err(unexpected_frame()),
            }
        };
        // If `Ready` cannot be sent, the next read fails.
        if is_selector {
            selection.await?;
            drop(self.ready.send(queue));
        } else {
            drop(self.ready.send(queue));
            selection.await?;
        }
        let peer = remote.peer.clone();
        tracing::info!(
            site = peer.site,
            node = peer.node,
            address = peer.address,
            "connected to the other site"
        );
        let (messages, inbound) = mpsc::channel(INBOUND_MAX);
        let link = Established {
            peer,
            outbound,
            inbound,
            closed: self.closed.clone(),
        };
        let receiving = async {
            // This fails only while the node stops.
            drop(shared.established.send(link).await);
            remote
                .receive(&messages, shared.config.message_bytes_max)
                .await
        };
        let result = tokio::select! {
            biased;
            () = self.closed.cancelled() => Ok(()),
            result = receiving => result,
        };
        let site = remote.peer.site;
        match &result {
            Ok(()) => tracing::info!(site, "closed the link to the other site"),
            Err(status) => tracing::warn!(
                site,
                "lost the link to the other site: {}",
                describe(status)
            ),
        }
        result
    }
}

impl Remote {
    /// Reads the peer's `Hello`, and fails if this node cannot link to that peer now.
    pub(super) async fn identify(
        shared: &Shared,
        mut frames: Streaming<Frame>,
        address: String,
    ) -> Result<Self, Status> {
        let Some(Kind::Hello(Hello { site, node, epoch })) = read(&mut frames).await? else {
            return Err(unexpected_frame());
        };
        if !is_name(&site) || !is_name(&node) {
            return Err(Status::invalid_argument("invalid site or node name"));
        }
        if site == shared.config.site {
            return Err(Status::failed_precondition(format!(
                "both ends have site_name = {site}: give each site its own name, and list only the other site in site_peers"
            )));
        }
        let peer = SitePeer {
            site,
            node,
            epoch,
            address,
        };
        shared.check(&peer)?;
        Ok(Self { peer, frames })
    }

    /// The time spent waiting for the node to take a message does not count as silence.
    async fn receive(
        &mut self,
        messages: &mpsc::Sender<Bytes>,
        bytes_max: usize,
    ) -> Result<(), Status> {
        let mut assembler = Assembler::new(bytes_max);
        loop {
            let piece = match read(&mut self.frames).await? {
                Some(Kind::Piece(piece)) => piece,
                Some(_) => return Err(unexpected_frame()),
                None => continue,
            };
            if let Some(message) = assembler.push(piece).map_err(Status::invalid_argument)?
                && messages.send(message).await.is_err()
            {
                return Ok(());
            }
        }
    }
}

/// `Ready`, then the pieces of each message, and heartbeats while there is none.
fn outgoing(queue: mpsc::Receiver<Bytes>) -> BoxStream<'static, Frame> {
    let pieces =
        ReceiverStream::new(queue).flat_map(|message| stream::iter(split(message, PIECE_BYTES)));
    let frames = stream::unfold(pieces, |mut pieces| async move {
        let next = match timeout(HEARTBEAT, pieces.next()).await {
            Ok(piece) => frame(Kind::Piece(piece?)),
            Err(_) => Frame::default(),
        };
        Some((next, pieces))
    });
    stream::iter([frame(Kind::Ready(Ready {}))])
        .chain(frames)
        .boxed()
}

/// `None` is a heartbeat.
async fn read(frames: &mut Streaming<Frame>) -> Result<Option<Kind>, Status> {
    let silent =
        |_| Status::unavailable(format!("nothing received for {} s", SILENCE_MAX.as_secs()));
    let frame = timeout(SILENCE_MAX, frames.message())
        .await
        .map_err(silent)??;
    frame
        .map(|frame| frame.kind)
        .ok_or_else(|| Status::unavailable("the peer closed the link"))
}

fn unexpected_frame() -> Status {
    Status::invalid_argument("unexpected frame on the link between sites")
}

fn is_name(text: &str) -> bool {
    (1..=NAME_BYTES_MAX).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_graphic())
}
