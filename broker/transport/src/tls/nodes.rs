//! The certificates with which a node connects to other nodes and to ZooKeeper, and accepts other nodes.

use std::path::Path;
use std::sync::Arc;

use replicamq_config::{KeyStores, Loaded, Refusal, ReplicationTls, Tls, TlsClients};
use tokio_rustls::rustls::ClientConfig;
use tokio_rustls::rustls::client::WebPkiServerVerifier;
use tokio_rustls::rustls::client::danger::ServerCertVerifier;
use tokio_rustls::rustls::crypto::aws_lc_rs;
use tokio_rustls::rustls::pki_types::UnixTime;
use tokio_rustls::rustls::server::WebPkiClientVerifier;

use super::files::{Pem, Role};
use super::listener::check_files;
use super::{Acceptor, Trust, server_name};
use crate::renewed::Renewed;

/// Both ends of mutual TLS between nodes. Replaced files apply to new connections.
#[derive(Debug)]
pub struct NodeTls {
    pub acceptor: Acceptor,
    pub client: Renewed<Arc<ClientConfig>, anyhow::Error>,
}

impl NodeTls {
    pub fn new(files: &ReplicationTls) -> anyhow::Result<Self> {
        let paths = vec![
            files.ca.clone(),
            files.certificate.clone(),
            files.key.clone(),
        ];
        let trust = Trust {
            ca: Some(files.ca.clone()),
            identity: Some((files.certificate.clone(), files.key.clone())),
        };
        Ok(Self {
            acceptor: Acceptor::new(&mutual(&files.ca, &files.certificate, &files.key))?,
            client: Renewed::new(
                "the certificate for connections to other nodes",
                paths,
                move || trust.config(),
            )?,
        })
    }
}

pub(super) fn mutual(ca: &Path, certificate: &Path, key: &Path) -> Tls {
    Tls {
        certificate: certificate.to_owned(),
        key: key.to_owned(),
        clients: Some(TlsClients {
            ca: ca.to_owned(),
            are_needed: true,
        }),
        stores: KeyStores::default(),
    }
}

/// Refuses unusable files for connections to other nodes and to ZooKeeper, and returns warnings.
pub fn check_links(loaded: &Loaded) -> Result<Vec<String>, Refusal> {
    let mut warnings = Vec::new();
    let replication = loaded
        .config
        .cluster
        .as_ref()
        .and_then(|cluster| cluster.tls.as_ref());
    // The default is the CA between nodes, which is checked under its own key.
    let admin_ca = loaded.config.admin_tls_ca.as_ref();
    if let Some(ca) = admin_ca.filter(|ca| replication.is_none_or(|tls| tls.ca != **ca)) {
        check_ca(loaded, "admin_tls_ca", ca)?;
    }
    if let Some(tls) = loaded
        .config
        .site
        .as_ref()
        .and_then(|site| site.tls.as_ref())
    {
        let keys = ["site_tls_certificate", "site_tls_key", "site_tls_ca"];
        let files = mutual(&tls.ca, &tls.certificate, &tls.key);
        warnings.extend(check_files(loaded, &files, keys)?);
    }
    let Some(cluster) = &loaded.config.cluster else {
        return Ok(warnings);
    };
    if let Some(tls) = replication {
        let keys = [
            "replication_tls_certificate",
            "replication_tls_key",
            "replication_tls_ca",
        ];
        let expiry = check_files(loaded, &mutual(&tls.ca, &tls.certificate, &tls.key), keys)?;
        let unfit = verify_own(tls, &cluster.replication.advertised.host).err().map(|error| {
            format!(
                "other nodes with the same replication_tls_ca will reject the certificate in {}: {error}. It must be signed by that CA, name the host in advertise_replication, and allow both server and client authentication",
                tls.certificate.display()
            )
        });
        warnings.extend(expiry.or(unfit));
    }
    if let Some(ca) = &cluster.zk_security.ca {
        check_ca(loaded, "zk_tls_ca", ca)?;
        if let Some((certificate, key)) = &cluster.zk_security.identity {
            let keys = ["zk_tls_certificate", "zk_tls_key", "zk_tls_ca"];
            warnings.extend(check_files(loaded, &mutual(ca, certificate, key), keys)?);
        }
    }
    Ok(warnings)
}

fn check_ca(loaded: &Loaded, key: &str, path: &Path) -> Result<(), Refusal> {
    let roots = Pem::read(Role::Authorities, path).and_then(Pem::authorities);
    roots
        .map(drop)
        .map_err(|unusable| unusable.refusal(loaded, key))
}

/// Verifies this node's certificate as another node would, in both directions.
fn verify_own(files: &ReplicationTls, host: &str) -> anyhow::Result<()> {
    let roots = Arc::new(Pem::read(Role::Authorities, &files.ca)?.authorities()?);
    let chain = Pem::read(Role::Certificate, &files.certificate)?.certificates()?;
    let (own, issuers) = chain.split_first().expect("a chain is never empty");
    let (provider, now) = (Arc::new(aws_lc_rs::default_provider()), UnixTime::now());
    WebPkiServerVerifier::builder_with_provider(Arc::clone(&roots), Arc::clone(&provider))
        .build()?
        .verify_server_cert(own, issuers, &server_name(host)?, &[], now)?;
    WebPkiClientVerifier::builder_with_provider(roots, provider)
        .build()?
        .verify_client_cert(own, issuers, now)?;
    Ok(())
}
