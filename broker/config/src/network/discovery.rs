//! The `multicast://` and `zookeeper:` URIs, under which brokers announce themselves and find each other.

use std::fmt;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::str::FromStr;

use serde::de::{self, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::options::{
    Query, RECONNECT_OPTIONS, Reconnect, number, read_query, split_scheme, unwrap_uri,
};
use crate::address::{ZkAddress, ZkPath};
use crate::value::reads_like_a_flag;

const GROUP: &str = "group";
const TIME_TO_LIVE: &str = "timeToLive";
const INTERVAL: &str = "keepAliveInterval";
const INTERFACE_ADDRESS: &str = "interface";
const INTERFACE_NAME: &str = "networkInterface";
const MULTICAST_OPTIONS: [&str; 5] = [
    GROUP,
    TIME_TO_LIVE,
    INTERVAL,
    INTERFACE_ADDRESS,
    INTERFACE_NAME,
];

const NAME_BYTES_MAX: usize = 128;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DiscoveryUri {
    Multicast(Multicast),
    ZooKeeper {
        /// `None`: the cluster's own ensemble.
        servers: Option<ZkAddress>,
        path: String,
    },
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Multicast {
    pub address: SocketAddrV4,
    /// Separates networks that share an address.
    pub group: String,
    /// How many routers an announcement may cross, plus one.
    pub time_to_live: u32,
    /// The time between two announcements.
    pub interval_ms: u64,
    /// `None`: the routing table decides.
    pub interface: Option<Interface>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Interface {
    Address(Ipv4Addr),
    Name(String),
}

/// ActiveMQ's `multicast://default`.
impl Default for Multicast {
    fn default() -> Self {
        Self {
            address: SocketAddrV4::new(Ipv4Addr::new(239, 255, 2, 3), 6155),
            group: "default".to_owned(),
            time_to_live: 1,
            interval_ms: 500,
            interface: None,
        }
    }
}

fn plain_name(kind: &str, name: &str) -> Result<String, String> {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_.:".contains(c);
    if (1..=NAME_BYTES_MAX).contains(&name.len()) && name.chars().all(is_plain) {
        return Ok(name.to_owned());
    }
    Err(format!(
        "`{name}` is not a valid {kind} name: use 1 to {NAME_BYTES_MAX} letters, digits, `-`, `_`, `.` or `:`"
    ))
}

impl Multicast {
    /// Reads `GROUP`, `GROUP:PORT`, `IP` or `IP:PORT`.
    fn at(authority: &str) -> Result<Self, String> {
        let refused = || {
            format!(
                "`{authority}` is neither a group name nor an IPv4 multicast address: use multicast://default or multicast://239.1.2.3:6155?group=NAME"
            )
        };
        let mut multicast = Self::default();
        let host = match authority.split_once(':') {
            Some((host, port)) => {
                let port = port.trim().parse().ok().filter(|port| *port != 0);
                multicast.address.set_port(port.ok_or_else(refused)?);
                host
            }
            None => authority,
        };
        match host.parse::<Ipv4Addr>() {
            Ok(ip) if ip.is_multicast() => multicast.address.set_ip(ip),
            Err(_) if !host.contains('.') => {
                multicast.group = plain_name(GROUP, host).map_err(|_| refused())?;
            }
            _ => return Err(refused()),
        }
        Ok(multicast)
    }

    /// Returns whether `name` is one of its options.
    fn set(&mut self, name: &str, value: &str) -> Result<bool, String> {
        match name {
            GROUP => self.group = plain_name(GROUP, value)?,
            TIME_TO_LIVE => {
                let hops = number(name, value, 0..=255)?;
                self.time_to_live = u32::try_from(hops).expect("it is at most 255");
            }
            INTERVAL => self.interval_ms = number(name, value, 10..=3_600_000)?,
            INTERFACE_ADDRESS => {
                let address = value.parse().map_err(|_| {
                    format!("the option {name}={value} must be an IPv4 address; {INTERFACE_NAME} takes a name")
                })?;
                self.interface = Some(Interface::Address(address));
            }
            INTERFACE_NAME | "joinNetworkInterface" => {
                self.interface = Some(Interface::Name(plain_name("interface", value)?));
            }
            _ => return Ok(false),
        }
        Ok(true)
    }

    /// Uses no more options than the text that it was read from, because a connector's `discoveryUri=` has room for one.
    fn write(&self, query: &mut Query) -> String {
        let usual = Self::default();
        let has_usual_ip = self.address.ip() == usual.address.ip();
        let is_group_host = has_usual_ip && !self.group.contains(['.', ':']);
        let has_group_option = !is_group_host && self.group != usual.group;
        query.add(GROUP, has_group_option.then_some(&self.group));
        let hops = Some(self.time_to_live).filter(|hops| *hops != usual.time_to_live);
        query.add(TIME_TO_LIVE, hops);
        let interval = Some(self.interval_ms).filter(|ms| *ms != usual.interval_ms);
        query.add(INTERVAL, interval);
        match &self.interface {
            Some(Interface::Address(address)) => query.add(INTERFACE_ADDRESS, Some(address)),
            Some(Interface::Name(name)) => query.add(INTERFACE_NAME, Some(name)),
            None => {}
        }
        match (is_group_host, self.address.port()) {
            (true, port) if port == usual.address.port() => format!("multicast://{}", self.group),
            (true, port) => format!("multicast://{}:{port}", self.group),
            (false, _) => format!("multicast://{}", self.address),
        }
    }
}

impl DiscoveryUri {
    /// The options for reconnection are accepted only if there is a `reconnect` to take them.
    pub(super) fn read(text: &str, mut reconnect: Option<&mut Reconnect>) -> Result<Self, String> {
        let (base, query) = text.split_once('?').unwrap_or((text, ""));
        let (scheme, rest) = split_scheme(base);
        let rest = rest.trim().trim_end_matches('/');
        let mut known = reconnect
            .as_ref()
            .map_or(vec![], |_| RECONNECT_OPTIONS.into());
        let mut discovery = match &*scheme {
            "multicast" => {
                known.extend(MULTICAST_OPTIONS);
                Self::Multicast(Multicast::at(rest)?)
            }
            "zookeeper" => Self::zookeeper(rest)?,
            _ => {
                return Err(format!(
                    "`{text}` is not a supported discovery URI: use multicast://GROUP or zookeeper:/PATH"
                ));
            }
        };
        read_query(query, &known, |name, value| {
            if let Self::Multicast(multicast) = &mut discovery
                && multicast.set(name, value)?
            {
                return Ok(true);
            }
            reconnect
                .as_mut()
                .map_or(Ok(false), |reconnect| reconnect.set(name, value))
        })?;
        Ok(discovery)
    }

    /// Reads `/PATH` or `HOST:PORT,…/PATH`.
    fn zookeeper(text: &str) -> Result<Self, String> {
        let (servers, path) = text.split_at(text.find('/').unwrap_or(text.len()));
        let is_plain = |c: char| c.is_ascii_alphanumeric() || "/-_.".contains(c);
        if path.parse::<ZkPath>().is_err() || !path.chars().all(is_plain) {
            return Err(format!(
                "`{text}` has no valid ZooKeeper path: use zookeeper:/replicamq-network or zookeeper://zk1:2181,zk2:2181/replicamq-network"
            ));
        }
        Ok(Self::ZooKeeper {
            servers: (!servers.is_empty()).then(|| servers.parse()).transpose()?,
            path: path.to_owned(),
        })
    }

    /// Returns the part before the `?`, and adds the rest to `query`.
    pub(super) fn write(&self, query: &mut Query) -> String {
        match self {
            Self::Multicast(multicast) => multicast.write(query),
            Self::ZooKeeper { servers, path } => match servers {
                Some(servers) => format!("zookeeper://{servers}{path}"),
                None => format!("zookeeper:{path}"),
            },
        }
    }
}

impl FromStr for DiscoveryUri {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        Self::read(unwrap_uri(text)?, None)
    }
}

impl fmt::Display for DiscoveryUri {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut query = Query::default();
        let base = self.write(&mut query);
        write!(f, "{base}{query}")
    }
}

reads_like_a_flag!(DiscoveryUri, "a URI such as \"multicast://default\"");
