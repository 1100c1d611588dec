//! WebSocket, the broker's end of it, between a socket and a session.
//!
//! The messages of a client are one stream to the session, as the bytes of a TCP connection are.
//! Nothing is put together here, so that a frame costs what the session lets it cost, however
//! it was cut. What the session writes leaves as a message for each frame. No socket lives here.

mod handshake;
mod text;
mod violation;

use std::io::Cursor;

use bytes::BytesMut;
use tungstenite::protocol::frame::FrameHeader;
use tungstenite::protocol::frame::coding::{CloseCode, Control, Data, OpCode};

pub use handshake::{Origins, Refusal, accept, greet};
use text::Text;
pub use violation::Violation;

/// A ping, a pong or a close carries no more.
const CONTROL_BYTES_MAX: usize = 125;

/// What a message is made of.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    Text,
    Binary,
}

/// Why the broker says goodbye.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Farewell {
    /// The client wished it.
    Done,
    /// It was sent an ERROR.
    Refused,
}

/// How far what came has been looked at.
#[derive(Debug, Clone, Copy)]
struct Pieces {
    /// The next byte to look at.
    next: usize,
    /// Where what was said ends; never behind `next`.
    end: usize,
}

/// One conversation after its handshake.
#[derive(Debug, Default)]
pub struct WebSocket {
    /// What is to come of the data frame at hand.
    left: u64,
    /// Turned so that its first byte is for the next one that comes.
    mask: [u8; 4],
    /// The frame at hand ends its message.
    is_last: bool,
    /// The message that has begun and not ended.
    message: Option<Kind>,
    /// The client began with this, so it understands it.
    speaks: Option<Kind>,
    /// Set for AMQP and MQTT, which forbid text messages.
    requires_binary: bool,
    text: Text,
    /// The beginning of a header or of a control frame. Invariant: no more than these take.
    rest: BytesMut,
    /// One of both ends has said goodbye.
    closed: bool,
    /// Nothing that came after it counts.
    violation: Option<Violation>,
}

impl WebSocket {
    /// Makes text messages a violation, including a first message that has already arrived.
    pub fn require_binary(&mut self) {
        self.requires_binary = true;
        if self.speaks.replace(Kind::Binary) == Some(Kind::Text) {
            self.violation.get_or_insert(Violation::NotBinary);
        }
    }

    /// Puts back what was left of the last bytes: to be called before more are read behind them.
    pub fn resume(&mut self, input: &mut BytesMut) {
        input.extend_from_slice(&self.rest);
        self.rest.clear();
    }

    /// Puts what was said in the place of the bytes that came behind `from`. Pings are answered.
    /// Ask [`WebSocket::is_over`] once all that was said has been heard.
    pub fn receive(&mut self, input: &mut BytesMut, from: usize, write: &mut BytesMut) {
        let mut pieces = Pieces {
            next: from,
            end: from,
        };
        if let Err(violation) = self.go_on(&mut pieces, input, write) {
            self.violation = Some(violation);
        }
        if !self.is_over() {
            let rest = input.get(pieces.next..).unwrap_or_default();
            self.rest.extend_from_slice(rest);
        }
        input.truncate(pieces.end);
    }

    fn go_on(
        &mut self,
        pieces: &mut Pieces,
        input: &mut BytesMut,
        write: &mut BytesMut,
    ) -> Result<(), Violation> {
        while pieces.next < input.len() && !self.is_over() {
            let Pieces { next, end } = *pieces;
            if self.left == 0 {
                let bytes = input.get(next..).unwrap_or_default();
                let Some(taken) = self.begin(bytes, write)? else {
                    break;
                };
                pieces.next += taken;
            } else {
                let came = input.len() - next;
                let count = usize::try_from(self.left).map_or(came, |left| left.min(came));
                input.copy_within(next..next + count, end);
                self.take(input.get_mut(end..end + count).unwrap_or_default())?;
                pieces.next += count;
                pieces.end += count;
            }
        }
        Ok(())
    }

    /// Begins a data frame, or does what a control frame says; how many bytes that took. `None`:
    /// it has not come whole.
    fn begin(&mut self, bytes: &[u8], write: &mut BytesMut) -> Result<Option<usize>, Violation> {
        let mut cursor = Cursor::new(bytes);
        let parsed = FrameHeader::parse(&mut cursor).map_err(|_| Violation::UnknownFrame)?;
        let Some((header, length)) = parsed else {
            return Ok(None);
        };
        if header.rsv1 || header.rsv2 || header.rsv3 {
            return Err(Violation::Extension);
        }
        let mask = header.mask.ok_or(Violation::Unmasked)?;
        let head = usize::try_from(cursor.position()).expect("a header is short");
        match header.opcode {
            OpCode::Data(data) => {
                self.frame(data, header.is_final, length)?;
                self.mask = mask;
                Ok(Some(head))
            }
            OpCode::Control(control) => {
                let length = usize::try_from(length).unwrap_or(usize::MAX);
                if length > CONTROL_BYTES_MAX || !header.is_final {
                    return Err(Violation::ControlTooLong);
                }
                let Some(payload) = bytes.get(head..head + length) else {
                    return Ok(None);
                };
                let mut payload = payload.to_vec();
                unmask(&mut payload, mask);
                self.obey(control, &payload, write)?;
                Ok(Some(head + length))
            }
        }
    }

    fn frame(&mut self, data: Data, is_last: bool, length: u64) -> Result<(), Violation> {
        let kind = match (data, self.message) {
            (Data::Text, None) if self.requires_binary => return Err(Violation::NotBinary),
            (Data::Text, None) => Kind::Text,
            (Data::Binary, None) => Kind::Binary,
            (Data::Continue, Some(kind)) => kind,
            (Data::Text | Data::Binary, Some(_)) => return Err(Violation::MessageUnfinished),
            (Data::Continue, None) => return Err(Violation::NothingToContinue),
            (Data::Reserved(_), _) => return Err(Violation::UnknownFrame),
        };
        self.speaks.get_or_insert(kind);
        self.message = Some(kind);
        self.is_last = is_last;
        self.left = length;
        if length == 0 {
            self.end_frame()?;
        }
        Ok(())
    }

    /// A part of the data frame at hand.
    fn take(&mut self, bytes: &mut [u8]) -> Result<(), Violation> {
        unmask(bytes, self.mask);
        let turned = bytes.len() % self.mask.len();
        self.mask.rotate_left(turned);
        if self.message == Some(Kind::Text) && !self.text.goes_on(bytes) {
            return Err(Violation::NotText);
        }
        self.left -= bytes.len() as u64;
        if self.left == 0 {
            self.end_frame()?;
        }
        Ok(())
    }

    fn end_frame(&mut self) -> Result<(), Violation> {
        if self.is_last {
            self.message = None;
            if !self.text.ends() {
                return Err(Violation::NotText);
            }
        }
        Ok(())
    }

    fn obey(
        &mut self,
        control: Control,
        payload: &[u8],
        write: &mut BytesMut,
    ) -> Result<(), Violation> {
        match control {
            Control::Ping => put(OpCode::Control(Control::Pong), payload, write),
            Control::Pong => {}
            Control::Close => {
                let code = match payload {
                    [] => None,
                    [high, low, reason @ ..] => {
                        let code = CloseCode::from(u16::from_be_bytes([*high, *low]));
                        if !code.is_allowed() || std::str::from_utf8(reason).is_err() {
                            return Err(Violation::InvalidClose);
                        }
                        payload.get(..2)
                    }
                    [_] => return Err(Violation::InvalidClose),
                };
                put(
                    OpCode::Control(Control::Close),
                    code.unwrap_or_default(),
                    write,
                );
                self.closed = true;
            }
            Control::Reserved(_) => return Err(Violation::UnknownFrame),
        }
        Ok(())
    }

    /// Makes a message of what the session wrote behind `from`, if it wrote anything. It is text
    /// where it can be and the client has begun with text, as pages do. Behind a goodbye nothing may
    /// follow.
    pub fn send(&self, write: &mut BytesMut, from: usize) {
        self.send_around(write, from, (0, true));
    }

    /// The same for a frame into which so many bytes are still to be inserted, which are UTF-8 or not.
    /// Returns whether the message is to be sent.
    pub fn send_around(
        &self,
        write: &mut BytesMut,
        from: usize,
        (inserted, is_utf8): (u64, bool),
    ) -> bool {
        if self.closed {
            write.truncate(from);
        }
        let written = write.get(from..).unwrap_or_default();
        if written.is_empty() {
            return false;
        }
        let is_text =
            is_utf8 && self.speaks != Some(Kind::Binary) && std::str::from_utf8(written).is_ok();
        let data = if is_text { Data::Text } else { Data::Binary };
        let length = written.len() as u64 + inserted;
        let before = write.len();
        put_header(OpCode::Data(data), length, write);
        let header = write.len() - before;
        write
            .get_mut(from..)
            .unwrap_or_default()
            .rotate_right(header);
        true
    }

    /// Says goodbye, unless the client has: nothing may follow.
    pub fn close(&mut self, farewell: Farewell, write: &mut BytesMut) {
        if std::mem::replace(&mut self.closed, true) {
            return;
        }
        let (code, reason) = match (self.violation, farewell) {
            (Some(violation), _) => (violation.code(), violation.to_string()),
            (None, Farewell::Done) => (CloseCode::Normal, String::new()),
            (None, Farewell::Refused) => (CloseCode::Policy, String::new()),
        };
        let mut payload = u16::from(code).to_be_bytes().to_vec();
        payload.extend_from_slice(reason.as_bytes());
        payload.truncate(CONTROL_BYTES_MAX);
        put(OpCode::Control(Control::Close), &payload, write);
    }

    /// Nothing will come any more: one end has said goodbye, or the client broke the rules.
    pub fn is_over(&self) -> bool {
        self.closed || self.violation.is_some()
    }

    /// The rule that the client broke.
    pub fn violation(&self) -> Option<Violation> {
        self.violation
    }
}

fn unmask(bytes: &mut [u8], mask: [u8; 4]) {
    for word in bytes.chunks_mut(mask.len()) {
        for (byte, mask) in word.iter_mut().zip(mask) {
            *byte ^= mask;
        }
    }
}

fn put(opcode: OpCode, payload: &[u8], write: &mut BytesMut) {
    put_header(opcode, payload.len() as u64, write);
    write.extend_from_slice(payload);
}

fn put_header(opcode: OpCode, length: u64, write: &mut BytesMut) {
    use bytes::BufMut;
    let header = FrameHeader {
        opcode,
        ..FrameHeader::default()
    };
    header
        .format(length, &mut write.writer())
        .expect("a buffer grows");
}

#[cfg(test)]
mod tests;
