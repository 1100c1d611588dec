//! The byte stream of a session: a socket, or the pipe of a tunnel.

use std::io;
use std::net::SocketAddr;

use bytes::BytesMut;
use replicamq_transport::stream::Stream;
use tokio_rustls::TlsStream;

use super::Pipe;
use super::socket;

/// The other end of a client's socket.
#[derive(Debug, Clone)]
pub struct Remote {
    /// Its network address.
    pub address: SocketAddr,
    /// The client certificate that the TLS handshake has verified, in DER.
    pub certificate: Option<Vec<u8>>,
}

/// The methods are those of [`Stream`].
pub(super) enum Carrier {
    Socket(Stream),
    Tunnel(Box<(Pipe, Remote)>),
}

impl Carrier {
    pub(super) async fn readable(&mut self) -> io::Result<()> {
        match self {
            Self::Socket(stream) => stream.readable().await?,
            // Boxed here and below, so that a socket's task does not carry the state of these waits.
            Self::Tunnel(tunnel) => Box::pin(tunnel.0.readable()).await,
        }
        Ok(())
    }

    pub(super) fn may_have_input(&self) -> bool {
        match self {
            Self::Socket(stream) => stream.may_have_input(),
            Self::Tunnel(_) => true,
        }
    }

    pub(super) fn read(&mut self, input: &mut BytesMut, bytes: usize) -> io::Result<Option<usize>> {
        match self {
            Self::Socket(stream) => stream.read(input, bytes),
            Self::Tunnel(tunnel) => Ok(tunnel.0.try_receive(input, bytes)),
        }
    }

    pub(super) fn write(&mut self, output: &mut BytesMut) -> io::Result<bool> {
        match self {
            Self::Socket(stream) => stream.write(output),
            Self::Tunnel(tunnel) => tunnel.0.try_send(output),
        }
    }

    pub(super) fn holds_back(&self) -> bool {
        matches!(self, Self::Socket(stream) if stream.holds_back())
    }

    /// Limits the output that the kernel accepts before it can send it.
    pub(super) fn limit_unsent(&self, bytes: u32) {
        if let Self::Socket(stream) = self {
            socket::limit_unsent(stream.socket(), bytes);
        }
    }

    pub(super) async fn writable(&mut self) -> io::Result<()> {
        match self {
            Self::Socket(stream) => stream.writable().await?,
            Self::Tunnel(tunnel) => Box::pin(tunnel.0.writable()).await,
        }
        Ok(())
    }

    pub(super) async fn writable_or_heard(&mut self) -> io::Result<bool> {
        match self {
            Self::Socket(stream) => stream.writable_or_heard().await,
            Self::Tunnel(tunnel) => Ok(tokio::select! {
                biased;
                () = Box::pin(tunnel.0.writable()) => true,
                () = Box::pin(tunnel.0.readable()) => false,
            }),
        }
    }

    pub(super) fn unread_bytes(&self) -> u64 {
        match self {
            Self::Socket(stream) => socket::unread_bytes(stream.socket()),
            Self::Tunnel(tunnel) => tunnel.0.unread_bytes() as u64,
        }
    }

    pub(super) async fn hung_up(&self) -> io::Result<()> {
        match self {
            Self::Socket(stream) => socket::hung_up(stream.socket()).await?,
            Self::Tunnel(tunnel) => Box::pin(tunnel.0.closed()).await,
        }
        Ok(())
    }

    /// Closes the stream so that the last output still arrives.
    pub(super) async fn leave(self) {
        if let Self::Socket(stream) = self {
            socket::leave(stream).await;
        }
    }

    /// The client's verified certificate, in DER.
    pub(super) fn certificate(&self) -> Option<Vec<u8>> {
        match self {
            Self::Tunnel(tunnel) => tunnel.1.certificate.clone(),
            Self::Socket(Stream::Plain(_)) => None,
            Self::Socket(Stream::Tls(stream)) => match &**stream {
                TlsStream::Server(stream) => {
                    Some(stream.get_ref().1.peer_certificates()?.first()?.to_vec())
                }
                // The certificate of a dialed broker is not the login of its bridge.
                TlsStream::Client(_) => None,
            },
        }
    }
}
