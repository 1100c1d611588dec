//! Tries a host's new certificates against the other hosts before they are installed.

use std::fs;
use std::io;
use std::ops::ControlFlow::{Break, Continue};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::anyhow;
use futures::future::join_all;
use replicamq_config::Address;
use replicamq_tools::status::poll;
use replicamq_transport::tls::{self, Trust};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

use crate::cluster::archive::{Archive, Peer, Service};
use crate::cluster::init::authority::{CERTIFICATE, certificates};
use crate::cluster::init::ensemble::KEY_STORE;

const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(10);
/// A broker on the previous host takes up to five seconds to load its new files.
const PATIENCE: Duration = Duration::from_secs(7);

/// A client's first bytes in HTTP/2, with empty settings.
const HTTP2_PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";

/// Fails if a peer that works with the installed certificates would not work with those in `staged`. While the CA
/// changes, it also fails if a peer cannot be asked.
pub(super) async fn check(archive: &Archive, staged: &Path) -> anyhow::Result<()> {
    let manifest = &archive.manifest;
    let (certificate, key) = match manifest.nodes.first() {
        Some(node) => (format!("{node}.pem"), format!("{node}.key")),
        None => (KEY_STORE.to_owned(), KEY_STORE.to_owned()),
    };
    let directory = Path::new(&manifest.directory);
    let both = |name: &str| {
        [directory, staged].map(|it| certificates(&fs::read(it.join(name)).unwrap_or_default()))
    };
    let ([old_cas, new_cas], [old_own, new_own]) = (both(CERTIFICATE), both(&certificate));
    if (&old_cas, &old_own) == (&new_cas, &new_own) {
        return Ok(());
    }
    let changes_issuer = old_own
        .first()
        .zip(new_own.first())
        .is_some_and(|(old, new)| old.issuer != new.issuer);
    let needs_all = changes_issuer || old_cas.iter().any(|it| !new_cas.contains(it));
    let connector = |folder: &Path| {
        let path = |name: &str| -> PathBuf { folder.join(name) };
        let trust = Trust {
            ca: Some(path(CERTIFICATE)),
            identity: Some((path(&certificate), path(&key))),
        };
        trust.config().map(TlsConnector::from)
    };
    let (old, new) = (connector(directory).ok(), connector(staged)?);
    let checks = manifest
        .peers
        .iter()
        .map(|peer| check_peer(peer, old.as_ref(), &new, needs_all));
    join_all(checks).await.into_iter().collect()
}

async fn check_peer(
    peer: &Peer,
    old: Option<&TlsConnector>,
    new: &TlsConnector,
    is_needed: bool,
) -> anyhow::Result<()> {
    let address = Address::new(&peer.host, peer.port).authority();
    poll(PATIENCE, Duration::from_secs(1), async || {
        let Err(error) = greet(peer, new).await else {
            return Ok(Break(()));
        };
        // A server may end the connection without saying why.
        let before = match old {
            Some(old) => Some(greet(peer, old).await),
            None => None,
        };
        let (reason, is_refusal) = (tls::reason(&error), tls::is_refusal(&error));
        let problem = match before {
            Some(Ok(())) => format!("{address} works with this host's certificates, but would not with the new ones ({reason})"),
            None if is_refusal => format!("{address} does not work with this host's certificates ({reason})"),
            Some(Err(_)) if is_needed && !is_refusal => {
                format!("{address} does not answer ({reason}), and the new CA could cut it off")
            }
            // It is down, or the installed certificates have expired.
            Some(Err(_)) | None => return Ok(Break(())),
        };
        Ok(Continue(anyhow!(
            "{problem}: while the CA is being replaced, install each step's archives on all hosts before the next step"
        )))
    })
    .await
}

/// Succeeds once the peer has answered, because TLS 1.3 reports a refused client certificate after the handshake.
async fn greet(peer: &Peer, connector: &TlsConnector) -> io::Result<()> {
    let greeting = match peer.service {
        Service::Broker => HTTP2_PREFACE,
        Service::ZooKeeper => b"srvr",
    };
    let exchange = async {
        let stream = TcpStream::connect((&*peer.host, peer.port)).await?;
        let mut stream = connector
            .connect(tls::server_name(&peer.host)?, stream)
            .await?;
        stream.write_all(greeting).await?;
        stream.read_u8().await.map(drop)
    };
    timeout(ATTEMPT_TIMEOUT, exchange).await?
}
