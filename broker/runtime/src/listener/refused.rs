//! Clients for whom there is no place: none is waited for.
//!
//! Only a WebSocket client is told why. After a protocol's own error, MQTT.js, stompit and rhea never reconnect.
//! The socket is closed in good order, for a bounded number of clients at a time.

use std::net::SocketAddr;
use std::time::Duration;

use bytes::BytesMut;
use futures::FutureExt;
use replicamq_panics::{Scope, contain};
use replicamq_protocols::websocket::Refusal;
use replicamq_transport::platform::SEND_NOW;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::task::JoinSet;

use replicamq_config::Transport;
use replicamq_transport::clock;

/// Refused clients whose sockets are still open; those beyond it are cut off behind
/// the last word.
const LEAVING_MAX: usize = 64;

/// For so long a refused client may take to hang up.
const LEAVING_TIME_MAX: Duration = Duration::from_secs(1);

/// The log tells of refusals at most this often: clients come again at once.
const TELL_EVERY_MS: u64 = 1_000;

/// What a refused client sends is read in pieces of this size, to be thrown away.
const UNHEARD_BYTES: usize = 1 << 10;

/// The clients that are being refused.
#[derive(Debug)]
pub(super) struct Refused {
    transport: Transport,
    leaving: JoinSet<()>,
    /// Refused since the log was told last.
    untold: u64,
    /// When it is told again.
    tell_at_ms: u64,
}

impl Refused {
    pub(super) fn new(transport: Transport) -> Self {
        Self {
            transport,
            leaving: JoinSet::new(),
            untold: 0,
            tell_at_ms: 0,
        }
    }

    /// Logs why there is no place, and closes the connection without waiting.
    pub(super) fn refuse(&mut self, stream: TcpStream, peer: SocketAddr, why: &str) {
        self.untold += 1;
        let now_ms = clock::monotonic_ms();
        if now_ms >= self.tell_at_ms {
            tracing::warn!(%peer, clients = self.untold, "refused a client: {why}");
            self.untold = 0;
            self.tell_at_ms = now_ms + TELL_EVERY_MS;
        }
        let told = rustix::net::send(&stream, &self.last_word(why), SEND_NOW);
        // One that is gone already needs no farewell.
        if told.is_ok() && self.leaving.len() < LEAVING_MAX {
            self.leaving
                .spawn(contain(Scope::Connection, see_off(stream)).map(drop));
        }
    }

    fn last_word(&self, why: &str) -> BytesMut {
        let mut said = BytesMut::new();
        if self.transport == Transport::WebSocket {
            let why = why.to_owned();
            Refusal::Full { why }.answer(&mut said);
        }
        said
    }

    /// Waits for the next one that is gone; `None` while none is leaving.
    pub(super) async fn gone(&mut self) -> Option<Result<(), tokio::task::JoinError>> {
        self.leaving.join_next().await
    }
}

/// Reads what the client still sends until it hangs up: a socket that is closed over
/// unread bytes is reset, and on some systems the reset takes the last word with it.
async fn see_off(mut stream: TcpStream) {
    let hung_up = async {
        let mut unheard = [0; UNHEARD_BYTES];
        stream.shutdown().await?;
        while stream.read(&mut unheard).await? > 0 {}
        std::io::Result::Ok(())
    };
    // However it went, the socket closes now.
    drop(tokio::time::timeout(LEAVING_TIME_MAX, hung_up).await);
}

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::sync::Arc;

    use replicamq_config::Language;
    use replicamq_protocols::session::SessionConfig;

    use super::*;
    use crate::base::inbox::inbox;
    use crate::base::io_threads::Spawner;
    use crate::connection::Settings;
    use crate::listener::{Open, Places, Port, Reserved};

    /// Connects and begins a request, before the listener can do anything: everything in a
    /// test runs on one thread.
    fn client(address: SocketAddr) -> TcpStream {
        let mut stream = std::net::TcpStream::connect(address).unwrap();
        let connect = b"GET / HTTP/1.1\r\n";
        stream.write_all(connect).unwrap();
        stream.set_nonblocking(true).unwrap();
        TcpStream::from_std(stream).unwrap()
    }

    /// A port with so many places, of a broker with so many.
    fn open(port: usize, broker: usize) -> (SocketAddr, Open, impl Sized) {
        let port = Port {
            is_dual_stack: false,
            language: Language::Stomp,
            transport: Transport::WebSocket,
            slots: Places::of_connector(port),
            proxies: replicamq_config::Proxies::default(),
            settings: Arc::new(Settings::new(SessionConfig::default())),
            spawner: Spawner::default(),
            gateway: None,
        };
        let reserved = Reserved::new("127.0.0.1:0".parse().unwrap(), port).unwrap();
        let address = reserved.address;
        let (sender, inputs) = inbox();
        let port = reserved.open(Places::of_broker(broker), sender);
        (address, port.unwrap(), inputs)
    }

    async fn rest(mut stream: TcpStream) -> std::io::Result<String> {
        let mut said = Vec::new();
        let told = tokio::time::timeout(Duration::from_secs(30), stream.read_to_end(&mut said));
        told.await.expect("the broker hangs up")?;
        Ok(String::from_utf8(said).expect("the response is text"))
    }

    #[tokio::test]
    async fn one_too_many_is_told_the_limit_and_whose_it_is() {
        for (of_port, of_broker, limit) in [
            (
                1,
                1,
                "this broker has reached its limit of 1 client connections (connections_max)",
            ),
            (
                1,
                2,
                "this connector has reached its limit of 1 client connections (maximumConnections)",
            ),
        ] {
            let (address, _port, _inputs) = open(of_port, of_broker);
            let first = client(address);
            let said = rest(client(address)).await.expect("closed in good order");
            assert!(said.starts_with("HTTP/1.1 503"), "{said}");
            assert!(said.contains(limit), "{said}");
            let mut nothing = [0];
            let early = first.try_read(&mut nothing).unwrap_err();
            assert_eq!(early.kind(), std::io::ErrorKind::WouldBlock);
        }
    }

    #[tokio::test]
    async fn a_crowd_is_told_and_nobody_waits_for_it() {
        let (address, _port, _inputs) = open(1, 1);
        let _first = client(address);
        let crowd: Vec<_> = (0..LEAVING_MAX + 20).map(|_| client(address)).collect();
        let mut orderly = 0;
        for stream in crowd {
            match rest(stream).await {
                Ok(said) => {
                    assert!(said.contains("connections_max"), "{said}");
                    orderly += 1;
                }
                // Cut off over what it had sent.
                Err(error) => assert_eq!(error.kind(), std::io::ErrorKind::ConnectionReset),
            }
        }
        assert!(orderly >= LEAVING_MAX, "{orderly}");
    }
}
