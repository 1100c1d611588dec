//! The expiry times of a node's certificates, for metrics.

use std::path::Path;

use replicamq_config::{Config, Tls};
use x509_cert::Certificate;
use x509_cert::der::Decode;

use super::files::{Pem, Role, Unusable};
use super::listener::expiry_ms;
use super::nodes::mutual;
use crate::renewed::Renewed;

const LOG_NAME: &str = "the expiry time of a certificate";

type Expiry = Renewed<u64, Unusable>;

/// Follows renewed files as the listeners do: a replacement that cannot be used changes nothing.
#[derive(Debug)]
pub struct Expiries(Vec<(&'static str, Expiry)>);

impl Expiries {
    /// Blocks while it reads the files.
    pub fn new(config: &Config) -> Result<Self, Unusable> {
        let mut all = Vec::new();
        if let Some(tls) = &config.tls {
            all.push(("server", of_identity(tls.clone())?));
            if let Some(files) = super::sni::files(tls) {
                all.push(("sni", of_identity(files)?));
            }
            if let (Some(clients), None) = (&tls.clients, &tls.stores.trust) {
                all.push(("client_ca", of_authorities(&clients.ca)?));
            }
        }
        if let Some(cluster) = &config.cluster {
            if let Some(tls) = &cluster.tls {
                all.push((
                    "replication",
                    of_identity(mutual(&tls.ca, &tls.certificate, &tls.key))?,
                ));
                all.push(("replication_ca", of_authorities(&tls.ca)?));
            }
            if let Some(ca) = &cluster.zk_security.ca {
                all.push(("zookeeper_ca", of_authorities(ca)?));
                if let Some((certificate, key)) = &cluster.zk_security.identity {
                    all.push(("zookeeper", of_identity(mutual(ca, certificate, key))?));
                }
            }
        }
        Ok(Self(all))
    }

    /// The purpose of each certificate, and its expiry in milliseconds since the Unix epoch.
    pub async fn current(&self) -> Vec<(&'static str, u64)> {
        let mut times = Vec::new();
        for (purpose, expiry) in &self.0 {
            times.push((*purpose, expiry.get().await));
        }
        times
    }
}

fn of_identity(files: Tls) -> Result<Expiry, Unusable> {
    let paths = vec![files.certificate.clone(), files.key.clone()];
    Renewed::new(LOG_NAME, paths, move || expiry_ms(&files))
}

/// The latest expiry in the file, because a replaced CA often stays beside its successor.
fn of_authorities(path: &Path) -> Result<Expiry, Unusable> {
    let path = path.to_owned();
    Renewed::new(LOG_NAME, vec![path.clone()], move || {
        let encoded = Pem::read(Role::Authorities, &path)?.certificates()?;
        let parsed = encoded
            .iter()
            .filter_map(|der| Certificate::from_der(der).ok());
        let ends = parsed.map(|one| {
            one.tbs_certificate()
                .validity()
                .not_after
                .to_unix_duration()
        });
        Ok(ends.max().map_or(u64::MAX, |end| end.as_secs() * 1_000))
    })
}
