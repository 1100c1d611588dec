//! `replicamq network`.

use std::io::{self, IsTerminal};

use anyhow::{bail, ensure};
use clap::{Args, Subcommand};
use replicamq_proto::admin::v1 as wire;

use super::{Client, Common, counted, excerpt, or_dash, time};
use crate::confirm::prompt;
use crate::status::{Access, NetworkPeer, Problem, call};
use crate::terminal::{self, table};

/// Longer names and reasons from other brokers are cut in tables.
const CELL_CHARS_MAX: usize = 200;

const RELEASE_WARNING: [&str; 3] = [
    "Stalled queue messages return to their queues, and stalled topic messages are discarded.",
    "A message that the peer did receive will then exist twice.",
    "A disconnected peer also loses its durable subscriptions here, with their messages.",
];

/// Show the bridges to other brokers, or take back messages that cannot be forwarded.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  replicamq network list
  replicamq network release west")]
pub struct NetworkArgs {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// List the connected brokers, the addresses that the network connectors dial, and their problems
    #[command(after_help = "\
Examples:
  replicamq network list
  replicamq network list --json | jq '.peers[] | {name, forwarded, unconfirmed}'

DIRECTION is the way in which messages can flow. UNCONFIRMED counts messages that are assigned to the peer and that it has
not confirmed yet. CONSUMERS and DURABLES are the peer's consumers and durable subscriptions that this broker serves.")]
    List {
        #[command(flatten)]
        common: Common,
    },

    /// Take back the messages of a peer that is disconnected or refuses them.
    ///
    /// A message that is assigned to a peer goes nowhere else until that peer confirms it. This command returns such queue
    /// messages to their queues, and discards such topic messages. A message that the peer did receive will then exist twice.
    ///
    /// A disconnected peer also loses its durable subscriptions on this broker, so release it only if it will not return.
    /// From a connected peer, only the messages of blocked destinations are taken back. The command asks for confirmation.
    #[command(after_help = "\
Examples:
  replicamq network release west
  replicamq network release west --yes")]
    Release {
        /// The peer's name or id, as `network list` shows it
        broker: String,

        /// Do not ask for confirmation; required without a terminal
        #[arg(long)]
        yes: bool,

        #[command(flatten)]
        common: Common,
    },
}

pub async fn network(args: NetworkArgs) -> anyhow::Result<()> {
    match args.command {
        Command::List { common } => {
            let network = status(&common.node.access()?).await?;
            common.print(&network, lines)
        }
        Command::Release {
            broker,
            yes,
            common,
        } => {
            let access = common.node.access()?;
            let broker = if yes {
                broker
            } else {
                confirm(&status(&access).await?, &broker)?
            };
            let request = wire::ReleasePeerRequest { broker };
            let released = call(&access, request, Client::release_peer).await?;
            let done = format!("Released {}.", counted(released.count, "message"));
            common.print(&released, |_| vec![done])
        }
    }
}

async fn status(access: &Access) -> anyhow::Result<wire::NetworkStatus> {
    Ok(call(access, wire::NetworkRequest {}, Client::network).await?)
}

/// Asks the user, and returns the id of the peer that the question named.
fn confirm(network: &wire::NetworkStatus, broker: &str) -> anyhow::Result<String> {
    let peers = network.peers.iter();
    let found: Vec<_> = peers
        .filter(|one| one.id == broker || one.name == broker)
        .collect();
    let peer = match found[..] {
        [] => bail!("no peer has the name or id {broker:?}: see `replicamq network list`"),
        [peer] => peer,
        _ => bail!("several peers are named {broker:?}: give the id from `replicamq network list`"),
    };
    ensure!(
        peer.is_releasable,
        "broker {broker:?} is connected and has no stalled messages, so there is nothing to release"
    );
    terminal::remark(&format!(
        "Broker {:?} has {}, and {} with {}.",
        peer.name,
        counted(peer.stalled, "stalled message"),
        counted(peer.durables, "durable subscription"),
        counted(peer.collected, "collected message")
    ));
    RELEASE_WARNING.into_iter().for_each(terminal::remark);
    ensure!(
        io::stdin().is_terminal(),
        "nothing was released: add --yes to confirm"
    );
    ensure!(prompt("Release it?")?, "nothing was released");
    Ok(peer.id.clone())
}

fn lines(network: &wire::NetworkStatus) -> Vec<String> {
    let (name, id) = (&network.broker_name, &network.broker_id);
    let mut lines = vec![format!("broker {name}  id {id}")];
    if network.peers.is_empty() && network.addresses.is_empty() {
        lines.push("This broker has no network connectors and no peers.".to_owned());
    }
    let mut section = |headings: &[&str], mut rows: Vec<Vec<String>>| {
        for cell in rows.iter_mut().flatten() {
            *cell = excerpt(cell, CELL_CHARS_MAX);
        }
        if !rows.is_empty() {
            lines.push(String::new());
            lines.extend(table(headings, &rows));
        }
    };
    section(
        &[
            &NetworkPeer::HEADINGS[..],
            &["CONSUMERS", "DURABLES", "TYPE", "ID"],
        ]
        .concat(),
        network.peers.iter().map(peer_row).collect(),
    );
    section(
        &["CONNECTOR", "ADDRESS", "STATE", "SINCE", "DETAIL"],
        network.addresses.iter().map(address_row).collect(),
    );
    section(
        &["PEER", "BLOCKED", "MESSAGES", "REASON"],
        network.peers.iter().flat_map(blocked_rows).collect(),
    );
    let problems = network.problems.iter().cloned().map(Problem::from);
    lines.extend(Problem::lines(&problems.collect::<Vec<_>>()));
    lines
}

fn peer_row(peer: &wire::NetworkPeer) -> Vec<String> {
    let mut cells = NetworkPeer::from(peer).cells();
    cells.extend([
        peer.consumers.to_string(),
        peer.durables.to_string(),
        if peer.is_replicamq {
            "ReplicaMQ"
        } else {
            "ActiveMQ"
        }
        .to_owned(),
        peer.id.clone(),
    ]);
    cells
}

fn address_row(dialed: &wire::NetworkAddress) -> Vec<String> {
    let detail = match &*dialed.state {
        "connected" => &dialed.broker_name,
        "searching" => &dialed.uri,
        _ => &dialed.error,
    };
    vec![
        dialed.connector.clone(),
        or_dash(&dialed.address),
        dialed.state.replace('_', " "),
        or_dash(&time(dialed.since_ms)),
        detail.clone(),
    ]
}

fn blocked_rows(peer: &wire::NetworkPeer) -> impl Iterator<Item = Vec<String>> {
    peer.blocked.iter().map(|one| {
        vec![
            peer.name.clone(),
            one.destination.clone(),
            one.messages.to_string(),
            one.reason.clone(),
        ]
    })
}
