//! The nodes' names and ports, and the text of their configuration files.

use std::net::Ipv6Addr;
use std::str::FromStr;

use replicamq_config::{Address, HostName, NodeName};
use serde::{Deserialize, Serialize};
use tokio_rustls::rustls::pki_types::ServerName;

use super::authority::CERTIFICATE;
use super::common::{Common, DEFINITIONS};
use super::inputs::Inputs;
use super::{TOKEN, Tls, ZK_PASSWORD, activemq, connectors, ensemble};

const ADMIN_PORT: u16 = 8161;
pub(super) const REPLICATION_PORT: u16 = 61619;

/// The distance between the client and replication ports of two nodes on one host.
const PORT_STEP: u16 = 10;

/// An argument of the form `[NODE=]HOST`.
#[derive(Debug, Clone)]
pub(super) struct Host {
    pub(super) name: Option<NodeName>,
    pub(super) host: String,
}

impl Host {
    pub(super) fn is_loopback(&self) -> bool {
        Address::new(&self.host, 0).is_loopback()
    }

    pub(super) fn means(&self, node: &Node) -> bool {
        self.host == node.host && self.name.as_ref().is_none_or(|name| name.0 == node.name)
    }
}

impl FromStr for Host {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (name, host) = match text.split_once('=') {
            Some((name, host)) => (Some(name.parse()?), host),
            None => (None, text),
        };
        let bare = host.strip_prefix('[').and_then(|one| one.strip_suffix(']'));
        let HostName(host) = bare.unwrap_or(host).parse()?;
        let host = host.trim_end_matches('.').to_ascii_lowercase();
        if ServerName::try_from(host.as_str()).is_err() || Address::new(&host, 0).is_unspecified() {
            return Err(format!(
                "other nodes cannot connect to `{host}`: use the machine's host name or IP address"
            ));
        }
        Ok(Self { name, host })
    }
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Node {
    pub(super) name: String,
    pub(super) host: String,
    /// Tells the ports of several nodes on one host apart.
    pub(super) slot: u16,
}

impl Node {
    pub(super) fn is_loopback(&self) -> bool {
        Address::new(&self.host, 0).is_loopback()
    }

    pub(super) fn port(&self, first: u16) -> u16 {
        first + self.slot * PORT_STEP
    }

    pub(super) fn interface(&self) -> &str {
        match self.host.parse::<Ipv6Addr>() {
            _ if self.is_loopback() => &self.host,
            Ok(_) => "::",
            Err(_) => "0.0.0.0",
        }
    }

    fn listener(&self, scheme: &str, port: u16) -> String {
        format!(
            "{scheme}://{}",
            Address::new(self.interface(), port).authority()
        )
    }
}

pub(super) struct Plan {
    pub(super) inputs: Inputs,
    pub(super) common: Common,
    pub(super) has_zk_password: bool,
}

impl Plan {
    pub(super) fn has_zk_tls(&self) -> bool {
        self.inputs.has_tls() && !self.inputs.zookeeper.is_empty()
    }

    fn admin_scheme(&self) -> &'static str {
        if self.inputs.has_tls() {
            "https"
        } else {
            "tcp"
        }
    }

    /// A value for `--node`.
    pub(super) fn admin_urls(&self) -> String {
        let url = |node: &Node| {
            let address = Address::new(&node.host, ADMIN_PORT + node.slot);
            format!("{}://{}", self.admin_scheme(), address.authority())
        };
        self.inputs
            .nodes
            .iter()
            .map(url)
            .collect::<Vec<_>>()
            .join(",")
    }

    /// The scheme of the client ports, and the first ports for OpenWire, STOMP, AMQP and MQTT.
    fn client_ports(&self) -> (&'static str, [u16; 4]) {
        match self.inputs.tls {
            Tls::All => ("ssl", [61617, 61614, 5671, 8883]),
            Tls::Nodes | Tls::Off => ("tcp", [61616, 61613, 5672, 1883]),
        }
    }

    /// The settings from the XML, with this node's connectors.
    fn imported(&self, node: &Node) -> anyhow::Result<Option<toml::Table>> {
        let mut imported = self.common.settings.clone();
        if let Some(settings) = &mut imported {
            connectors::relocate(settings, node, self.inputs.tls)?;
        }
        Ok(imported)
    }

    /// `None` if the XML has no OpenWire connector.
    pub(super) fn failover_uri(&self) -> Option<String> {
        let uri = |node: &Node| {
            let (scheme, port) = if let Some(settings) = self.imported(node).ok()? {
                let first = connectors::first_openwire(&settings)?;
                (first.transport.scheme(), first.address.port)
            } else {
                let (scheme, [openwire, ..]) = self.client_ports();
                (scheme, node.port(openwire))
            };
            Some(format!(
                "{scheme}://{}",
                Address::new(&node.host, port).authority()
            ))
        };
        let uris: Vec<String> = self.inputs.nodes.iter().map(uri).collect::<Option<_>>()?;
        Some(format!("failover:({})", uris.join(",")))
    }

    /// The variables for a folder that is copied by hand: the systemd unit passes its private files as credentials.
    pub(super) fn environment(&self, node: &Node) -> String {
        let directory = format!("/run/credentials/replicamq@{}.service", node.name);
        let mut lines = vec![
            "# The systemd unit passes these files to the broker as credentials, so only root needs to read them.".to_owned(),
        ];
        if self.inputs.has_tls() {
            lines.push(format!("REPLICAMQ_TLS_KEY={directory}/tls-key"));
        }
        if self.has_zk_tls() {
            lines.push(format!("REPLICAMQ_ZK_TLS_KEY={directory}/tls-key"));
        }
        if self.common.has_definitions() {
            lines.push(format!(
                "REPLICAMQ_DEFINITIONS_FILE={directory}/definitions"
            ));
        }
        if self.has_zk_password {
            lines.push(format!(
                "REPLICAMQ_ZK_PASSWORD_FILE={directory}/zk-password"
            ));
        }
        lines.join("\n") + "\n"
    }

    /// The configuration of a node whose files are in `directory`.
    pub(super) fn configuration(&self, node: &Node, directory: &str) -> anyhow::Result<String> {
        let (inputs, name) = (&self.inputs, &node.name);
        let file = |name: &str, file: &str| key(name, &format!("{directory}/{file}"));
        let members: Vec<&str> = self
            .inputs
            .nodes
            .iter()
            .map(|one| one.name.as_str())
            .collect();
        let mut lines = vec![
            "# Written by `replicamq cluster init`. `replicamq serve --help` lists all keys."
                .to_owned(),
            String::new(),
            key("node", name),
            key("hostname", &node.host),
            key("directory", &format!("{}/{name}", inputs.data_directory)),
            "\n# The console and the admin commands.".to_owned(),
            key(
                "admin",
                &node.listener(self.admin_scheme(), ADMIN_PORT + node.slot),
            ),
            "admin_login = true".to_owned(),
            "\n# The cluster.".to_owned(),
            key("zk_address", &ensemble::address(inputs)),
            key("zk_path", &inputs.zk_path),
            key("members", &members.join(",")),
            key("bind", &node.listener("tcp", node.port(REPLICATION_PORT))),
            file("security_token_file", TOKEN),
        ];
        lines.extend(
            self.has_zk_password
                .then(|| file("zk_password_file", ZK_PASSWORD)),
        );
        if inputs.has_tls() {
            lines.extend([
                "\n# This node's certificate, and the CA that signs those of all nodes.".to_owned(),
                file("tls_certificate", &format!("{name}.pem")),
                file("tls_key", &format!("{name}.key")),
                file("replication_tls_ca", CERTIFICATE),
            ]);
        }
        if self.has_zk_tls() {
            lines.extend([
                file("zk_tls_ca", CERTIFICATE),
                file("zk_tls_certificate", &format!("{name}.pem")),
                file("zk_tls_key", &format!("{name}.key")),
            ]);
        }
        if self.common.has_definitions() {
            lines.extend([
                "\n# The first users, rules and policies. `replicamq definitions` and `replicamq user` change the stored ones.".to_owned(),
                file("definitions_file", DEFINITIONS),
                "# The user admin has its own password instead of the token.".to_owned(),
                "admin_token_login = false".to_owned(),
            ]);
        }
        if let Some(mut settings) = self.imported(node)? {
            activemq::locate_files(&mut settings, directory);
            lines.push("\n# From activemq.xml. Only the master opens the client ports.".to_owned());
            lines.push(toml::to_string(&settings)?.trim_end().to_owned());
        } else {
            lines.extend(self.default_connectors(node));
        }
        Ok(lines.join("\n") + "\n")
    }

    fn default_connectors(&self, node: &Node) -> [String; 5] {
        let (scheme, [openwire, stomp, amqp, mqtt]) = self.client_ports();
        let client = |name: &str, first: u16| key(name, &node.listener(scheme, node.port(first)));
        [
            "\n# Client ports. Only the master opens them.".to_owned(),
            client("openwire", openwire),
            client("stomp", stomp),
            format!("# {}", client("amqp", amqp)),
            format!("# {}", client("mqtt", mqtt)),
        ]
    }
}

pub(super) fn key(key: &str, value: &str) -> String {
    format!("{key} = {}", toml::Value::from(value))
}
