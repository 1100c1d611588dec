//! Receives messages for an HTTP client, and acknowledges them once the response has been written.
//!
//! A queue has a consumer only while a request is in progress, so an idle client holds neither messages nor message
//! groups. A topic's subscription lasts, and its messages wait in the broker until a request asks for them.

use std::collections::{BTreeMap, VecDeque};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use axum::http::{HeaderMap, header};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures::FutureExt;
use futures::future::select_all;
use replicamq::{Connection, Consumer, Delivery, Error, Subscription};
use tokio::sync::{Mutex, OwnedMutexGuard, oneshot, watch};
use tokio::time::{Instant, sleep_until, timeout, timeout_at};

use super::clients::Clients;
use crate::error::HttpError;

/// The destinations to which one client may listen.
const LISTENERS_MAX: usize = 1_000;

/// A response takes no further message once its bodies have this size.
const BATCH_BYTES: usize = 4 << 20;

/// The server buffers about this much, so taking the last chunk means that the others have reached the socket.
const CHUNK_BYTES: usize = 64 << 10;

/// The messages of a response that is not written by then are delivered again.
const WRITE_TIMEOUT: Duration = Duration::from_mins(5);

/// How long even a request without a timeout waits for the client's previous response to be settled.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(1);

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

    async fn subscribe(&self, connection: &Connection) -> Result<Arc<Mutex<Feed>>, Error> {
        let subscription = Subscription::new(&self.address).on_demand();
        let selector = self.selector.as_deref().unwrap_or("");
        Ok(Arc::new(Mutex::new(Feed {
            consumer: connection
                .subscribe(subscription.selector(selector))
                .await?,
            held: VecDeque::new(),
        })))
    }
}

#[derive(Debug)]
struct Listener {
    interest: Interest,
    /// The lasting subscription to a topic.
    feed: Option<Arc<Mutex<Feed>>>,
}

#[derive(Debug)]
struct Feed {
    consumer: Consumer,
    /// Received and not acknowledged. They stay here if a response is abandoned, until the feed is dropped.
    held: VecDeque<Delivery>,
}

impl Feed {
    /// An unreadable message has gone to the dead-letter queue, and is skipped.
    fn hold(&mut self, received: Result<Delivery, Error>) -> Result<(), Error> {
        match received {
            Ok(delivery) => self.held.push_back(delivery),
            Err(Error::Unreadable(_)) => {}
            Err(error) => return Err(error),
        }
        Ok(())
    }

    /// Takes available messages until it holds `count`, or has used up `bytes`.
    async fn fill(&mut self, count: usize, bytes: &mut usize) -> Result<(), Error> {
        while self.held.len() < count
            && *bytes > 0
            && let Some(received) = self.consumer.try_pull().await.transpose()
        {
            let body = received.as_ref().ok().and_then(|one| one.as_bytes());
            *bytes = bytes.saturating_sub(body.map_or(0, <[u8]>::len));
            self.hold(received)?;
        }
        Ok(())
    }

    async fn wait(&mut self) -> Result<(), Error> {
        let received = self.consumer.pull().await;
        self.hold(received)
    }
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
            let Some(mut batch) = self.open(listeners, deadline).await? else {
                return Ok(Batch::default());
            };
            let share = (demand.count / batch.0.len().max(1)).max(1);
            loop {
                let mut bytes = BATCH_BYTES;
                for (listener, feed) in &mut batch.0 {
                    self.check(listener, feed.fill(share, &mut bytes).await)?;
                }
                if batch.deliveries().next().is_some() || Instant::now() >= deadline {
                    batch.0.retain(|(_, feed)| !feed.held.is_empty());
                    return Ok(batch);
                }
                tokio::select! {
                    biased;
                    _ = changes.changed() => break,
                    (outcome, listener) = batch.wait() => self.check(&listener, outcome)?,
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
    ) -> Result<Option<Batch>, Error> {
        let deadline = deadline.max(Instant::now() + SETTLE_TIMEOUT);
        let mut batch = Batch::default();
        for listener in listeners {
            let feed = match &listener.feed {
                Some(feed) => Arc::clone(feed),
                None => self.check(
                    &listener,
                    listener.interest.subscribe(&self.connection).await,
                )?,
            };
            match timeout_at(deadline, feed.lock_owned()).await {
                Ok(feed) => batch.0.push((listener, feed)),
                Err(_) => return Ok(None),
            }
        }
        Ok(Some(batch))
    }

    /// Removes a listener that has failed, so that it does not keep the others from being served.
    fn check<T>(&self, listener: &Listener, outcome: Result<T, Error>) -> Result<T, Error> {
        outcome.inspect_err(|_| self.unlisten(&listener.interest.address))
    }
}

/// The messages for one response. If it is dropped, they are delivered again.
#[derive(Debug, Default)]
pub(super) struct Batch(Vec<(Arc<Listener>, OwnedMutexGuard<Feed>)>);

impl Batch {
    pub(super) fn deliveries(&self) -> impl Iterator<Item = (&Interest, &Delivery)> {
        self.0.iter().flat_map(|(listener, feed)| {
            feed.held
                .iter()
                .map(|delivery| (&listener.interest, delivery))
        })
    }

    /// Waits until one of the feeds has received a message, or has failed.
    async fn wait(&mut self) -> (Result<(), Error>, Arc<Listener>) {
        if self.0.is_empty() {
            return std::future::pending().await;
        }
        let waits = self.0.iter_mut().map(|(_, feed)| feed.wait().boxed());
        let (outcome, index, others) = select_all(waits).await;
        drop(others);
        (outcome, Arc::clone(&self.0[index].0))
    }

    /// A response that acknowledges the messages when the server has taken the last of `content` for writing.
    pub(super) fn respond(
        self,
        clients: &Clients,
        mut headers: HeaderMap,
        content: Bytes,
    ) -> Response {
        headers.insert(header::CONTENT_LENGTH, content.len().into());
        let (written, is_written) = oneshot::channel();
        clients.spawn(async move {
            if let Ok(Ok(())) = timeout(WRITE_TIMEOUT, is_written).await {
                for (_, mut feed) in self.0 {
                    feed.held.drain(..).for_each(Delivery::ack_nowait);
                }
            }
        });
        let chunks = futures::stream::iter(Chunks {
            content,
            written: Some(written),
        });
        (headers, axum::body::Body::from_stream(chunks)).into_response()
    }
}

struct Chunks {
    content: Bytes,
    written: Option<oneshot::Sender<()>>,
}

impl Iterator for Chunks {
    type Item = Result<Bytes, Infallible>;

    fn next(&mut self) -> Option<Self::Item> {
        let length = self.content.len().min(CHUNK_BYTES);
        (length > 0).then(|| Ok(self.content.split_to(length)))
    }
}

/// The server drops a body as soon as it has `Content-Length` bytes, without polling for the end.
impl Drop for Chunks {
    fn drop(&mut self) {
        if let Some(written) = self.written.take().filter(|_| self.content.is_empty()) {
            written.send(()).unwrap_or_default();
        }
    }
}
