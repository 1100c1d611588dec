//! The settings of the PROXY protocol: which peers may send its header, and on which port.

use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;

use ipnet::{IpNet, Ipv4Net};
use serde::de::{self, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::connector::names::SEPARATORS;
use super::endpoint::List;
use super::value::reads_like_a_flag;

/// The length of the prefix `::ffff:0:0/96` of IPv4-mapped addresses.
const MAPPED_PREFIX: u8 = 96;

/// The networks of the trusted proxies.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Proxies(Vec<IpNet>);

/// How a listener accepts clients through a proxy.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ProxyProtocol {
    /// Never empty.
    pub proxies: Proxies,
    /// The additional port that reads the header. With `None`, the listener's own port reads it.
    pub second_port: Option<u16>,
}

impl Proxies {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// An IPv4-mapped address counts as its IPv4 address.
    pub fn contains(&self, peer: IpAddr) -> bool {
        let peer = peer.to_canonical();
        self.0.iter().any(|network| network.contains(&peer))
    }
}

fn network(text: &str) -> Result<IpNet, String> {
    let (address, _) = text.split_once('/').unwrap_or((text, ""));
    // The standard parser refuses leading zeros, which some programs read as octal.
    let network = match address.parse::<IpAddr>() {
        Ok(single) if address == text => Some(IpNet::from(single)),
        Ok(_) => text.parse().ok(),
        Err(_) => None,
    };
    let network = network.ok_or_else(|| {
        format!("`{text}` is not an IP address or network: use the form 10.0.0.5, 10.0.0.0/24 or fd00::/64")
    })?;
    if network != network.trunc() {
        return Err(format!(
            "`{text}` has host bits set: use {address} for one proxy, or {} for the whole network",
            network.trunc()
        ));
    }
    Ok(unmapped(network).map_or(network, IpNet::V4))
}

fn unmapped(network: IpNet) -> Option<Ipv4Net> {
    let IpNet::V6(network) = network else {
        return None;
    };
    let prefix = network.prefix_len().checked_sub(MAPPED_PREFIX)?;
    Ipv4Net::new(network.addr().to_ipv4_mapped()?, prefix).ok()
}

impl FromStr for Proxies {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if text.trim() == "none" {
            return Ok(Self::default());
        }
        let networks = text.split(SEPARATORS).map(str::trim).map(network);
        networks.collect::<Result<_, _>>().map(Self)
    }
}

impl fmt::Display for Proxies {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        List(self.0.clone()).fmt(f)
    }
}

reads_like_a_flag!(
    Proxies,
    "addresses or networks such as \"10.0.0.0/24\", or \"none\"" or list
);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_peer_matches_in_its_own_address_family() {
        for (list, peer, expected) in [
            ("10.0.0.5", "10.0.0.5", true),
            ("10.0.0.5", "10.0.0.6", false),
            ("::1 , 10.0.0.0/24", "::ffff:10.0.0.255", true),
            ("::ffff:10.0.0.0/120", "10.0.0.9", true),
            ("::ffff:10.0.0.0/120", "10.0.1.0", false),
            ("10.0.0.5+fd00::/8", "fdff::1", true),
            ("::/0", "::ffff:10.0.0.5", false),
            ("0.0.0.0/0", "::1", false),
            ("none", "127.0.0.1", false),
        ] {
            let proxies: Proxies = list.parse().unwrap();
            let found = proxies.contains(peer.parse().unwrap());
            assert_eq!(found, expected, "{peer} in {list}");
            assert_eq!(proxies.to_string().parse(), Ok(proxies));
        }
    }
}
