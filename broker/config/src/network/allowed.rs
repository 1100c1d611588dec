//! The entries of `allowed_addresses`, which limit the discovered addresses that a connector dials.

use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AllowedAddress {
    /// The addresses whose first `prefix` bits are those of `ip`.
    Block { ip: IpAddr, prefix: u32 },
    /// A host name in lower case.
    Host(String),
    /// The host names that end with this suffix, which starts with a dot.
    Domain(String),
}

/// The address in the highest bits of a number, and its length in bits.
fn bits(ip: IpAddr) -> (u128, u32) {
    match ip {
        IpAddr::V4(ip) => (u128::from(ip.to_bits()) << 96, 32),
        IpAddr::V6(ip) => (ip.to_bits(), 128),
    }
}

impl AllowedAddress {
    /// Whether it admits an announced host name, wherever that name leads.
    pub fn matches_name(&self, host: &str) -> bool {
        let host = host.to_ascii_lowercase();
        match self {
            Self::Block { .. } => false,
            Self::Host(name) => host == *name,
            Self::Domain(suffix) => host.ends_with(suffix),
        }
    }

    pub fn matches_ip(&self, other: IpAddr) -> bool {
        let Self::Block { ip, prefix } = self else {
            return false;
        };
        let ((own, length), (other, other_length)) = (bits(*ip), bits(other.to_canonical()));
        length == other_length && (own ^ other).leading_zeros() >= *prefix
    }
}

impl FromStr for AllowedAddress {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let text = text.trim();
        let refused = || {
            format!(
                "`{text}` is not an allowed address: use an IP address, a block such as 10.0.0.0/8, a host name or *.DOMAIN, without scheme or port"
            )
        };
        let block = text.split_once('/');
        if let Ok(ip) = block.map_or(text, |(ip, _)| ip).parse() {
            let (_, length) = bits(ip);
            let prefix = block.map_or(Ok(length), |(_, prefix)| prefix.parse());
            let prefix = prefix.ok().filter(|prefix| *prefix <= length);
            return Ok(Self::Block {
                ip,
                prefix: prefix.ok_or_else(refused)?,
            });
        }
        let text = text.to_ascii_lowercase();
        let domain = text.strip_prefix("*.");
        let name = domain.unwrap_or(&text);
        let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_".contains(c);
        let is_label = |label: &str| !label.is_empty() && label.chars().all(is_plain);
        // Digits alone are a mistyped IP address.
        if !name.split('.').all(is_label) || !name.contains(char::is_alphabetic) {
            return Err(refused());
        }
        Ok(match domain {
            Some(domain) => Self::Domain(format!(".{domain}")),
            None => Self::Host(text),
        })
    }
}

impl fmt::Display for AllowedAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Block { ip, prefix } if *prefix == bits(*ip).1 => ip.fmt(f),
            Self::Block { ip, prefix } => write!(f, "{ip}/{prefix}"),
            Self::Host(name) => f.write_str(name),
            Self::Domain(suffix) => write!(f, "*{suffix}"),
        }
    }
}
