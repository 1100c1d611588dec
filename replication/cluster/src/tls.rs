//! Mutual TLS on the replication port.
//!
//! The listener tells TLS from clear text by the first byte. A node for which TLS is optional tries it
//! first, and uses clear text only if the peer does not speak TLS, never because of a bad certificate.
//! Neither side depends on ZooKeeper to know what the other supports.

use std::fmt::Debug;
use std::io;
use std::sync::Arc;

use futures::future::BoxFuture;
use tokio::io::AsyncBufReadExt;
use tokio::net::TcpStream;
use tokio_rustls::rustls::pki_types::ServerName;
use tokio_rustls::rustls::{AlertDescription, CertificateError, ClientConfig, Error};
use tokio_rustls::{TlsConnector, client, server};
use tokio_util::either::Either;

use crate::incoming::Connection;
use crate::quiet::Quiet;

/// The source of a node's current certificate and of the CAs that it trusts.
pub trait Certificates: Debug + Send + Sync {
    /// Performs the server's handshake, which must demand a client certificate.
    fn accept(&self, stream: TcpStream) -> BoxFuture<'_, io::Result<server::TlsStream<TcpStream>>>;

    /// The settings for one connection to another node.
    fn client(&self) -> BoxFuture<'_, Arc<ClientConfig>>;

    /// Warns of an expiring certificate for as long as it is polled. Never completes.
    fn watch(&self) -> BoxFuture<'_, ()>;
}

/// TLS between this node and the others.
#[derive(Debug, Clone)]
pub struct LinkTls {
    pub(crate) certificates: Arc<dyn Certificates>,
    pub(crate) is_required: bool,
    quiet: Arc<Quiet>,
}

/// A connection to another node.
pub(crate) type Outgoing = Either<TcpStream, Box<client::TlsStream<TcpStream>>>;

impl LinkTls {
    /// Unless TLS `is_required`, nodes without it are served and reached in clear text.
    pub fn new(certificates: Arc<dyn Certificates>, is_required: bool) -> Self {
        Self {
            certificates,
            is_required,
            quiet: Arc::default(),
        }
    }

    /// Answers the handshake if the peer begins one; `None` if it fails.
    ///
    /// Clear text passes even if TLS is required. The token check refuses its requests, with a
    /// message that a node of any release logs.
    pub(crate) async fn accept(&self, connection: Connection) -> Option<Connection> {
        let from = connection.peer_ip();
        let upgraded = connection.upgrade(|stream| self.certificates.accept(stream));
        let error = match upgraded.await {
            Ok(connection) => return Some(connection),
            Err(error) => error,
        };
        if let Some(refusal) = refusal(&error)
            && self.quiet.allows(&format!("from {from} {refusal}"))
        {
            tracing::warn!(
                from,
                "TLS handshake on the replication port failed: {}",
                explain(refusal, "replication_tls_ca")
            );
        }
        None
    }

    /// Connects to the node at `authority`; `open` makes a TCP connection to it.
    pub(crate) async fn connect<F>(
        &self,
        authority: &str,
        open: impl Fn() -> F,
    ) -> io::Result<Outgoing>
    where
        F: Future<Output = io::Result<TcpStream>>,
    {
        let config = self.certificates.client().await;
        let stream = open().await?;
        let handshake = async {
            let mut stream = handshake(config, authority, stream).await?;
            // With TLS 1.3, the server's verdict on our certificate comes after the handshake. An
            // HTTP/2 server that accepts it sends its settings at once.
            stream.fill_buf().await?;
            io::Result::Ok(stream)
        };
        let error = match handshake.await {
            Ok(stream) => return Ok(Either::Right(Box::new(stream))),
            Err(error) => error,
        };
        let problem = match refusal(&error) {
            None if error.kind() == io::ErrorKind::InvalidInput => error.to_string(),
            Some(Error::InvalidMessage(_)) | None if !self.is_required => return Ok(Either::Left(open().await?)),
            // The node may just have stopped.
            None => return Err(error),
            Some(Error::InvalidMessage(_)) => {
                "it does not speak TLS, which this node requires: set replication_tls on that node, or use `optional` here until all nodes have it".to_owned()
            }
            Some(refusal) => explain(refusal, "replication_tls_ca"),
        };
        if self.quiet.allows(&format!("to {authority} {problem}")) {
            tracing::warn!("TLS handshake with the node at {authority} failed: {problem}");
        }
        Err(error)
    }
}

/// The name that the certificate of the server at `host:port` must have.
pub(crate) fn server_name(authority: &str) -> io::Result<ServerName<'static>> {
    let host = authority
        .rsplit_once(':')
        .map_or(authority, |(host, _)| host);
    ServerName::try_from(host.trim_matches(['[', ']']).to_owned()).map_err(|_| {
        let problem =
            format!("{host} cannot be the name in a certificate: use a DNS name or an IP address");
        io::Error::new(io::ErrorKind::InvalidInput, problem)
    })
}

pub(crate) async fn handshake(
    config: Arc<ClientConfig>,
    authority: &str,
    stream: TcpStream,
) -> io::Result<client::TlsStream<TcpStream>> {
    let name = server_name(authority)?;
    TlsConnector::from(config).connect(name, stream).await
}

/// The TLS error behind a failure, unless the network caused it.
pub(crate) fn refusal(error: &io::Error) -> Option<&Error> {
    error.get_ref()?.downcast_ref()
}

/// A TLS error with its remedy. `ca_key` is the key that names the CAs trusted for this peer.
pub(crate) fn explain(error: &Error, ca_key: &str) -> String {
    match error {
        Error::AlertReceived(
            AlertDescription::UnknownCA
            | AlertDescription::BadCertificate
            | AlertDescription::CertificateUnknown
            | AlertDescription::CertificateRequired
            | AlertDescription::CertificateExpired
            | AlertDescription::UnsupportedCertificate
            | AlertDescription::DecryptError,
        ) => format!(
            "the peer does not accept this node's certificate ({error}): see the peer's log"
        ),
        // The last two occur when a CA of the same name has another key.
        Error::InvalidCertificate(
            CertificateError::UnknownIssuer
            | CertificateError::BadSignature
            | CertificateError::UnsupportedSignatureAlgorithmForPublicKeyContext { .. },
        ) => format!("the peer's certificate is not signed by a CA in {ca_key} ({error})"),
        error => error.to_string(),
    }
}
