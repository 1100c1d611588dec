//! Where something listens: `tcp://host:port`, or `host:port`.
//!
//! These addresses are not parsed as URLs: the `url` crate rejects `ws://node.1:80` and `tcp:// a:1`, and rewrites hosts.

use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;

use serde::de::{self, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::text::describe;
use super::value::reads_like_a_flag;

/// A host and a port.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Address {
    /// A name or an IP address, an IPv6 address without its brackets; never empty.
    pub host: String,
    /// 0 lets the system choose, where something is to listen.
    pub port: u16,
}

impl Address {
    pub fn new(host: &str, port: u16) -> Self {
        Self {
            host: host.to_owned(),
            port,
        }
    }

    /// `host:port`, as `tokio::net` and other nodes want it.
    pub fn authority(&self) -> String {
        if self.host.contains(':') {
            format!("[{}]:{}", self.host, self.port)
        } else {
            format!("{}:{}", self.host, self.port)
        }
    }

    /// Reachable from this machine alone.
    pub fn is_loopback(&self) -> bool {
        match self.host.parse::<IpAddr>() {
            Ok(ip) => ip.is_loopback(),
            Err(_) => self.host == "localhost",
        }
    }

    /// Every interface: good for listening, meaningless to connect to.
    pub fn is_unspecified(&self) -> bool {
        self.host
            .parse::<IpAddr>()
            .is_ok_and(|ip| ip.is_unspecified())
    }

    /// Whether two listeners would take each other's port.
    pub(crate) fn collides(&self, other: &Self) -> bool {
        let everywhere = self.is_unspecified() || other.is_unspecified();
        self.port == other.port && self.port != 0 && (everywhere || self.host == other.host)
    }

    /// Reads `host:port`, without a scheme.
    pub fn from_authority(text: &str) -> Result<Self, String> {
        let text = text.trim();
        if text.contains('@') {
            return Err("an address must not contain a user name or a password".to_owned());
        }
        let refused = |reason: &str| {
            format!("`{text}` is not an address: {reason}; use the form tcp://127.0.0.1:61613")
        };
        let (host, port) = match text.strip_prefix('[') {
            Some(rest) => {
                let (host, rest) = rest
                    .split_once(']')
                    .ok_or_else(|| refused("the closing bracket is missing"))?;
                let port = rest.strip_prefix(':');
                (host, port.ok_or_else(|| refused("the port is missing"))?)
            }
            None => text
                .rsplit_once(':')
                .ok_or_else(|| refused("the port is missing"))?,
        };
        if host.is_empty() {
            return Err(refused(
                "the host is missing (0.0.0.0 means every interface)",
            ));
        }
        if !text.starts_with('[') && host.contains(':') {
            return Err(refused("an IPv6 address needs brackets, [::1]:61613"));
        }
        let is_valid = |c: &char| c.is_ascii_alphanumeric() || matches!(c, '-' | '.' | '_' | ':');
        if let Some(c) = host.chars().find(|c| !is_valid(c)) {
            let name = describe(c);
            return Err(refused(&format!(
                "the host name contains an invalid character, {name}"
            )));
        }
        if let Some(slash) = port.find('/') {
            let path = &port[slash..];
            return Err(format!(
                "`{text}` is not an address: remove the path `{path}`"
            ));
        }
        let port = port
            .trim()
            .parse()
            .map_err(|_| refused("the port must be a number up to 65535"))?;
        Ok(Self::new(host, port))
    }
}

impl FromStr for Address {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let text = text.trim();
        match text.split_once("://") {
            None => Self::from_authority(text),
            Some(("tcp", authority)) => Self::from_authority(authority),
            Some((scheme, _)) => Err(format!(
                "`{text}` has the unsupported scheme {scheme}://: use tcp://"
            )),
        }
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "tcp://{}", self.authority())
    }
}

reads_like_a_flag!(Address, "an address such as \"tcp://127.0.0.1:61613\"");

/// The address of an admin port, with or without TLS.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AdminUrl {
    pub address: Address,
    pub is_tls: bool,
}

impl FromStr for AdminUrl {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let text = text.trim();
        let (is_tls, authority) = match text.split_once("://") {
            None => (false, text),
            Some(("tcp", authority)) => (false, authority),
            Some(("ssl", authority)) => (true, authority),
            // A browser shows the address with a slash.
            Some((scheme @ ("http" | "https"), rest)) => {
                (scheme == "https", rest.trim_end_matches('/'))
            }
            Some((scheme, _)) => {
                return Err(format!(
                    "`{text}` has the unsupported scheme {scheme}://: use tcp://, or https:// for TLS"
                ));
            }
        };
        Address::from_authority(authority).map(|address| Self { address, is_tls })
    }
}

/// A listener that may be switched off: an address, or `none`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Connector {
    Off,
    At(Address),
    Tls(Address),
}

impl Connector {
    pub(crate) fn address(&self) -> Option<&Address> {
        match self {
            Self::Off => None,
            Self::At(address) | Self::Tls(address) => Some(address),
        }
    }
}

impl FromStr for Connector {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text.trim() {
            "none" => Ok(Self::Off),
            other if other.contains("?proxyProtocol") => {
                Err("the admin port has no options: set the key proxy_protocol".to_owned())
            }
            other => other.parse().map(|AdminUrl { address, is_tls }| {
                if is_tls {
                    Self::Tls(address)
                } else {
                    Self::At(address)
                }
            }),
        }
    }
}

impl fmt::Display for Connector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Off => f.write_str("none"),
            Self::At(address) => address.fmt(f),
            Self::Tls(address) => write!(f, "https://{}", address.authority()),
        }
    }
}

reads_like_a_flag!(
    Connector,
    "an address such as \"tcp://127.0.0.1:61613\", or \"none\""
);

/// The port of a ZooKeeper server that is named without one.
const ZK_PORT: u16 = 2181;

/// The servers of a ZooKeeper ensemble: `a:2181,b:2181,c:2181`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ZkAddress(pub Vec<Address>);

impl FromStr for ZkAddress {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let servers: Result<Vec<Address>, String> = text
            .split(',')
            .map(str::trim)
            .map(|server| {
                let named_without_port =
                    !server.is_empty() && !server.contains([':', '/', '[']);
                if server.contains('@') {
                    Address::from_authority(server)
                } else if named_without_port {
                    Address::from_authority(&format!("{server}:{ZK_PORT}"))
                } else if server.starts_with("tcp+tls://") {
                    Err(format!(
                        "`{server}` has a scheme: use host:port of the secureClientPort, and set zk_tls_ca for TLS"
                    ))
                } else if server.contains('/') {
                    Err(format!(
                        "`{server}` is not a ZooKeeper server: use host:port only, and put the path in zk_path"
                    ))
                } else {
                    Address::from_authority(server).map_err(|_| {
                        format!("`{server}` is not a ZooKeeper server: use host:port, as in \"zk1:2181,zk2:2181\"")
                    })
                }
            })
            .collect();
        servers.map(Self)
    }
}

impl fmt::Display for ZkAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, server) in self.0.iter().enumerate() {
            let comma = if index == 0 { "" } else { "," };
            write!(f, "{comma}{}", server.authority())?;
        }
        Ok(())
    }
}

reads_like_a_flag!(ZkAddress, "ZooKeeper servers such as \"zk1:2181,zk2:2181\"" or list);

/// A znode's path: absolute, without empty or dotted parts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ZkPath(pub String);

impl FromStr for ZkPath {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let clean = |part: &str| {
            !matches!(part, "" | "." | ".." | "zookeeper") && !part.chars().any(char::is_control)
        };
        match text.strip_prefix('/') {
            Some(parts) if parts.split('/').all(clean) => Ok(Self(text.to_owned())),
            _ => Err(format!(
                "`{text}` is not a valid ZooKeeper path for a cluster: use a path such as /replicamq or /brokers/orders"
            )),
        }
    }
}

impl fmt::Display for ZkPath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

reads_like_a_flag!(ZkPath, "a ZooKeeper path such as \"/replicamq\"");

/// Under which others reach a machine.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HostName(pub String);

/// The limit of DNS.
const HOST_NAME_BYTES_MAX: usize = 253;

fn is_name(text: &str, bytes_max: usize) -> bool {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '.' | '_');
    (1..=bytes_max).contains(&text.len()) && !text.starts_with('.') && text.chars().all(is_allowed)
}

impl HostName {
    /// The default node name: the host name, or its first label if the whole name is too long.
    pub(crate) fn node_name(&self) -> NodeName {
        let mut name = self.0.replace(':', "-");
        if name.len() > NODE_NAME_BYTES_MAX {
            let label = name.chars().take_while(|&c| c != '.');
            name = label.take(NODE_NAME_BYTES_MAX).collect();
        }
        NodeName(name)
    }
}

impl FromStr for HostName {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let text = text.trim();
        let is_address = text.parse::<IpAddr>().is_ok();
        if is_address || is_name(text, HOST_NAME_BYTES_MAX) {
            return Ok(Self(text.to_owned()));
        }
        Err(format!(
            "`{text}` is not a host name or IP address, such as broker-1.example.com or 192.0.2.7"
        ))
    }
}

impl fmt::Display for HostName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

reads_like_a_flag!(
    HostName,
    "a name or address such as \"broker-1.example.com\""
);

/// A node's name: it becomes part of paths and tables.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeName(pub String);

pub(super) const NODE_NAME_BYTES_MAX: usize = 64;

impl FromStr for NodeName {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let text = text.trim();
        if is_name(text, NODE_NAME_BYTES_MAX) {
            return Ok(Self(text.to_owned()));
        }
        Err(format!(
            "`{text}` is not a valid node name: use up to {NODE_NAME_BYTES_MAX} letters, digits, '-', '_' or '.', as in broker-1"
        ))
    }
}

impl fmt::Display for NodeName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

reads_like_a_flag!(NodeName, "a name such as \"broker-1\"");

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_read_with_and_without_a_scheme() {
        for text in [
            "tcp://127.0.0.1:61613",
            "127.0.0.1:61613",
            " 127.0.0.1:61613 ",
        ] {
            assert_eq!(text.parse(), Ok(Address::new("127.0.0.1", 61613)), "{text}");
        }
        let six: Address = "tcp://[::1]:61613".parse().unwrap();
        assert_eq!(six.host, "::1");
        assert_eq!(six.to_string(), "tcp://[::1]:61613");
        assert!(six.is_loopback());
    }

    #[test]
    fn a_bad_address_says_what_is_wrong() {
        for (text, reason) in [
            ("localhost", "the port is missing"),
            ("tcp://:61613", "the host is missing"),
            ("a:b", "the port must be a number"),
            ("a:70000", "the port must be a number"),
            ("::1:61613", "needs brackets"),
            ("[::1]", "the port is missing"),
            ("ssl://a:61613", "use tcp://"),
            ("tcp://a:61613/path", "remove the path `/path`"),
            ("a b:61613", "an invalid character"),
        ] {
            let error = text.parse::<Address>().unwrap_err();
            assert!(error.contains(reason), "{text}: {error}");
        }
    }

    #[test]
    fn listeners_on_one_port_collide() {
        let at = |text: &str| text.parse::<Address>().unwrap();
        assert!(at("127.0.0.1:1").collides(&at("127.0.0.1:1")));
        assert!(at("0.0.0.0:1").collides(&at("127.0.0.1:1")));
        assert!(!at("127.0.0.2:1").collides(&at("127.0.0.1:1")));
        assert!(!at("127.0.0.1:0").collides(&at("127.0.0.1:0")));
    }

    #[test]
    fn zookeeper_servers_have_a_default_port_and_no_path() {
        let servers: ZkAddress = "zk1,zk2:2182, zk3".parse().unwrap();
        assert_eq!(servers.to_string(), "zk1:2181,zk2:2182,zk3:2181");
        let error = "zk1:2181/brokers".parse::<ZkAddress>().unwrap_err();
        assert!(error.contains("zk_path"), "{error}");
        let error = "tcp+tls://zk1:2281".parse::<ZkAddress>().unwrap_err();
        assert!(error.contains("set zk_tls_ca"), "{error}");
        assert!("zk1,,zk2".parse::<ZkAddress>().is_err());
    }

    #[test]
    fn paths_and_names_are_checked() {
        assert!("/a/b".parse::<ZkPath>().is_ok());
        for path in ["", "/", "a", "/a/", "//a", "/a/../b", "/zookeeper"] {
            assert!(path.parse::<ZkPath>().is_err(), "{path}");
        }
        assert!("broker-1.example_2".parse::<NodeName>().is_ok());
        for name in ["broker-1.example.com", "192.0.2.7", "2001:db8::1"] {
            assert!(name.parse::<HostName>().is_ok(), "{name}");
        }
        assert!("a:b".parse::<HostName>().is_err());
        let longest = format!("{}a", "pod.".repeat(63));
        assert_eq!(longest.parse::<HostName>().unwrap().node_name().0, "pod");
        assert!(longest.parse::<NodeName>().is_err());
        assert!(format!("{longest}a").parse::<HostName>().is_err());
        for name in ["", ".hidden", "a/b", "a b"] {
            assert!(name.parse::<NodeName>().is_err(), "{name}");
        }
    }
}
