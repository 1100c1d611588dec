//! Resolves the keys that start with `site_`.

#[cfg(test)]
mod tests;

use super::Resolver;
use crate::endpoint::List;
use crate::site::{SITE_PORT, Site, SiteAddress, SiteName, SiteTls};
use crate::{
    Address, Durability, KEYS, Refusal, ReplicationTls, Secret, Settings, StoreKind, TlsMode,
};

/// Enough for several routes to each node of the largest cluster.
const PEERS_MAX: usize = 32;

impl Resolver {
    pub(super) fn site(&mut self) -> Result<Option<Site>, Refusal> {
        let Some(SiteName(name)) = self.keys.site_name.clone() else {
            return self.check_no_site().map(|()| None);
        };
        self.check_store_key(Some("site_name"), StoreKind::Replicated)?;
        self.check_site_sync()?;
        let role = self.keys.site_role.ok_or_else(|| {
            self.lacks(
                "site_name",
                "site_role",
                "primary at one site and standby at the other",
            )
        })?;
        let bind = self.site_bind()?;
        let peers = self.site_peers(bind.as_ref())?;
        let token = self.site_token("site_token")?.ok_or_else(|| {
            self.lacks(
                "site_name",
                "site_token_file",
                "a file with a secret that both sites share (`replicamq site init` writes one)",
            )
        })?;
        let tls = self.site_tls()?;
        if tls.is_none() && !bind.iter().chain(&peers).all(Address::is_loopback) {
            self.warnings.push("site_tls = off: every message and the site token travel between the sites in clear text".to_owned());
        }
        Ok(Some(Site {
            name,
            role,
            bind,
            peers,
            token,
            secondary_token: self.site_token("site_secondary_token")?,
            tls,
            tls_server_name: self.keys.site_tls_server_name.clone().map(|name| name.0),
            wait_for_peer: self.keys.site_wait_for_peer,
        }))
    }

    fn check_no_site(&self) -> Result<(), Refusal> {
        let settings = Settings::of(&self.keys);
        let mut keys = KEYS.iter().map(|(key, _)| *key);
        match keys.find(|key| key.starts_with("site_") && !settings.get(key).is_empty()) {
            Some(key) => Err(self.lacks(key, "site_name", "the name of this node's site")),
            None => Ok(()),
        }
    }

    /// A site that lost its committed demotion would serve at the same time as the new primary.
    fn check_site_sync(&self) -> Result<(), Refusal> {
        let is_clustered = self.keys.zk_address.is_some();
        match self.keys.sync {
            Some(sync) if sync.local != Durability::Disk || is_clustered && sync.remote != Durability::Disk => Err(self
                .refuse("sync", format!("sync = {sync} cannot be used with site_name: a crash could undo a switchover, and both sites would serve clients"))
                .cure("use quorum_disk, the default")),
            _ => Ok(()),
        }
    }

    fn site_bind(&mut self) -> Result<Option<Address>, Refusal> {
        let default = || List(vec![SiteAddress(Address::new("0.0.0.0", SITE_PORT))]);
        match &self.keys.site_bind.get_or_insert_with(default).0[..] {
            [] => Ok(None),
            [SiteAddress(address)] => Ok(Some(address.clone())),
            _ => Err(self
                .refuse("site_bind", "site_bind takes one address".to_owned())
                .cure("list the addresses of the other site in site_peers")),
        }
    }

    fn site_peers(&mut self, bind: Option<&Address>) -> Result<Vec<Address>, Refusal> {
        let List(listed) = self.keys.site_peers.get_or_insert(List(Vec::new())).clone();
        let refuse = |problem| self.refuse("site_peers", problem);
        if listed.len() > PEERS_MAX {
            return Err(refuse(format!(
                "site_peers lists more than {PEERS_MAX} addresses"
            )));
        }
        let mut peers = Vec::new();
        for peer in listed {
            let peer = peer.dialable().map_err(refuse)?;
            if peers.contains(&peer) {
                return Err(refuse(format!("site_peers lists {peer} twice")));
            }
            if bind == Some(&peer) {
                return Err(refuse(format!(
                    "site_peers lists {peer}, which is this node's site_bind"
                ))
                .cure("list only the addresses of the other site"));
            }
            peers.push(peer);
        }
        if bind.is_none() && peers.is_empty() {
            return Err(self
                .refuse(
                    "site_bind",
                    "with site_bind = none and no site_peers, the sites cannot connect".to_owned(),
                )
                .cure("set site_peers to the addresses of the other site"));
        }
        Ok(peers)
    }

    fn site_token(&mut self, key: &str) -> Result<Option<Secret>, Refusal> {
        let token = self.secret(key, &format!("{key}_file"))?;
        self.check_token(key, token.as_ref())?;
        Ok(token)
    }

    fn site_tls(&mut self) -> Result<Option<ReplicationTls>, Refusal> {
        if *self.keys.site_tls.get_or_insert(SiteTls::Required) == SiteTls::Off {
            return Ok(None);
        }
        let keys = &self.keys;
        let ca = keys.site_tls_ca.clone().ok_or_else(|| {
            self.refuse("site_name", "the link between sites uses TLS, but site_tls_ca is not set".to_owned())
                .cure("create certificates with `replicamq site init`, or set site_tls = \"off\" if the network is already encrypted")
        })?;
        let own = (keys.site_tls_certificate.clone(), keys.site_tls_key.clone());
        let replication = keys
            .replication_tls_certificate
            .clone()
            .zip(keys.replication_tls_key.clone());
        let clients = keys.tls_certificate.clone().zip(keys.tls_key.clone());
        let pair = self.key_pair("site_tls", own)?.or(replication).or(clients);
        let (certificate, key) = pair.ok_or_else(|| {
            self.refuse(
                "site_tls_ca",
                "TLS between sites requires a certificate and a private key for this node"
                    .to_owned(),
            )
            .cure("set site_tls_certificate and site_tls_key")
        })?;
        Ok(Some(ReplicationTls {
            mode: TlsMode::Required,
            ca,
            certificate,
            key,
        }))
    }
}
