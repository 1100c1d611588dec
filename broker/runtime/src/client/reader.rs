//! A consumer and further calls for a gateway that keeps its own state in the broker.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::Arc;

use replicamq_core::{
    self as core, Acknowledge, Command, Disposition, DurableRequest, MessageView,
};
use replicamq_protocols::local;
use tokio::sync::mpsc;

use super::mailbox::Request;
use super::{Connection, Consumer, Message, Subscription};
use crate::Error;

/// The highest compression ratio of deflate.
const INFLATION_MAX: usize = 1_032;

/// Takes one message at a time and leaves its body in the store, so that the caller can reserve memory for it, and can
/// read it more than once. Dropping the reader requeues the messages that were not settled, without counting them as
/// delivered.
#[doc(hidden)]
#[derive(Debug)]
pub struct Reader(Consumer);

/// A message that a [`Reader`] has taken.
#[doc(hidden)]
#[derive(Debug)]
pub struct Stored(pub(super) core::Delivery);

impl Stored {
    /// The size of the body as it is stored.
    pub fn bytes(&self) -> usize {
        let message = &self.0.message;
        let external = message.external_body.as_ref();
        external.map_or(message.body.len(), |body| {
            usize::try_from(body.length).unwrap_or(usize::MAX)
        })
    }

    /// An upper bound for the size of the decoded body.
    pub fn decoded_bytes_max(&self) -> usize {
        let is_compressed = MessageView::new(&self.0.message).is_compressed();
        self.bytes()
            .saturating_mul(if is_compressed { INFLATION_MAX } else { 1 })
    }

    /// `JMSMessageID`.
    pub fn id(&self) -> &str {
        &self.0.message.id
    }

    /// A hash that is the same for every delivery of the message.
    pub fn fingerprint(&self) -> u64 {
        let message = &self.0.message;
        let identity = replicamq_core::provenance::identity(message);
        BuildHasherDefault::<DefaultHasher>::new().hash_one((identity, &message.destination))
    }
}

impl Reader {
    /// Waits for the next message. After a cancelled call the reader must be dropped.
    pub async fn take(&mut self) -> Result<Stored, Error> {
        Ok(self.0.pull_stored().await?.stored)
    }

    /// Like [`Self::take`], but returns `None` if no message is waiting.
    pub async fn try_take(&mut self) -> Result<Option<Stored>, Error> {
        Ok(self.0.try_pull_stored().await?.map(|pulled| pulled.stored))
    }

    /// Fails if the subscription has ended since the last message was taken, for example because it was revoked.
    pub fn check(&mut self) -> Result<(), Error> {
        match self.0.deliveries.try_recv() {
            Ok(Err(error)) => Err(error),
            Err(mpsc::error::TryRecvError::Empty) if !self.0.session.is_closed() => Ok(()),
            _ => Err(Error::Closed),
        }
    }

    /// Reads the body. The result decodes the message, which takes a while for a large one.
    pub async fn load(
        &self,
        stored: &Stored,
    ) -> Result<impl FnOnce() -> Result<Message, String> + Send + use<>, Error> {
        let message = Arc::clone(&stored.0.message);
        let chunks = match message.external_body.clone() {
            Some(body) => (self.0.session.read_body(body).await).map_err(|_| Error::Closed)?,
            None => None,
        };
        let limit = self.0.session.inflate_limit;
        Ok(move || {
            let parts =
                local::read_within(&message, chunks, limit).map_err(|error| error.to_string())?;
            Ok(Message::received(parts))
        })
    }

    /// Acknowledges a message without waiting.
    pub fn ack(&self, stored: &Stored) {
        self.settle(stored, Disposition::Accepted, None);
    }

    /// Moves a message to the dead-letter queue without waiting.
    pub fn dead_letter(&self, stored: &Stored, reason: String) {
        self.settle(stored, Disposition::Poisoned, Some(reason));
    }

    /// Settles a message if it has expired, and returns whether it has.
    pub fn discard_if_expired(&self, stored: &Stored) -> bool {
        self.0.discard_if_expired(&stored.0)
    }

    fn settle(&self, stored: &Stored, disposition: Disposition, cause: Option<String>) {
        self.0.session.tell(Command::Acknowledge(Acknowledge {
            cause,
            ..Acknowledge::plain(stored.0.subscription, stored.0.delivery, disposition)
        }));
    }

    /// Ends the subscription, and waits until earlier acknowledgements are committed.
    pub async fn close(self) -> Result<(), Error> {
        let session = Arc::clone(&self.0.session);
        drop(self);
        session.call(|receipt| Command::Flush { receipt }).await
    }
}

#[doc(hidden)]
impl Connection {
    /// Starts a [`Reader`]. A durable subscription belongs to `client_id`, whichever connection holds that id.
    pub async fn read(
        &self,
        subscription: Subscription,
        client_id: Option<&str>,
    ) -> Result<Reader, Error> {
        let mut subscription = subscription.on_demand();
        subscription.0.client_id = client_id.map(str::to_owned);
        Consumer::open(&self.session, subscription)
            .await
            .map(Reader)
    }

    /// Like [`Self::delete_durable`] for any client id.
    pub async fn delete_durable_of(&self, client_id: &str, name: &str) -> Result<(), Error> {
        let delete = |receipt| {
            Command::Durable(Box::new(DurableRequest {
                client_id: client_id.to_owned(),
                name: name.to_owned(),
                deletes: true,
                receipt,
            }))
        };
        self.session.call(delete).await
    }

    /// Creates a destination unless it exists.
    pub async fn create_destination(&self, address: &str) -> Result<(), Error> {
        let create = |receipt| Command::Create {
            address: address.to_owned(),
            receipt: Some(receipt),
        };
        self.session.call(create).await
    }

    /// Deletes a destination with its messages, if it exists. It must have no consumer.
    pub async fn delete_destination(&self, address: &str) -> Result<(), Error> {
        let delete = |receipt| Command::Delete {
            address: address.to_owned(),
            receipt: Some(receipt),
        };
        self.session.call(delete).await
    }

    /// Like [`Self::send`] without the connector's size limit, for a message that the broker has accepted before.
    pub async fn relay(&self, destination: &str, message: Message) -> Result<(), Error> {
        let mut send = message.into_send(destination, self.session.compatibility)?;
        let request = |receipt, confirm| {
            send.receipt = Some(receipt);
            Request::Send(Box::new(send), receipt, confirm)
        };
        let withdraw = |receipt| Some(Request::Withdraw(receipt));
        self.session.cancellable(request, withdraw).await
    }
}
