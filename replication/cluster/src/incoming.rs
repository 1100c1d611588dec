//! The ports for nodes and operators: a bounded number of connections each, none of which waits
//! for Nagle's algorithm, and none of which stays without showing the token.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};

use futures::Stream;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, Sleep, timeout};
use tokio_rustls::server::TlsStream;
use tokio_util::either::Either;
use tonic::transport::server::{Connected, TcpConnectInfo};

use crate::limits::{ACCEPT_PAUSE, ADMISSION_TIMEOUT, CONNECTIONS_MAX};
use crate::quiet::Quiet;

/// The first byte of a TLS connection: the type of a handshake record.
const TLS_HANDSHAKE: u8 = 0x16;

/// A connection and its place among [`CONNECTIONS_MAX`].
#[derive(Debug)]
pub struct Connection {
    stream: Either<TcpStream, Box<TlsStream<TcpStream>>>,
    admission: Admission,
    /// Until when the first call with the right token must have come; `None` once it has.
    deadline: Option<Pin<Box<Sleep>>>,
    _place: OwnedSemaphorePermit,
}

/// Whose connection a request came on, for the guard of the port.
#[derive(Debug, Clone)]
pub struct Admission {
    tcp: TcpConnectInfo,
    admitted: Arc<AtomicBool>,
    pub(crate) is_tls: bool,
}

impl Admission {
    pub(crate) fn from(&self) -> Option<SocketAddr> {
        self.tcp.remote_addr()
    }

    /// The token was right: the connection may stay.
    pub(crate) fn grant(&self) {
        self.admitted.store(true, Ordering::Relaxed);
    }
}

impl Connection {
    fn new(stream: TcpStream, place: OwnedSemaphorePermit) -> io::Result<Self> {
        stream.set_nodelay(true)?;
        let admission = Admission {
            tcp: stream.connect_info(),
            admitted: Arc::default(),
            is_tls: false,
        };
        let until = tokio::time::sleep_until(Instant::now() + ADMISSION_TIMEOUT);
        Ok(Self {
            stream: Either::Left(stream),
            admission,
            deadline: Some(Box::pin(until)),
            _place: place,
        })
    }

    pub(crate) fn peer_ip(&self) -> String {
        let from = self.admission.from();
        from.map(|from| from.ip().to_string()).unwrap_or_default()
    }

    /// Lets `accept` perform a TLS handshake if the peer begins with one, and otherwise changes nothing.
    pub(crate) async fn upgrade<F>(
        mut self,
        accept: impl FnOnce(TcpStream) -> F,
    ) -> io::Result<Self>
    where
        F: Future<Output = io::Result<TlsStream<TcpStream>>>,
    {
        let Either::Left(stream) = self.stream else {
            return Ok(self);
        };
        let upgraded = async {
            let mut first = [0];
            stream.peek(&mut first).await?;
            if first != [TLS_HANDSHAKE] {
                return Ok(Either::Left(stream));
            }
            io::Result::Ok(Either::Right(Box::new(accept(stream).await?)))
        };
        self.stream = timeout(ADMISSION_TIMEOUT, upgraded).await??;
        self.admission.is_tls = matches!(self.stream, Either::Right(_));
        Ok(self)
    }

    /// Whether it has taken too long to show the token.
    fn is_late(&mut self, context: &mut Context<'_>) -> bool {
        if self.admission.admitted.load(Ordering::Relaxed) {
            self.deadline = None;
        }
        match &mut self.deadline {
            Some(deadline) => deadline.as_mut().poll(context).is_ready(),
            None => false,
        }
    }
}

/// Binds the port.
pub(crate) fn bind(address: SocketAddr) -> io::Result<TcpListener> {
    let listener = std::net::TcpListener::bind(address)?;
    listener.set_nonblocking(true)?;
    TcpListener::from_std(listener)
}

/// Connections as they come; those beyond the limit are closed at once.
/// `port`: what it is called in the log.
pub fn accept(
    listener: TcpListener,
    port: &'static str,
) -> impl Stream<Item = io::Result<Connection>> + Send {
    let places = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    let quiet = Arc::new(Quiet::default());
    futures::stream::unfold(
        (listener, places, quiet),
        move |(listener, places, quiet)| async move {
            loop {
                let accepted = match listener.accept().await {
                    Ok((stream, _)) => stream,
                    Err(error) => {
                        // It may be that no more files can be opened, and whoever serves asks again at once.
                        if quiet.allows("failed") {
                            tracing::warn!(port, "cannot accept a connection: {error}");
                        }
                        tokio::time::sleep(ACCEPT_PAUSE).await;
                        continue;
                    }
                };
                let Ok(place) = Arc::clone(&places).try_acquire_owned() else {
                    if quiet.allows("full") {
                        tracing::warn!(
                            limit = CONNECTIONS_MAX,
                            "too many connections to the {port} port: closed the newest"
                        );
                    }
                    continue;
                };
                let connection = Connection::new(accepted, place);
                return Some((connection, (listener, places, quiet)));
            }
        },
    )
}

impl Connected for Connection {
    type ConnectInfo = Admission;

    fn connect_info(&self) -> Self::ConnectInfo {
        self.admission.clone()
    }
}

impl AsyncRead for Connection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.is_late(context) {
            return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
        }
        Pin::new(&mut self.stream).poll_read(context, buffer)
    }
}

impl AsyncWrite for Connection {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffers: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(context, buffers)
    }

    fn is_write_vectored(&self) -> bool {
        // Both kinds of stream are, but `Either` does not pass the question on.
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
