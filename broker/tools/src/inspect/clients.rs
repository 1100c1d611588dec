//! `replicamq connection` and `replicamq consumer`.

use std::net::{IpAddr, SocketAddr};

use clap::{Args, Subcommand};
use replicamq_core::DestinationKind;
use replicamq_proto::admin::v1::{
    Affected, CloseConnectionRequest, ConnectionStatus, ConsumerStatus, ListConnectionsRequest,
    ListConsumersRequest,
};
use tonic::{Code, Request, Response};

use super::{ALL, Client, Common, excerpt, listing, or_dash, split_address, time};
use crate::status::call;

/// List and close client connections.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  replicamq connection list --search 10.0.0.7
  replicamq connection close 17")]
pub struct ConnectionArgs {
    #[command(subcommand)]
    command: ConnectionCommand,
}

#[derive(Debug, Subcommand)]
enum ConnectionCommand {
    /// List the connections of the master, oldest first
    #[command(after_help = "\
Examples:
  replicamq connection list
  replicamq connection list --json | jq '.[] | select(.is_blocked)'")]
    List {
        /// Only connections whose client id, user or address contains this text
        #[arg(long, value_name = "TEXT")]
        search: Option<String>,

        #[command(flatten)]
        common: Common,
    },

    /// Disconnect a client.
    ///
    /// Its unacknowledged messages are requeued and its open transactions are rolled back. The client may reconnect.
    #[command(after_help = "\
Examples:
  replicamq connection close 17
  replicamq connection close 17 --epoch 4")]
    Close {
        /// The number that `connection list` shows
        #[arg(required_unless_present_any = ["of_user", "from"], conflicts_with_all = ["of_user", "from"])]
        id: Option<u64>,
        /// Close all connections of this user
        #[arg(long, value_name = "NAME", value_parser = super::filled)]
        of_user: Option<String>,
        /// Close all connections from this IP address
        #[arg(long, value_name = "ADDRESS")]
        from: Option<IpAddr>,

        /// Fail unless the master still has this epoch; another master may give the number to another client
        #[arg(long, value_name = "N")]
        epoch: Option<u64>,

        #[command(flatten)]
        common: Common,
    },
}

/// List consumers.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  replicamq consumer list /queue/orders")]
pub struct ConsumerArgs {
    #[command(subcommand)]
    command: ConsumerCommand,
}

#[derive(Debug, Subcommand)]
enum ConsumerCommand {
    /// List consumers with their prefetch and unacknowledged messages
    #[command(after_help = "\
Examples:
  replicamq consumer list
  replicamq consumer list /topic/prices
  replicamq consumer list --connection 17 --json

IN FLIGHT counts messages delivered but not yet acknowledged. PENDING counts topic messages that wait for the consumer.")]
    List {
        /// Only the consumers of this destination: a queue's name, /queue/NAME or /topic/NAME
        destination: Option<String>,

        /// Only the consumers of this connection
        #[arg(long, value_name = "ID")]
        connection: Option<u64>,

        #[command(flatten)]
        common: Common,
    },
}

pub async fn connection(args: ConnectionArgs) -> anyhow::Result<()> {
    match args.command {
        ConnectionCommand::List { search, common } => {
            let request = ListConnectionsRequest {
                search: search.unwrap_or_default(),
                offset: 0,
                limit: ALL,
            };
            let found = call(&common.node.access()?, request, Client::list_connections).await?;
            common.print(&found.connections, |all| connection_table(all))
        }
        ConnectionCommand::Close {
            id: None,
            of_user,
            from,
            epoch,
            common,
        } => {
            let access = common.node.access()?;
            let request = ListConnectionsRequest {
                limit: ALL,
                ..ListConnectionsRequest::default()
            };
            let found = call(&access, request, Client::list_connections).await?;
            let matching = found.connections.iter().filter(|one| {
                let address = one
                    .address
                    .parse::<SocketAddr>()
                    .ok()
                    .map(|it| it.ip().to_canonical());
                of_user.as_ref().is_none_or(|user| *user == one.user)
                    && (from.is_none() || from == address)
            });
            let close_all = async |client: &mut Client, signed: Request<()>| {
                let mut count = 0;
                for one in matching {
                    let mut request = Request::new(CloseConnectionRequest {
                        id: one.id,
                        epoch: epoch.unwrap_or(found.epoch),
                    });
                    request.metadata_mut().clone_from(signed.metadata());
                    match client.close_connection(request).await {
                        Err(status) if status.code() == Code::NotFound => {}
                        closed => count += closed?.into_inner().count,
                    }
                }
                Ok(Response::new(Affected { count }))
            };
            let closed = call(&access, (), close_all).await?;
            common.print(&closed, |it| {
                vec![format!("Closed {} connection(s).", it.count)]
            })
        }
        ConnectionCommand::Close {
            id: Some(id),
            epoch,
            common,
            ..
        } => {
            let epoch = epoch.unwrap_or(0);
            let request = CloseConnectionRequest { id, epoch };
            let closed = call(&common.node.access()?, request, Client::close_connection).await?;
            common.print(&closed, |_| vec![format!("Closed connection {id}.")])
        }
    }
}

pub async fn consumer(args: ConsumerArgs) -> anyhow::Result<()> {
    let ConsumerCommand::List {
        destination,
        connection,
        common,
    } = args.command;
    let (kind, name) = split_address(destination.as_deref().unwrap_or_default());
    let request = ListConsumersRequest {
        kind: kind.unwrap_or(DestinationKind::Queue).as_str().to_owned(),
        name: name.to_owned(),
        connection: connection.unwrap_or(0),
        offset: 0,
        limit: ALL,
    };
    let found = call(&common.node.access()?, request, Client::list_consumers).await?;
    common.print(&found.consumers, |all| consumer_table(all))
}

fn connection_table(connections: &[ConnectionStatus]) -> Vec<String> {
    let headings = [
        "ID",
        "CLIENT ID",
        "USER",
        "ADDRESS",
        "PROTOCOL",
        "CONNECTED",
        "CONSUMERS",
        "IN FLIGHT",
        "STATE",
        "IN/S",
        "OUT/S",
    ];
    listing(connections, "There are no connections.", &headings, |one| {
        let protocol = match one.transport.as_str() {
            "" | "tcp" => one.protocol.clone(),
            // A gateway reports its connector's name, which includes the protocol.
            name @ ("xmpp" | "xmpps" | "wsn+http" | "wsn+https") => name.to_owned(),
            transport => format!("{}+{transport}", one.protocol),
        };
        vec![
            one.id.to_string(),
            or_dash(&one.client_id),
            if one.uses_previous_password {
                format!("{} (previous password)", one.user)
            } else {
                or_dash(&one.user)
            },
            or_dash(&one.address),
            protocol,
            time(one.connected_ms),
            one.consumers.to_string(),
            one.in_flight.to_string(),
            if one.is_blocked {
                "blocked"
            } else if one.is_throttled {
                "throttled"
            } else {
                "open"
            }
            .to_owned(),
            one.received.unwrap_or_default().per_second.to_string(),
            one.delivered.unwrap_or_default().per_second.to_string(),
        ]
    })
}

pub(super) fn consumer_table(consumers: &[ConsumerStatus]) -> Vec<String> {
    let headings = [
        "CONNECTION",
        "CLIENT ID",
        "DESTINATION",
        "PREFETCH",
        "IN FLIGHT",
        "DISPATCHED",
        "PENDING",
        "DETAILS",
    ];
    listing(consumers, "There are no consumers.", &headings, |one| {
        let details = [
            one.is_exclusive.then(|| "exclusive".to_owned()),
            one.is_browser.then(|| "browser".to_owned()),
            (!one.durable.is_empty()).then(|| format!("durable {}", one.durable)),
            (!one.selector.is_empty()).then(|| format!("selector {}", excerpt(&one.selector, 80))),
        ];
        vec![
            one.connection.to_string(),
            or_dash(&one.client_id),
            format!("/{}/{}", one.kind, excerpt(&one.name, 200)),
            one.prefetch.to_string(),
            one.in_flight.to_string(),
            one.dispatched.to_string(),
            one.pending.to_string(),
            details.into_iter().flatten().collect::<Vec<_>>().join(", "),
        ]
    })
}
