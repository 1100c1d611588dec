//! The two directions of a client's socket, with their limits on memory and time.

use std::io;
use std::time::Duration;

use bytes::{BufMut, BytesMut};
use replicamq::gateway::{Context, Reservation};
use replicamq_panics::inherit;
use replicamq_transport::clock;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::time::{Instant, timeout, timeout_at};

use super::decoder::{Decoder, Event};
use super::error::{End, StreamError};
use super::framer::{Frame, Framer};
use super::reply;
use super::xml::Xml;

/// A stanza before a resource is bound. RFC 6120 requires 10,000 bytes.
const LOGIN_STANZA_BYTES_MAX: usize = 16 << 10;

/// A stanza of a bound client. The usual limit of XMPP servers is 256 KiB.
const STANZA_BYTES_MAX: usize = 1 << 20;

/// Larger stanzas and bodies are held under a reservation, and converted on a blocking thread.
pub(super) const SMALL_BYTES_MAX: usize = 32 << 10;

/// The time for which a client's socket may keep a reservation waiting.
pub(super) const RESERVED_TIME_MAX: Duration = Duration::from_secs(30);

/// The time that a client may take to accept a buffer of output.
const WRITE_TIME_MAX: Duration = Duration::from_mins(1);

/// The time for the last output, and for the client to hang up.
const CLOSE_TIME_MAX: Duration = Duration::from_secs(5);

/// Input that is discarded meanwhile.
const DISCARDED_BYTES_MAX: u64 = 16 << 20;

const READ_BYTES: usize = 8 << 10;

/// An event, with the memory for it if it is large.
pub(super) type Received = (Event, Option<Reservation>);

pub(super) struct Input<'a> {
    socket: &'a mut (dyn AsyncRead + Send + Unpin),
    context: &'a Context,
    framer: Framer,
    decoder: Decoder,
    stanza_bytes_max: usize,
}

impl<'a> Input<'a> {
    pub(super) fn new(
        socket: &'a mut (dyn AsyncRead + Send + Unpin),
        context: &'a Context,
    ) -> Self {
        Self {
            socket,
            context,
            framer: Framer::default(),
            decoder: Decoder::default(),
            stanza_bytes_max: LOGIN_STANZA_BYTES_MAX,
        }
    }

    /// Raises the size limit to that of a bound client.
    pub(super) fn trust(&mut self) {
        self.stanza_bytes_max = STANZA_BYTES_MAX.min(self.context.port().frame_bytes_max);
    }

    pub(super) fn restart(&mut self) {
        self.framer.restart();
    }

    pub(super) fn has_input(&self) -> bool {
        self.framer.has_input()
    }

    /// The next event, if it has arrived.
    pub(super) fn buffered(&mut self) -> Result<Option<Event>, StreamError> {
        let frame = self.framer.next(self.stanza_bytes_max)?;
        frame.map(|frame| self.decoder.decode(&frame)).transpose()
    }

    /// Waits for the next event. The caller must hold no inbound reservation, and cancelling the call ends the stream.
    pub(super) async fn receive(&mut self) -> Result<Received, End> {
        loop {
            if let Some(event) = self.buffered()? {
                return Ok((event, None));
            }
            if self.framer.buffer.len() > SMALL_BYTES_MAX {
                return self.receive_large().await;
            }
            self.read().await?;
        }
    }

    async fn receive_large(&mut self) -> Result<Received, End> {
        // A stanza announces no size. Two copies exist while it is parsed, and again while it is encoded.
        let reservation = self
            .context
            .reserve_inbound(2 * self.stanza_bytes_max)
            .await;
        self.framer.buffer.reserve(self.stanza_bytes_max);
        let frame = timeout(RESERVED_TIME_MAX, self.read_frame()).await;
        self.framer.buffer = BytesMut::from(&self.framer.buffer[..]);
        let frame = frame.map_err(|_| {
            let seconds = RESERVED_TIME_MAX.as_secs();
            let text = format!("a large stanza did not arrive within {seconds} s");
            StreamError::new("connection-timeout", text)
        })??;
        let mut decoder = self.decoder.clone();
        let decoded = tokio::task::spawn_blocking(inherit(move || decoder.decode(&frame))).await;
        let event = decoded.map_err(|_| End::closed_by_broker())??;
        Ok((event, Some(reservation)))
    }

    async fn read_frame(&mut self) -> Result<Frame, End> {
        loop {
            self.read().await?;
            if let Some(frame) = self.framer.next(self.stanza_bytes_max)? {
                return Ok(frame);
            }
        }
    }

    async fn read(&mut self) -> io::Result<()> {
        let buffer = &mut self.framer.buffer;
        buffer.reserve(READ_BYTES);
        match self.socket.read_buf(&mut buffer.limit(READ_BYTES)).await? {
            0 => Err(io::ErrorKind::UnexpectedEof.into()),
            _ => Ok(()),
        }
    }
}

pub(super) struct Output<'a> {
    socket: &'a mut (dyn AsyncWrite + Send + Unpin),
    /// The output of the next flush.
    pub(super) xml: Xml,
    /// Cleared while a stanza may be incomplete on the wire, so that nothing is ever appended to half of one.
    pub(super) is_intact: bool,
}

impl<'a> Output<'a> {
    pub(super) fn new(socket: &'a mut (dyn AsyncWrite + Send + Unpin)) -> Self {
        Self {
            socket,
            xml: Xml::default(),
            is_intact: true,
        }
    }

    pub(super) async fn flush(&mut self) -> Result<(), End> {
        self.flush_until(deadline(WRITE_TIME_MAX)).await
    }

    pub(super) async fn flush_until(&mut self, deadline: Instant) -> Result<(), End> {
        let xml = std::mem::take(&mut self.xml);
        let was_intact = std::mem::replace(&mut self.is_intact, false);
        let write = async {
            self.socket.write_all(xml.as_bytes()).await?;
            self.socket.flush().await
        };
        timeout_at(deadline, write)
            .await
            .map_err(|_| End::Stalled)??;
        self.is_intact = was_intact;
        Ok(())
    }
}

pub(super) fn deadline(after: Duration) -> Instant {
    Instant::from_std(clock::now() + after)
}

/// Ends the stream, whose header must have been written. Only [`End::Closed`] gets a closing tag without an error.
pub(super) async fn close(input: Input<'_>, mut output: Output<'_>, end: &End) {
    match end {
        End::Closed if output.is_intact => {}
        End::Error(error) if output.is_intact => reply::stream_error(&mut output.xml, error),
        _ => return,
    }
    output.xml.close("stream:stream");
    let Input { socket, framer, .. } = input;
    drop(framer);
    let farewell = async {
        output.flush().await?;
        output.socket.shutdown().await?;
        // Closing a socket with unread input resets it, and the client may then never see the error.
        let mut rest = socket.take(DISCARDED_BYTES_MAX);
        Ok::<_, End>(tokio::io::copy(&mut rest, &mut tokio::io::sink()).await?)
    };
    drop(timeout(CLOSE_TIME_MAX, farewell).await);
}
