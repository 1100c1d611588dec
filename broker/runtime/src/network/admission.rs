//! Decides whether a connector may dial a discovered address. Announcements are not authenticated.

use std::net::IpAddr;

use replicamq_config::{AllowedAddress, Endpoint, NetworkConnector};

pub(super) const NOT_LISTED: &str = "it is not in allowed_addresses";
const NOT_TRUSTED: &str = "announcements are not authenticated, so the login is sent only to an address in allowed_addresses, or to an ssl:// address that tls_ca verifies";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Admission {
    Allowed,
    /// Only the IP addresses of its host name that pass [`allows_ip`] may be dialed.
    ByIp,
    Refused(&'static str),
}

pub(super) fn admission(connector: &NetworkConnector, endpoint: &Endpoint) -> Admission {
    let (list, host) = (&connector.allowed_addresses, &endpoint.address.host);
    if list.is_empty() {
        // The system's CAs do not count: anyone can get their certificate for a domain of their own.
        let is_verified = endpoint.transport.is_tls() && connector.tls_ca.is_some();
        return if is_verified || connector.user.is_none() {
            Admission::Allowed
        } else {
            Admission::Refused(NOT_TRUSTED)
        };
    }
    let is_block = |entry: &AllowedAddress| matches!(entry, AllowedAddress::Block { .. });
    match host.parse() {
        Ok(ip) if allows_ip(connector, ip) => Admission::Allowed,
        Err(_) if list.iter().any(|entry| entry.matches_name(host)) => Admission::Allowed,
        Err(_) if list.iter().any(is_block) => Admission::ByIp,
        _ => Admission::Refused(NOT_LISTED),
    }
}

pub(super) fn allows_ip(connector: &NetworkConnector, ip: IpAddr) -> bool {
    let mut list = connector.allowed_addresses.iter();
    list.any(|entry| entry.matches_ip(ip))
}

#[cfg(test)]
mod tests {
    use replicamq_config::Embedded;

    use super::Admission::{Allowed, ByIp, Refused};
    use super::*;

    #[test]
    fn a_login_goes_only_to_listed_or_verified_addresses() {
        let names = "allowed_addresses = ['b', '*.example.com']";
        let block = "user = 'u'\ntls_ca = 'ca'\nallowed_addresses = ['10.0.0.0/8']";
        for (settings, address, expected) in [
            ("", "tcp://x:1", Allowed),
            ("user = 'u'", "tcp://x:1", Refused(NOT_TRUSTED)),
            ("user = 'u'", "ssl://x:1", Refused(NOT_TRUSTED)),
            (
                "user = 'u'\ntls_ca = 'ca'",
                "tcp://x:1",
                Refused(NOT_TRUSTED),
            ),
            ("user = 'u'\ntls_ca = 'ca'", "ssl://x:1", Allowed),
            (names, "tcp://b:1", Allowed),
            (names, "tcp://b.example.com:1", Allowed),
            (names, "tcp://badexample.com:1", Refused(NOT_LISTED)),
            (block, "tcp://10.1.2.3:1", Allowed),
            (block, "ssl://11.1.2.3:1", Refused(NOT_LISTED)),
            (block, "tcp://b:1", ByIp),
        ] {
            let text = format!("store = 'memory'\n[[network]]\nuri = 'multicast://g'\n{settings}");
            let embedded = Embedded {
                texts: vec![text],
                ..Embedded::default()
            };
            let connector = &embedded.load().unwrap().config.network[0];
            let found = admission(connector, &address.parse().unwrap());
            assert_eq!(found, expected, "{address} with {settings}");
        }
    }
}
