//! Checks the `[[network]]` tables, and decides which ports are announced to other brokers.

use std::path::PathBuf;

use super::Resolver;
use crate::network::table::{NETWORK, Table};
use crate::network::{DiscoveryUri, NetworkConnector, Peers};
use crate::paths::{Expansion, Variables, expand};
use crate::refusal::Refusal;
use crate::secrets::read_token;
use crate::value::Secret;
use crate::{ClientPort, KeyStores, Language, ZK_PATH_DEFAULT};

const NAME_BYTES_MAX: usize = 128;

/// A problem and its remedy.
type Problem = (String, &'static str);

fn problem<T>(text: &str, remedy: &'static str) -> Result<T, Problem> {
    Err((text.to_owned(), remedy))
}

impl Resolver {
    pub(super) fn network(
        &mut self,
        variables: Variables,
    ) -> Result<Vec<NetworkConnector>, Refusal> {
        let stores = self.key_stores()?;
        let mut connectors = Vec::new();
        for index in 0..self.keys.network.len() {
            let origin = self.origins.of_table(NETWORK, index).clone();
            let mut connector = expand_paths(&mut self.keys.network[index], variables)
                .and_then(|()| self.network_connector(&self.keys.network[index], &connectors))
                .map_err(|(problem, remedy)| Refusal::at(&origin, problem).cure(remedy))?;
            self.apply_stores(&stores, &mut connector);
            let warnings = warnings(&connector).map(|warning| format!("{origin}: {warning}"));
            self.warnings.extend(warnings);
            connectors.push(connector);
        }
        Ok(connectors)
    }

    fn network_connector(
        &self,
        table: &Table,
        earlier: &[NetworkConnector],
    ) -> Result<NetworkConnector, Problem> {
        let Some(uri) = table.uri.clone() else {
            let remedy = "add uri = \"static:(tcp://broker-b:61616)\"";
            return problem("this [[network]] has no uri", remedy);
        };
        let options = table.options();
        let name = &options.name;
        if !(1..=NAME_BYTES_MAX).contains(&name.len()) || name.contains(char::is_control) {
            let remedy = "use 1 to 128 bytes without control characters";
            return problem("the name of this [[network]] is invalid", remedy);
        }
        let is_twin =
            |other: &NetworkConnector| other.options.name == *name && other.uri.peers == uri.peers;
        if earlier.iter().any(is_twin) {
            let text = format!("two [[network]] tables named {name:?} dial the same brokers");
            return Err((text, "give each a different name"));
        }
        match (&uri.peers, &table.allowed_addresses) {
            (Peers::Listed(_), Some(_)) => {
                let text = "allowed_addresses applies only to discovered addresses";
                return problem(text, "remove it, or use a multicast:// or zookeeper: uri");
            }
            (_, Some(allowed)) if allowed.0.is_empty() => {
                let remedy = "list the other brokers, as in [\"10.0.0.0/8\"], or remove it";
                return problem("allowed_addresses is empty", remedy);
            }
            (Peers::Discovered(discovery), _) => self.check_discovery(discovery)?,
            (Peers::Listed(_), None) => {}
        }
        Ok(NetworkConnector {
            options,
            user: table.user.clone(),
            password: password(table)?,
            allowed_addresses: table.allowed_addresses.clone().map_or(vec![], |it| it.0),
            tls_ca: table.tls_ca.clone(),
            tls_identity: tls_identity(table, &uri.peers)?,
            tls_stores: KeyStores::default(),
            uri,
        })
    }

    fn check_discovery(&self, discovery: &DiscoveryUri) -> Result<(), Problem> {
        let DiscoveryUri::ZooKeeper { servers, path } = discovery else {
            return Ok(());
        };
        let Some(own_servers) = &self.keys.zk_address else {
            if servers.is_some() {
                return Ok(());
            }
            return Err((
                format!("{discovery} uses the cluster's ZooKeeper, but zk_address is not set"),
                "name the servers, as in zookeeper://zk1:2181,zk2:2181/replicamq-network",
            ));
        };
        let is_own_ensemble = servers.as_ref().is_none_or(|servers| {
            let mut servers = servers.0.iter();
            servers.any(|server| own_servers.0.contains(server))
        });
        let own_path = self.keys.zk_path.as_ref();
        let own_path = own_path.map_or(ZK_PATH_DEFAULT, |path| &path.0);
        if is_own_ensemble && format!("{path}/").starts_with(&format!("{own_path}/")) {
            return Err((
                format!("{discovery} is inside the cluster's zk_path, {own_path}"),
                "use a separate path that all groups share, such as zookeeper:/replicamq-network",
            ));
        }
        Ok(())
    }

    /// Applies `discovery_uri` to the first OpenWire port, and checks every announced port.
    pub(super) fn announce(&mut self, ports: &mut [ClientPort]) -> Result<(), Refusal> {
        if let Some(discovery) = self.keys.discovery_uri.clone() {
            let mut ports = ports.iter_mut();
            let is_dialable = |port: &&mut ClientPort| {
                port.language == Language::OpenWire && !port.needs_gateway()
            };
            let checked = match ports.find(is_dialable) {
                None => problem(
                    "discovery_uri announces an OpenWire address, but openwire is none or has no tcp:// or ssl:// address",
                    "set openwire, or remove discovery_uri",
                ),
                Some(port) if port.discovery.is_some() => problem(
                    "discovery_uri and the discoveryUri option of the first openwire address are both set",
                    "set only one of them",
                ),
                Some(port) => self.check_discovery(port.discovery.insert(discovery)),
            };
            checked.map_err(|(text, remedy)| self.refuse("discovery_uri", text).cure(remedy))?;
        }
        for port in ports {
            let Some(discovery) = &port.discovery else {
                continue;
            };
            let checked = match port.language {
                Language::OpenWire if port.needs_gateway() => problem(
                    "only tcp:// and ssl:// addresses can be announced",
                    "announce one of those",
                ),
                Language::OpenWire => self.check_discovery(discovery),
                _ => problem(
                    "the option discoveryUri applies only to OpenWire addresses",
                    "move it to an address in openwire",
                ),
            };
            checked
                .map_err(|(text, remedy)| self.refuse(port.language.key(), text).cure(remedy))?;
            if port.listen.advertised.is_loopback() {
                self.warnings.push(format!(
                    "{} is announced to {discovery}, but other machines cannot reach it (set openwire = \"tcp://0.0.0.0:61616\" and hostname)",
                    port.url()
                ));
            }
        }
        Ok(())
    }
}

fn expand_paths(table: &mut Table, variables: Variables) -> Result<(), Problem> {
    for (key, path) in [
        ("password_file", &mut table.password_file),
        ("tls_ca", &mut table.tls_ca),
        ("tls_certificate", &mut table.tls_certificate),
        ("tls_key", &mut table.tls_key),
    ] {
        let Some(path) = path else { continue };
        let expansion = expand(path, variables).map_err(|problem| {
            let problem = format!("{key} = {}: {problem}", path.display());
            (problem, "write the full path")
        })?;
        if let Expansion::Path(expanded) = expansion {
            *path = expanded;
        }
    }
    Ok(())
}

fn password(table: &Table) -> Result<Option<Secret>, Problem> {
    let is_invalid = |user: &String| user.is_empty() || user.contains(char::is_control);
    if table.user.as_ref().is_some_and(is_invalid) {
        let text = "the user of this [[network]] is empty or has a control character";
        return problem(text, "correct it, or remove it");
    }
    match (&table.password, &table.password_file) {
        (None, None) => Ok(None),
        _ if table.user.is_none() => problem(
            "this [[network]] has a password, but no user",
            "add user = \"NAME\"",
        ),
        (Some(_), Some(_)) => problem(
            "password and password_file are both set",
            "set only one of them",
        ),
        (Some(password), None) => Ok(Some(password.clone())),
        (None, Some(path)) => read_token(path).map(Some).map_err(|(problem, remedy)| {
            let problem = format!("password_file = {}: {problem}", path.display());
            (problem, remedy)
        }),
    }
}

fn tls_identity(table: &Table, peers: &Peers) -> Result<Option<(PathBuf, PathBuf)>, Problem> {
    let has_files = table.tls_ca.is_some() || table.tls_certificate.is_some();
    if let Peers::Listed(groups) = peers
        && has_files
        && !(groups.iter().flatten()).any(|target| target.endpoint.transport.is_tls())
    {
        return problem(
            "this [[network]] has TLS files, but no ssl:// address",
            "write ssl:// in its uri, or remove the tls_ settings; those for this broker's own ports belong above the first table",
        );
    }
    if table.tls_certificate.is_some() != table.tls_key.is_some() {
        let text = "this [[network]] has only one of tls_certificate and tls_key";
        return problem(text, "set both, or neither");
    }
    Ok(table.tls_certificate.clone().zip(table.tls_key.clone()))
}

fn warnings(connector: &NetworkConnector) -> impl Iterator<Item = &'static str> {
    let options = &connector.options;
    let is_idle = options.static_bridge && options.static_destinations.is_empty();
    let trusts_nobody = matches!(connector.uri.peers, Peers::Discovered(_))
        && connector.user.is_some()
        && connector.allowed_addresses.is_empty()
        && connector.tls_ca.is_none();
    let warnings = [
        is_idle.then_some("this [[network]] forwards nothing: static_bridge needs statically_included_destinations"),
        trusts_nobody.then_some("this [[network]] dials nobody: it sends its login only to discovered addresses that pass allowed_addresses or tls_ca"),
    ];
    warnings.into_iter().flatten()
}
