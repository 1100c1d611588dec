//! Takes the messages of an on-demand subscription one at a time, and leaves their bodies in the store.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use replicamq_core::{self as core, Acknowledge, Command, Disposition};

use super::{Consumer, Delivery, decode, rejection};
use crate::Error;
use crate::client::Stored;
use crate::client::mailbox::Session;

/// An unacknowledged message. It can be loaded and acknowledged while its consumer waits for the next one.
#[doc(hidden)]
#[derive(Debug)]
pub struct Pulled {
    pub(in crate::client) stored: Stored,
    session: Arc<Session>,
    taken: Arc<AtomicU64>,
}

#[doc(hidden)]
impl Consumer {
    /// Asks for one message of an [on-demand](crate::Subscription::on_demand) subscription, and waits for it. If the
    /// call is cancelled, that message may still arrive, and the next call returns it.
    pub async fn pull_stored(&mut self) -> Result<Pulled, Error> {
        loop {
            if self.deliveries.is_empty() {
                self.session.tell(self.demand(None));
            }
            if let Some(pulled) = self.next_unexpired().await? {
                return Ok(pulled);
            }
        }
    }

    /// Like [`Self::pull_stored`], but returns `None` if the broker has no message for this consumer at present.
    pub async fn try_pull_stored(&mut self) -> Result<Option<Pulled>, Error> {
        loop {
            if self.deliveries.is_empty() {
                let demand = |receipt| self.demand(Some(receipt));
                self.session.call(demand).await?;
                if self.deliveries.is_empty() {
                    return Ok(None);
                }
            }
            if let Some(pulled) = self.next_unexpired().await? {
                return Ok(Some(pulled));
            }
        }
    }

    async fn next_unexpired(&mut self) -> Result<Option<Pulled>, Error> {
        let delivery = self.deliveries.recv().await.ok_or(Error::Closed)??;
        Ok((!self.discard_if_expired(&delivery)).then(|| Pulled {
            stored: Stored(delivery),
            session: Arc::clone(&self.session),
            taken: Arc::clone(&self.taken),
        }))
    }
}

impl Pulled {
    /// Increases with each delivery to a consumer.
    pub fn sequence(&self) -> u64 {
        self.stored.0.delivery.0
    }

    /// An upper bound for the size of the decoded body.
    pub fn decoded_bytes_max(&self) -> usize {
        self.stored.decoded_bytes_max()
    }

    /// Reads and decodes the message, which counts as redelivered from then on. After [`Error::Unreadable`] it has gone
    /// to the dead-letter queue.
    pub async fn load(&mut self) -> Result<Delivery, Error> {
        let delivery: &mut core::Delivery = &mut self.stored.0;
        let chunks = match delivery.message.external_body.clone() {
            Some(body) => (self.session.read_body(body).await).map_err(|_| Error::Closed)?,
            None => None,
        };
        // The messages of a closed connection may have gone to another consumer.
        if self.session.is_closed() {
            return Err(Error::Closed);
        }
        let decoded = decode(&self.session, &self.taken, delivery, chunks);
        delivery.redelivered = true;
        decoded
    }

    /// Acknowledges the message without waiting.
    pub fn ack_nowait(self) {
        self.session
            .tell(Command::Acknowledge(self.acknowledgement()));
    }

    /// Acknowledges the message, and waits until that is committed.
    pub async fn ack(self) -> Result<(), Error> {
        self.settle(Disposition::Accepted).await
    }

    /// Counts a failed delivery, and waits until that is committed. `delay` replaces the policy's redelivery delay.
    pub async fn nack(self, delay: Option<Duration>) -> Result<(), Error> {
        self.settle(rejection(delay)).await
    }

    async fn settle(self, disposition: Disposition) -> Result<(), Error> {
        let acknowledge = |receipt| {
            Command::Acknowledge(Acknowledge {
                disposition,
                receipt: Some(receipt),
                ..self.acknowledgement()
            })
        };
        self.session.call(acknowledge).await
    }

    fn acknowledgement(&self) -> Acknowledge {
        let delivery = &self.stored.0;
        Acknowledge::plain(
            delivery.subscription,
            delivery.delivery,
            Disposition::Accepted,
        )
    }

    /// A hash that is the same for every delivery of the message.
    pub fn fingerprint(&self) -> u64 {
        self.stored.fingerprint()
    }
}
