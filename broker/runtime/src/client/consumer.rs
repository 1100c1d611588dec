//! The application's handles of a consumer and of its deliveries.

mod pulled;

use std::fmt;
use std::ops::Deref;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use futures::{FutureExt, Stream, StreamExt};
use replicamq_core::{
    self as core, Acknowledge, Command, Credit, Disposition, Receipt, SubscriptionId, TransactionId,
};
use replicamq_protocols::local;
use replicamq_transport::clock;
use tokio::sync::{mpsc, oneshot};

pub use self::pulled::Pulled;
use super::mailbox::{NOTHING_TAKEN, Request, Route, Session};
use super::{Message, Subscription};
use crate::Error;

/// The capacity of a consumer's channel, which is allocated as it fills. The prefetch is the effective bound.
const DELIVERIES_MAX: usize = u32::MAX as usize >> 4;

/// The read of a delivery's body from the store.
type BodyRead = oneshot::Receiver<Option<Bytes>>;

/// A [`Stream`] of the deliveries of one subscription, from [`Connection::subscribe`](crate::Connection::subscribe).
///
/// Each delivery must be acknowledged. Closing or dropping the consumer requeues those that were not, after which they
/// can no longer be acknowledged. If the subscription ends for another reason, the stream yields one error and ends.
/// Only [`Error::Unreadable`] is followed by further items.
///
/// Messages that expire before the application takes them are skipped. A topic subscriber that is not
/// [durable](Subscription::durable) loses its oldest pending messages if it falls too far behind.
///
/// ```
/// use futures::StreamExt;
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), replicamq::Error> {
/// # let broker = replicamq::Broker::builder().memory().start().await?;
/// # let connection = broker.connect().await?;
/// # connection.send("jobs", "stop").await?;
///
/// let mut jobs = connection.subscribe("jobs").await?;
/// while let Some(job) = jobs.next().await {
///     let job = job?;
///     let is_last = job.as_text() == Some("stop");
///     job.ack().await?;
///     if is_last {
///         break;
///     }
/// }
/// # broker.shutdown().await
/// # }
/// ```
pub struct Consumer {
    pub(super) session: Arc<Session>,
    id: SubscriptionId,
    pub(super) deliveries: mpsc::Receiver<Result<core::Delivery, Error>>,
    taken: Arc<AtomicU64>,
    reading: Option<(core::Delivery, BodyRead)>,
    has_ended: bool,
}

impl Consumer {
    pub(super) async fn open(
        session: &Arc<Session>,
        Subscription(mut subscribe): Subscription,
    ) -> Result<Self, Error> {
        let (sender, deliveries) = mpsc::channel(DELIVERIES_MAX);
        let consumer = Self {
            session: Arc::clone(session),
            id: SubscriptionId(session.number()),
            deliveries,
            taken: Arc::new(AtomicU64::new(NOTHING_TAKEN)),
            reading: None,
            has_ended: false,
        };
        let route = Route {
            deliveries: sender,
            taken: Arc::clone(&consumer.taken),
        };
        subscribe.subscription = consumer.id;
        let request = |receipt, confirm| {
            subscribe.receipt = Some(receipt);
            Request::Subscribe(Box::new(subscribe), route, confirm)
        };
        session.request(request).await?;
        Ok(consumer)
    }

    /// Waits for the next delivery. Cancelling the call, for example with a timeout, loses no message.
    pub async fn receive(&mut self) -> Result<Delivery, Error> {
        self.next().await.unwrap_or(Err(Error::Closed))
    }

    /// Waits for the next delivery without reading or decoding its body, so that the caller can reserve memory first.
    /// Cancelling the call loses no message. A consumer uses either this method or the decoding ones.
    #[doc(hidden)]
    pub async fn receive_stored(&mut self) -> Result<core::Delivery, Error> {
        loop {
            let delivery = self.deliveries.recv().await.ok_or(Error::Closed)??;
            if self.session.is_closed() {
                return Err(Error::Closed);
            }
            if !self.discard_if_expired(&delivery) {
                self.taken.store(delivery.delivery.0, Ordering::Release);
                return Ok(delivery);
            }
        }
    }

    /// The whole stored body of a delivery from [`Self::receive_stored`], or `None` if the store lacks its chunks.
    #[doc(hidden)]
    pub async fn read_stored(&self, delivery: &core::Delivery) -> Result<Option<Bytes>, Error> {
        let Some(external) = delivery.message.external_body.clone() else {
            return Ok(Some(delivery.message.body.clone()));
        };
        let read = self.session.read_body(external);
        read.await.map_err(|_| Error::Closed)
    }

    /// Acknowledges a delivery from [`Self::receive_stored`] without waiting.
    #[doc(hidden)]
    pub fn ack_stored(&self, delivery: &core::Delivery) {
        let accepted = Acknowledge::plain(self.id, delivery.delivery, Disposition::Accepted);
        self.session.tell(Command::Acknowledge(accepted));
    }

    /// Dead-letters and logs a delivery from [`Self::receive_stored`] that cannot be converted.
    #[doc(hidden)]
    pub fn reject_stored(&self, delivery: &core::Delivery, reason: String) {
        reject(&self.session, delivery, reason);
    }

    fn demand(&self, drained: Option<Receipt>) -> Command {
        Command::Credit {
            subscription: self.id,
            credit: Credit::Deliveries(1),
            drained,
        }
    }

    /// Ends the subscription, and waits until its unacknowledged messages are requeued. A durable subscription remains.
    pub async fn close(self) -> Result<(), Error> {
        let request = |receipt, confirm| Request::Unsubscribe(self.id, Some((receipt, confirm)));
        self.session.request(request).await
    }

    fn poll_delivery(&mut self, context: &mut Context<'_>) -> Poll<Result<Delivery, Error>> {
        loop {
            // Prefetched messages of a closed connection may have gone to another consumer.
            if self.session.is_closed() {
                return Poll::Ready(Err(Error::Closed));
            }
            if let Some((_, read)) = &mut self.reading {
                let body = ready!(read.poll_unpin(context)).map_err(|_| Error::Closed)?;
                let (delivery, _) = self.reading.take().expect("it was just polled");
                return Poll::Ready(decode(&self.session, &self.taken, &delivery, body));
            }
            let delivery = ready!(self.deliveries.poll_recv(context)).ok_or(Error::Closed)??;
            if self.discard_if_expired(&delivery) {
                continue;
            }
            let Some(body) = delivery.message.external_body.clone() else {
                return Poll::Ready(decode(&self.session, &self.taken, &delivery, None));
            };
            self.reading = Some((delivery, self.session.read_body(body)));
        }
    }

    pub(super) fn discard_if_expired(&self, delivery: &core::Delivery) -> bool {
        let is_expired = (1..=clock::unix_ms()).contains(&delivery.message.expires_ms);
        if is_expired {
            let expired = Acknowledge::plain(self.id, delivery.delivery, Disposition::Expired);
            self.session.tell(Command::Acknowledge(expired));
        }
        is_expired
    }
}

/// Decodes a delivery for the application. One that cannot be decoded goes to the dead-letter queue.
fn decode(
    session: &Arc<Session>,
    taken: &AtomicU64,
    delivery: &core::Delivery,
    body: Option<Bytes>,
) -> Result<Delivery, Error> {
    taken.store(delivery.delivery.0, Ordering::Release);
    let acknowledge = Acknowledge::plain(
        delivery.subscription,
        delivery.delivery,
        Disposition::Accepted,
    );
    match local::read_within(&delivery.message, body, session.inflate_limit) {
        Ok(parts) => Ok(Delivery {
            message: Message::received(parts),
            session: Arc::clone(session),
            acknowledge,
            is_redelivered: delivery.redelivered,
            redeliveries: delivery.redeliveries,
        }),
        Err(error) => {
            reject(session, delivery, error.to_string());
            Err(Error::Unreadable(error.to_string()))
        }
    }
}

fn reject(session: &Session, delivery: &core::Delivery, reason: String) {
    crate::local::log_unconverted(delivery, &reason);
    session.tell(Command::Acknowledge(Acknowledge {
        cause: Some(reason),
        ..Acknowledge::plain(
            delivery.subscription,
            delivery.delivery,
            Disposition::Poisoned,
        )
    }));
}

/// A failed delivery, with the delay of its retry if the consumer chooses one.
fn rejection(delay: Option<Duration>) -> Disposition {
    let time = delay.map(|delay| core::RetryTime::after(super::message::milliseconds(delay)));
    time.map_or(Disposition::Rejected, Disposition::RejectedUntil)
}

impl Stream for Consumer {
    type Item = Result<Delivery, Error>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        if self.has_ended {
            return Poll::Ready(None);
        }
        let item = ready!(self.poll_delivery(context));
        self.has_ended = !matches!(item, Ok(_) | Err(Error::Unreadable(_)));
        Poll::Ready(Some(item))
    }
}

impl Drop for Consumer {
    fn drop(&mut self) {
        self.session.post(Request::Unsubscribe(self.id, None));
    }
}

impl fmt::Debug for Consumer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Consumer")
            .field("id", &self.id.0)
            .finish_non_exhaustive()
    }
}

/// A received [`Message`] that has yet to be acknowledged.
///
/// A delivery that is dropped stays unacknowledged, and counts toward the prefetch, until its consumer closes.
#[must_use = "a delivery must be acknowledged"]
pub struct Delivery {
    message: Message,
    pub(super) session: Arc<Session>,
    acknowledge: Acknowledge,
    is_redelivered: bool,
    redeliveries: u32,
}

impl Delivery {
    /// Whether the message may have been delivered before.
    pub fn is_redelivered(&self) -> bool {
        self.is_redelivered
    }

    /// The number of earlier deliveries that are known.
    pub fn redeliveries(&self) -> u32 {
        self.redeliveries
    }

    /// A copy of the message for sending it on. The broker gives the copy a new id.
    pub fn forward(&self) -> Message {
        self.message.clone().without_id()
    }

    /// Acknowledges the message, and waits until that is committed.
    pub async fn ack(self) -> Result<(), Error> {
        self.settle(None).await
    }

    /// Acknowledges the message without waiting, which is much faster on a disk store. If the broker fails in the next
    /// few milliseconds, the message is delivered again.
    pub fn ack_nowait(self) {
        drop(self.into_acknowledged());
    }

    /// Acknowledges without waiting, and returns the message.
    pub(super) fn into_acknowledged(self) -> Message {
        self.session.tell(Command::Acknowledge(self.acknowledge));
        self.message
    }

    /// Returns the message for redelivery. After the policy's redelivery limit it goes to the dead-letter queue.
    pub async fn nack(mut self) -> Result<(), Error> {
        self.acknowledge.disposition = Disposition::Rejected;
        self.settle(None).await
    }

    /// Like [`Self::nack`], but the message is redelivered after `delay` instead of the policy's redelivery delay.
    ///
    /// The policy's `redelivery_delay_max` limits the delay. It does not apply to a non-durable topic subscription.
    pub async fn nack_after(mut self, delay: Duration) -> Result<(), Error> {
        self.acknowledge.disposition = rejection(Some(delay));
        self.settle(None).await
    }

    /// Moves the message to the dead-letter queue at once, with a reason.
    pub async fn dead_letter(mut self, reason: &str) -> Result<(), Error> {
        self.acknowledge.disposition = Disposition::Poisoned;
        self.acknowledge.cause = Some(reason.to_owned());
        self.settle(None).await
    }

    pub(super) async fn settle(self, transaction: Option<TransactionId>) -> Result<(), Error> {
        let acknowledge = |receipt| {
            Command::Acknowledge(Acknowledge {
                transaction,
                receipt: Some(receipt),
                ..self.acknowledge
            })
        };
        self.session.call(acknowledge).await
    }
}

impl Deref for Delivery {
    type Target = Message;

    fn deref(&self) -> &Message {
        &self.message
    }
}

impl fmt::Debug for Delivery {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Delivery")
            .field("message", &self.message)
            .field("redeliveries", &self.redeliveries)
            .finish_non_exhaustive()
    }
}
