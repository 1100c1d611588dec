//! Writes a message whose body is stored in chunks, holding one chunk at a time.
//!
//! While a frame is being written this way, its bytes go through `wire`, and whatever else the session
//! has to say waits in `out.write`.

use std::sync::Arc;

use bytes::{Buf, Bytes, BytesMut};
use replicamq_core::{CHUNK_BYTES, Transcoder};
use replicamq_proto::store::v1::{ExternalBody, Message};
use replicamq_protocols::session::{Conversion, Framing, Gap};
use tokio::sync::OwnedSemaphorePermit;

use super::room::convert;
use super::{Conversation, End, READ_BYTES, WRITE_STALL};
use crate::local::chunks;
use replicamq_transport::clock;

/// A client that needs longer than this for a chunk gives the memory back, and the chunk is read again.
const CHUNK_MS_MAX: u64 = 250;

/// The state between two chunks of a body.
#[derive(Clone)]
struct Progress {
    transcoder: Transcoder,
    framing: Option<Framing>,
    /// Whether the client gets the chunks as they are stored.
    is_verbatim: bool,
}

impl Conversation<'_> {
    /// The bytes that go to the socket next.
    pub(super) fn output(&mut self) -> &mut BytesMut {
        self.wire.as_mut().unwrap_or(&mut self.out.write)
    }

    /// Writes all output, which ends in the frame from `from` on, with the body inserted into that frame.
    pub(super) async fn download(&mut self, gap: &Gap, from: usize) -> Result<(), End> {
        let body = gap.message.external_body.as_ref();
        let body = body.expect("a gap is left for an external body");
        let mut framing = self.session.take_framing();
        if let Some(websocket) = &self.websocket
            && !websocket.send_around(&mut self.out.write, from, (gap.bytes, body.is_utf8))
        {
            return Ok(());
        }
        let mut head = std::mem::take(&mut self.out.write);
        let tail = head.split_off(head.len() - gap.tail_bytes);
        self.wire = Some(head);
        self.keep_alive.restart();
        self.write_wire(None).await?;
        let first = framing.as_mut().map_or(0, |it| it.seek(gap.conversion));
        let mut progress = Progress {
            transcoder: Transcoder::new(gap.conversion),
            is_verbatim: gap.conversion == replicamq_core::Conversion::None && framing.is_none(),
            framing,
        };
        for index in first..chunks(body) {
            progress = self.write_chunk(body, index, &progress).await?;
            if progress.framing.as_ref().is_some_and(Framing::is_complete) {
                break;
            }
        }
        self.wire = Some(tail);
        self.write_wire(None).await?;
        self.wire = None;
        self.report_written().await
    }

    /// Writes one chunk, and returns the state after it.
    async fn write_chunk(
        &mut self,
        body: &ExternalBody,
        index: u64,
        before: &Progress,
    ) -> Result<Progress, End> {
        let mut sent = 0;
        loop {
            let memory = self.keeping_alive(self.budget.chunk()).await?;
            let chunk = self.read_chunk(body, index).await?;
            if before.is_verbatim {
                sent += self.write_borrowed(&chunk[sent..])?;
                if sent == chunk.len() {
                    return Ok(before.clone());
                }
            }
            let mut after = before.clone();
            let mut wire = BytesMut::with_capacity(chunk.len());
            let is_last = index + 1 == chunks(body);
            let mut put = |piece: &[u8]| match &mut after.framing {
                Some(framing) => framing.put(piece, &mut wire),
                None => wire.extend_from_slice(piece),
            };
            after.transcoder.convert(&chunk, is_last, &mut put);
            drop(chunk);
            let converted = wire.len();
            wire.advance(sent);
            self.wire = Some(wire);
            self.write_wire(Some(clock::monotonic_ms() + CHUNK_MS_MAX))
                .await?;

            // A little is kept, which the socket accepts when the client reads again.
            let left = self.wire.take().unwrap_or_default();
            let kept = left.len().min(READ_BYTES);
            sent = converted - (left.len() - kept);
            self.wire = Some(BytesMut::from(&left[..kept]));
            drop((left, memory));
            self.write_wire(None).await?;
            if sent == converted {
                return Ok(after);
            }
        }
    }

    async fn write_wire(&mut self, until_ms: Option<u64>) -> Result<(), End> {
        self.wait_for_lease().await?;
        if !self.write_some()? {
            self.write_slowly(until_ms).await?;
        }
        Ok(())
    }

    async fn read_chunk(&mut self, body: &ExternalBody, index: u64) -> Result<Bytes, End> {
        let read = self.local.read_chunk(body, index);
        self.keeping_alive(read).await??.ok_or(End::BodyMissing)
    }

    /// Gives the session a body that has to be converted as a whole. Returns the memory for it, if it is large.
    pub(super) async fn convert(
        &mut self,
        message: Arc<Message>,
        conversion: Option<Conversion>,
        held: Option<OwnedSemaphorePermit>,
    ) -> Result<Option<OwnedSemaphorePermit>, End> {
        // A connection must not wait for memory that it holds itself.
        let mut memory = held.or_else(|| self.withheld.take().map(|it| it.memory));
        loop {
            let turn = self.keeping_alive(self.budget.turn()).await?;
            let whole = self.load(&message).await?;
            let body = self
                .keeping_alive(convert(whole, conversion, self.inflate_limit, turn))
                .await??;
            if body.bytes() > CHUNK_BYTES && memory.is_none() {
                memory = self.budget.try_converted(body.bytes());
                if memory.is_none() {
                    // The result is not kept while its memory is awaited.
                    let wanted = self.budget.converted(body.bytes());
                    drop(body);
                    memory = Some(self.keeping_alive(wanted).await?);
                    continue;
                }
            }
            self.session.prepare(body);
            return Ok(memory);
        }
    }

    /// Writes a converted body. A client that does not read it may not keep others waiting for the memory.
    pub(super) async fn write_converted(&mut self) -> Result<(), End> {
        let patience_ms = u64::try_from(WRITE_STALL.as_millis()).expect("it is a minute");
        while self.has_output() {
            let before = self.out.write.len();
            self.write_wire(Some(clock::monotonic_ms() + patience_ms))
                .await?;
            let is_stuck = self.has_output() && self.out.write.len() >= before;
            if is_stuck && self.budget.is_converted_awaited() {
                return Err(End::Stalled);
            }
        }
        self.wrote().await
    }

    /// The message with its body inline, unless that is too large to convert.
    pub(super) async fn load(&mut self, message: &Arc<Message>) -> Result<Arc<Message>, End> {
        let body = message.external_body.as_ref();
        let Some(body) = body.filter(|body| body.length <= self.inflate_limit.stored_bytes_max())
        else {
            return Ok(Arc::clone(message));
        };
        let whole = self.keeping_alive(self.local.read_body(body)).await??;
        Ok(Arc::new(Message {
            body: whole.ok_or(End::BodyMissing)?,
            external_body: None,
            ..(**message).clone()
        }))
    }
}
