//! Rejects an AMQP or MQTT client with a reason that its application can show.
//!
//! Neither protocol has an error that a server can send unasked: MQTT's depends on the client's version, and
//! AMQP's follows the handshake.

use bytes::{Buf, BufMut, BytesMut};

use super::turn_away;
use crate::detect::{Detected, Protocol, detect};
use crate::session::UNCONNECTED_BYTES_MAX;

const AMQP_HEADER: &[u8; 8] = b"AMQP\x00\x01\x00\x00";
const SASL_HEADER: &[u8; 8] = b"AMQP\x03\x01\x00\x00";
const AMQP_FRAME: u8 = 0;
const SASL_FRAME: u8 = 1;

/// Texts are cut to this length, so that every length fits into one byte, and an AMQP frame into 512.
const TEXT_BYTES_MAX: usize = 200;

/// Why a client gets no session.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cause {
    /// It sent plain text to a TLS port.
    TlsRequired,
    /// The broker or the connector has no free connection slot.
    ConnectionLimit,
}

/// The exchange with one rejected client.
#[derive(Debug)]
pub struct Rejection {
    cause: Cause,
    text: String,
    awaits_sasl_init: bool,
    is_past_sasl: bool,
}

impl Rejection {
    /// `text` states the cause and its remedy.
    pub fn new(cause: Cause, text: &str) -> Self {
        let end = text.floor_char_boundary(TEXT_BYTES_MAX);
        Self {
            cause,
            text: text.get(..end).unwrap_or_default().to_owned(),
            awaits_sasl_init: false,
            is_past_sasl: false,
        }
    }

    /// Returns true once the output is complete: write it, and close.
    pub fn receive(&mut self, input: &mut BytesMut, write: &mut BytesMut) -> bool {
        loop {
            if self.awaits_sasl_init {
                let Some(size) = input
                    .first_chunk()
                    .map(|size| u32::from_be_bytes(*size) as usize)
                else {
                    return false;
                };
                if size > input.len() {
                    return size > UNCONNECTED_BYTES_MAX;
                }
                input.advance(size);
                put_frame(SASL_FRAME, 0x44, &[&[0x50, 0]], write); // sasl-outcome: ok
                (self.awaits_sasl_init, self.is_past_sasl) = (false, true);
            }
            match detect(input) {
                Detected::NeedMore => return false,
                Detected::Protocol(Protocol::Amqp) if input.len() < SASL_HEADER.len() => {
                    return false;
                }
                Detected::Protocol(Protocol::Amqp)
                    if input.starts_with(SASL_HEADER) && !self.is_past_sasl =>
                {
                    input.advance(SASL_HEADER.len());
                    self.offer_mechanisms(write);
                    continue;
                }
                Detected::Protocol(Protocol::Amqp) => self.close_amqp(write),
                _ if self.is_past_sasl => {}
                Detected::Protocol(Protocol::Mqtt) => match mqtt_version(input) {
                    Some(version) => self.refuse_mqtt(version, write),
                    None => return false,
                },
                Detected::Protocol(other) => turn_away(other, self.title(), &self.text, write),
                Detected::Unknown => turn_away(Protocol::Stomp, self.title(), &self.text, write),
            }
            return true;
        }
    }

    fn title(&self) -> &'static str {
        match self.cause {
            Cause::TlsRequired => "TLS required",
            Cause::ConnectionLimit => "limit reached",
        }
    }

    fn offer_mechanisms(&mut self, write: &mut BytesMut) {
        // A port that requires TLS must not ask for a password in plain text.
        let mechanisms: &[u8] = match self.cause {
            Cause::TlsRequired => b"\xe0\x0c\x01\xa3\x09ANONYMOUS",
            Cause::ConnectionLimit => b"\xe0\x12\x02\xa3\x05PLAIN\x09ANONYMOUS",
        };
        write.put_slice(SASL_HEADER);
        put_frame(SASL_FRAME, 0x40, &[mechanisms], write);
        self.awaits_sasl_init = true;
    }

    fn close_amqp(&self, write: &mut BytesMut) {
        let condition = match self.cause {
            Cause::TlsRequired => "amqp:not-allowed",
            Cause::ConnectionLimit => "amqp:resource-limit-exceeded",
        };
        write.put_slice(AMQP_HEADER);
        // With this property, Qpid JMS waits for the close frame instead of reporting an open connection.
        let properties = b"\xc1\x28\x02\xa3\x24amqp:connection-establishment-failed\x41";
        let mut open = [b"\x40".as_slice(); 10];
        (open[0], open[9]) = (b"\xa1\x00", properties);
        put_frame(AMQP_FRAME, 0x10, &open, write);
        let error = composite(0x1d, &[&short(0xa3, condition), &short(0xa1, &self.text)]);
        put_frame(AMQP_FRAME, 0x18, &[&error], write);
    }

    fn refuse_mqtt(&self, version: u8, write: &mut BytesMut) {
        if version != 5 {
            write.put_slice(&[0x20, 2, 0, 3]); // CONNACK: server unavailable
            return;
        }
        let reason_code = match self.cause {
            Cause::TlsRequired => 0x88,     // server unavailable
            Cause::ConnectionLimit => 0x97, // quota exceeded
        };
        let mut reason_string = short(0, &self.text);
        reason_string.insert(0, 0x1f);
        let body = [&[0, reason_code], &*with_mqtt_length(&reason_string)].concat();
        write.put_u8(0x20);
        write.put_slice(&with_mqtt_length(&body));
    }
}

/// The protocol level of a CONNECT packet that has been detected.
fn mqtt_version(input: &[u8]) -> Option<u8> {
    let length_bytes = 1 + input
        .iter()
        .skip(1)
        .take(3)
        .take_while(|byte| **byte >= 0x80)
        .count();
    let name_bytes = usize::from(*input.get(length_bytes + 2)?);
    input.get(length_bytes + 3 + name_bytes).copied()
}

fn with_mqtt_length(bytes: &[u8]) -> Vec<u8> {
    match u8::try_from(bytes.len()).expect("the text is short") {
        length @ ..0x80 => [&[length], bytes].concat(),
        length => [&[length, 1], bytes].concat(),
    }
}

/// `first`, a length byte and the text.
fn short(first: u8, text: &str) -> Vec<u8> {
    let length = u8::try_from(text.len()).expect("the text is short");
    [&[first, length], text.as_bytes()].concat()
}

/// A described list of encoded fields.
fn composite(descriptor: u8, fields: &[&[u8]]) -> Vec<u8> {
    let body = fields.concat();
    let mut bytes = vec![0, 0x53, descriptor, 0xd0];
    bytes.put_u32(u32::try_from(body.len() + 4).expect("the fields are short"));
    bytes.put_u32(u32::try_from(fields.len()).expect("the fields are few"));
    bytes.extend(body);
    bytes
}

fn put_frame(kind: u8, descriptor: u8, fields: &[&[u8]], write: &mut BytesMut) {
    let body = composite(descriptor, fields);
    write.put_u32(u32::try_from(body.len() + 8).expect("the body is short"));
    write.put_slice(&[2, kind, 0, 0]);
    write.put_slice(&body);
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::{Config, RngSeed};

    use super::*;

    const SASL_INIT: &[u8] = b"\0\0\0\x19\x02\x01\0\0\0\x53\x41\xc0\x0c\x01\xa3\x09ANONYMOUS";

    /// The output once it is complete, for input that arrives in pieces of `size` bytes.
    fn answer(cause: Cause, text: &str, bytes: &[u8], size: usize) -> Option<Vec<u8>> {
        let mut rejection = Rejection::new(cause, text);
        let (mut input, mut write) = (BytesMut::new(), BytesMut::new());
        let is_complete = bytes.chunks(size).any(|piece| {
            input.extend_from_slice(piece);
            rejection.receive(&mut input, &mut write)
        });
        is_complete.then(|| write.to_vec())
    }

    fn contains(bytes: &[u8], part: &[u8]) -> bool {
        bytes.windows(part.len()).any(|window| window == part)
    }

    #[test]
    fn mqtt_clients_get_a_connack_of_their_version() {
        for size in [1, 100] {
            let refuse = |connect| answer(Cause::ConnectionLimit, "full", connect, size).unwrap();
            assert_eq!(refuse(b"\x10\x0c\0\x04MQTT\x04"), b"\x20\x02\0\x03");
            assert_eq!(refuse(b"\x10\x80\x01\0\x06MQIsdp\x03"), b"\x20\x02\0\x03");
            assert_eq!(
                refuse(b"\x10\x80\x01\0\x04MQTT\x05"),
                b"\x20\x0a\0\x97\x07\x1f\0\x04full"
            );
        }
        let long = answer(
            Cause::TlsRequired,
            &"é".repeat(300),
            b"\x10\x0c\0\x04MQTT\x05",
            1,
        )
        .unwrap();
        assert!(long.starts_with(b"\x20\xcf\x01\0\x88\xcb\x01\x1f\0\xc8") && long.len() == 210);
    }

    #[test]
    fn amqp_clients_get_the_reason_after_sasl_and_are_not_asked_for_a_password_without_tls() {
        let with_sasl = [SASL_HEADER, SASL_INIT, AMQP_HEADER].concat();
        for size in [1, 100] {
            let direct = answer(Cause::TlsRequired, "use TLS", AMQP_HEADER, size).unwrap();
            assert!(direct.starts_with(AMQP_HEADER) && direct.ends_with(b"use TLS"));
            let output = answer(Cause::TlsRequired, "use TLS", &with_sasl, size).unwrap();
            assert!(output.starts_with(SASL_HEADER) && output.ends_with(&direct));
            assert!(!contains(&output, b"PLAIN"));
        }
    }

    proptest! {
        #![proptest_config(Config { rng_seed: RngSeed::Fixed(29), ..Config::default() })]
        #[test]
        fn any_input_gets_a_short_answer(
            pieces in prop::collection::vec(prop_oneof![
                Just(SASL_HEADER.to_vec()),
                Just(SASL_INIT.to_vec()),
                Just(vec![0; 4]),
                Just(b"\x10\x0c\0\x04MQTT".to_vec()),
                prop::collection::vec(any::<u8>(), 0..12),
            ], 0..8),
            size in 1usize..40,
        ) {
            let output = answer(Cause::ConnectionLimit, &"x".repeat(999), &pieces.concat(), size);
            prop_assert!(output.is_none_or(|output| output.len() < 512));
        }
    }
}
