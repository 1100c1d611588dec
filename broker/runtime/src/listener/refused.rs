//! Clients for whom there is no place: each is told why, and none is waited for.
//!
//! What is said fits into the buffer of a fresh socket and goes there at once. The
//! socket is then closed in good order, for a bounded number of clients at a time.

use std::net::SocketAddr;
use std::time::Duration;

use bytes::BytesMut;
use futures::FutureExt;
use replicamq_panics::{Scope, contain};
use replicamq_protocols::detect::Protocol;
use replicamq_protocols::stranger::{Cause, Rejection, turn_away};
use replicamq_protocols::websocket::Refusal;
use rustix::net::SendFlags;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::task::JoinSet;

use crate::connection::reject;
use replicamq_config::{Language, Transport};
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
    language: Language,
    transport: Transport,
    leaving: JoinSet<()>,
    /// Refused since the log was told last.
    untold: u64,
    /// When it is told again.
    tell_at_ms: u64,
}

impl Refused {
    pub(super) fn new(language: Language, transport: Transport) -> Self {
        Self {
            language,
            transport,
            leaving: JoinSet::new(),
            untold: 0,
            tell_at_ms: 0,
        }
    }

    /// Tells a client why there is no place. Never waits for it.
    pub(super) fn refuse(&mut self, stream: TcpStream, peer: SocketAddr, why: &str) {
        self.untold += 1;
        let now_ms = clock::monotonic_ms();
        if now_ms >= self.tell_at_ms {
            tracing::warn!(%peer, clients = self.untold, "refused a client: {why}");
            self.untold = 0;
            self.tell_at_ms = now_ms + TELL_EVERY_MS;
        }
        let speaks = match self.language {
            Language::Stomp => Protocol::Stomp,
            Language::OpenWire => Protocol::OpenWire,
            Language::Amqp => Protocol::Amqp,
            Language::Mqtt => Protocol::Mqtt,
            Language::Xmpp | Language::WsNotification => {
                unreachable!("gateways refuse their own clients")
            }
        };
        // These protocols have no error that can be sent before the client has spoken.
        if matches!(speaks, Protocol::Amqp | Protocol::Mqtt) && self.transport == Transport::Tcp {
            if self.leaving.len() < LEAVING_MAX {
                let rejection = Rejection::new(Cause::ConnectionLimit, why);
                self.leaving
                    .spawn(contain(Scope::Connection, see_off(stream, Some(rejection))).map(drop));
            }
            return;
        }
        let flags = SendFlags::DONTWAIT | SendFlags::NOSIGNAL;
        let told = rustix::net::send(&stream, &self.last_word(speaks, why), flags);
        // One that is gone already needs no farewell.
        if told.is_ok() && self.leaving.len() < LEAVING_MAX {
            self.leaving
                .spawn(contain(Scope::Connection, see_off(stream, None)).map(drop));
        }
    }

    /// What a refused client gets: nothing where it would take a handshake first.
    fn last_word(&self, speaks: Protocol, why: &str) -> BytesMut {
        let mut said = BytesMut::new();
        match self.transport {
            Transport::Tcp => turn_away(speaks, "limit reached", why, &mut said),
            Transport::WebSocket => {
                let why = why.to_owned();
                Refusal::Full { why }.answer(&mut said);
            }
            _ => {}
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
async fn see_off(mut stream: TcpStream, rejection: Option<Rejection>) {
    let hung_up = async {
        if let Some(mut rejection) = rejection {
            let receive = |input: &mut _, write: &mut _| rejection.receive(input, write);
            reject::exchange(&mut stream, BytesMut::new(), receive).await?;
        }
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

    use replicamq_protocols::session::SessionConfig;

    use super::*;
    use crate::base::inbox::inbox;
    use crate::base::io_threads::Spawner;
    use crate::connection::Settings;
    use crate::listener::{Open, Places, Port, Reserved};

    /// Connects and says CONNECT, before the listener can do anything: everything in a
    /// test runs on one thread.
    fn client(address: SocketAddr) -> TcpStream {
        let mut stream = std::net::TcpStream::connect(address).unwrap();
        let connect = b"CONNECT\naccept-version:1.2\nhost:/\n\n\0";
        stream.write_all(connect).unwrap();
        stream.set_nonblocking(true).unwrap();
        TcpStream::from_std(stream).unwrap()
    }

    /// A port with so many places, of a broker with so many.
    fn open(port: usize, broker: usize) -> (SocketAddr, Open, impl Sized) {
        let port = Port {
            is_dual_stack: false,
            language: Language::Stomp,
            transport: Transport::Tcp,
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
        Ok(String::from_utf8(said).expect("an ERROR is text"))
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
            assert!(said.starts_with("ERROR\nmessage:limit reached\n"), "{said}");
            assert!(said.contains(limit), "{said}");
            assert!(said.ends_with("\0\n"), "{said:?}");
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
