//! A connection to the node loop without a socket. Socket sessions and the in-process client are both built on it.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use bytes::{Bytes, BytesMut};
use replicamq_core::{CHUNK_BYTES, Command, ConnectionId, Delivery, Effect, Receipt, body_id};
use replicamq_proto::store::v1::ExternalBody;
use replicamq_transport::clock;
use tokio::sync::{mpsc, watch};

use crate::base::inbox::{InboxSender, OUTBOX_GROUPS_MAX, Retired};
use crate::base::rates::Meter;

/// The broker's effects for one connection, in order, a group for each turn of the node loop. The channel closes when
/// the node is no longer master.
pub(crate) type Effects = mpsc::Receiver<Vec<Effect>>;

/// One client's way to submit commands.
///
/// The owner must observe two rules. It passes an effect on to its client only while it
/// [holds the lease](Self::holds_lease). After [`Effect::Hold`], it submits no sends until [`Effect::Resume`].
#[derive(Debug)]
pub(crate) struct LocalConnection {
    id: ConnectionId,
    inbox: InboxSender,
    /// The end of the master's lease, by [`clock::monotonic_ms`].
    lease: watch::Receiver<u64>,
    is_closed: AtomicBool,
    is_revoked: AtomicBool,
    meter: Meter,
}

/// The core must also learn of a connection whose task has panicked or was cancelled.
impl Drop for LocalConnection {
    fn drop(&mut self) {
        if !*self.is_closed.get_mut() {
            self.inbox.close_in_background(self.id);
        }
    }
}

/// An id that no other connection of this process has.
pub(crate) fn next_id() -> ConnectionId {
    static NEXT: AtomicU64 = AtomicU64::new(1);
    ConnectionId(NEXT.fetch_add(1, Ordering::Relaxed))
}

/// The number of chunks in which a body is stored.
pub(crate) fn chunks(body: &ExternalBody) -> u64 {
    body.length.div_ceil(CHUNK_BYTES as u64)
}

/// Logs a delivery that the broker rejects on behalf of its consumer.
pub(crate) fn log_unconverted(delivery: &Delivery, reason: &str) {
    tracing::warn!(
        connection = delivery.connection.0,
        destination = delivery.message.destination.as_str(),
        message_id = delivery.message.id.as_str(),
        reason,
        "rejected a message that cannot be converted for its consumer"
    );
}

impl LocalConnection {
    /// Registers a connection with the node loop. Its first command must be [`Command::Connect`].
    pub(crate) async fn open(
        id: ConnectionId,
        inbox: InboxSender,
        lease: watch::Receiver<u64>,
    ) -> Result<(Self, Effects), Retired> {
        let (sender, effects) = mpsc::channel(OUTBOX_GROUPS_MAX);
        inbox.opened(id, sender).await?;
        let local = Self {
            id,
            meter: inbox.new_meter(id),
            inbox: inbox.for_connection(),
            lease,
            is_closed: AtomicBool::new(false),
            is_revoked: AtomicBool::new(false),
        };
        Ok((local, effects))
    }

    pub(crate) fn id(&self) -> ConnectionId {
        self.id
    }

    /// The owner submits only the sends that this admits.
    pub(crate) fn meter(&self) -> &Meter {
        &self.meter
    }

    /// Queues commands that take about `bytes` of memory. Waits while the node loop's queue is full.
    pub(crate) async fn submit(&self, commands: Vec<Command>, bytes: usize) -> Result<(), Retired> {
        self.inbox.commands(self.id, commands, bytes).await
    }

    /// Runs and removes the commands if that needs no waiting. Otherwise the caller has to [submit](Self::submit) them.
    pub(crate) fn try_execute(&self, commands: &mut Vec<Command>) -> bool {
        self.inbox.try_execute(self.id, commands)
    }

    /// One chunk of a delivered message's body, or `None` if the store lacks it. Only one read may be in progress.
    pub(crate) async fn read_chunk(
        &self,
        body: &ExternalBody,
        index: u64,
    ) -> Result<Option<Bytes>, Retired> {
        self.inbox.read_chunk(self.id, body_id(body), index).await
    }

    /// Like [`Self::read_chunk`] for a whole body.
    pub(crate) async fn read_body(&self, body: &ExternalBody) -> Result<Option<Bytes>, Retired> {
        let mut whole = BytesMut::with_capacity(usize::try_from(body.length).unwrap_or(0));
        for index in 0..chunks(body) {
            let Some(chunk) = self.read_chunk(body, index).await? else {
                return Ok(None);
            };
            whole.extend_from_slice(&chunk);
        }
        Ok(Some(whole.freeze()))
    }

    pub(crate) fn holds_lease(&self) -> bool {
        *self.lease.borrow() > clock::monotonic_ms()
    }

    /// Whether the node's thread hangs, so that it can neither renew the lease nor close this connection.
    pub(crate) fn is_abandoned(&self) -> bool {
        !self.holds_lease() && self.inbox.is_stalled(clock::monotonic_ms())
    }

    /// Waits until the lease is renewed. It may have lapsed again when the caller continues.
    pub(crate) async fn lease_renewed(&self) -> Result<(), Retired> {
        let mut lease = self.lease.clone();
        let held = lease.wait_for(|ends_ms| *ends_ms > clock::monotonic_ms());
        held.await.map(drop).map_err(|_| Retired)
    }

    /// Disconnects, but keeps the effects coming: the answers that are owed, and then [`Receipt::FINAL`].
    pub(crate) async fn revoke(&self) -> Result<(), Retired> {
        self.is_revoked.store(true, Ordering::Relaxed);
        let receipt = Receipt::FINAL;
        self.submit(vec![Command::Disconnect, Command::Flush { receipt }], 0)
            .await
    }

    pub(crate) fn is_revoked(&self) -> bool {
        self.is_revoked.load(Ordering::Relaxed)
    }

    /// Disconnects: unacknowledged deliveries are requeued, and open transactions are rolled back.
    pub(crate) async fn close(&self) {
        // A node that is no longer master has dropped the connection already.
        drop(self.inbox.closed(self.id).await);
        self.is_closed.store(true, Ordering::Relaxed);
        self.meter.end_backlog();
    }
}
