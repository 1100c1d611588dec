//! The request that opens a WebSocket, and its answer: the subprotocols of STOMP, AMQP and MQTT, on any path.

use bytes::{BufMut, BytesMut};
use thiserror::Error;
use tungstenite::error::ProtocolError;
use tungstenite::handshake::machine::TryParse;
use tungstenite::handshake::server::{Request, create_response, write_response};
use tungstenite::http::header::{HOST, HeaderValue, ORIGIN, SEC_WEBSOCKET_PROTOCOL};
use tungstenite::http::uri::Authority;
use tungstenite::http::{HeaderMap, Uri};

use super::WebSocket;
use crate::detect::{Detected, Protocol, detect};
use crate::stranger::write_http;

/// Length of a request with its headers, of which cookies may be most.
const REQUEST_BYTES_MAX: usize = 32 << 10;

/// What STOMP is called in `Sec-WebSocket-Protocol`, the best first. CONNECT has the last word on
/// the version.
const SUBPROTOCOLS: [&str; 4] = ["v12.stomp", "v11.stomp", "v10.stomp", "stomp"];

/// The subprotocols of MQTT and AMQP, which allow only binary messages.
const BINARY_SUBPROTOCOLS: [&str; 4] = ["mqtt", "mqttv3.1", "amqp", "AMQPWSB10"];

/// From which pages browsers may connect, beside those of the connector's own host. Whoever is no
/// browser names none and may always.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Origins {
    /// As browsers write them: `https://shop.example:8443`.
    pub listed: Vec<String>,
    /// From everywhere.
    pub any: bool,
}

impl Origins {
    fn allow(&self, origin: &str, host: Option<&str>) -> bool {
        let is_listed = |listed: &String| listed.eq_ignore_ascii_case(origin);
        if self.any || self.listed.iter().any(is_listed) {
            return true;
        }
        let from: Option<Uri> = origin.parse().ok();
        let to: Option<Authority> = host.and_then(|host| host.parse().ok());
        match (from.as_ref().and_then(Uri::host), &to) {
            (Some(from), Some(to)) => from.eq_ignore_ascii_case(to.host()),
            _ => false,
        }
    }
}

/// Why a WebSocket does not open. The text goes to the client, too.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum Refusal {
    /// Not HTTP.
    #[error(
        "this port speaks WebSocket, but the first bytes look like {found}: check the port and the scheme of the URL"
    )]
    OtherProtocol {
        /// What they look like.
        found: Protocol,
    },
    /// Not HTTP, and nothing else that is known.
    #[error("this port speaks WebSocket, and the request is not HTTP")]
    NotHttp,
    /// A request without an end.
    #[error("the request is longer than {REQUEST_BYTES_MAX} bytes")]
    TooLong,
    /// HTTP without WebSocket: a page was asked for.
    #[error(
        "this port speaks WebSocket: connect with new WebSocket(url, 'v12.stomp'), or with an AMQP or MQTT client"
    )]
    NoWebSocket,
    /// A handshake that is not complete.
    #[error("invalid WebSocket version 13 handshake: {problem}")]
    Incomplete {
        /// What is wrong with it.
        problem: String,
    },
    /// It began to speak before it was answered.
    #[error("the client sent data before the handshake was complete")]
    Early,
    /// There are as many clients as there may be.
    #[error("{why}")]
    Full {
        /// As many as what, and the cure.
        why: String,
    },
    /// A page of somebody else.
    #[error(
        "pages from {origin} may not connect: to allow them, add the origin to the broker's web_origins"
    )]
    Origin {
        /// Where the page came from.
        origin: String,
    },
    /// No subprotocol that is spoken here.
    #[error(
        "none of the subprotocols {offered} is supported: offer v12.stomp, v11.stomp, v10.stomp, amqp or mqtt"
    )]
    Subprotocol {
        /// Those that the client would speak.
        offered: String,
    },
}

impl Refusal {
    fn status(&self) -> &'static str {
        match self {
            Self::OtherProtocol { .. }
            | Self::NotHttp
            | Self::Incomplete { .. }
            | Self::Early
            | Self::Subprotocol { .. } => "400 Bad Request",
            Self::Origin { .. } => "403 Forbidden",
            Self::NoWebSocket => "426 Upgrade Required",
            Self::TooLong => "431 Request Header Fields Too Large",
            Self::Full { .. } => "503 Service Unavailable",
        }
    }

    /// Tells it to a client that speaks HTTP.
    pub fn answer(&self, write: &mut BytesMut) {
        let more = "Upgrade: websocket\r\n";
        write_http(self.status(), more, &self.to_string(), write);
    }
}

/// Answers the request at the front of the input. False: it has not come whole.
///
/// # Errors
/// What is wrong with it; the client has been told, and the connection is to be closed.
pub fn greet(
    input: &mut BytesMut,
    origins: &Origins,
    write: &mut BytesMut,
) -> Result<bool, Refusal> {
    accept(input, origins, write).map(|opened| opened.is_some())
}

/// Like [`greet`], and returns the WebSocket, set up for the subprotocol, once the request is complete.
///
/// # Errors
/// As for [`greet`].
pub fn accept(
    input: &mut BytesMut,
    origins: &Origins,
    write: &mut BytesMut,
) -> Result<Option<WebSocket>, Refusal> {
    let answered = answer(input, origins, write);
    if let Err(refusal) = &answered {
        refusal.answer(write);
    }
    answered
}

fn answer(
    input: &mut BytesMut,
    origins: &Origins,
    write: &mut BytesMut,
) -> Result<Option<WebSocket>, Refusal> {
    match detect(input) {
        Detected::NeedMore => return Ok(None),
        Detected::Protocol(Protocol::Http) => {}
        Detected::Protocol(found) => return Err(Refusal::OtherProtocol { found }),
        Detected::Unknown => return Err(Refusal::NotHttp),
    }
    let incomplete = |error: tungstenite::Error| match error {
        tungstenite::Error::Protocol(
            ProtocolError::MissingConnectionUpgradeHeader
            | ProtocolError::MissingUpgradeWebSocketHeader,
        ) => Refusal::NoWebSocket,
        error => Refusal::Incomplete {
            problem: error.to_string(),
        },
    };
    let Some((length, request)) = Request::try_parse(input).map_err(incomplete)? else {
        if input.len() > REQUEST_BYTES_MAX {
            return Err(Refusal::TooLong);
        }
        return Ok(None);
    };
    let mut response = create_response(&request).map_err(incomplete)?;
    if length < input.len() {
        return Err(Refusal::Early);
    }
    let headers = request.headers();
    check_origin(headers, origins)?;
    let mut websocket = WebSocket::default();
    if let Some(chosen) = subprotocol(headers)? {
        if BINARY_SUBPROTOCOLS.contains(&chosen) {
            websocket.require_binary();
        }
        let value = HeaderValue::from_static(chosen);
        response.headers_mut().insert(SEC_WEBSOCKET_PROTOCOL, value);
    }
    write_response(write.writer(), &response).expect("a buffer grows, and the headers are text");
    input.clear();
    Ok(Some(websocket))
}

fn check_origin(headers: &HeaderMap, origins: &Origins) -> Result<(), Refusal> {
    let Some(origin) = headers.get(ORIGIN) else {
        return Ok(());
    };
    let origin = String::from_utf8_lossy(origin.as_bytes());
    let host = headers.get(HOST).and_then(|host| host.to_str().ok());
    if origins.allow(&origin, host) {
        return Ok(());
    }
    Err(Refusal::Origin {
        origin: origin.into_owned(),
    })
}

/// The best one that the client offers; `None` if it offers none at all.
fn subprotocol(headers: &HeaderMap) -> Result<Option<&'static str>, Refusal> {
    let offers = headers.get_all(SEC_WEBSOCKET_PROTOCOL);
    let texts: Vec<&str> = offers
        .iter()
        .map(|offer| offer.to_str().unwrap_or_default())
        .collect();
    let offered = texts.join(",");
    if offered.is_empty() {
        return Ok(None);
    }
    let is_offered = |name: &&str| offered.split(',').any(|offer| offer.trim() == *name);
    match SUBPROTOCOLS
        .into_iter()
        .chain(BINARY_SUBPROTOCOLS)
        .find(is_offered)
    {
        Some(name) => Ok(Some(name)),
        None => Err(Refusal::Subprotocol { offered }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HEAD: &str = "GET /ws HTTP/1.1\r\nHost: broker.example:61614\r\nConnection: keep-alive, Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n";

    /// What is answered to a handshake with these headers more.
    fn greeted(more: &str, origins: &Origins) -> (Result<bool, Refusal>, String) {
        told(&format!("{HEAD}{more}\r\n"), origins)
    }

    fn told(request: &str, origins: &Origins) -> (Result<bool, Refusal>, String) {
        let (mut input, mut write) = (BytesMut::from(request), BytesMut::new());
        let greeted = greet(&mut input, origins, &mut write);
        (greeted, String::from_utf8(write.to_vec()).unwrap())
    }

    #[test]
    fn the_best_subprotocol_is_chosen() {
        let origins = Origins::default();
        for (offers, chosen) in [
            ("v10.stomp, v11.stomp,v12.stomp", "v12.stomp"),
            ("v11.stomp", "v11.stomp"),
            ("mqtt, v10.stomp", "v10.stomp"),
            ("stomp", "stomp"),
            ("mqttv3.1, mqtt", "mqtt"),
            ("mqttv3.1", "mqttv3.1"),
            ("binary, AMQPWSB10, amqp", "amqp"),
            ("AMQPWSB10", "AMQPWSB10"),
        ] {
            let header = format!("Sec-WebSocket-Protocol: {offers}\r\n");
            let (greeted, answer) = greeted(&header, &origins);
            assert_eq!(greeted, Ok(true));
            assert!(answer.starts_with("HTTP/1.1 101 "), "{answer}");
            assert!(answer.contains("s3pPLMBiTxaQ9kYGzzhZRbK+xOo="), "{answer}");
            let header = format!("sec-websocket-protocol: {chosen}\r\n");
            assert!(answer.contains(&header), "{answer}");
        }
        let two = "Sec-WebSocket-Protocol: mqtt\r\nSec-WebSocket-Protocol: v11.stomp\r\n";
        assert!(greeted(two, &origins).1.contains(": v11.stomp\r\n"));
        let (greeted, answer) = greeted("", &origins);
        assert_eq!(greeted, Ok(true));
        assert!(!answer.contains("sec-websocket-protocol"), "{answer}");
    }

    #[test]
    fn another_subprotocol_is_refused() {
        let (refused, answer) = greeted("Sec-WebSocket-Protocol: wamp\r\n", &Origins::default());
        let offered = "wamp".to_owned();
        assert_eq!(refused, Err(Refusal::Subprotocol { offered }));
        assert!(answer.starts_with("HTTP/1.1 400 "), "{answer}");
        assert!(answer.contains("offer v12.stomp"), "{answer}");
    }

    #[test]
    fn pages_connect_from_the_same_host_and_from_where_they_may() {
        let allowed = |origin: &str, origins: &Origins| {
            let (greeted, answer) = greeted(&format!("Origin: {origin}\r\n"), origins);
            assert_eq!(greeted.is_err(), answer.starts_with("HTTP/1.1 403 "));
            greeted.is_ok()
        };
        let usual = Origins::default();
        assert!(allowed("http://broker.example", &usual));
        assert!(allowed("https://BROKER.example:8443", &usual));
        for origin in [
            "https://evil.example",
            "http://broker.example.evil",
            "null",
            "nonsense://",
        ] {
            assert!(!allowed(origin, &usual), "{origin}");
        }
        let listed = Origins {
            listed: vec!["https://shop.example".to_owned(), "null".to_owned()],
            any: false,
        };
        assert!(allowed("https://shop.example", &listed) && allowed("null", &listed));
        assert!(!allowed("http://shop.example", &listed));
        let any = Origins {
            any: true,
            ..Origins::default()
        };
        assert!(allowed("https://evil.example", &any));
    }

    #[test]
    fn a_request_is_waited_for_until_it_is_whole() {
        let whole = format!("{HEAD}\r\n");
        for end in 0..whole.len() {
            let (greeted, answer) = told(&whole[..end], &Origins::default());
            assert_eq!((greeted, answer.as_str()), (Ok(false), ""), "{end}");
        }
        let endless = format!("{HEAD}Cookie: {}", "x".repeat(REQUEST_BYTES_MAX));
        let (refused, answer) = told(&endless, &Origins::default());
        assert_eq!(refused, Err(Refusal::TooLong));
        assert!(answer.starts_with("HTTP/1.1 431 "), "{answer}");
    }

    #[test]
    fn what_is_no_handshake_is_told_what_is_wrong() {
        let without = |header: &str| {
            let whole = format!("{HEAD}\r\n");
            let lines = whole.split_inclusive("\r\n");
            lines
                .filter(|line| !line.starts_with(header))
                .collect::<String>()
        };
        for (request, says) in [
            (
                "GET / HTTP/1.1\r\nHost: a\r\n\r\n".to_owned(),
                "426 Upgrade",
            ),
            (without("Upgrade"), "new WebSocket(url, 'v12.stomp')"),
            (without("Sec-WebSocket-Key"), "Sec-WebSocket-Key"),
            (without("Sec-WebSocket-Version"), "Version: 13"),
            ("POST / HTTP/1.1\r\n\r\n".to_owned(), "only GET"),
            ("CONNECT\naccept-version:1.2\n\n\0".to_owned(), "like STOMP"),
            ("\u{16}\u{3}\u{1}\u{2}".to_owned(), "look like TLS"),
            ("hello".to_owned(), "is not HTTP"),
        ] {
            let (refused, answer) = told(&request, &Origins::default());
            assert!(refused.is_err(), "{request:?}");
            assert!(answer.contains(says), "{request:?}: {answer}");
        }
    }
}
