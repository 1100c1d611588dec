//! A pull point: a queue that the gateway reads for its owner.

use replicamq::gateway::{Context, Reader, Reservation, Stored};
use replicamq::http::{AckError, AckMode, PendingAcks};
use replicamq::{Connection, Error, Subscription};
use tokio::sync::Mutex;

use super::fault::Fault;
use super::memory;
use super::notification::append_pulled;
use super::record::{Id, Owner};
use super::store::System;

/// A response ends with the notification that reaches either of these.
const BATCH_MESSAGES_MAX: usize = 1_000;
const BATCH_BYTES: usize = 1 << 20;

#[derive(Debug)]
pub(super) struct PullPoint {
    pub(super) owner: Owner,
    /// The queue's address.
    pub(super) queue: String,
    /// Its own connection, so that a full queue blocks no other. `None` once the pull point is destroyed.
    system: Mutex<Option<System>>,
    /// Held while a batch is taken, so that its messages are consecutive.
    reading: Mutex<()>,
    pub(super) acks: PendingAcks<Batch>,
    /// Held while a large message is sent to the queue, so that at most one waits for space.
    pub(super) large_send: Mutex<()>,
}

/// The messages of one response. Dropping it returns them to the queue.
#[derive(Debug)]
pub(super) struct Batch {
    reader: Reader,
    messages: Vec<Stored>,
}

impl Batch {
    pub(super) fn is_empty(&self) -> bool {
        self.messages.is_empty()
    }

    /// Closing the returned reader waits until the acknowledgements are committed.
    pub(super) fn acknowledge(self) -> Reader {
        for stored in &self.messages {
            self.reader.ack(stored);
        }
        self.reader
    }

    pub(super) fn fingerprint(&self) -> u64 {
        self.messages.first().map_or(0, Stored::fingerprint)
    }
}

/// The parameters in the query of a `GetMessages` request.
#[derive(Debug)]
pub(super) struct AckOptions {
    pub(super) mode: AckMode,
    /// The id of an earlier response, which this request acknowledges.
    pub(super) earlier: Option<String>,
}

impl AckOptions {
    pub(super) fn parse(query: &str) -> Result<Self, AckError> {
        let [mode, timeout, earlier] = ["ack", "ackTimeout", "ackId"].map(|wanted| {
            let mut pairs = url::form_urlencoded::parse(query.as_bytes());
            pairs.find_map(|(name, value)| (name == wanted).then(|| value.into_owned()))
        });
        let mode = AckMode::parse(mode.as_deref(), timeout.as_deref())?;
        Ok(Self { mode, earlier })
    }
}

impl From<AckError> for Fault {
    fn from(error: AckError) -> Self {
        Self::sender(error.to_string())
    }
}

impl PullPoint {
    pub(super) fn new(id: Id, owner: Owner) -> Self {
        Self {
            owner,
            queue: format!("/queue/WsNotification.PullPoint.{id}"),
            system: Mutex::new(Some(System::default())),
            reading: Mutex::default(),
            acks: PendingAcks::default(),
            large_send: Mutex::default(),
        }
    }

    pub(super) async fn connection(&self, context: &Context) -> Result<Connection, Fault> {
        let mut system = self.system.lock().await;
        let system = system.as_mut().ok_or_else(Fault::unknown_resource)?;
        Ok(system.get(context).await?)
    }

    /// Ends all reads and sends, and deletes the queue. After an error the pull point remains usable.
    pub(super) async fn destroy(&self, other: &Connection) -> Result<(), Error> {
        let mut system = self.system.lock().await;
        if let Some(system) = system.as_mut() {
            system.close().await;
        }
        other.delete_destination(&self.queue).await?;
        *system = None;
        Ok(())
    }

    /// Appends up to `count_max` waiting notifications to `output`.
    pub(super) async fn take(
        &self,
        context: &Context,
        count_max: usize,
        mut output: String,
    ) -> Result<(String, Batch, Option<Reservation>), Fault> {
        let turn = self.reading.lock().await;
        let connection = self.connection(context).await?;
        let mut reader = connection
            .read(Subscription::new(&self.queue), None)
            .await?;
        let (mut taken, mut bytes) = (Vec::new(), 0);
        while taken.len() < count_max.min(BATCH_MESSAGES_MAX)
            && bytes < BATCH_BYTES
            && let Some(stored) = reader.try_take().await?
        {
            match memory::size_of(&stored) {
                Ok(size) => {
                    bytes += size;
                    taken.push(stored);
                }
                Err(reason) => reject(&reader, &stored, reason),
            }
        }
        drop(turn);
        let reservation = memory::reserve_outbound(context, bytes).await;
        let mut messages = Vec::new();
        for stored in taken {
            let decode = reader.load(&stored).await?;
            let append = move || {
                let outcome = decode().and_then(|message| {
                    append_pulled(&mut output, memory::body_of(&message)?);
                    Ok(())
                });
                (output, outcome)
            };
            let outcome;
            (output, outcome) = memory::process(stored.decoded_bytes_max(), append).await;
            match outcome {
                Ok(()) => messages.push(stored),
                Err(reason) => reject(&reader, &stored, reason),
            }
            tokio::task::coop::consume_budget().await;
        }
        let batch = Batch { reader, messages };
        Ok((output, batch, reservation))
    }
}

fn reject(reader: &Reader, stored: &Stored, reason: String) {
    tracing::warn!(
        message_id = stored.id(),
        "a WS-Notification pull point rejected a message: {reason}"
    );
    reader.dead_letter(stored, reason);
}
