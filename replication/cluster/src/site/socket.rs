//! A connection that can be closed from outside the HTTP/2 task that owns it.
//!
//! After a silent cut, that task would wait indefinitely to flush its data, and keep its socket and buffers.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_util::sync::{CancellationToken, WaitForCancellationFutureOwned};
use tonic::transport::server::Connected;

pub(super) struct Socket<S> {
    stream: S,
    closed: CancellationToken,
    closing: Pin<Box<WaitForCancellationFutureOwned>>,
}

/// The connection of a request.
#[derive(Clone)]
pub(super) struct SocketInfo<I> {
    pub(super) inner: I,
    pub(super) closed: CancellationToken,
}

impl<S: Unpin> Socket<S> {
    /// All I/O fails once `closed` is cancelled.
    pub(super) fn new(stream: S, closed: CancellationToken) -> Self {
        let closing = Box::pin(closed.clone().cancelled_owned());
        Self {
            stream,
            closed,
            closing,
        }
    }

    fn open(&mut self, context: &mut Context<'_>) -> io::Result<Pin<&mut S>> {
        match self.closing.as_mut().poll(context) {
            Poll::Ready(()) => Err(io::ErrorKind::ConnectionAborted.into()),
            Poll::Pending => Ok(Pin::new(&mut self.stream)),
        }
    }
}

impl<S: Connected> Connected for Socket<S> {
    type ConnectInfo = SocketInfo<S::ConnectInfo>;

    fn connect_info(&self) -> Self::ConnectInfo {
        SocketInfo {
            inner: self.stream.connect_info(),
            closed: self.closed.clone(),
        }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Socket<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.open(context)?.poll_read(context, buffer)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Socket<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.open(context)?.poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffers: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.open(context)?.poll_write_vectored(context, buffers)
    }

    fn is_write_vectored(&self) -> bool {
        // TCP and TLS streams both are, but `Either` does not report it.
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.open(context)?.poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.open(context)?.poll_shutdown(context)
    }
}
