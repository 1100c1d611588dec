//! Measures when the cluster's other clients are connected again after a failover.
//!
//! A connection has no identity that survives a failover, so connections are counted by user, host and protocol.

use std::collections::BTreeMap;
use std::time::Duration;

use replicamq_proto::admin::v1::ListConnectionsRequest;
use replicamq_transport::clock;
use serde::Serialize;
use tokio::time::{Instant, sleep};

use crate::status::{Access, AskError, Client, call};

const POLL_INTERVAL: Duration = Duration::from_millis(100);
const PAGE: u32 = 1000;

/// The number of a master's connections by user, host and protocol.
#[derive(Debug, Default)]
pub(super) struct Census(BTreeMap<[String; 3], u64>);

/// The field names are part of the interface of `--json` and `--report`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub(super) struct OtherClients {
    /// Connections before the signal, without the drill's own.
    pub(super) before: u64,
    pub(super) back: u64,
    /// From the signal until the last of those that came back was seen.
    pub(super) back_ms: Option<u64>,
}

impl Census {
    pub(super) async fn take(master: &Access) -> Result<Self, AskError> {
        let (mut census, mut offset) = (Self::default(), 0);
        loop {
            let request = ListConnectionsRequest {
                search: String::new(),
                offset,
                limit: PAGE,
            };
            let page = call(master, request, Client::list_connections).await?;
            offset += page.connections.len() as u64;
            let is_last = page.connections.is_empty() || offset >= page.total;
            // A connection without a socket lasts only for one request.
            let lasting = page.connections.into_iter();
            for one in lasting.filter(|it| !it.transport.is_empty()) {
                let host = one.address.rsplit_once(':').unwrap_or_default().0;
                let key = [one.user, host.to_owned(), one.protocol];
                *census.0.entry(key).or_default() += 1;
            }
            if is_last {
                return Ok(census);
            }
        }
    }

    fn missing_in(&self, later: &Self) -> u64 {
        let missing =
            |(key, count): (_, &u64)| count.saturating_sub(later.0.get(key).copied().unwrap_or(0));
        self.0.iter().map(missing).sum()
    }

    /// Polls the new master until it has all these connections, or until `limit` after the signal.
    /// The drill itself has `own` of them.
    pub(super) async fn await_return(
        self,
        master: Access,
        own: u64,
        signal_ns: u64,
        limit: Duration,
    ) -> OtherClients {
        let mut others = OtherClients {
            before: self.0.values().sum::<u64>().saturating_sub(own),
            back: 0,
            back_ms: None,
        };
        let elapsed_ms = || clock::monotonic_ns().saturating_sub(signal_ns) / 1_000_000;
        while others.back < others.before {
            let began = Instant::now();
            if let Ok(now) = Self::take(&master).await {
                let back = others.before.saturating_sub(self.missing_in(&now));
                if back > others.back {
                    (others.back, others.back_ms) = (back, Some(elapsed_ms()));
                }
            }
            if Duration::from_millis(elapsed_ms()) > limit {
                break;
            }
            // A master with many connections gets longer pauses.
            sleep(POLL_INTERVAL + began.elapsed()).await;
        }
        others
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_newcomer_does_not_stand_in_for_a_missing_client() {
        let census = |users: &[(&str, u64)]| {
            let key = |user: &str| [user, "10.0.0.7", "stomp"].map(str::to_owned);
            Census(users.iter().map(|(user, n)| (key(user), *n)).collect())
        };
        let before = census(&[("shop", 3), ("billing", 1)]);
        assert_eq!(before.missing_in(&census(&[("shop", 2), ("new", 9)])), 2);
        assert_eq!(
            before.missing_in(&census(&[("shop", 5), ("billing", 1)])),
            0
        );
    }
}
