//! From an accepted socket to a session: what TLS and WebSocket ask first.
//!
//! Until then the node loop knows nothing of a client, and no session: whoever gets none is told
//! why in what it speaks, as far as that goes.

use std::io;
use std::time::Duration;

use bytes::BytesMut;
use replicamq_protocols::detect::{DETECT_BYTES_MAX, Detected, Protocol, detect};
use replicamq_protocols::openwire;
use replicamq_protocols::stranger::{Cause, Rejection};
use replicamq_protocols::websocket::{Refusal, WebSocket, accept};
use thiserror::Error;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsStream;

use super::{Accepted, Peer, READ_BYTES, Settings, reject, socket};
use replicamq_config::Transport;
use replicamq_transport::stream::Stream;
use replicamq_transport::{proxy, tls};

/// For clients that do not speak TLS.
const TLS_WANTED: &str = "this port speaks TLS: connect with ssl:// in place of tcp://, with wss:// in place of ws://, or to a port without TLS";

/// The same for AMQP and MQTT clients.
const TLS_WANTED_AMQP_MQTT: &str =
    "this port speaks TLS: connect with amqps:// or mqtts://, or to a port without TLS";

/// A client that may begin to speak.
pub(super) struct Entered {
    pub(super) peer: Peer,
    pub(super) stream: Stream,
    pub(super) websocket: Option<WebSocket>,
}

/// Why a client got no session.
#[derive(Debug, Error)]
pub(super) enum Rejected {
    #[error("the client disconnected before sending any data")]
    HungUp,
    #[error("the handshake took longer than {ms} ms")]
    Late { ms: u64 },
    #[error("this port speaks TLS, but the first bytes look like {found}")]
    WithoutTls { found: Protocol },
    #[error("TLS: {0}")]
    Tls(String),
    #[error("WebSocket: {0}")]
    WebSocket(#[from] Refusal),
    #[error(transparent)]
    Proxy(#[from] proxy::Invalid),
    #[error(transparent)]
    Socket(#[from] io::Error),
}

/// Does the handshakes of a port, within the time for CONNECT.
pub(super) async fn enter(accepted: Accepted, settings: &Settings) -> Result<Entered, Rejected> {
    socket::prepare(&accepted.stream)?;
    if accepted.transport == Transport::Tcp {
        return Ok(Entered {
            peer: Peer::new(accepted.address),
            stream: Stream::Plain(accepted.stream),
            websocket: None,
        });
    }
    let ms = settings.session.connect_ms_max;
    // Boxed, so that an established connection's task does not carry their state.
    let handshakes = Box::pin(handshakes(accepted, settings));
    timeout(Duration::from_millis(ms), handshakes)
        .await
        .unwrap_or(Err(Rejected::Late { ms }))
}

async fn handshakes(accepted: Accepted, settings: &Settings) -> Result<Entered, Rejected> {
    let mut first = [0; DETECT_BYTES_MAX];
    // A load balancer's TCP check ends with a reset.
    let Ok(count @ 1..) = accepted.stream.peek(&mut first).await else {
        return Err(Rejected::HungUp);
    };
    let first = &first[..count];
    proxy::refuse_header(first)?;
    let mut peer = Peer::new(accepted.address);
    let mut stream = match (&settings.tls, accepted.transport.is_tls()) {
        (Some(acceptor), true) => {
            let socket = expect_tls(accepted.stream, first).await?;
            let stream = acceptor.accept(socket, accepted.transport).await;
            let stream = stream.map_err(|error| Rejected::Tls(tls::reason(&error)))?;
            peer.certificate = tls::subject(&stream);
            Stream::Tls(Box::new(TlsStream::Server(stream)))
        }
        (None, true) => unreachable!("a port with TLS is opened with a certificate"),
        (_, false) => Stream::Plain(accepted.stream),
    };
    let mut websocket = None;
    if accepted.transport.is_web() {
        match upgrade(&mut stream, settings).await {
            Ok(opened) => websocket = Some(opened),
            Err(rejected) => {
                socket::leave(stream).await;
                return Err(rejected);
            }
        }
    }
    Ok(Entered {
        peer,
        stream,
        websocket,
    })
}

/// Whoever speaks something else is told so without TLS, which it would not understand.
async fn expect_tls(mut socket: TcpStream, first: &[u8]) -> Result<TcpStream, Rejected> {
    let found = match detect(first) {
        // The handshake itself tells what is wrong with others.
        Detected::Protocol(Protocol::Tls) | Detected::NeedMore | Detected::Unknown => {
            return Ok(socket);
        }
        Detected::Protocol(found) => found,
    };
    refuse(&mut socket, found).await?;
    socket::leave(Stream::Plain(socket)).await;
    Err(Rejected::WithoutTls { found })
}

/// An application behind OpenWire hears of nothing but the answer to its request.
async fn refuse(socket: &mut TcpStream, found: Protocol) -> io::Result<()> {
    let mut output = BytesMut::new();
    let text = match found {
        Protocol::OpenWire => {
            let mut refusal = openwire::Refusal::new(TLS_WANTED.to_owned(), &mut output);
            return reject::exchange(socket, output, |input, write| refusal.receive(input, write))
                .await;
        }
        Protocol::Amqp | Protocol::Mqtt => TLS_WANTED_AMQP_MQTT,
        Protocol::Stomp | Protocol::Http | Protocol::Tls => TLS_WANTED,
    };
    let mut rejection = Rejection::new(Cause::TlsRequired, text);
    reject::exchange(socket, output, |input, write| {
        rejection.receive(input, write)
    })
    .await
}

/// Answers the request for a WebSocket.
async fn upgrade(stream: &mut Stream, settings: &Settings) -> Result<WebSocket, Rejected> {
    let (mut input, mut output) = (BytesMut::new(), BytesMut::new());
    loop {
        stream.readable().await?;
        if stream.read(&mut input, READ_BYTES)? == Some(0) {
            return Err(Rejected::HungUp);
        }
        let greeted = accept(&mut input, &settings.origins, &mut output);
        while !stream.write(&mut output)? {
            stream.writable().await?;
        }
        if let Some(websocket) = greeted? {
            return Ok(websocket);
        }
    }
}
