//! The last word to a client that gets no session, in its own language as far as that has words.

mod rejection;

use std::fmt::Write;

use bytes::{BufMut, BytesMut};

use crate::detect::Protocol;
use crate::stomp;

pub use rejection::{Cause, Rejection};

/// CONNACK, as MQTT 3 says it: the protocol's version is not spoken here.
const MQTT_REFUSED: &[u8] = &[0x20, 0x02, 0x00, 0x01];

/// Tells a client why its connection closes. Clients of protocols without words for it show, or log,
/// the first bytes that they do not understand: text. For those of OpenWire there is
/// [`Refusal`](crate::openwire::Refusal).
pub(crate) fn turn_away(speaks: Protocol, title: &str, text: &str, write: &mut BytesMut) {
    match speaks {
        Protocol::Http => write_http("400 Bad Request", "", text, write),
        Protocol::Mqtt => write.put_slice(MQTT_REFUSED),
        // With `failover:` it tries again, and finds another node, or a place that has become free.
        Protocol::OpenWire => {}
        Protocol::Stomp | Protocol::Amqp | Protocol::Tls => {
            stomp::write_error(title, text, write);
        }
    }
}

/// An answer of HTTP with a text for people; `more` are whole header lines.
pub(crate) fn write_http(status: &str, more: &str, text: &str, write: &mut BytesMut) {
    let length = text.len();
    write!(
        write,
        "HTTP/1.1 {status}\r\nContent-Type: text/plain; charset=utf-8\r\nContent-Length: {length}\r\n{more}Connection: close\r\n\r\n{text}"
    )
    .expect("a buffer grows");
}
