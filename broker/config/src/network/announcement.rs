//! The datagrams of ActiveMQ's multicast discovery, such as `default.ActiveMQ-4.alive.%localhost%tcp://a:61616`.
//!
//! Anyone on the network can send them, so whatever is malformed is ignored.

use super::uri::openwire_endpoint;
use crate::endpoint::Endpoint;

const PROTOCOL: &str = ".ActiveMQ-4.";
const ALIVE: &str = "alive.";
const DEAD: &str = "dead.";

/// The limit of DNS.
const HOST_BYTES_MAX: usize = 253;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Announcement {
    pub endpoint: Endpoint,
    /// `false`: the broker has stopped serving this address.
    pub is_alive: bool,
}

impl Announcement {
    /// `None` unless the datagram announces an OpenWire port to `group`.
    pub fn decode(datagram: &[u8], group: &str) -> Option<Self> {
        let text = str::from_utf8(datagram).ok()?;
        let text = text.strip_prefix(group)?.strip_prefix(PROTOCOL)?;
        let alive = text.strip_prefix(ALIVE);
        let text = alive.or_else(|| text.strip_prefix(DEAD))?;
        let (_name, url) = text.strip_prefix('%')?.split_once('%')?;
        Some(Self {
            endpoint: announced_endpoint(url)?,
            is_alive: alive.is_some(),
        })
    }

    /// ActiveMQ writes `localhost` between the percent signs, whatever the broker's name.
    pub fn encode(&self, group: &str) -> String {
        let state = if self.is_alive { ALIVE } else { DEAD };
        format!("{group}{PROTOCOL}{state}%localhost%{}", self.endpoint)
    }
}

/// The address in a URL that another broker has announced, if it can be dialed. Its options are ignored.
pub fn announced_endpoint(url: &str) -> Option<Endpoint> {
    let address = url.split('?').next().filter(|url| url.contains("://"))?;
    let mut endpoint = openwire_endpoint(address).ok()?;
    let address = &mut endpoint.address;
    address.host.make_ascii_lowercase();
    (address.host.len() <= HOST_BYTES_MAX && !address.is_unspecified()).then_some(endpoint)
}
