//! Receives the messages for a response to an HTTP client.
//!
//! A queue has a consumer only until the response is acknowledged, so an idle client holds neither messages nor message
//! groups. A topic's subscription lasts, and its messages wait in the broker until a request asks for them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::select_all;
use replicamq::host::budget;
use replicamq::{Connection, Delivery, Error, Subscription};
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until, timeout_at};

use super::feed::{Feed, FeedReader, Lease};
use crate::error::HttpError;

/// The destinations to which one client may listen.
const LISTENERS_MAX: usize = 1_000;

/// A response takes no further message once its bodies have this size.
const BATCH_BYTES: usize = 4 << 20;

/// How long even a request without a timeout waits while another request of its client reads a subscription.
const OPEN_TIMEOUT: Duration = Duration::from_secs(1);

/// A client's interest in a destination.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Interest {
    pub(super) address: String,
    pub(super) selector: Option<String>,
    /// Ajax returns these with each message: the handler's id, and the destination as the client wrote it.
    pub(super) id: String,
    pub(super) written: String,
}

impl Interest {
    /// Whether messages would be missed between requests without a subscription.
    pub(super) fn has_topic(&self) -> bool {
        let is_topic = |part: &str| {
            let prefixes = ["/topic/", "topic://", "/remote-temp-topic/"];
            prefixes
                .iter()
                .any(|prefix| part.trim().starts_with(prefix))
        };
        self.address.split(',').any(is_topic)
    }

    async fn subscribe(&self, connection: &Connection) -> Result<Arc<Feed>, Error> {
        let subscription = Subscription::new(&self.address).on_demand();
        let selector = self.selector.as_deref().unwrap_or("");
        let consumer = connection.subscribe(subscription.selector(selector));
        Ok(Feed::new(consumer.await?))
    }
}

#[derive(Debug)]
struct Listener {
    interest: Interest,
    /// The lasting subscription to a topic.
    feed: Option<Arc<Feed>>,
}

/// A connection, and its listeners by address.
#[derive(Debug)]
pub(super) struct Client {
    pub(super) connection: Connection,
    listeners: watch::Sender<BTreeMap<String, Arc<Listener>>>,
}

/// The limits of one poll.
#[derive(Debug, Clone, Copy)]
pub(super) struct Demand<'a> {
    /// Polls only the listener with this address.
    pub(super) only: Option<&'a str>,
    pub(super) count: usize,
    pub(super) timeout: Duration,
}

impl Client {
    pub(super) fn new(connection: Connection) -> Self {
        let listeners = watch::Sender::default();
        Self {
            connection,
            listeners,
        }
    }

    pub(super) fn is_closed(&self) -> bool {
        self.connection.is_closed()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.listeners.borrow().is_empty()
    }

    /// Replaces the destination's listener, unless it has the same interest.
    pub(super) async fn listen(&self, interest: Interest) -> Result<(), HttpError> {
        let present = self.listeners.borrow().get(&interest.address).cloned();
        match present {
            Some(listener) if listener.interest == interest => return Ok(()),
            Some(_) => {}
            None if self.listeners.borrow().len() < LISTENERS_MAX => {}
            None => {
                let message =
                    format!("a client may listen to {LISTENERS_MAX} destinations: use a wildcard");
                return Err(HttpError::bad_request(message));
            }
        }
        // Subscribing to a queue as well reports a bad name, selector or permission to this request.
        let feed = interest.subscribe(&self.connection).await?;
        let feed = interest.has_topic().then_some(feed);
        self.add(Listener { interest, feed });
        Ok(())
    }

    /// A client for a single request to a queue.
    pub(super) fn of_queue(connection: Connection, interest: Interest) -> Self {
        let client = Self::new(connection);
        client.add(Listener {
            interest,
            feed: None,
        });
        client
    }

    fn add(&self, listener: Listener) {
        let address = listener.interest.address.clone();
        let add = |all: &mut BTreeMap<_, _>| drop(all.insert(address, Arc::new(listener)));
        self.listeners.send_modify(add);
    }

    pub(super) fn unlisten(&self, address: &str) {
        self.listeners.send_modify(|all| drop(all.remove(address)));
    }

    /// Removes all listeners, also from polls in progress.
    pub(super) fn end(&self) {
        self.listeners.send_modify(BTreeMap::clear);
    }

    /// Waits for messages. The batch is empty after the timeout. Cancelling the call loses nothing.
    pub(super) async fn poll(&self, demand: Demand<'_>) -> Result<Batch, Error> {
        let deadline = Instant::now() + demand.timeout;
        let mut changes = self.listeners.subscribe();
        loop {
            let listeners: Vec<_> = match (changes.borrow_and_update(), demand.only) {
                (all, Some(address)) => all.get(address).cloned().into_iter().collect(),
                (all, None) => all.values().cloned().collect(),
            };
            let Some(mut readers) = self.open(listeners, deadline).await? else {
                return Ok(Batch::default());
            };
            let share = (demand.count / readers.0.len().max(1)).max(1);
            loop {
                let mut bytes = BATCH_BYTES.saturating_sub(readers.bytes());
                for (listener, reader) in &mut readers.0 {
                    self.check(listener, reader.fill(share, &mut bytes).await)?;
                }
                if readers.0.iter().any(|(_, reader)| !reader.lease.is_empty()) {
                    match readers.load().await? {
                        Some(batch) => return Ok(batch),
                        None => break,
                    }
                }
                if Instant::now() >= deadline {
                    return Ok(Batch::default());
                }
                tokio::select! {
                    biased;
                    _ = changes.changed() => break,
                    (outcome, listener) = readers.wait() => self.check(&listener, outcome)?,
                    () = sleep_until(deadline) => return Ok(Batch::default()),
                }
            }
        }
    }

    /// `None` if another request of this client keeps a subscription until the deadline.
    async fn open(
        &self,
        listeners: Vec<Arc<Listener>>,
        deadline: Instant,
    ) -> Result<Option<Readers>, Error> {
        let deadline = deadline.max(Instant::now() + OPEN_TIMEOUT);
        let mut readers = Vec::new();
        for listener in listeners {
            let feed = match &listener.feed {
                Some(feed) => Arc::clone(feed),
                None => self.check(
                    &listener,
                    listener.interest.subscribe(&self.connection).await,
                )?,
            };
            match timeout_at(deadline, feed.open()).await {
                Ok(reader) => readers.push((listener, reader)),
                Err(_) => return Ok(None),
            }
        }
        Ok(Some(Readers(readers)))
    }

    /// Removes a listener that has failed, so that it does not keep the others from being served.
    fn check<T>(&self, listener: &Listener, outcome: Result<T, Error>) -> Result<T, Error> {
        outcome.inspect_err(|_| self.unlisten(&listener.interest.address))
    }
}

/// The feeds that one poll reads.
struct Readers(Vec<(Arc<Listener>, FeedReader)>);

impl Readers {
    fn bytes(&self) -> usize {
        self.0.iter().map(|(_, reader)| reader.lease.bytes()).sum()
    }

    /// Waits until one of the feeds has a message, or has failed.
    async fn wait(&mut self) -> (Result<(), Error>, Arc<Listener>) {
        if self.0.is_empty() {
            return std::future::pending().await;
        }
        let waits = self.0.iter_mut().map(|(_, reader)| reader.wait().boxed());
        let (outcome, index, others) = select_all(waits).await;
        drop(others);
        (outcome, Arc::clone(&self.0[index].0))
    }

    /// Frees the feeds for other requests, waits for memory and reads the bodies. `None` if all are unreadable.
    async fn load(self) -> Result<Option<Batch>, Error> {
        let bytes = self.bytes();
        let leases = self
            .0
            .into_iter()
            .map(|(listener, reader)| (listener, reader.lease));
        let leases: Vec<_> = leases.filter(|(_, lease)| !lease.is_empty()).collect();
        budget::reserve_response(bytes).await;
        let mut batch = Batch::default();
        for (listener, mut lease) in leases {
            for delivery in lease.load().await? {
                batch.deliveries.push((Arc::clone(&listener), delivery));
            }
            batch.leases.push(lease);
        }
        if batch.deliveries.is_empty() {
            budget::release_response();
            return Ok(None);
        }
        Ok(Some(batch))
    }
}

/// The messages for one response. If the leases are dropped, they are delivered again.
#[derive(Debug, Default)]
pub(super) struct Batch {
    deliveries: Vec<(Arc<Listener>, Delivery)>,
    pub(super) leases: Vec<Lease>,
}

impl Batch {
    pub(super) fn deliveries(&self) -> impl Iterator<Item = (&Interest, &Delivery)> {
        self.deliveries
            .iter()
            .map(|(listener, delivery)| (&listener.interest, delivery))
    }
}
