//! The settings that pair a cluster or a standalone broker with a second site.

use std::fmt;
use std::str::FromStr;

use serde::de::{self, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::address::{Address, NODE_NAME_BYTES_MAX, NodeName};
use crate::endpoint::List;
use crate::links::ReplicationTls;
use crate::value::{Secret, reads_like_a_flag};

/// The default port of the link between sites.
pub const SITE_PORT: u16 = 61620;

/// This node's site, and its link to the other site.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Site {
    pub name: String,
    /// Applies only to a store that has no recorded role.
    pub role: SiteRole,
    /// `None`: this site only dials, and `peers` is not empty.
    pub bind: Option<Address>,
    /// Distinct addresses. Empty: this site only listens.
    pub peers: Vec<Address>,
    pub token: Secret,
    /// Accepted like `token`, but never sent.
    pub secondary_token: Option<Secret>,
    /// `None`: clear text. Otherwise TLS is required.
    pub tls: Option<ReplicationTls>,
    /// The name that a dialed node's certificate must have; `None`: the dialed host.
    pub tls_server_name: Option<String>,
    /// `None`: once the site has a standby site.
    pub wait_for_peer: Option<bool>,
}

/// The initial role of a site.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SiteRole {
    Primary,
    Standby,
}

impl FromStr for SiteRole {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text.trim().to_ascii_lowercase().as_str() {
            "primary" => Ok(Self::Primary),
            "standby" => Ok(Self::Standby),
            _ => Err(format!(
                "`{text}` is not a site role: use primary or standby"
            )),
        }
    }
}

impl fmt::Display for SiteRole {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Primary => "primary",
            Self::Standby => "standby",
        })
    }
}

reads_like_a_flag!(SiteRole, "\"primary\" or \"standby\"");

/// A site's name, with the syntax of a node name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SiteName(pub String);

impl FromStr for SiteName {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        text.parse().map(|NodeName(name)| Self(name)).map_err(|_| {
            format!("`{text}` is not a valid site name: use up to {NODE_NAME_BYTES_MAX} letters, digits, '-', '_' or '.', as in east")
        })
    }
}

impl fmt::Display for SiteName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

reads_like_a_flag!(SiteName, "a name such as \"east\"");

/// An address of the link between sites. Its port may be omitted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SiteAddress(pub Address);

impl SiteAddress {
    /// Fails for an address that is only valid for listening.
    pub fn dialable(self) -> Result<Address, String> {
        let Self(address) = self;
        if address.is_unspecified() || address.port == 0 {
            return Err(format!(
                "{} cannot be dialed: use the host and port at which the site is reached",
                address.authority()
            ));
        }
        Ok(address)
    }
}

impl FromStr for SiteAddress {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let text = text.trim();
        let authority = text.strip_prefix("tcp://").unwrap_or(text);
        if authority.contains([';', ' ', '\t', '\n']) {
            return Err(format!(
                "`{text}` is not one address: separate addresses with commas"
            ));
        }
        if authority.contains("://") {
            return Err(format!(
                "`{text}` has an unsupported scheme: write HOST:PORT; site_tls selects TLS"
            ));
        }
        // The resolver would take a lone port number for an IPv4 address.
        if authority.bytes().all(|byte| byte.is_ascii_digit())
            || authority.eq_ignore_ascii_case("none")
        {
            return Err(format!(
                "`{text}` is not an address: write HOST or HOST:PORT, or only `none`"
            ));
        }
        if authority.ends_with(']') || !authority.contains(':') {
            return Address::from_authority(&format!("{authority}:{SITE_PORT}")).map(Self);
        }
        Address::from_authority(authority).map(Self)
    }
}

impl fmt::Display for SiteAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

reads_like_a_flag!(List<SiteAddress>, "an address such as \"mq1.example.com:61620\", or \"none\"" or list);

/// Whether the link between sites uses TLS.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SiteTls {
    Off,
    Required,
}

impl FromStr for SiteTls {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text.trim().to_ascii_lowercase().as_str() {
            "off" => Ok(Self::Off),
            "required" => Ok(Self::Required),
            _ => Err(format!(
                "`{text}` is not a TLS mode for sites: use required or off"
            )),
        }
    }
}

impl fmt::Display for SiteTls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Off => "off",
            Self::Required => "required",
        })
    }
}

reads_like_a_flag!(SiteTls, "\"required\" or \"off\"");
