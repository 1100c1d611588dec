//! Finds the certificate, key and CA files that cannot be loaded, also those of links that make no handshake for a long time.

use std::collections::BTreeSet;
use std::fmt;
use std::path::PathBuf;

use replicamq_config::{Config, KeyStores, Ldap, Tls};

use super::nodes::mutual;
use super::{Trust, database, listener, service};
use crate::renewed::{LOOK_EVERY_MS, Stamp};

/// The files of one end of a TLS link.
struct Link {
    paths: Vec<PathBuf>,
    load: Box<dyn Fn() -> anyhow::Result<()> + Send + Sync>,
    /// The state of the files when they were last loaded without an error.
    loaded: Option<Vec<Option<Stamp>>>,
}

impl Link {
    fn new(
        paths: Vec<PathBuf>,
        load: impl Fn() -> anyhow::Result<()> + Send + Sync + 'static,
    ) -> Self {
        Self {
            paths,
            load: Box::new(load),
            loaded: None,
        }
    }

    fn listening(files: Tls) -> Self {
        Self::new(listener::paths(&files), move || {
            listener::expiry_ms(&files)?;
            Ok(())
        })
    }

    fn connecting(trust: Trust, stores: KeyStores) -> Self {
        let paths = client_paths(trust.ca.as_ref(), trust.identity.as_ref());
        Self::new(paths, move || trust.config_with(&stores).map(drop))
    }

    fn failure(&mut self) -> Option<String> {
        let stamps = Some(self.paths.iter().map(|path| Stamp::of(path)).collect());
        if stamps == self.loaded {
            return None;
        }
        let error = (self.load)().err();
        self.loaded = stamps.filter(|_| error.is_none());
        error.map(|error| format!("{error:#}"))
    }
}

fn client_paths(ca: Option<&PathBuf>, identity: Option<&(PathBuf, PathBuf)>) -> Vec<PathBuf> {
    let identity = identity.into_iter().flat_map(|(chain, key)| [chain, key]);
    ca.into_iter().chain(identity).cloned().collect()
}

/// Loads the files of a node's TLS links whenever they have changed or the last attempt has failed.
pub struct FileCheck {
    links: Vec<Link>,
    failures: BTreeSet<String>,
    due_ms: u64,
}

impl fmt::Debug for FileCheck {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("FileCheck").finish_non_exhaustive()
    }
}

impl FileCheck {
    pub fn new(config: &Config) -> Self {
        let mut links = Vec::from_iter(config.tls.clone().map(Link::listening));
        let cluster = config.cluster.as_ref();
        let between_nodes = cluster.and_then(|it| it.tls.as_ref());
        let between_sites = config.site.as_ref().and_then(|it| it.tls.as_ref());
        for tls in between_nodes.into_iter().chain(between_sites) {
            links.push(Link::listening(mutual(&tls.ca, &tls.certificate, &tls.key)));
        }
        let mut connect = |ca: &Option<PathBuf>, identity: &Option<_>, stores| {
            let (ca, identity) = (ca.clone(), identity.clone());
            links.push(Link::connecting(Trust { ca, identity }, stores));
        };
        connect(&config.admin_tls_ca, &None, KeyStores::default());
        if let Some(zookeeper) = cluster.map(|it| &it.zk_security) {
            connect(&zookeeper.ca, &zookeeper.identity, KeyStores::default());
        }
        for it in &config.network {
            connect(&it.tls_ca, &it.tls_identity, it.tls_stores.clone());
        }
        if let Some(tls) = config.sql.as_ref().map(|it| it.database.tls.clone()) {
            let paths = client_paths(tls.ca.as_ref(), tls.identity.as_ref());
            links.push(Link::new(paths, move || {
                database::connector(&tls).map(drop)
            }));
        }
        let logins = &config.authentication;
        if let Some(ldap) = logins.ldap.clone().filter(Ldap::uses_tls) {
            links.push(Link::new(Vec::from_iter(ldap.ca.clone()), move || {
                service::ldap_config(ldap.ca.as_deref(), ldap.ca_store.as_ref()).map(drop)
            }));
        }
        for ca in logins.issuers.iter().filter_map(|it| it.tls_ca.clone()) {
            links.push(Link::new(vec![ca.clone()], move || {
                service::authorities(Some(&ca)).map(drop)
            }));
        }
        links.retain(|link| !link.paths.is_empty());
        Self {
            links,
            failures: BTreeSet::new(),
            due_ms: 0,
        }
    }

    /// Whether [`Self::run`] should be called now. A check without files is due once, to end an earlier one's failures.
    pub fn is_due(&self, now_ms: u64) -> bool {
        self.due_ms == 0 || (!self.links.is_empty() && now_ms >= self.due_ms)
    }

    /// Blocks while it reads the files.
    pub fn run(&mut self, now_ms: u64) {
        self.due_ms = now_ms + LOOK_EVERY_MS;
        self.failures = self.links.iter_mut().filter_map(Link::failure).collect();
    }

    /// The distinct errors of the last run, each of which names a file.
    pub fn failures(&self) -> impl Iterator<Item = &str> {
        self.failures.iter().map(String::as_str)
    }
}
