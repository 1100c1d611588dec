//! Cuts a delivery into transfer frames, within the client's frame size and session window.

use bytes::{Bytes, BytesMut};
use replicamq_core::Delivery;

use super::Session;
use super::consumer::Consumer;
use super::settle::{Unsettled, wire_id};
use crate::amqp::error::{Error, condition};
use crate::amqp::types::code;
use crate::amqp::{descriptor, frame, message};
use crate::session::{Framing, Gap, Unconverted};

/// The largest frame that the broker sends, whatever the client accepts.
const FRAME_BYTES_MAX: usize = 1 << 20;

/// The unsent part of a delivery with several frames.
#[derive(Debug)]
pub(super) struct Outgoing {
    /// The frame header and performative of every frame. Its last byte is the `more` flag.
    header: Bytes,
    payload_bytes: usize,
    /// The bytes before an external body.
    head: Bytes,
    /// The external body, and the number of its bytes that were sent.
    external: Option<(Gap, u64)>,
    /// The rest. It ends with the last frame, which may be empty.
    tail: Bytes,
    is_complete: bool,
}

impl Outgoing {
    pub(super) fn held_bytes(&self) -> usize {
        self.head.len() + self.tail.len()
    }

    /// Writes as many frames as `window` allows, and returns their number.
    fn put(&mut self, window: u32, write: &mut BytesMut) -> (u32, Option<(Gap, Framing)>) {
        let (mut left, mut inserted) = (window, None);
        while left > 0 && !self.head.is_empty() {
            let payload = self.head.split_to(self.payload_bytes.min(self.head.len()));
            self.put_frame(&payload, true, write);
            left -= 1;
        }
        if left > 0
            && let Some((gap, sent)) = self.external.take()
        {
            let payload_bytes = self.payload_bytes as u64;
            let end = gap.bytes.min(sent + u64::from(left) * payload_bytes);
            let frames = (end - sent).div_ceil(payload_bytes);
            left -= u32::try_from(frames).unwrap_or(left);
            let part = Gap {
                bytes: end - sent + frames * self.header.len() as u64,
                ..gap.clone()
            };
            inserted = Some((
                part,
                Framing::new(self.header.clone(), payload_bytes, sent..end),
            ));
            self.external = (end < gap.bytes).then_some((gap, end));
        }
        let gap_at = write.len();
        while left > 0 && !self.is_complete {
            let payload = self.tail.split_to(self.payload_bytes.min(self.tail.len()));
            self.is_complete = self.tail.is_empty();
            self.put_frame(&payload, !self.is_complete, write);
            left -= 1;
        }
        if let Some((gap, _)) = &mut inserted {
            gap.tail_bytes = write.len() - gap_at;
        }
        (window - left, inserted)
    }

    fn put_frame(&self, payload: &[u8], more: bool, write: &mut BytesMut) {
        let start = write.len();
        write.extend_from_slice(&self.header);
        set_more(write, more);
        write.extend_from_slice(payload);
        frame::finish(write, start);
    }
}

fn set_more(header: &mut [u8], more: bool) {
    if let Some(flag) = header.last_mut() {
        *flag = if more { code::TRUE } else { code::FALSE };
    }
}

impl Session {
    /// Starts or continues a delivery that has credit and window. Returns whether it is complete or rejected.
    pub(super) fn send_frames(
        &mut self,
        delivery: &Delivery,
        write: &mut BytesMut,
    ) -> Result<bool, Error> {
        let link = delivery.subscription;
        let Some(consumer) = self.consumers.get_mut(&link) else {
            return Ok(false);
        };
        let Some(channel) = self.channels.get_mut(&consumer.place.channel) else {
            return Ok(false);
        };
        if consumer.outgoing.is_none() {
            let start = write.len();
            put_transfer(consumer, channel.next_delivery, delivery, write);
            let payload_at = write.len();
            let options = message::Options {
                limit: self.config.inflate_limit,
                is_browser: consumer.is_browser,
            };
            let body = self.prepared.take();
            let gap = match message::encode(delivery, body, self.unix_ms, options, write) {
                Ok(gap) => gap,
                Err(reason) => {
                    write.truncate(start);
                    self.unconverted.push(Unconverted::new(delivery, reason));
                    self.stale_credit.extend(consumer.skip().then_some(link));
                    return Ok(true);
                }
            };
            let bytes = (write.len() - payload_at) as u64 + gap.as_ref().map_or(0, |gap| gap.bytes);
            if (1..bytes).contains(&consumer.message_bytes_max) {
                write.truncate(start);
                let text =
                    format!("a message of {bytes} bytes exceeds the link's max-message-size");
                return Err(Error::new(condition::MESSAGE_SIZE_EXCEEDED, text));
            }
            let frame_bytes = self.client.frame_bytes_max().min(FRAME_BYTES_MAX);
            if gap.is_none() && write.len() - start <= frame_bytes {
                frame::finish(write, start);
                channel.count_outgoing(1);
            } else {
                let outgoing = take_back(write, (start, payload_at), gap, frame_bytes);
                consumer.outgoing = Some(Box::new(outgoing));
            }
            consumer.use_credit();
            if !consumer.is_presettled {
                let unsettled = Unsettled::new(link, delivery.delivery, consumer.taken);
                channel.unsettled.insert(channel.next_delivery, unsettled);
            }
            channel.next_delivery += 1;
        }
        if let Some(outgoing) = &mut consumer.outgoing {
            let (frames, inserted) = outgoing.put(channel.remote_window, write);
            channel.count_outgoing(frames);
            (self.gap, self.framing) = inserted.unzip();
            if !outgoing.is_complete {
                channel.busy = Some(link);
                return Ok(false);
            }
            (consumer.outgoing, channel.busy) = (None, None);
        }
        consumer.last_sent = Some(delivery.delivery);
        if consumer.is_presettled {
            self.unreported.insert(link, delivery.delivery);
        }
        Ok(true)
    }
}

fn put_transfer(consumer: &Consumer, number: u64, delivery: &Delivery, write: &mut BytesMut) {
    frame::put(
        write,
        consumer.place.channel,
        descriptor::TRANSFER,
        |fields| {
            fields.uint(consumer.place.handle).uint(wire_id(number));
            fields.binary(&delivery.delivery.0.to_be_bytes()).uint(0);
            fields.bool(consumer.is_presettled).bool(false);
        },
    );
}

/// Removes a delivery that was written as one frame from the output.
fn take_back(
    write: &mut BytesMut,
    (start, payload_at): (usize, usize),
    gap: Option<Gap>,
    frame_bytes: usize,
) -> Outgoing {
    let mut header = BytesMut::from(write.get(start..payload_at).unwrap_or_default());
    set_more(&mut header, true);
    let mut tail = Bytes::copy_from_slice(write.get(payload_at..).unwrap_or_default());
    write.truncate(start);
    let head_bytes = gap.as_ref().map_or(0, |gap| tail.len() - gap.tail_bytes);
    Outgoing {
        payload_bytes: frame_bytes - header.len(),
        header: header.freeze(),
        head: tail.split_to(head_bytes),
        external: gap.map(|gap| (gap, 0)),
        tail,
        is_complete: false,
    }
}
