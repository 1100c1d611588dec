//! The value of `--node`: admin addresses of one cluster, of which a command uses one that works.

use std::fmt;
use std::str::FromStr;

use anyhow::Context;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use replicamq_config::AdminUrl;
use replicamq_proto::admin::v1::HealthRequest;
use replicamq_transport::tls::Trust;
use tokio::runtime::Builder;
use tokio::time::timeout;

use super::ask::{Access, Client, QUERY_TIMEOUT, call_within};

/// Never empty. Either all addresses use TLS or none does, so a password cannot leave in clear text by chance.
#[derive(Debug, Clone)]
pub struct NodeList(Vec<AdminUrl>);

impl FromStr for NodeList {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let urls: Vec<AdminUrl> = text.split(',').map(str::parse).collect::<Result<_, _>>()?;
        if urls.iter().any(|url| url.is_tls != urls[0].is_tls) {
            return Err("write https:// in front of every address, or of none".to_owned());
        }
        Ok(Self(urls))
    }
}

impl fmt::Display for NodeList {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scheme = if self.0[0].is_tls { "https://" } else { "" };
        let urls = self
            .0
            .iter()
            .map(|url| format!("{scheme}{}", url.address.authority()));
        f.write_str(&urls.collect::<Vec<_>>().join(", "))
    }
}

impl NodeList {
    pub fn includes(&self, other: &Self) -> bool {
        other.0.iter().all(|url| self.0.contains(url))
    }

    pub(crate) fn has_several(&self) -> bool {
        self.0.len() > 1
    }

    /// Without credentials.
    pub(crate) fn first(&self) -> Access {
        Access {
            address: self.0[0].address.clone(),
            tls: self.0[0].is_tls.then(Trust::default),
            token: None,
            authorization: None,
        }
    }

    /// Points `access` at the first node that says it is ready, or else at one that answers.
    pub(crate) async fn choose(&self, access: &mut Access) {
        let ask = |url: &AdminUrl| {
            let mut node = access.anonymous();
            node.address = url.address.clone();
            async move {
                let request = HealthRequest { local: true };
                let call = call_within(&node, request, QUERY_TIMEOUT, Client::health);
                let health = timeout(QUERY_TIMEOUT, call).await.ok()?.ok()?;
                Some((node.address, health.is_ready))
            }
        };
        let mut answers: FuturesUnordered<_> = self.0.iter().map(ask).collect();
        while let Some(answer) = answers.next().await {
            if let Some((address, is_ready)) = answer {
                access.address = address;
                if is_ready {
                    return;
                }
            }
        }
    }

    /// The caller's runtime cannot be entered again, so this uses a thread with its own.
    pub(crate) fn choose_blocking(&self, access: &mut Access) -> anyhow::Result<()> {
        let choose = || {
            let runtime = Builder::new_current_thread().enable_all().build()?;
            runtime.block_on(self.choose(access));
            // The look-up of a dead node's name may still be running.
            runtime.shutdown_background();
            std::io::Result::Ok(())
        };
        let done = std::thread::scope(|scope| scope.spawn(choose).join());
        done.ok().context("choose a node")?.context("choose a node")
    }
}
