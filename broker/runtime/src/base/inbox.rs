//! What clients' connections and the node loop hand to each other.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use replicamq_core::{Command, ConnectionId, Effect};
use tokio::runtime::Handle;
use tokio::sync::mpsc::error::TrySendError;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot};

use super::memory::Shares;
use super::rates::{Meter, Rates};

/// Inputs that wait for the node loop, over all connections.
const INPUTS_MAX: usize = 4_096;

/// Groups of effects that wait for one connection's socket. The core bounds what
/// is in them; a client that lets so many wait is dropped.
pub(crate) const OUTBOX_GROUPS_MAX: usize = 65_536;

/// The node loop ticks many times within this interval.
const STALL_MS: u64 = 500;

/// More commands than this come from a client that does not wait for responses. They are cheaper in a shared turn.
const DIRECT_COMMANDS_MAX: usize = 4;

/// Input of half a socket read or more suggests that the client has more waiting.
pub(crate) const BULK_BYTES: usize = 8 << 10;

/// The bulk input that can be ahead of a small request in the inbox.
const BULK_LANE_BYTES: usize = 1 << 20;

/// The weight of a command in that lane besides its size, because many small ones take longer than a large one.
const COMMAND_BYTES: usize = 2 << 10;

/// The input of one connection that can wait for the node loop, and the least that one input counts for.
const SHARE_BYTES: usize = 256 << 10;
const INPUT_BYTES_MIN: usize = 1 << 10;

/// Runs and removes a connection's commands, if the node loop is waiting on the calling thread. Returns whether it did.
pub(crate) type Direct = fn(ConnectionId, &mut Vec<Command>) -> bool;

/// What a connection has for the node loop.
#[derive(Debug)]
pub(crate) enum Input {
    /// A client connected; its effects go to this outbox.
    Opened {
        connection: ConnectionId,
        outbox: mpsc::Sender<Vec<Effect>>,
    },
    /// It asks something. The permits stand for the bytes in the inbox and in its own share, until the commands have run.
    Commands {
        connection: ConnectionId,
        commands: Vec<Command>,
        permits: [OwnedSemaphorePermit; 2],
        /// For bulk input. The loop keeps it while the log is congested, which slows down only such clients.
        lane: Option<OwnedSemaphorePermit>,
    },
    /// It needs a chunk of a body that it is writing.
    Read {
        connection: ConnectionId,
        body: u64,
        index: u64,
        reply: oneshot::Sender<Option<Bytes>>,
    },
    /// It is gone.
    Closed { connection: ConnectionId },
}

/// The way into the node loop, for connections.
#[derive(Debug, Clone)]
pub(crate) struct InboxSender {
    inputs: mpsc::Sender<Input>,
    /// For frames that wait for the node loop. A frame larger than `bytes_max` takes all of it.
    bytes: Arc<Semaphore>,
    bytes_max: usize,
    bulk_lane: Arc<Semaphore>,
    /// Keeps a connection with slow commands from taking all of `bytes`.
    share: Arc<Semaphore>,
    /// Reads of chunks do not queue behind sends, so a busy store delays no consumer.
    reads: mpsc::Sender<Input>,
    signals: Arc<Signals>,
    direct: Direct,
}

/// State that the node loop publishes to all connections.
#[derive(Debug, Default)]
pub(crate) struct Signals {
    /// When the loop last ended a turn, by the monotonic clock; 0 before the first one.
    pub(crate) turn_ms: AtomicU64,
    pub(crate) rates: Arc<Rates>,
}

/// The node loop is no longer this one: the node stopped being master.
#[derive(Debug)]
pub(crate) struct Retired;

pub(crate) fn inbox() -> (InboxSender, mpsc::Receiver<Input>) {
    let (inputs, receiver) = mpsc::channel(INPUTS_MAX);
    let bytes_max = Shares::default().inbox;
    let sender = InboxSender {
        reads: inputs.clone(),
        inputs,
        bytes: Arc::new(Semaphore::new(bytes_max)),
        bytes_max,
        bulk_lane: Arc::new(Semaphore::new(BULK_LANE_BYTES)),
        share: Arc::new(Semaphore::new(SHARE_BYTES)),
        signals: Arc::default(),
        direct: |_, _| false,
    };
    (sender, receiver)
}

impl InboxSender {
    /// Sets the inbox's capacity and its signals, and gives reads a queue of their own.
    pub(crate) fn configure(
        &mut self,
        bytes_max: usize,
        signals: Arc<Signals>,
        direct: Direct,
    ) -> mpsc::Receiver<Input> {
        let (reads, receiver) = mpsc::channel(INPUTS_MAX);
        self.bytes = Arc::new(Semaphore::new(bytes_max));
        (self.bytes_max, self.reads, self.signals) = (bytes_max, reads, signals);
        self.direct = direct;
        receiver
    }

    /// The sender of one connection, with a share of its own.
    pub(crate) fn for_connection(self) -> Self {
        let share = Arc::new(Semaphore::new(SHARE_BYTES));
        Self { share, ..self }
    }

    pub(crate) fn new_meter(&self, connection: ConnectionId) -> Meter {
        Meter::new(Arc::clone(&self.signals.rates), connection)
    }

    /// Whether the node's thread has stopped making progress.
    pub(crate) fn is_stalled(&self, now_ms: u64) -> bool {
        let turn_ms = self.signals.turn_ms.load(Ordering::Relaxed);
        turn_ms > 0 && now_ms > turn_ms + STALL_MS
    }

    /// `None` if the store has no such chunk. A connection reads one at a time.
    pub(crate) async fn read_chunk(
        &self,
        connection: ConnectionId,
        body: u64,
        index: u64,
    ) -> Result<Option<Bytes>, Retired> {
        let (reply, chunk) = oneshot::channel();
        let read = Input::Read {
            connection,
            body,
            index,
            reply,
        };
        self.reads.send(read).await.map_err(|_| Retired)?;
        chunk.await.map_err(|_| Retired)
    }

    pub(crate) async fn opened(
        &self,
        connection: ConnectionId,
        outbox: mpsc::Sender<Vec<Effect>>,
    ) -> Result<(), Retired> {
        self.send(Input::Opened { connection, outbox }).await
    }

    /// See [`Direct`].
    pub(crate) fn try_execute(
        &self,
        connection: ConnectionId,
        commands: &mut Vec<Command>,
    ) -> bool {
        commands.len() <= DIRECT_COMMANDS_MAX && (self.direct)(connection, commands)
    }

    /// Waits while too much is waiting: the connection stops reading meanwhile.
    pub(crate) async fn commands(
        &self,
        connection: ConnectionId,
        commands: Vec<Command>,
        bytes: usize,
    ) -> Result<(), Retired> {
        let take = |of: &Arc<Semaphore>, bytes: usize, bytes_max: usize| {
            let bytes = u32::try_from(bytes.min(bytes_max)).expect("the limit fits");
            Arc::clone(of).acquire_many_owned(bytes)
        };
        let share = take(&self.share, bytes.max(INPUT_BYTES_MIN), SHARE_BYTES);
        let share = share.await.map_err(|_| Retired)?;
        let mut lane = None;
        if bytes >= BULK_BYTES {
            let weight = bytes.saturating_add(commands.len() * COMMAND_BYTES);
            let taken = take(&self.bulk_lane, weight, BULK_LANE_BYTES).await;
            lane = Some(taken.map_err(|_| Retired)?);
        }
        let permit = take(&self.bytes, bytes, self.bytes_max).await;
        self.send(Input::Commands {
            connection,
            commands,
            permits: [permit.map_err(|_| Retired)?, share],
            lane,
        })
        .await
    }

    pub(crate) async fn closed(&self, connection: ConnectionId) -> Result<(), Retired> {
        self.send(Input::Closed { connection }).await
    }

    /// Like [`Self::closed`] for a destructor, which cannot wait for a full queue.
    pub(crate) fn close_in_background(&self, connection: ConnectionId) {
        if let Err(TrySendError::Full(input)) = self.inputs.try_send(Input::Closed { connection })
            && let Ok(runtime) = Handle::try_current()
        {
            let inputs = self.inputs.clone();
            runtime.spawn(async move { drop(inputs.send(input).await) });
        }
    }

    async fn send(&self, input: Input) -> Result<(), Retired> {
        self.inputs.send(input).await.map_err(|_| Retired)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn small_input_overtakes_bulk_input_while_the_lane_is_held() {
        let (sender, mut inputs) = inbox();
        let submit = |id, bytes| {
            let sender = sender.clone().for_connection();
            async move { sender.commands(ConnectionId(id), vec![], bytes).await }
        };
        submit(1, BULK_LANE_BYTES).await.unwrap();
        let Some(Input::Commands { lane, .. }) = inputs.recv().await else {
            panic!("no commands arrived");
        };
        let mut bulk = std::pin::pin!(submit(2, BULK_BYTES));
        assert!(futures::poll!(&mut bulk).is_pending());
        assert!(futures::poll!(std::pin::pin!(submit(3, BULK_BYTES - 1))).is_ready());
        drop(lane);
        assert!(futures::poll!(bulk).is_ready());
    }

    #[tokio::test]
    async fn a_connection_that_has_used_its_share_delays_only_itself() {
        let (sender, mut inputs) = inbox();
        let [slow, other] = [(); 2].map(|()| sender.clone().for_connection());
        slow.commands(ConnectionId(1), vec![], SHARE_BYTES)
            .await
            .unwrap();
        let mut next = std::pin::pin!(slow.commands(ConnectionId(1), vec![], 0));
        assert!(futures::poll!(&mut next).is_pending());
        other.commands(ConnectionId(2), vec![], 0).await.unwrap();
        drop(inputs.recv().await);
        assert!(futures::poll!(next).is_ready());
    }

    #[tokio::test]
    async fn a_background_close_waits_for_a_full_queue() {
        let (sender, mut inputs) = inbox();
        for id in 0..=INPUTS_MAX as u64 {
            sender.close_in_background(ConnectionId(id));
        }
        drop(sender);
        for id in 0..=INPUTS_MAX as u64 {
            let input = inputs.recv().await;
            assert!(matches!(input, Some(Input::Closed { connection }) if connection.0 == id));
        }
    }
}
