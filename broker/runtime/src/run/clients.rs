//! The clients of a master: their ports, and the way to each of them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use replicamq_core::{ConnectionId, Effect};
use tokio::sync::{OwnedSemaphorePermit, mpsc, oneshot};
use tokio::task::JoinError;

use crate::base::inbox::{Input, Signals, inbox};
use crate::base::places::Places;
use crate::base::rates::Rates;
use crate::listener::{InProcess, ListenError, Open, Reserved};
use crate::network::Connectors;
use crate::network::board::DialStatus;
use crate::run::engine::direct;
use crate::run::moderation::Moderation;
use crate::run::postponed::Postponed;

const RESPONSES_TIMEOUT: Duration = Duration::from_millis(100);

/// The client ports in their two states, and the connections behind them.
#[derive(Debug)]
pub(crate) struct Clients {
    places: Places,
    inbox_bytes_max: usize,
    signals: Arc<Signals>,
    ports: Ports,
    in_process: InProcess,
    connectors: Connectors,
    outboxes: BTreeMap<ConnectionId, Outbox>,
    /// Those with effects to hand over at the end of this turn.
    dirty: Vec<ConnectionId>,
    /// The same of those whose first one is an answer: they come first.
    answered: Vec<ConnectionId>,
    /// See [`Input::Commands`].
    pub(super) held_lanes: Vec<OwnedSemaphorePermit>,
    pub(super) postponed: Postponed,
    moderation: Arc<Moderation>,
}

/// All of them, or none where none is configured.
#[derive(Debug)]
enum Ports {
    Reserved(Vec<Reserved>),
    Open {
        ports: Vec<Open>,
        inputs: mpsc::Receiver<Input>,
        reads: mpsc::Receiver<Input>,
    },
}

impl Ports {
    fn take(&mut self) -> Self {
        std::mem::replace(self, Self::Reserved(Vec::new()))
    }
}

#[derive(Debug)]
struct Outbox {
    sender: mpsc::Sender<Vec<Effect>>,
    group: Vec<Effect>,
    /// The length of the last group: a guess at the next.
    last_length: usize,
    chunk: Option<oneshot::Sender<Option<Bytes>>>,
}

impl Clients {
    pub(crate) fn new(
        ports: Vec<Reserved>,
        (in_process, connectors): (InProcess, Connectors),
        places: Places,
        inbox_bytes_max: usize,
        moderation: Arc<Moderation>,
    ) -> Self {
        Self {
            places,
            inbox_bytes_max,
            signals: Arc::default(),
            ports: Ports::Reserved(ports),
            in_process,
            connectors,
            outboxes: BTreeMap::new(),
            dirty: Vec::new(),
            answered: Vec::new(),
            held_lanes: Vec::new(),
            postponed: Postponed::default(),
            moderation,
        }
    }

    /// Sets the broker id that the ports announce once they are opened.
    pub(crate) fn identify(&mut self, broker_id: Option<&str>) {
        if let (Ports::Reserved(ports), Some(id)) = (&mut self.ports, broker_id) {
            for port in ports {
                port.set_broker_id(id);
            }
            self.connectors.set_broker_id(id);
        }
    }

    pub(crate) fn open(&mut self) -> Result<(), ListenError> {
        let reserved = match self.ports.take() {
            Ports::Reserved(reserved) => reserved,
            open @ Ports::Open { .. } => {
                self.ports = open;
                return Ok(());
            }
        };
        let (mut sender, inputs) = inbox();
        let reads = sender.configure(
            self.inbox_bytes_max,
            Arc::clone(&self.signals),
            direct::execute,
        );
        let places = self.places.clone();
        let (mut ports, mut opened) = (Vec::new(), Vec::new());
        for port in reserved {
            opened.push((port.language(), port.endpoint(), port.proxies()));
            ports.push(port.open(places.clone(), sender.clone())?);
        }
        // Scripts take any of these lines as the sign that all ports accept connections.
        for (language, address, proxies) in opened {
            tracing::info!(%address, proxies, "listening for {language} clients");
        }
        self.connectors.open(&sender);
        self.in_process.open(places, sender);
        self.ports = Ports::Open {
            ports,
            inputs,
            reads,
        };
        Ok(())
    }

    /// Gives the connections a moment to take their last responses, which they write at once.
    pub(crate) async fn await_responses(&self) {
        let is_pending =
            |it: &Outbox| !it.sender.is_closed() && it.sender.capacity() < it.sender.max_capacity();
        let taken = async {
            while self.outboxes.values().any(is_pending) {
                tokio::task::yield_now().await;
            }
        };
        // A client that has stopped reading repeats its requests on the next master.
        drop(tokio::time::timeout(RESPONSES_TIMEOUT, taken).await);
    }

    /// Drops every client without a word, so that it tries another node.
    pub(crate) async fn close(&mut self) -> Result<(), ListenError> {
        let (open, inputs) = match self.ports.take() {
            Ports::Open {
                ports,
                inputs,
                reads,
            } => (ports, (inputs, reads)),
            reserved @ Ports::Reserved(_) => {
                self.ports = reserved;
                return Ok(());
            }
        };
        drop(inputs);
        self.postponed = Postponed::default();
        self.connectors.close().await;
        self.in_process.close().await;
        let connections = self.outboxes.len();
        self.outboxes.clear();
        self.answered.clear();
        self.dirty.clear();
        let mut reserved = Vec::new();
        for port in open {
            reserved.push(port.close().await?);
        }
        if !reserved.is_empty() {
            tracing::info!(connections, "client ports closed");
        }
        self.ports = Ports::Reserved(reserved);
        Ok(())
    }

    /// Ends with the node's life; the ports stay reserved.
    pub(crate) async fn retire(&mut self) -> Result<Vec<Reserved>, ListenError> {
        self.close().await?;
        match self.ports.take() {
            Ports::Reserved(reserved) => Ok(reserved),
            Ports::Open { .. } => unreachable!("they were closed"),
        }
    }

    /// The next thing a client wants, or only the next read of a chunk; never while the port is closed.
    pub(crate) fn poll_next(
        &mut self,
        accepts_commands: bool,
        context: &mut Context<'_>,
    ) -> Poll<Input> {
        if let Ports::Open { inputs, reads, .. } = &mut self.ports {
            if let Poll::Ready(Some(read)) = reads.poll_recv(context) {
                return Poll::Ready(read);
            }
            if accepts_commands && let Poll::Ready(Some(input)) = inputs.poll_recv(context) {
                return Poll::Ready(input);
            }
        }
        Poll::Pending
    }

    pub(crate) fn has_input(&self) -> bool {
        matches!(&self.ports, Ports::Open { inputs, .. } if !inputs.is_empty())
    }

    /// Whether the connection is one of these clients, and its next command would overtake no queued input.
    pub(crate) fn is_next(&self, connection: ConnectionId) -> bool {
        // The capacity also counts input behind a slot that another thread is still writing.
        matches!(&self.ports, Ports::Open { inputs, .. } if inputs.capacity() == inputs.max_capacity())
            && self.outboxes.contains_key(&connection)
    }

    /// The error of an accept loop or a network connector that has panicked.
    pub(crate) fn take_panic(&mut self) -> Option<JoinError> {
        match &mut self.ports {
            Ports::Open { ports, .. } => {
                let of_port = ports.iter_mut().find_map(Open::take_panic);
                let of_client = of_port.or_else(|| self.in_process.take_panic());
                of_client.or_else(|| self.connectors.take_panic())
            }
            Ports::Reserved(_) => None,
        }
    }

    /// The state of each address that the network connectors dial; empty unless this node is master.
    pub(crate) fn dial_status(&self) -> Vec<DialStatus> {
        self.connectors.dial_status()
    }

    /// Describes a closed port on which another process has begun to listen.
    pub(crate) fn taken_port(&self) -> Option<String> {
        let Ports::Reserved(ports) = &self.ports else {
            return None;
        };
        let (_, address) = ports.iter().find(|port| port.is_taken())?.listener();
        Some(format!(
            "another process listens on the client port {address}"
        ))
    }

    pub(crate) fn rates(&self) -> &Rates {
        &self.signals.rates
    }

    pub(crate) fn unwritten(&self) -> BTreeMap<ConnectionId, usize> {
        let all = self
            .outboxes
            .iter()
            .map(|(id, it)| (*id, it.sender.max_capacity() - it.sender.capacity()));
        all.filter(|(_, count)| *count > 0).collect()
    }

    /// Publishes the node's state to the connections at the end of a turn.
    pub(crate) fn signal(&self, now_ms: u64) {
        self.signals.turn_ms.store(now_ms, Ordering::Relaxed);
    }

    /// The next chunk for this connection goes to `reply`.
    pub(crate) fn await_chunk(
        &mut self,
        connection: ConnectionId,
        reply: oneshot::Sender<Option<Bytes>>,
    ) {
        if let Some(outbox) = self.outboxes.get_mut(&connection) {
            outbox.chunk = Some(reply);
        }
    }

    pub(crate) fn try_next(&mut self) -> Option<Input> {
        match &mut self.ports {
            Ports::Open { inputs, .. } => inputs.try_recv().ok(),
            Ports::Reserved(_) => None,
        }
    }

    pub(crate) fn register(&mut self, connection: ConnectionId, sender: mpsc::Sender<Vec<Effect>>) {
        let outbox = Outbox {
            sender,
            group: Vec::new(),
            last_length: 0,
            chunk: None,
        };
        self.outboxes.insert(connection, outbox);
    }

    pub(crate) fn forget(&mut self, connection: ConnectionId) {
        self.outboxes.remove(&connection);
    }

    /// Puts an effect where its connection will find it after [`Clients::flush`].
    pub(crate) fn push(&mut self, connection: ConnectionId, effect: Effect) {
        let is_answer = matches!(effect, Effect::Receipt { .. });
        if is_answer {
            self.moderation.count_answer();
        }
        if let Some(outbox) = self.outboxes.get_mut(&connection) {
            if let Effect::Chunk { data, .. } = effect {
                drop(outbox.chunk.take().map(|reply| reply.send(data)));
                return;
            }
            if outbox.group.is_empty() {
                // Who waits for an answer sends nothing before it is there.
                let those = if is_answer {
                    &mut self.answered
                } else {
                    &mut self.dirty
                };
                those.push(connection);
                outbox.group.reserve(outbox.last_length);
            }
            outbox.group.push(effect);
        }
    }

    /// So many commands came.
    pub(crate) fn count(&self, commands: usize) {
        self.moderation.count_commands(commands);
    }

    pub(crate) fn flush(&mut self) {
        for connection in self.answered.drain(..).chain(self.dirty.drain(..)) {
            let Some(outbox) = self.outboxes.get_mut(&connection) else {
                continue;
            };
            let group = std::mem::take(&mut outbox.group);
            outbox.last_length = group.len();
            if let Err(mpsc::error::TrySendError::Full(_)) = outbox.sender.try_send(group) {
                // Dropping the outbox ends the connection.
                tracing::warn!(
                    connection = connection.0,
                    "disconnected a client that is not reading its responses"
                );
                self.outboxes.remove(&connection);
            }
        }
    }
}
