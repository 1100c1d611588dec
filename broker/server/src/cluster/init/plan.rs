//! Turns a list of hosts into nodes with names and ports, and renders their configuration files.

use std::net::Ipv6Addr;
use std::path::Path;
use std::str::FromStr;

use anyhow::{Context, ensure};
use replicamq_config::{Address, HostName, NodeName, REPLICAS_MAX, comments, read_text};
use tokio_rustls::rustls::pki_types::ServerName;

use super::authority::{CERTIFICATE, FILES};
use super::common::{self, Common, DEFINITIONS};
use super::{
    ADMIN_PASSWORD, APP_PASSWORD, InitArgs, TOKEN, Tls, ZK_PASSWORD, activemq, connectors,
};

/// The distance between the client and replication ports of two nodes on one host.
const PORT_STEP: u16 = 10;

/// An argument of the form `[NODE=]HOST`.
#[derive(Debug, Clone)]
pub(super) struct Host {
    name: Option<NodeName>,
    host: String,
}

impl Host {
    pub(super) fn is_loopback(&self) -> bool {
        Address::new(&self.host, 0).is_loopback()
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

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Node {
    pub(super) name: String,
    pub(super) host: String,
    /// The number of earlier nodes on the same host.
    slot: u16,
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

pub(super) struct Plan<'a> {
    pub(super) args: &'a InitArgs,
    pub(super) nodes: Vec<Node>,
    pub(super) common: Common,
    pub(super) has_zk_password: bool,
}

impl<'a> Plan<'a> {
    pub(super) fn new(args: &'a InitArgs) -> anyhow::Result<Self> {
        let count = args.hosts.len();
        ensure!(
            count <= REPLICAS_MAX as usize,
            "{count} hosts are listed, but a cluster has at most {REPLICAS_MAX} nodes"
        );
        let mut nodes: Vec<Node> = Vec::new();
        for (number, Host { name, host }) in (1..).zip(args.hosts.clone()) {
            let name = name.map_or_else(|| format!("broker-{number}"), |name| name.0);
            ensure!(
                nodes.iter().all(|node| node.name != name),
                "two nodes are named {name}: give each its own name, as in NODE=HOST"
            );
            ensure!(
                ![
                    "ca",
                    "definitions",
                    TOKEN,
                    ADMIN_PASSWORD,
                    APP_PASSWORD,
                    ZK_PASSWORD,
                    common::FOLDER
                ]
                .iter()
                .chain(&FILES)
                .any(|file| *file == name),
                "a node named {name} would collide with the cluster's files: choose another name"
            );
            let slot = nodes.iter().filter(|node| node.host == host).count();
            let slot = u16::try_from(slot)?;
            nodes.push(Node { name, host, slot });
        }
        if let Some(local) = nodes.iter().find(|node| node.is_loopback()) {
            ensure!(
                nodes.iter().all(Node::is_loopback),
                "other machines cannot reach {}: use that machine's host name or IP address",
                local.host
            );
        }
        Ok(Self {
            args,
            nodes,
            common: Common::default(),
            has_zk_password: false,
        })
    }

    /// The scheme of the client ports, and the first ports for OpenWire, STOMP, AMQP and MQTT.
    fn client_ports(&self) -> (&'static str, [u16; 4]) {
        match self.args.tls {
            Tls::All => ("ssl", [61617, 61614, 5671, 8883]),
            Tls::Nodes | Tls::Off => ("tcp", [61616, 61613, 5672, 1883]),
        }
    }

    /// The settings from the XML, with this node's connectors.
    fn imported(&self, node: &Node) -> anyhow::Result<Option<toml::Table>> {
        let mut imported = self.common.settings.clone();
        if let Some(settings) = &mut imported {
            connectors::relocate(settings, node, self.args.tls)?;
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
        let uris: Vec<String> = self.nodes.iter().map(uri).collect::<Option<_>>()?;
        Some(format!("failover:({})", uris.join(",")))
    }

    /// The variables for the systemd unit, whose dynamic user gets the private files as credentials.
    pub(super) fn environment(&self, node: &Node) -> String {
        let directory = format!("/run/credentials/replicamq@{}.service", node.name);
        let mut lines = vec![
            "# The systemd unit passes these files to the broker as credentials, so only root needs to read them.".to_owned(),
        ];
        if self.args.tls != Tls::Off {
            lines.push(format!("REPLICAMQ_TLS_KEY={directory}/tls-key"));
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
        let (args, name) = (self.args, &node.name);
        let file = |name: &str, file: &str| key(name, &format!("{directory}/{file}"));
        let members: Vec<&str> = self.nodes.iter().map(|one| one.name.as_str()).collect();
        let admin_scheme = if args.tls == Tls::Off { "tcp" } else { "https" };
        let mut lines = vec![
            "# Written by `replicamq cluster init`. `replicamq serve --help` lists all keys."
                .to_owned(),
            String::new(),
            key("node", name),
            key("hostname", &node.host),
            key("directory", &format!("{}/{name}", args.data_directory)),
            "\n# The console and the admin commands.".to_owned(),
            key("admin", &node.listener(admin_scheme, 8161 + node.slot)),
            "admin_login = true".to_owned(),
            "\n# The cluster.".to_owned(),
            key("zk_address", &args.zk_address.to_string()),
            key("zk_path", &args.zk_path.0),
            format!("replicas = {}", self.nodes.len()),
            key("members", &members.join(",")),
            key("bind", &node.listener("tcp", node.port(61619))),
            file("security_token_file", TOKEN),
        ];
        lines.extend(
            self.has_zk_password
                .then(|| file("zk_password_file", ZK_PASSWORD)),
        );
        if args.tls != Tls::Off {
            lines.extend([
                "\n# This node's certificate, and the CA that signs those of all nodes.".to_owned(),
                file("tls_certificate", &format!("{name}.pem")),
                file("tls_key", &format!("{name}.key")),
                file("replication_tls_ca", CERTIFICATE),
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

    /// Fails if the folder from an earlier run describes another host or cluster. Other edits are the operator's.
    pub(super) fn check_existing(&self, node: &Node, folder: &Path) -> anyhow::Result<()> {
        let path = folder.join(format!("{}.toml", node.name));
        let shown = path.display();
        let remedy = "delete that folder, or use another --output";
        let text = read_text(&path, super::files::TEXT_BYTES_MAX, comments::toml).ok();
        // A parser's error could quote a secret that the operator has added.
        let found = text.and_then(|text| text.parse::<toml::Table>().ok());
        let found = found.with_context(|| format!("{shown} is missing or invalid: {remedy}"))?;
        let planned: toml::Table = self
            .configuration(node, &self.args.config_directory)?
            .parse()?;
        for key in ["hostname", "zk_address", "zk_path", "replication_tls_ca"] {
            let value = |table: &toml::Table| {
                let value = table.get(key);
                value.map_or_else(|| "unset".to_owned(), ToString::to_string)
            };
            let (found, planned) = (value(&found), value(&planned));
            ensure!(
                found == planned,
                "{key} is {found} in {shown}, but would now be {planned}: repeat the earlier hosts and options in the same order, {remedy}"
            );
        }
        Ok(())
    }
}

pub(super) fn key(key: &str, value: &str) -> String {
    format!("{key} = {}", toml::Value::from(value))
}
