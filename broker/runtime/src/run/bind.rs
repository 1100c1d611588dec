//! The address family of the replication port, which must match the address that other nodes dial.

use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use tokio::net::lookup_host;
use tokio::time::timeout;

use crate::base::free_ports::resolve;
use replicamq_config::{Address, Listen};

/// The longest that a name server may delay a node's start for this check.
const LOOKUP_MAX: Duration = Duration::from_secs(2);

/// The address to listen on. If other nodes can dial only IPv6, the default `0.0.0.0` becomes `[::]`;
/// a configured one stays, with a warning.
pub(super) async fn replication(listen: &Listen, is_default: bool) -> anyhow::Result<SocketAddr> {
    let bind = resolve(&listen.bind).await?;
    if bind.ip() != Ipv4Addr::UNSPECIFIED || !is_ipv6_only(&listen.advertised).await {
        return Ok(bind);
    }
    let ipv6 = SocketAddr::from((Ipv6Addr::UNSPECIFIED, bind.port()));
    if is_default {
        return Ok(ipv6);
    }
    tracing::warn!(
        "replication listens on {bind}, which is IPv4 only, but other nodes connect to {} over IPv6: set bind = \"tcp://{ipv6}\"",
        listen.advertised.authority()
    );
    Ok(bind)
}

async fn is_ipv6_only(address: &Address) -> bool {
    match timeout(LOOKUP_MAX, lookup_host(address.authority())).await {
        Ok(Ok(mut found)) => found.all(|address| address.is_ipv6()),
        Ok(Err(_)) | Err(_) => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_the_default_address_follows_an_ipv6_hostname() {
        for (hostname, is_default, expected) in [
            ("::1", true, "[::]:61619"),
            ("::1", false, "0.0.0.0:61619"),
            ("127.0.0.1", true, "0.0.0.0:61619"),
        ] {
            let listen = Listen {
                bind: Address::new("0.0.0.0", 61619),
                advertised: Address::new(hostname, 61619),
            };
            let bind = replication(&listen, is_default).await.unwrap();
            assert_eq!(bind.to_string(), expected);
        }
    }
}
