//! Reports the reads, flushes, errors and the close of an HTTP connection to its [`Responses`].
//!
//! While a written response awaits its outcome, the server must not send a TLS `close_notify` or an HTTP/2 `GOAWAY`. A
//! client that has read the response would answer those with a reset, and would get the same messages for ever.

use std::io::{self, IoSlice};
use std::net::Shutdown;
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use socket2::SockRef;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};
use tokio_rustls::server::TlsStream;

use super::responses::RESET_WINDOW;
use super::{Responses, TICK};

/// Without this limit the kernel accepts megabytes that the client has no space for, and they would count as written.
#[cfg(target_os = "linux")]
const UNSENT_BYTES_MAX: u32 = 128 << 10;

/// No event reports the end of TCP's closing handshake, so the socket is polled.
const CLOSE_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// An accepted connection.
pub trait Socket: AsyncRead + AsyncWrite + Unpin + Send + 'static {
    /// Whether a shutdown sends data.
    const IS_TLS: bool;

    /// The underlying socket.
    fn tcp(&self) -> &TcpStream;
}

impl Socket for TcpStream {
    const IS_TLS: bool = false;

    fn tcp(&self) -> &TcpStream {
        self
    }
}

impl Socket for TlsStream<TcpStream> {
    const IS_TLS: bool = true;

    fn tcp(&self) -> &TcpStream {
        self.get_ref().0
    }
}

/// The client did not read a response in time, and its connection was closed.
#[derive(Debug)]
#[non_exhaustive]
pub struct Stalled;

/// Runs `serve` on the connection, and then keeps the socket until the outcome of its last response is known.
pub async fn watch<S: Socket, F: Future>(
    socket: S,
    serve: impl FnOnce(Watched<S>, Arc<Responses>) -> F,
) -> Result<F::Output, Stalled> {
    #[cfg(target_os = "linux")]
    drop(SockRef::from(socket.tcp()).set_tcp_notsent_lowat(UNSENT_BYTES_MAX));
    let (socket, responses) = (Arc::new(Mutex::new(socket)), Arc::<Responses>::default());
    let watched = Watched {
        socket: Arc::clone(&socket),
        responses: Arc::clone(&responses),
        has_peer_closed: false,
    };
    let served = tokio::select! {
        biased;
        output = serve(watched, Arc::clone(&responses)) => Ok(output),
        () = responses.supervise() => Err(Stalled),
    };
    if served.is_ok()
        && responses.has_written()
        && let Some(Ok(mut socket)) = Arc::into_inner(socket).map(Mutex::into_inner)
        && !matches!(
            timeout(RESET_WINDOW, await_close(&mut socket)).await,
            Ok(Err(_))
        )
    {
        responses.confirm_written();
        drop(timeout(TICK, socket.shutdown()).await);
    }
    responses.fail_all();
    served
}

/// Waits until both sides have closed. Fails if the client resets the connection instead.
async fn await_close<S: Socket>(socket: &mut S) -> io::Result<()> {
    let send_fin = |socket: &S| drop(SockRef::from(socket.tcp()).shutdown(Shutdown::Write));
    if !S::IS_TLS {
        send_fin(socket);
    }
    match tokio::io::copy(socket, &mut tokio::io::sink()).await {
        Err(error) if !is_eof(&error) => return Err(error),
        _ => send_fin(socket),
    }
    // If the client's FIN crossed the response, its reset is still on the way.
    while socket.tcp().peer_addr().is_ok() {
        sleep(CLOSE_POLL_INTERVAL).await;
    }
    socket.tcp().take_error()?.map_or(Ok(()), Err)
}

/// Most HTTPS clients close without a `close_notify`.
fn is_eof(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::UnexpectedEof
}

/// The stream that [`watch`] passes to the HTTP library.
#[derive(Debug)]
pub struct Watched<S> {
    /// Shared because the library does not return its stream after an error.
    socket: Arc<Mutex<S>>,
    responses: Arc<Responses>,
    has_peer_closed: bool,
}

impl<S: Socket> Watched<S> {
    fn poll_io<T>(
        &self,
        io: impl FnOnce(Pin<&mut S>) -> Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        let mut socket = self.socket.lock().unwrap_or_else(PoisonError::into_inner);
        let result = ready!(io(Pin::new(&mut *socket)));
        if result.as_ref().is_err_and(|error| !is_eof(error)) {
            self.responses.fail_all();
        }
        Poll::Ready(result)
    }
}

impl<S: Socket> AsyncRead for Watched<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let free = buffer.remaining();
        let result = ready!(self.poll_io(|socket| socket.poll_read(context, buffer)));
        if buffer.remaining() < free {
            self.responses.confirm_written();
        } else if free > 0 {
            self.has_peer_closed = true;
        }
        Poll::Ready(result)
    }
}

impl<S: Socket> AsyncWrite for Watched<S> {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(context, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        if self.has_peer_closed && self.responses.has_written() {
            return Poll::Ready(Err(io::ErrorKind::BrokenPipe.into()));
        }
        self.poll_io(|socket| socket.poll_write_vectored(context, slices))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_io(|socket| socket.poll_flush(context)))?;
        self.responses.flushed();
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.responses.has_written() {
            return Poll::Ready(Ok(()));
        }
        self.poll_io(|socket| socket.poll_shutdown(context))
    }
}
