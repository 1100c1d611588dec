//! Places a cluster's own ZooKeeper servers on hosts, and renders their configuration.

use anyhow::{bail, ensure};
use replicamq_config::Address;
use serde::{Deserialize, Serialize};

use super::authority::CERTIFICATE;
use super::inputs::Inputs;
use super::plan::{Host, Node};

/// Begins the names of the servers' folders and files.
pub(super) const NAME: &str = "zookeeper";
pub(crate) const CONFIGURATION: &str = "zoo.cfg";
/// A server's private key, followed by its certificate.
pub(crate) const KEY_STORE: &str = "zookeeper.pem";

/// For the brokers, or with TLS only for monitoring on the server's own host.
pub(crate) const CLIENT_PORT: u16 = 2181;
pub(crate) const TLS_PORT: u16 = 2281;
pub(crate) const PEER_PORTS: [u16; 2] = [2888, 3888];

const SERVER_KEY: &str = "server.";

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Server {
    pub(super) id: u32,
    pub(super) host: String,
}

impl Server {
    pub(super) fn folder(&self) -> String {
        format!("{NAME}-{}", self.id)
    }

    fn is_loopback(&self) -> bool {
        Address::new(&self.host, 0).is_loopback()
    }

    /// The unit's is apart from the messages, so that a full data disk does not stop elections.
    pub(super) fn data_directory(&self, inputs: &Inputs) -> String {
        if inputs.is_for_units() {
            "/var/lib/replicamq-zookeeper".to_owned()
        } else {
            format!("{}/{}", inputs.data_directory, self.folder())
        }
    }
}

/// The servers after this run. `chosen` is the value of `--zk-hosts`.
///
/// An existing ensemble changes by one server at a time, so that its old and new quorums overlap. A new server gets a
/// new id, so that the replaced one cannot rejoin.
pub(super) fn place(
    inputs: &Inputs,
    chosen: &[Host],
    removed: Option<&Node>,
) -> anyhow::Result<Vec<Server>> {
    let mut hosts: Vec<&str> = chosen.iter().map(|it| it.host.as_str()).collect();
    for (index, host) in hosts.iter().enumerate() {
        ensure!(
            !hosts[..index].contains(host),
            "--zk-hosts lists {host} twice"
        );
        ensure!(
            !Address::new(host, 0).is_loopback() || inputs.nodes.iter().all(Node::is_loopback),
            "other machines cannot reach {host}: use that machine's host name or IP address"
        );
    }
    let old = &inputs.zookeeper;
    if hosts.is_empty() {
        hosts = default_hosts(inputs, removed)?;
    }
    let is_new = |host: &&str| old.iter().all(|server| server.host != *host);
    let new: Vec<&str> = hosts.iter().copied().filter(is_new).collect();
    let mut servers = old.clone();
    servers.retain(|server| hosts.contains(&server.host.as_str()));
    ensure!(
        old.is_empty()
            || hosts.len() == old.len() && (new.is_empty() || new.len() == 1 && old.len() >= 3),
        "the ensemble keeps its size, and only one of three or more servers can be replaced at a time"
    );
    let highest = old.iter().map(|server| server.id).max().unwrap_or(0);
    servers.extend((highest + 1..).zip(new).map(|(id, host)| Server {
        id,
        host: host.to_owned(),
    }));
    Ok(servers)
}

/// A new ensemble is on the first one, three or five hosts. Later, a server leaves its host with the last node.
fn default_hosts<'a>(inputs: &'a Inputs, removed: Option<&Node>) -> anyhow::Result<Vec<&'a str>> {
    let mut hosts: Vec<&str> = inputs.zookeeper.iter().map(|it| it.host.as_str()).collect();
    if hosts.is_empty() {
        hosts = inputs.hosts();
        let size = [5, 3].into_iter().find(|size| *size <= hosts.len());
        hosts.truncate(size.unwrap_or(1));
        return Ok(hosts);
    }
    let vacated = removed.filter(|removed| inputs.nodes.iter().all(|it| it.host != removed.host));
    let Some(index) = vacated.and_then(|node| hosts.iter().position(|host| *host == node.host))
    else {
        return Ok(hosts);
    };
    let mut newest_first = inputs.nodes.iter().rev().map(|node| node.host.as_str());
    let Some(spare) = newest_first.find(|host| !hosts.contains(host)) else {
        bail!(
            "{} also runs a ZooKeeper server: list the host that replaces it, or keep the server there with --zk-hosts {}",
            hosts[index],
            hosts.join(",")
        );
    };
    hosts[index] = spare;
    Ok(hosts)
}

/// The brokers' `zk_address`.
pub(super) fn address(inputs: &Inputs) -> String {
    let port = if inputs.has_tls() {
        TLS_PORT
    } else {
        CLIENT_PORT
    };
    let servers = inputs.zookeeper.iter();
    let own = servers.map(|server| Address::new(&server.host, port).authority());
    let own = own.collect::<Vec<_>>().join(",");
    inputs.zk_address.clone().unwrap_or(own)
}

/// Where a server's clear-text port answers on its own host.
pub(crate) fn local_address(host: &str) -> Address {
    let own = Address::new(host, CLIENT_PORT);
    if own.is_loopback() {
        own
    } else {
        Address::new("127.0.0.1", CLIENT_PORT)
    }
}

pub(super) fn configuration(inputs: &Inputs, own: &Server) -> String {
    // The file has the syntax of Java's properties.
    let escaped = |path: &str| {
        let units = path.encode_utf16().map(|unit| match u8::try_from(unit) {
            Ok(byte @ b' '..=b'~') if byte != b'\\' => char::from(byte).to_string(),
            _ => format!("\\u{unit:04x}"),
        });
        units.collect::<String>()
    };
    let (data, directory) = (
        escaped(&own.data_directory(inputs)),
        escaped(&inputs.config_directory),
    );
    let mut lines = vec![
        "# Written by `replicamq cluster init`.".to_owned(),
        format!("dataDir={data}\nclientPort={CLIENT_PORT}"),
    ];
    if inputs.has_tls() || own.is_loopback() {
        lines.push(format!(
            "clientPortAddress={}",
            local_address(&own.host).host
        ));
    }
    if inputs.has_tls() {
        lines.push(format!("\nsecureClientPort={TLS_PORT}"));
        lines.extend(
            own.is_loopback()
                .then(|| format!("secureClientPortAddress={}", own.host)),
        );
        lines.extend([
            "serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory",
            "sslQuorum=true",
            "# Any certificate of the cluster's CA is accepted, because the name check would depend on reverse DNS.",
        ].map(str::to_owned));
        lines.extend(["ssl", "ssl.quorum"].map(|prefix| {
            format!(
                "{prefix}.hostnameVerification=false\n\
                 {prefix}.keyStore.type=PEM\n{prefix}.keyStore.location={directory}/{KEY_STORE}\n\
                 {prefix}.trustStore.type=PEM\n{prefix}.trustStore.location={directory}/{CERTIFICATE}"
            )
        }));
    }
    lines.push(
        "\n# Followers abandon a silent leader after 2 s, and have 10 s to join a new one.\n\
         tickTime=500\nsyncLimit=4\ninitLimit=20\nmaxSessionTimeout=40000\n\
         autopurge.snapRetainCount=3\nautopurge.purgeInterval=24\n\
         admin.enableServer=false\n4lw.commands.whitelist=srvr,mntr\n\n"
            .to_owned(),
    );
    with_servers(&lines.join("\n"), inputs, own)
}

/// Replaces the `server.` lines of a configuration. A single server has none.
pub(super) fn with_servers(text: &str, inputs: &Inputs, own: &Server) -> String {
    let [quorum, election] = PEER_PORTS;
    let line = |server: &Server| {
        // Debian maps a host's own name to 127.0.1.1, where the other servers could not reach it.
        let host = if server == own && !own.is_loopback() {
            "0.0.0.0"
        } else {
            &server.host
        };
        let address = Address::new(host, quorum).authority();
        format!("{SERVER_KEY}{}={address}:{election}\n", server.id)
    };
    let others = text
        .lines()
        .filter(|line| !line.trim_start().starts_with(SERVER_KEY));
    let servers = inputs
        .zookeeper
        .iter()
        .filter(|_| inputs.zookeeper.len() > 1);
    others
        .map(|line| format!("{line}\n"))
        .chain(servers.map(line))
        .collect()
}
