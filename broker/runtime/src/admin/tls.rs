//! TLS on the admin port, and for requests to the admin ports of other nodes.

use std::error::Error;
use std::io;
use std::path::PathBuf;

use replicamq_config::AdminUrl;
use replicamq_panics::inherit;
use replicamq_protocols::detect::TLS_FIRST_BYTE;
use replicamq_transport::renewed::Renewed;
use replicamq_transport::tls::{self, Acceptor, Trust};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio::sync::OnceCell;
use tokio_rustls::rustls::RootCertStore;
use tokio_rustls::server::TlsStream;
use tonic::transport::{ClientTlsConfig, Endpoint};

use super::containment::ContainingExecutor;
use super::forward::CONNECT_TIMEOUT;

const USE_HTTPS: &str = "This port uses TLS: use https:// instead of http://.\n";

/// Performs the handshake. A client that sends clear text is told to use TLS instead, and the result is `None`.
pub(super) async fn accept(
    acceptor: &Acceptor,
    mut stream: TcpStream,
) -> io::Result<Option<TlsStream<TcpStream>>> {
    let mut first = [0];
    stream.peek(&mut first).await?;
    if first == [TLS_FIRST_BYTE] {
        return acceptor.accept_admin(stream).await.map(Some);
    }
    let response = format!(
        "HTTP/1.1 400 Bad Request\r\nContent-Type: text/plain\r\nContent-Length: {}\r\nConnection: close\r\n\r\n{USE_HTTPS}",
        USE_HTTPS.len()
    );
    stream.write_all(response.as_bytes()).await?;
    stream.shutdown().await?;
    // Closing with unread input would reset the connection, and the client might lose the response.
    tokio::io::copy(&mut stream, &mut tokio::io::sink()).await?;
    Ok(None)
}

/// The CAs that sign the certificates of other nodes' admin ports.
#[derive(Debug)]
pub(super) struct PeerTrust {
    ca: Option<PathBuf>,
    /// Read on first use: a cluster without TLS needs no system trust store.
    roots: OnceCell<Renewed<RootCertStore, anyhow::Error>>,
}

impl PeerTrust {
    pub(super) fn new(ca: Option<PathBuf>) -> Self {
        Self {
            ca,
            roots: OnceCell::new(),
        }
    }

    /// The endpoint for a member's admin address: `host:port`, or `https://host:port`.
    pub(super) async fn endpoint(&self, address: &str) -> anyhow::Result<Endpoint> {
        let Ok(AdminUrl {
            address: at,
            is_tls: true,
        }) = address.parse()
        else {
            return Ok(
                Endpoint::from_shared(format!("http://{address}"))?.executor(ContainingExecutor)
            );
        };
        let load = || async {
            let paths = self.ca.iter().cloned().collect();
            let trust = Trust {
                ca: self.ca.clone(),
                identity: None,
            };
            let load = || Renewed::new("the CAs of admin ports", paths, move || trust.roots());
            tokio::task::spawn_blocking(inherit(load)).await?
        };
        let roots = self.roots.get_or_try_init(load).await?.get().await;
        let config = ClientTlsConfig::new()
            .trust_anchors(roots.roots)
            .domain_name(at.host)
            .timeout(CONNECT_TIMEOUT);
        let endpoint = Endpoint::from_shared(address.to_owned())?.tls_config(config)?;
        Ok(endpoint.executor(ContainingExecutor))
    }
}

/// Why a connection to another node failed, with the remedy if its certificate was refused.
pub(super) fn explain(error: &(dyn Error + 'static)) -> String {
    match tls::refusal_behind(error) {
        Some(refusal) => format!(
            "the TLS handshake failed ({refusal}); check its certificate, and admin_tls_ca on this node"
        ),
        None => error.to_string(),
    }
}
