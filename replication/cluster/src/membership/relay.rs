//! Checks the lengths in a ZooKeeper server's replies before the client library sees them.
//!
//! The library allocates a list of children from the count in the reply, and a failed allocation aborts the process.
//! It accepts only addresses, so it connects to a loopback port that forwards to one server.
//!
//! Any local process can connect to that port, so a relay adds credentials only for a client that it has authenticated.

mod tls;

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bytes::Buf;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader, split};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{sleep, timeout};

pub(super) use self::tls::{RelayTls, loopback_pair};
use crate::host::Host;
use crate::quiet::Quiet;

/// Sixteen times ZooKeeper's default `jute.maxbuffer`.
const FRAME_BYTES_MAX: u32 = 16 << 20;
/// The library uses one connection at a time.
const CONNECTIONS_MAX: usize = 4;
/// Unanswered requests for children or data on one connection.
const READS_MAX: usize = 65_536;
/// For a connection over loopback, and for its first request.
const LOCAL_TIMEOUT: Duration = Duration::from_secs(1);
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

const LENGTH_BYTES: usize = 4;
/// The opcodes `getChildren` and `getChildren2`.
const LISTING_OPCODES: [i32; 2] = [8, 12];
const GET_DATA_OPCODE: i32 = 4;
/// The `Stat` record that follows a znode's data.
const STAT_BYTES: usize = 68;

pub(super) struct Relay {
    listener: TcpListener,
    host: Host,
    /// Which of the host's addresses, in sorted order, this relay connects to. They may change during a session.
    index: usize,
    tls: Option<RelayTls>,
    /// The address that the library connects to.
    pub(super) address: SocketAddr,
}

impl Relay {
    /// Fails if the process cannot use the loopback interface.
    pub(super) async fn bind(host: Host, index: usize, tls: Option<RelayTls>) -> io::Result<Self> {
        let mut listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        // A stopped local server's port is free, and a relay on it would connect to itself.
        // The first listener is still open during the second bind, which therefore gets another port.
        let own_port = format!(":{}", listener.local_addr()?.port());
        if host.authority.ends_with(&own_port) {
            listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        }
        let address = listener.local_addr()?;
        timeout(LOCAL_TIMEOUT, TcpStream::connect(address)).await??;
        Ok(Self {
            listener,
            host,
            index,
            tls,
            address,
        })
    }

    /// Forwards connections until it is dropped.
    pub(super) async fn run(self) -> Infallible {
        let (mut connections, quiet) = (FuturesUnordered::new(), Quiet::default());
        loop {
            // The connections live in their set, and the other arm only waits.
            tokio::select! {
                accepted = self.listener.accept(), if connections.len() < CONNECTIONS_MAX => match accepted {
                    Ok((library, _)) => connections.push(self.serve(library)),
                    Err(_) => sleep(ACCEPT_PAUSE).await,
                },
                Some(Err(error)) = connections.next() => {
                    if io::Error::kind(&error) == io::ErrorKind::InvalidData && quiet.allows("malformed") {
                        tracing::warn!("closed the connection to ZooKeeper at {}: {error}", self.host.authority);
                    }
                }
            }
        }
    }

    async fn connect(&self) -> io::Result<TcpStream> {
        let mut addresses = self.host.known().map_err(io::Error::other)?;
        addresses.sort_unstable();
        let address = addresses.into_iter().cycle().nth(self.index);
        TcpStream::connect(address.ok_or(io::ErrorKind::NotFound)?).await
    }

    async fn serve(&self, library: TcpStream) -> io::Result<Infallible> {
        library.set_nodelay(true)?;
        let connect = async {
            let server = self.host.dial(|| self.connect()).await?;
            server.set_nodelay(true)?;
            Ok(server)
        };
        let Some(tls) = &self.tls else {
            return forward(library, connect).await;
        };
        // A failed handshake is not a malformed reply, so it gets another error kind.
        let library = timeout(LOCAL_TIMEOUT, tls.acceptor.accept(library)).await?;
        let connect = async {
            let config = Arc::clone(&tls.config);
            let server = crate::tls::handshake(config, &tls.authority, connect.await?).await;
            server.map_err(io::Error::other)
        };
        Box::pin(forward(library.map_err(io::Error::other)?, connect)).await
    }
}

async fn forward<S: AsyncRead + AsyncWrite + Unpin>(
    mut library: impl AsyncRead + AsyncWrite + Unpin,
    connect: impl Future<Output = io::Result<S>>,
) -> io::Result<Infallible> {
    let handshake = timeout(LOCAL_TIMEOUT, read_frame(&mut library)).await??;
    // The library sends its login at once, and ZooKeeper's Netty server can answer that before the handshake.
    // Requests therefore wait in `early` until the session is open.
    let open_session = async {
        let mut server = connect.await?;
        write_frame(&mut server, &handshake).await?;
        let session = read_frame(&mut server).await?;
        io::Result::Ok((server, session))
    };
    let mut early = Vec::new();
    let mut until_closed = (&mut library).take(FRAME_BYTES_MAX.into());
    // The library's timeout ends an attempt that hangs. A cancelled `read_to_end` keeps the bytes that it has read.
    let (server, session) = tokio::select! {
        opened = open_session => opened?,
        _ = until_closed.read_to_end(&mut early) => return Err(io::ErrorKind::UnexpectedEof.into()),
    };
    write_frame(&mut library, &session).await?;
    let (from_library, mut to_library) = split(library);
    let (from_server, mut to_server) = split(server);
    let reads = Mutex::new(Reads::default());
    let reads = || reads.lock().unwrap_or_else(PoisonError::into_inner);
    let requests = async {
        let mut from_library = BufReader::new(AsyncReadExt::chain(&early[..], from_library));
        loop {
            let frame = read_frame(&mut from_library).await?;
            reads()
                .note_request(&frame[LENGTH_BYTES..])
                .ok_or(io::ErrorKind::InvalidInput)?;
            // A server that has closed the connection may have sent the reason first, so the replies end the relay.
            drop(write_frame(&mut to_server, &frame).await);
        }
    };
    let replies = async {
        let mut from_server = BufReader::new(from_server);
        loop {
            let frame = read_frame(&mut from_server).await?;
            reads()
                .check_reply(&frame[LENGTH_BYTES..])
                .ok_or_else(malformed)?;
            write_frame(&mut to_library, &frame).await?;
        }
    };
    // Either end closes both connections.
    tokio::select! {
        ended = requests => ended,
        ended = replies => ended,
    }
}

fn malformed() -> io::Error {
    io::Error::new(
        io::ErrorKind::InvalidData,
        "a message has an invalid length",
    )
}

/// One message, with its length prefix.
async fn read_frame(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<Vec<u8>> {
    let length = stream.read_u32().await?;
    if length > FRAME_BYTES_MAX {
        return Err(malformed());
    }
    let mut frame = length.to_be_bytes().to_vec();
    if stream.take(length.into()).read_to_end(&mut frame).await? < length as usize {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    Ok(frame)
}

async fn write_frame(stream: &mut (impl AsyncWrite + Unpin), frame: &[u8]) -> io::Result<()> {
    stream.write_all(frame).await?;
    stream.flush().await
}

enum Read {
    Children,
    Data,
}

/// The unanswered requests for children or data, by id. The methods return `None` for a malformed message.
#[derive(Default)]
struct Reads(BTreeMap<i32, Read>);

impl Reads {
    fn note_request(&mut self, mut request: &[u8]) -> Option<()> {
        let (xid, opcode) = (request.try_get_i32().ok()?, request.try_get_i32().ok()?);
        if LISTING_OPCODES.contains(&opcode) {
            self.0.insert(xid, Read::Children);
        } else if opcode == GET_DATA_OPCODE {
            self.0.insert(xid, Read::Data);
        }
        (self.0.len() <= READS_MAX).then_some(())
    }

    fn check_reply(&mut self, mut reply: &[u8]) -> Option<()> {
        let (xid, _zxid) = (reply.try_get_i32().ok()?, reply.try_get_i64().ok()?);
        let error = reply.try_get_i32().ok()?;
        match self.0.remove(&xid).filter(|_| error == 0) {
            Some(Read::Children) => {
                for _ in 0..reply.try_get_u32().ok()? {
                    let length = reply.try_get_u32().ok()?;
                    reply = reply.get(length as usize..)?;
                }
                Some(())
            }
            // The library ignores this length, which is -1 for a znode without data.
            Some(Read::Data) => {
                let length = usize::try_from(reply.try_get_i32().ok()?).unwrap_or(0);
                (reply.len() == length + STAT_BYTES).then_some(())
            }
            None => Some(()),
        }
    }
}

/// An accepted list has no more children than fit into its reply.
#[cfg(any(test, fuzzing))]
pub(super) fn fuzz_listing(body: &[u8]) {
    let reply = [&[0; 16], body].concat();
    if Reads([(0, Read::Children)].into())
        .check_reply(&reply)
        .is_some()
    {
        let count = { body }.try_get_u32().expect("a list has a count");
        assert!(count as usize <= body.len() / LENGTH_BYTES);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_changed_byte_lets_an_impossible_count_through() {
        let list = *b"\0\0\0\x02\0\0\0\x01a\0\0\0\x02bc";
        let intact = [&[0; 16][..], &list].concat();
        assert!(
            Reads([(0, Read::Children)].into())
                .check_reply(&intact)
                .is_some()
        );
        for at in 0..list.len() {
            for byte in 0..=u8::MAX {
                let mut changed = list;
                changed[at] = byte;
                fuzz_listing(&changed);
            }
        }
    }
}
