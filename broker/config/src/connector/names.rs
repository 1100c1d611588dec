//! Connector options whose value is a subset of a fixed list of names.

use std::fmt;

use crate::tls_version::TlsVersion;

/// The protocols as ActiveMQ's `auto` transport names them. `default` is OpenWire.
pub(crate) const PROTOCOLS: [&str; 4] = ["default", "stomp", "amqp", "mqtt"];

/// The IANA names of the supported cipher suites.
pub(crate) const CIPHER_SUITES: [&str; 9] = [
    "TLS_AES_128_GCM_SHA256",
    "TLS_AES_256_GCM_SHA384",
    "TLS_CHACHA20_POLY1305_SHA256",
    "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256",
    "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384",
    "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256",
    "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256",
    "TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384",
    "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256",
];

/// Whether a cipher suite can be used on a connector that is limited to `version`.
pub(crate) fn suits_version(suite: &str, version: Option<TlsVersion>) -> bool {
    version.is_none_or(|it| suite.contains("_WITH_") == (it == TlsVersion::V1_2))
}

/// A comma separates connectors, so lists inside a connector are written with `+`.
pub(crate) const SEPARATORS: [char; 2] = ['+', ','];

/// A non-empty selection of names.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NameSet {
    known: &'static [&'static str],
    bits: u16,
}

impl NameSet {
    pub(super) fn parse(list: &str, known: &'static [&'static str]) -> Result<Self, String> {
        let mut bits = 0;
        for name in list.split(SEPARATORS).map(str::trim) {
            let index = known.iter().position(|it| *it == name);
            bits |=
                1 << index.ok_or_else(|| format!("`{name}` is not one of {}", known.join(", ")))?;
        }
        Ok(Self { known, bits })
    }

    pub fn contains(self, name: &str) -> bool {
        self.names().any(|it| it == name)
    }

    pub(super) fn names(self) -> impl Iterator<Item = &'static str> {
        let all = self.known.iter().enumerate();
        all.filter_map(move |(index, name)| (self.bits & (1 << index) != 0).then_some(*name))
    }
}

impl fmt::Display for NameSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.names().collect::<Vec<_>>().join("+"))
    }
}
