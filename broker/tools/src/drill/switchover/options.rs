//! The options of `drill switchover`, and the load that they describe.

use std::num::{NonZeroU32, NonZeroUsize};
use std::time::Duration;

use anyhow::{Context, ensure};
use clap::Args;
use replicamq_config::{Endpoint, Interval, Transport};
use replicamq_proto::admin::v1::SiteStatus;

use crate::client::{BrokerUri, Failover};
use crate::confirm::Confirm;
use crate::drill::access::ClientLoginArgs;
use crate::drill::load::LoadPlan;
use crate::status::{Access, NodeArgs, membership};

/// The longest pause between connection attempts, which limits their share of the measured time.
const RECONNECT_DELAY_MAX: Duration = Duration::from_millis(100);

/// Repeatedly swap the roles of two sites under load, and measure each switchover.
///
/// In each round, the drill runs producers and consumers on queues of its own, requests a switchover, and measures the time
/// until they work with the new primary site. It then checks that every acknowledged message arrived once and in order, and
/// waits for the new standby site to catch up. An even number of rounds restores the original roles.
///
/// The switchovers are real: all other clients are disconnected too. The drill needs the admin port of one node at either
/// site, and the client ports of both sites.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  replicamq drill switchover --config /etc/replicamq/node.toml
  replicamq drill switchover --node east-1:8161 --rounds 10 --login drill --passcode-file drill.password
  replicamq drill switchover --brokers 'failover:(tcp://east.example.com:61613,tcp://west.example.com:61613)'

The exit code is 1 if any message was lost, duplicated, reordered or unknown, or if a round did not finish.")]
pub(in crate::drill) struct SwitchoverArgs {
    #[command(flatten)]
    pub(super) node: NodeArgs,

    #[command(flatten)]
    pub(super) confirm: Confirm,

    /// Number of switchovers
    #[arg(long, default_value = "2", value_name = "N")]
    pub(super) rounds: NonZeroU32,

    /// Fail if a switchover has not finished, or messages are still missing, after this long
    #[arg(long, default_value = "30s", value_name = "TIME", value_parser = replicamq_config::parse_duration)]
    pub(super) timeout: Interval,

    /// Fail if the standby site has not caught up after this long
    #[arg(long, default_value = "2m", value_name = "TIME", value_parser = replicamq_config::parse_duration)]
    pub(super) catch_up_timeout: Interval,

    /// Print a JSON object for each round and one for the summary
    #[arg(long)]
    pub(super) json: bool,

    /// A failover: URI with the client addresses of both sites [default: the addresses that the nodes advertise]
    #[arg(long, value_name = "URI", help_heading = "Load")]
    brokers: Option<BrokerUri>,

    #[command(flatten)]
    client: ClientLoginArgs,

    /// Number of queues, each with one producer and one consumer
    #[arg(long, default_value = "2", value_name = "N", help_heading = "Load")]
    pairs: NonZeroU32,

    /// Messages per second, over all producers; 0 means no limit
    #[arg(long, default_value_t = 200, value_name = "N", help_heading = "Load")]
    rate: u32,

    /// Maximum number of messages awaiting a receipt, per producer
    #[arg(long, default_value = "8", value_name = "N", help_heading = "Load")]
    in_flight: NonZeroUsize,

    /// Message body size in bytes
    #[arg(
        long,
        default_value_t = 1024,
        value_name = "BYTES",
        help_heading = "Load"
    )]
    size: u32,

    /// How long the load runs before and after each switchover
    #[arg(long, default_value = "1s", value_name = "TIME", help_heading = "Load", value_parser = replicamq_config::parse_duration)]
    pub(super) load: Interval,
}

impl SwitchoverArgs {
    pub(super) async fn load_plan(
        &self,
        access: &Access,
        site: &SiteStatus,
    ) -> anyhow::Result<LoadPlan> {
        let mut broker = match &self.brokers {
            Some(brokers) => brokers.clone(),
            None => advertised(access, site).await?,
        };
        let failover = broker.failover.as_mut();
        let failover =
            failover.context("--brokers must be a failover: URI that reaches both sites")?;
        failover.timeout.get_or_insert(self.timeout.0);
        Ok(LoadPlan {
            opening: self.client.opening(&broker, access)?,
            broker,
            pairs: self.pairs.get() as usize,
            rate: self.rate,
            in_flight: self.in_flight.get(),
            size: self.size as usize,
            holds_latest: false,
            run: format!("{:08x}", rand::random::<u32>()),
        })
    }
}

async fn advertised(access: &Access, site: &SiteStatus) -> anyhow::Result<BrokerUri> {
    let members = membership(access).await?.members;
    let own: Vec<String> = members
        .into_iter()
        .map(|member| member.client_addresses)
        .collect();
    let mut addresses = Vec::new();
    for (name, lists) in [
        (&site.name, &own),
        (&site.peer, &site.peer_client_addresses),
    ] {
        let found = endpoints(&lists.join(","));
        ensure!(
            !found.is_empty(),
            "the site {name} advertises no TCP or TLS address for clients: pass --brokers"
        );
        addresses.extend(found);
    }
    let failover = Some(Failover {
        delay_max: RECONNECT_DELAY_MAX,
        ..Failover::default()
    });
    Ok(BrokerUri {
        addresses,
        failover,
    })
}

/// The URLs that have the first usable scheme. Nodes list STOMP first, and their other ports detect the protocol.
fn endpoints(urls: &str) -> Vec<Endpoint> {
    let parsed = urls
        .split(',')
        .filter_map(|url| Some((url.split_once(':')?.0, url.parse::<Endpoint>().ok()?)));
    let usable = parsed
        .filter(|(_, endpoint)| matches!(endpoint.transport, Transport::Tcp | Transport::Tls));
    let mut first = None;
    usable
        .filter_map(|(scheme, endpoint)| {
            (*first.get_or_insert(scheme) == scheme).then_some(endpoint)
        })
        .collect()
}
