//! A TCP connection with or without TLS: bytes in, bytes out, for both ends.
//!
//! Plain TCP pays nothing for it: no box, no copy more, no timer.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Buf, BytesMut};
use futures::FutureExt;
use tokio::io::{AsyncBufRead, AsyncBufReadExt, AsyncReadExt, AsyncWrite, AsyncWriteExt, Interest};
use tokio::net::TcpStream;
use tokio_rustls::TlsStream;
use tokio_util::io::poll_read_buf;

/// A connection.
#[derive(Debug)]
pub enum Stream {
    Plain(TcpStream),
    Tls(Box<TlsStream<TcpStream>>),
}

impl Stream {
    /// Waits until there is something to read, or the end. Cancelled, it lost nothing.
    pub async fn readable(&mut self) -> io::Result<()> {
        match self {
            Self::Plain(stream) => std::future::poll_fn(|it| stream.poll_read_ready(it)).await,
            Self::Tls(stream) => match stream.fill_buf().await {
                Ok(_) => Ok(()),
                Err(error) => ended(error).map(drop),
            },
        }
    }

    /// False if [`Self::read`] would find nothing. It makes no system call.
    pub fn may_have_input(&self) -> bool {
        match self {
            Self::Plain(stream) => stream.try_io(Interest::READABLE, || Ok(())).is_ok(),
            Self::Tls(_) => true,
        }
    }

    /// Reads what has come, into so much room; does not wait. `None`: nothing has, and no room
    /// was made for it. 0: nothing will.
    pub fn read(&mut self, input: &mut BytesMut, room: usize) -> io::Result<Option<usize>> {
        if !self.may_have_input() {
            return Ok(None);
        }
        match self {
            Self::Plain(stream) => {
                input.reserve(room);
                // Polled rather than tried: a short read then counts as having read all there is.
                stream.read_buf(input).now_or_never().transpose()
            }
            Self::Tls(stream) => {
                let count = match stream.fill_buf().now_or_never() {
                    None => return Ok(None),
                    Some(Err(error)) => return ended(error).map(Some),
                    Some(Ok(came)) => {
                        let count = came.len().min(room);
                        input.reserve(if count == 0 { 0 } else { room });
                        input.extend_from_slice(&came[..count]);
                        count
                    }
                };
                stream.consume(count);
                Ok(Some(count))
            }
        }
    }

    /// Writes what goes at once, and takes that off the front. True: all of it has left.
    pub fn write(&mut self, output: &mut BytesMut) -> io::Result<bool> {
        self.write_from(output)
    }

    /// Like [`Self::write`] for any buffer.
    pub fn write_from(&mut self, output: &mut impl Buf) -> io::Result<bool> {
        while output.has_remaining() {
            let written = match self {
                Self::Plain(stream) => match stream.try_write(output.chunk()) {
                    Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(false),
                    written => written?,
                },
                Self::Tls(stream) => match stream.write(output.chunk()).now_or_never() {
                    None => return Ok(false),
                    Some(written) => written?,
                },
            };
            output.advance(written);
        }
        Ok(!self.holds_back())
    }

    /// Waits until more can be written.
    pub async fn writable(&mut self) -> io::Result<()> {
        match self {
            Self::Plain(stream) => stream.writable().await,
            Self::Tls(stream) => stream.flush().await,
        }
    }

    /// Waits until more can be written, or something came. Whether more can be written.
    pub async fn writable_or_heard(&mut self) -> io::Result<bool> {
        match self {
            Self::Plain(stream) => {
                let ready = stream
                    .ready(Interest::READABLE | Interest::WRITABLE)
                    .await?;
                Ok(ready.is_writable())
            }
            Self::Tls(stream) => {
                std::future::poll_fn(|context| {
                    if let Poll::Ready(gone) = Pin::new(&mut **stream).poll_flush(context) {
                        return Poll::Ready(gone.map(|()| true));
                    }
                    // The next read tells what is wrong with it.
                    let came = ready!(Pin::new(&mut **stream).poll_fill_buf(context));
                    Poll::Ready(
                        came.map(|_| false)
                            .or_else(|error| ended(error).map(|_| false)),
                    )
                })
                .await
            }
        }
    }

    /// What lies below TLS.
    pub fn socket(&self) -> &TcpStream {
        match self {
            Self::Plain(stream) => stream,
            Self::Tls(stream) => stream.get_ref().0,
        }
    }

    /// TLS has taken something that has not left yet.
    pub fn holds_back(&self) -> bool {
        match self {
            Self::Plain(_) => false,
            Self::Tls(stream) => stream.get_ref().1.wants_write(),
        }
    }

    /// Waits until something came or went; what went is taken off the front. Cancelled, it moved
    /// nothing.
    pub async fn exchange(&mut self, input: &mut BytesMut, output: &mut BytesMut) -> Moved {
        std::future::poll_fn(|context| self.poll_exchange(context, input, output)).await
    }

    fn poll_exchange(
        &mut self,
        context: &mut Context<'_>,
        input: &mut BytesMut,
        output: &mut BytesMut,
    ) -> Poll<Moved> {
        if !output.is_empty() || self.holds_back() {
            let gone = match self {
                Self::Plain(stream) => poll_write(Pin::new(stream), context, output),
                Self::Tls(stream) => poll_write(Pin::new(&mut **stream), context, output),
            };
            if let Poll::Ready(gone) = gone {
                return Poll::Ready(Moved::Out(gone));
            }
        }
        let came = match self {
            Self::Plain(stream) => ready!(poll_read_buf(Pin::new(stream), context, input)),
            Self::Tls(stream) => {
                let read = ready!(poll_read_buf(Pin::new(&mut **stream), context, input));
                read.or_else(ended)
            }
        };
        Poll::Ready(Moved::In(came))
    }

    /// Ends what is written, and gives up TLS.
    pub async fn shutdown(self) -> io::Result<TcpStream> {
        match self {
            Self::Plain(mut stream) => {
                stream.shutdown().await?;
                Ok(stream)
            }
            Self::Tls(mut stream) => {
                stream.shutdown().await?;
                Ok(match *stream {
                    TlsStream::Client(stream) => stream.into_inner().0,
                    TlsStream::Server(stream) => stream.into_inner().0,
                })
            }
        }
    }
}

/// What [`Stream::exchange`] did.
#[derive(Debug)]
pub enum Moved {
    Out(io::Result<()>),
    /// So many bytes; 0: the end.
    In(io::Result<usize>),
}

fn poll_write<S: AsyncWrite>(
    mut stream: Pin<&mut S>,
    context: &mut Context<'_>,
    output: &mut BytesMut,
) -> Poll<io::Result<()>> {
    if output.is_empty() {
        return stream.poll_flush(context);
    }
    let written = ready!(stream.as_mut().poll_write(context, output))?;
    output.advance(written);
    Poll::Ready(Ok(()))
}

/// Many hang up without a word of TLS. What they said before was whole, or its frame is not.
fn ended(error: io::Error) -> io::Result<usize> {
    match error.kind() {
        io::ErrorKind::UnexpectedEof => Ok(0),
        _ => Err(error),
    }
}
