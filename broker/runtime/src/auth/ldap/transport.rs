//! The connection to an LDAP server, with TLS or `StartTLS`.
//!
//! The client library accepts only sockets. It gets one end of a socket pair, so that it never sees an unchecked reply
//! and spawns no task of its own.

use std::convert::Infallible;
use std::sync::Arc;

use anyhow::{Context, anyhow, ensure};
use ldap3::{Ldap, LdapConnAsync, LdapConnSettings, StdStream};
use replicamq_config::Address;
use replicamq_transport::tls::server_name;
use replicamq_transport::tls::service::explain;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::net::{TcpStream, UnixStream};
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::ClientConfig;

use super::reply::ReplyReader;

/// The extended request of RFC 4511, section 4.14, with message id 1.
const START_TLS: &[u8] = b"\x30\x1d\x02\x01\x01\x77\x18\x80\x161.3.6.1.4.1.1466.20037";

trait Socket: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Socket for S {}

/// Carries the requests of an [`Ldap`] handle while it [runs](Self::run).
pub(super) struct Transport {
    server: Box<dyn Socket>,
    library: UnixStream,
    driver: LdapConnAsync,
}

impl Transport {
    /// With `tls`, an `ldap://` URL uses `StartTLS`. Certificate errors name `ca_key`.
    pub(super) async fn connect(
        url: &str,
        tls: Option<Arc<ClientConfig>>,
        ca_key: &str,
    ) -> anyhow::Result<(Self, Ldap)> {
        let (scheme, authority) = url.split_once("://").context("the URL has no scheme")?;
        let address = authority.parse::<Address>().map_err(anyhow::Error::msg)?;
        let mut tcp = TcpStream::connect((&*address.host, address.port)).await?;
        tcp.set_nodelay(true)?;
        let server: Box<dyn Socket> = match tls {
            None => Box::new(tcp),
            Some(config) => {
                if scheme == "ldap" {
                    start_tls(&mut tcp).await.context("StartTLS failed")?;
                }
                let name = server_name(&address.host)?;
                let stream = TlsConnector::from(config).connect(name, tcp).await;
                Box::new(stream.map_err(|error| anyhow!(explain(&error, ca_key)))?)
            }
        };
        let (library, other_end) = UnixStream::pair()?;
        let settings =
            LdapConnSettings::new().set_std_stream(StdStream::Unix(other_end.into_std()?));
        let (driver, ldap) = LdapConnAsync::with_settings(settings, "ldapi:///").await?;
        Ok((
            Self {
                server,
                library,
                driver,
            },
            ldap,
        ))
    }

    /// Runs until the handle is dropped or the connection fails, which also fails the pending requests.
    pub(super) async fn run(mut self) -> anyhow::Result<()> {
        let (from_server, mut to_server) = tokio::io::split(self.server);
        let (mut from_library, mut to_library) = self.library.split();
        let mut failure = None;
        let replies = async {
            failure = forward_replies(from_server, &mut to_library).await.err();
            // The library still gets the replies that came before the failure.
            drop(to_library.shutdown().await);
            std::future::pending().await
        };
        let requests = async {
            // A broken connection also shows in the replies.
            drop(tokio::io::copy(&mut from_library, &mut to_server).await);
            drop(to_server.shutdown().await);
        };
        let driven = tokio::select! {
            (driven, ()) = futures::future::join(self.driver.drive(), requests) => driven,
            never = replies => never,
        };
        failure.map_or_else(|| Ok(driven?), Err)
    }
}

async fn start_tls(tcp: &mut TcpStream) -> anyhow::Result<()> {
    tcp.write_all(START_TLS).await?;
    let reply = ReplyReader::default().read(tcp).await?;
    let code = reply.result_code.context("the reply is not a result")?;
    ensure!(
        code == 0,
        "result code {code}; check that the server has a certificate"
    );
    Ok(())
}

async fn forward_replies(
    server: impl AsyncRead + Unpin,
    library: &mut (impl AsyncWrite + Unpin),
) -> anyhow::Result<Infallible> {
    let (mut server, mut reader) = (BufReader::new(server), ReplyReader::default());
    loop {
        let reply = reader.read(&mut server).await?;
        library.write_all(&reply.bytes).await?;
    }
}
