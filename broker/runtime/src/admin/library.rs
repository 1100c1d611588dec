//! The administrative interface for a program that embeds the broker.

use replicamq_core::{Address, DestinationKind};
use replicamq_panics::{Scope, contain};
use replicamq_proto::admin::v1 as wire;
use tokio::runtime::Handle;
use tokio::task::JoinSet;

use super::{AdminError, AdminHandle};
use crate::Error;

/// Queries and operations on a broker, from [`Broker::admin`](crate::Broker::admin).
///
/// It works on every node of a cluster: a replica forwards requests to the master's admin port.
///
/// ```
/// # use replicamq::{Broker, Message};
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), replicamq::Error> {
/// # let broker = Broker::builder().memory().start().await?;
/// broker.connect().await?.send("orders", Message::text("stale")).await?;
/// let destinations = broker.admin().destinations().await?;
/// assert_eq!((destinations[0].address.as_str(), destinations[0].depth), ("/queue/orders", 1));
/// assert_eq!(broker.admin().purge("orders", "").await?, 1);
/// # broker.shutdown().await
/// # }
/// ```
#[derive(Debug, Clone)]
pub struct Admin {
    pub(crate) handle: AdminHandle,
    runtime: Handle,
}

/// A node's view of its cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ClusterStatus {
    /// The name of the node that answered.
    pub node: String,
    /// The node that serves clients, if there is one.
    pub master: Option<String>,
    /// The highest epoch that the node knows. It rises with every election.
    pub epoch: u64,
    /// All nodes, including this one.
    pub members: Vec<MemberStatus>,
    /// With a second site: `primary`, `demoted`, `standby` or `superseded`. Only the primary's master serves clients.
    pub site_role: Option<String>,
}

/// One node of a cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct MemberStatus {
    /// The node's name.
    pub node: String,
    /// `master`, `replica`, `candidate`, `electing`, `unfilled` (resynchronizing) or `absent`.
    pub role: String,
    /// The number of log entries that the node is behind the master.
    pub lag_entries: u64,
}

/// A queue or topic. Its counters start at zero when a node becomes master.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct DestinationStatus {
    /// `/queue/NAME` or `/topic/NAME`.
    pub address: String,
    /// The number of stored messages, including those in flight.
    pub depth: u64,
    /// The size of the stored messages.
    pub bytes: u64,
    /// The number of connected consumers.
    pub consumers: u32,
    /// The number of messages received.
    pub enqueued: u64,
    /// The number of messages acknowledged.
    pub dequeued: u64,
    /// The number of messages delivered and not yet acknowledged.
    pub in_flight: u64,
    /// The number of messages that slow subscribers of a topic have lost.
    pub dropped: u64,
    /// The number of connections that flow control keeps from sending here.
    pub blocked_producers: u32,
    /// Whether delivery is paused.
    pub is_paused: bool,
}

/// A durable subscription.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct DurableStatus {
    /// The client id of its owner; empty for a shared subscription.
    pub client_id: String,
    /// The subscription's name.
    pub name: String,
    /// Its topics, comma-separated.
    pub topics: String,
    /// Its selector; empty if it has none.
    pub selector: String,
    /// An upper bound on the number of pending messages.
    pub depth: u64,
    /// The number of connected consumers.
    pub consumers: u32,
}

impl Admin {
    pub(crate) fn new(handle: AdminHandle, runtime: Handle) -> Self {
        Self { handle, runtime }
    }

    /// The roles of the nodes.
    pub async fn status(&self) -> Result<ClusterStatus, Error> {
        let request = wire::StatusRequest {
            without_destinations: true,
            ..Default::default()
        };
        let status = self
            .run(async move |admin| admin.status(request).await)
            .await?;
        let member = |member: wire::MemberStatus| MemberStatus {
            node: member.node,
            role: member.role,
            lag_entries: member.lag_entries,
        };
        Ok(ClusterStatus {
            node: status.node,
            master: Some(status.master).filter(|master| !master.is_empty()),
            epoch: status.epoch,
            site_role: Some(status.site_role).filter(|role| !role.is_empty()),
            members: status.members.into_iter().map(member).collect(),
        })
    }

    /// All queues and then all topics, each sorted by name.
    pub async fn destinations(&self) -> Result<Vec<DestinationStatus>, Error> {
        let all = self
            .run(async |admin| admin.all_destinations(false).await)
            .await?;
        let convert = |status: wire::DestinationStatus| DestinationStatus {
            address: format!("/{}/{}", status.kind, status.name),
            depth: status.depth,
            bytes: status.bytes,
            consumers: status.consumers,
            enqueued: status.enqueued,
            dequeued: status.dequeued,
            in_flight: status.in_flight,
            dropped: status.dropped,
            blocked_producers: status.waiting,
            is_paused: status.is_paused,
        };
        Ok(all.into_iter().map(convert).collect())
    }

    /// All durable subscriptions, sorted by client id and name.
    pub async fn durable_subscriptions(&self) -> Result<Vec<DurableStatus>, Error> {
        let all = self
            .run(async |admin| admin.all_durables(false).await)
            .await?;
        let convert = |status: wire::DurableStatus| DurableStatus {
            client_id: status.client_id,
            name: status.name,
            topics: status.topics,
            selector: status.selector,
            depth: status.depth,
            consumers: status.consumers,
        };
        Ok(all.into_iter().map(convert).collect())
    }

    /// Deletes the messages of a queue that match the selector, or all if it is empty, and returns their number.
    /// Messages that consumers hold are left alone.
    pub async fn purge(&self, queue: &str, selector: &str) -> Result<u64, Error> {
        self.operate(wire::QueueAction::DeleteMessages, queue, selector, "")
            .await
    }

    /// Moves the messages that [`purge`](Self::purge) would delete to the destination `to`, and returns their number.
    pub async fn move_messages(&self, queue: &str, selector: &str, to: &str) -> Result<u64, Error> {
        self.operate(wire::QueueAction::Move, queue, selector, to)
            .await
    }

    /// Stops delivery from a queue. Producers can still send to it.
    pub async fn pause(&self, queue: &str) -> Result<(), Error> {
        self.operate(wire::QueueAction::Pause, queue, "", "")
            .await
            .map(drop)
    }

    /// Resumes delivery from a paused queue.
    pub async fn resume(&self, queue: &str) -> Result<(), Error> {
        self.operate(wire::QueueAction::Resume, queue, "", "")
            .await
            .map(drop)
    }

    /// Deletes a queue that has no consumers, with its messages.
    pub async fn delete_queue(&self, queue: &str) -> Result<(), Error> {
        let name = match Address::parse_all(queue, usize::MAX).as_deref() {
            Ok([one]) if one.kind == DestinationKind::Queue => one.name.to_owned(),
            Ok(_) => return Err(Error::Refused(format!("{queue} is not a single queue"))),
            Err(refusal) => return Err(Error::Refused(refusal.to_string())),
        };
        let kind = "queue".to_owned();
        let request = wire::DestinationRequest { kind, name };
        self.run(async move |admin| admin.delete_destination(request).await.map(drop))
            .await
    }

    /// Begins to hand the master role to the named node, or to the most up-to-date one, and returns that node's name.
    pub async fn transfer_master(&self, to: Option<&str>) -> Result<String, Error> {
        let request = wire::TransferRequest {
            to: to.unwrap_or_default().to_owned(),
            ..Default::default()
        };
        Ok(self
            .run(async move |admin| admin.transfer(request).await)
            .await?
            .to)
    }

    /// Runs all steps of an operation, and returns the number of messages that it affected.
    async fn operate(
        &self,
        action: wire::QueueAction,
        queue: &str,
        selector: &str,
        to: &str,
    ) -> Result<u64, Error> {
        let request = wire::OperateRequest {
            action: action.into(),
            queue: queue.to_owned(),
            selector: selector.to_owned(),
            to: to.to_owned(),
            ..Default::default()
        };
        self.run(async move |admin| Ok(admin.all_steps(request).await?.done))
            .await
    }

    /// Runs a request on the broker's runtime, because the caller may have no tokio runtime.
    async fn run<T, F>(&self, request: impl FnOnce(AdminHandle) -> F) -> Result<T, Error>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, AdminError>> + Send + 'static,
    {
        let mut task = JoinSet::new();
        task.spawn_on(
            contain(Scope::Admin, request(self.handle.clone())),
            &self.runtime,
        );
        let answer = task.join_next().await.expect("the set has a task");
        answer
            .map_err(|_| Error::Stopped)?
            .map_err(|panicked| Error::Unavailable(panicked.to_string()))?
            .map_err(|error| match error {
                AdminError::Invalid(reason)
                | AdminError::Refused(reason)
                | AdminError::NotFound(reason)
                | AdminError::Conflict(reason)
                | AdminError::Unauthenticated(reason)
                | AdminError::Denied(reason) => Error::Refused(reason),
                AdminError::Unavailable(_)
                | AdminError::NotMaster(_)
                | AdminError::Forwarding(_) => Error::Unavailable(error.to_string()),
            })
    }
}
