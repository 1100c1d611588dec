//! Reads the body of a POST within the memory budget, and turns it into a frame.

use std::sync::Arc;

use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::body::{Body, Incoming};
use replicamq::gateway::Reservation;
use tokio::sync::OwnedSemaphorePermit;

use super::from_xml::{self, Frame};
use super::malformed::Malformed;
use super::refusal::Refusal;
use super::tunnel::{Transfer, Tunnel};
use super::{SMALL_BYTES, Shared, gzip, off_thread};

/// XML beside the Base64 of a message: its headers, and its properties once more as a map.
const MARKUP_BYTES: usize = 256 << 10;

/// The reservation for each byte of a large body. The XML and the frame exist at the same time.
const PLAIN_FACTOR: usize = 2;

/// The same for a compressed body, whose true size comes last. It is a guess.
const GZIP_FACTOR: usize = 16;

/// The memory that a large command holds until the session has taken it.
#[derive(Debug)]
pub(super) struct Memory {
    _reservation: Reservation,
    bytes: usize,
    overdraft: Option<OwnedSemaphorePermit>,
}

pub(super) struct Upload<'a> {
    shared: &'a Shared,
    tunnel: &'a Tunnel,
    body: &'a mut Incoming,
    is_gzip: bool,
    /// The limit on the body, before and after decompression.
    bytes_max: usize,
    data: Vec<u8>,
}

impl<'a> Upload<'a> {
    pub(super) fn new(
        shared: &'a Shared,
        tunnel: &'a Tunnel,
        body: &'a mut Incoming,
        is_gzip: bool,
    ) -> Self {
        Self {
            shared,
            tunnel,
            body,
            is_gzip,
            // Base64 adds a third, and more if it has line breaks.
            bytes_max: shared.context.port().frame_bytes_max / 2 * 3 + MARKUP_BYTES,
            data: Vec::new(),
        }
    }

    pub(super) async fn read(mut self) -> Result<(Frame, Option<Memory>), Refusal> {
        let announced = self.body.size_hint().exact();
        let announced = announced.map(|bytes| usize::try_from(bytes).unwrap_or(usize::MAX));
        let is_small = self.read_up_to(SMALL_BYTES).await?;
        if is_small && self.xml_bytes()? <= SMALL_BYTES {
            return Ok((translate(self.data, self.is_gzip)?, None));
        }
        Box::pin(self.read_large(announced, is_small)).await
    }

    async fn read_large(
        mut self,
        announced: Option<usize>,
        is_complete: bool,
    ) -> Result<(Frame, Option<Memory>), Refusal> {
        // A client that restores its connection sends messages without waiting for the result of its login.
        if !self.tunnel.login.outcome().await {
            return Err(Refusal::TooLargeBeforeLogin(SMALL_BYTES));
        }
        let mut memory = None;
        if !is_complete {
            let bytes = announced.unwrap_or(self.bytes_max);
            if bytes <= self.bytes_max {
                let factor = if self.is_gzip {
                    GZIP_FACTOR
                } else {
                    PLAIN_FACTOR
                };
                memory = Some(self.reserve(bytes.saturating_mul(factor)).await);
                let missing = announced.unwrap_or(0).saturating_sub(self.data.len());
                self.data.reserve_exact(missing);
            }
            if memory.is_none() || !self.read_up_to(self.bytes_max).await? {
                let bytes = self.data.len();
                self.data.truncate(SMALL_BYTES);
                self.data.shrink_to_fit();
                drop(memory);
                let bytes = bytes.saturating_add(self.discard_rest().await?);
                return self.oversized(bytes);
            }
        }
        let xml_bytes = self.xml_bytes()?;
        if xml_bytes > self.bytes_max {
            return self.oversized(xml_bytes);
        }
        let compressed_bytes = if self.is_gzip { self.data.len() } else { 0 };
        let needed = compressed_bytes + xml_bytes * PLAIN_FACTOR;
        let mut memory = match memory {
            Some(memory) => memory,
            None => self.reserve(needed).await,
        };
        if needed > memory.bytes {
            let overdraft = Arc::clone(&self.shared.overdraft).acquire_owned().await;
            memory.overdraft = overdraft.ok();
        }
        let (data, is_gzip) = (self.data, self.is_gzip);
        off_thread(move || Ok((translate(data, is_gzip)?, Some(memory)))).await
    }

    fn oversized(&self, xml_bytes: usize) -> Result<(Frame, Option<Memory>), Refusal> {
        let frame = if self.is_gzip {
            let start = gzip::decompress_start(&self.data, SMALL_BYTES);
            from_xml::translate_oversized(&start, xml_bytes)
        } else {
            from_xml::translate_oversized(&self.data, xml_bytes)
        };
        Ok((frame.ok_or(Refusal::TooLarge(self.bytes_max))?, None))
    }

    fn xml_bytes(&self) -> Result<usize, Malformed> {
        if self.is_gzip {
            gzip::declared_bytes(&self.data)
        } else {
            Ok(self.data.len())
        }
    }

    async fn reserve(&self, bytes: usize) -> Memory {
        Memory {
            _reservation: self.shared.context.reserve_inbound(bytes).await,
            bytes,
            overdraft: None,
        }
    }

    /// Returns whether the body has ended within `bytes_max`.
    async fn read_up_to(&mut self, bytes_max: usize) -> Result<bool, Refusal> {
        let transfer = Transfer::start();
        while self.data.len() <= bytes_max {
            match self.next_chunk(transfer).await? {
                Some(chunk) => self.data.extend_from_slice(&chunk),
                None => return Ok(true),
            }
        }
        Ok(false)
    }

    async fn discard_rest(&mut self) -> Result<usize, Refusal> {
        let (transfer, mut bytes) = (Transfer::start(), 0_usize);
        while let Some(chunk) = self.next_chunk(transfer).await? {
            bytes = bytes.saturating_add(chunk.len());
        }
        Ok(bytes)
    }

    async fn next_chunk(&mut self, transfer: Transfer) -> Result<Option<Bytes>, Refusal> {
        if self.body.is_end_stream() {
            return Ok(None);
        }
        let frame = transfer.step(self.body.frame()).await;
        let frame = frame.ok_or(Refusal::Incomplete)?.transpose();
        let frame = frame.map_err(|_| Refusal::Incomplete)?;
        self.tunnel.touch();
        Ok(frame.map(|frame| frame.into_data().unwrap_or_default()))
    }
}

fn translate(mut data: Vec<u8>, is_gzip: bool) -> Result<Frame, Malformed> {
    if is_gzip {
        data = gzip::decompress(&data)?;
    }
    from_xml::translate(&data)
}
