//! Clients that come over TLS and WebSocket, and those who meant another port.

use std::sync::Arc;

use bytes::BytesMut;
use replicamq_core::Command;
use replicamq_protocols::session::SessionConfig;
use replicamq_protocols::websocket::Origins;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

use super::{Known, PATIENCE, Port, Settings, Transport, rest, until_nul};
use replicamq_config::TlsClients;
use replicamq_transport::tls::authority::Authority;
use replicamq_transport::tls::{Acceptor, Trust, server_name};

const CONNECT: &[u8] = b"CONNECT\naccept-version:1.2\n\n\0";

const UPGRADE: &str = "GET /ws HTTP/1.1\r\nHost: 127.0.0.1\r\nConnection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\nSec-WebSocket-Protocol: v12.stomp\r\n\r\n";

/// A port with a certificate that asks clients for theirs.
async fn open(authority: &Authority, transport: Transport, are_needed: bool) -> Port {
    open_for(authority, transport, are_needed, SessionConfig::default()).await
}

async fn open_for(
    authority: &Authority,
    transport: Transport,
    are_needed: bool,
    session: SessionConfig,
) -> Port {
    let mut files = authority.broker("broker");
    files.clients = Some(TlsClients {
        ca: authority.path("ca.pem"),
        are_needed,
    });
    let acceptor = Acceptor::new(&files).unwrap();
    let settings = Settings::new(session).with_entry(Some(Arc::new(acceptor)), Origins::default());
    Port::with(Arc::new(settings), transport).await
}

async fn secured(
    authority: &Authority,
    stream: TcpStream,
    name: Option<&str>,
) -> tokio_rustls::client::TlsStream<TcpStream> {
    let trust = Trust {
        ca: Some(authority.path("ca.pem")),
        identity: name.map(|name| authority.issue(name)),
    };
    let connector = TlsConnector::from(trust.config().unwrap());
    let name = server_name("127.0.0.1").unwrap();
    connector.connect(name, stream).await.unwrap()
}

/// A text message of a client, short enough for a length of one byte.
fn message(text: &[u8]) -> Vec<u8> {
    let mut bytes = vec![0x81, 0x80 | u8::try_from(text.len()).unwrap(), 0, 0, 0, 0];
    bytes.extend(text);
    bytes
}

/// Opens a WebSocket, says CONNECT and hears CONNECTED.
async fn browse(port: &mut Port, client: &mut (impl AsyncRead + AsyncWrite + Unpin)) -> Known {
    client.write_all(UPGRADE.as_bytes()).await.unwrap();
    let mut answer = BytesMut::new();
    while !answer.ends_with(b"\r\n\r\n") {
        let read = timeout(PATIENCE, client.read_buf(&mut answer)).await;
        assert!(read.unwrap().unwrap() > 0, "{answer:?}");
    }
    assert!(answer.starts_with(b"HTTP/1.1 101 "), "{answer:?}");
    let known = port.opened().await;
    client.write_all(&message(CONNECT)).await.unwrap();
    let Command::Connect { receipt, .. } = port.hears().await else {
        panic!("CONNECT is the first command");
    };
    known.receipt(receipt);
    assert_eq!(client.read_u8().await.unwrap(), 0x81);
    let length = client.read_u8().await.unwrap();
    let said = until_nul(client).await;
    assert!(said.starts_with("CONNECTED\n"), "{said}");
    assert_eq!(usize::from(length), said.len() + 1);
    known
}

#[tokio::test]
async fn a_session_over_tls_is_like_any_other() {
    let authority = Authority::new();
    let mut port = open(&authority, Transport::Tls, true).await;
    let stream = port.dial().await;
    let mut client = secured(&authority, stream, Some("orders")).await;
    let known = port.opened().await;
    client.write_all(CONNECT).await.unwrap();
    let Command::Connect { receipt, .. } = port.hears().await else {
        panic!("CONNECT is the first command");
    };
    known.receipt(receipt);
    assert!(until_nul(&mut client).await.starts_with("CONNECTED\n"));
    // More than one record and more than the socket takes at once.
    let body = vec![b'x'; 5 << 20];
    let head = format!(
        "SEND\ndestination:/queue/a\ncontent-length:{}\n\n",
        body.len()
    );
    let sending = async {
        client.write_all(head.as_bytes()).await.unwrap();
        client.write_all(&body).await.unwrap();
        client.write_all(b"\0").await.unwrap();
        client.flush().await.unwrap();
    };
    let (destination, ()) = tokio::join!(port.sent_to(), sending);
    assert_eq!(destination, "/queue/a");
    client.write_all(b"NONSENSE\n\n\0").await.unwrap();
    let said = rest(&mut client).await;
    assert!(said.starts_with("ERROR\n"), "{said}");
}

#[tokio::test]
async fn a_client_without_a_certificate_gets_no_session_where_one_is_needed() {
    let authority = Authority::new();
    let mut port = open(&authority, Transport::Tls, true).await;
    let stream = port.dial().await;
    let mut client = secured(&authority, stream, None).await;
    // With TLS 1.3 a client learns it only when it reads.
    let refused = timeout(PATIENCE, client.read_u8()).await.unwrap();
    assert!(refused.unwrap_err().to_string().contains("ertificate"));
    port.ended().await;
    let mut port = open(&authority, Transport::Tls, false).await;
    let stream = port.dial().await;
    let _client = secured(&authority, stream, None).await;
    port.opened().await;
}

#[tokio::test]
async fn whoever_speaks_no_tls_to_its_port_is_told_so() {
    let authority = Authority::new();
    let mut port = open(&authority, Transport::WebSocketTls, false).await;
    for (said, heard) in [
        (CONNECT, "ERROR\nmessage:TLS required\n"),
        (UPGRADE.as_bytes(), "HTTP/1.1 400 Bad Request\r\n"),
    ] {
        let mut client = port.dial().await;
        client.write_all(said).await.unwrap();
        let answer = rest(&mut client).await;
        assert!(answer.starts_with(heard), "{answer}");
        drop(client);
        port.ended().await;
    }
    // One of OpenWire once it asks for something.
    let mut client = port.dial().await;
    let opening = b"\0\0\0\x0e\x01ActiveMQ\0\0\0\x0c\0";
    client.write_all(opening).await.unwrap();
    let mut offered = [0; 5];
    client.read_exact(&mut offered).await.unwrap();
    assert_eq!(offered[4], 1, "the broker's opening");
    client
        .write_all(b"\0\0\0\x06\x0a\0\0\0\x07\x01")
        .await
        .unwrap();
    let mut answer = Vec::new();
    let read = timeout(PATIENCE, client.read_to_end(&mut answer)).await;
    read.expect("the broker closes").unwrap();
    let answer = String::from_utf8_lossy(&answer);
    assert!(
        answer.contains("connect with ssl:// in place of tcp://"),
        "{answer}"
    );
    drop(client);
    port.ended().await;
}

#[tokio::test]
async fn a_handshake_that_never_ends_is_given_up() {
    let authority = Authority::new();
    for transport in [Transport::Tls, Transport::WebSocket] {
        let session = SessionConfig {
            connect_ms_max: 200,
            ..SessionConfig::default()
        };
        let mut port = open_for(&authority, transport, false, session).await;
        let _silent = port.dial().await;
        port.ended().await;
    }
}

#[tokio::test]
async fn a_browser_speaks_stomp_over_websocket_with_and_without_tls() {
    let authority = Authority::new();
    let mut port = open(&authority, Transport::WebSocketTls, false).await;
    let stream = port.dial().await;
    let mut client = secured(&authority, stream, None).await;
    let _known = browse(&mut port, &mut client).await;
    let mut port = open(&authority, Transport::WebSocket, false).await;
    let mut client = port.dial().await;
    let _known = browse(&mut port, &mut client).await;
    client.write_all(b"\x89\x82\0\0\0\0hi").await.unwrap();
    let mut pong = [0; 4];
    client.read_exact(&mut pong).await.unwrap();
    assert_eq!(&pong, b"\x8a\x02hi");
    client.write_all(&message(b"NONSENSE\n\n\0")).await.unwrap();
    let mut said = Vec::new();
    let read = timeout(PATIENCE, client.read_to_end(&mut said)).await;
    read.expect("the broker closes").unwrap();
    // Behind a header with a length of two bytes.
    assert!(said[4..].starts_with(b"ERROR\n"), "{said:?}");
    assert!(
        said.ends_with(b"\x88\x02\x03\xf0"),
        "it says goodbye: {said:?}"
    );
}

#[tokio::test]
async fn a_browser_that_says_goodbye_is_answered_after_its_last_frame() {
    let authority = Authority::new();
    let mut port = open(&authority, Transport::WebSocket, false).await;
    let mut client = port.dial().await;
    let _known = browse(&mut port, &mut client).await;
    let mut last = message(b"SEND\ndestination:/queue/last\n\nx\0");
    last.extend(b"\x88\x82\0\0\0\0\x03\xe8");
    client.write_all(&last).await.unwrap();
    assert_eq!(port.sent_to().await, "/queue/last");
    let mut goodbye = Vec::new();
    let read = timeout(PATIENCE, client.read_to_end(&mut goodbye)).await;
    read.expect("the broker closes").unwrap();
    assert_eq!(goodbye, b"\x88\x02\x03\xe8");
}
