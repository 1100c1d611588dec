//! A consumer of an HTTP client, and the messages that a response has taken from it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::try_join_all;
use replicamq::host::Pulled;
use replicamq::{Consumer, Delivery, Error};
use tokio::sync::{Mutex, OwnedMutexGuard, watch};

/// Dropping a feed ends its subscription, which requeues a queue's unacknowledged messages.
#[derive(Debug)]
pub(super) struct Feed {
    consumer: Arc<Mutex<Consumer>>,
    /// The messages of failed responses, by their sequence. They are delivered before new ones.
    returned: watch::Sender<BTreeMap<u64, Pulled>>,
}

impl Feed {
    pub(super) fn new(consumer: Consumer) -> Arc<Self> {
        Arc::new(Self {
            consumer: Arc::new(Mutex::new(consumer)),
            returned: watch::Sender::default(),
        })
    }

    /// Waits until no other request takes messages from this feed.
    pub(super) async fn open(self: Arc<Self>) -> FeedReader {
        FeedReader {
            consumer: Arc::clone(&self.consumer).lock_owned().await,
            lease: Lease {
                feed: self,
                messages: Vec::new(),
            },
        }
    }

    fn take_returned(&self) -> Option<Pulled> {
        let mut first = None;
        self.returned.send_modify(|all| first = all.pop_first());
        first.map(|(_, pulled)| pulled)
    }
}

/// Moves messages from a feed to a lease. Cancelling a call loses nothing.
#[derive(Debug)]
pub(super) struct FeedReader {
    consumer: OwnedMutexGuard<Consumer>,
    pub(super) lease: Lease,
}

impl FeedReader {
    /// Takes available messages until the lease has `count`, or they have used up `bytes`.
    pub(super) async fn fill(&mut self, count: usize, bytes: &mut usize) -> Result<(), Error> {
        while self.lease.messages.len() < count && *bytes > 0 {
            let next = match self.lease.feed.take_returned() {
                None => self.consumer.try_pull_stored().await?,
                returned => returned,
            };
            let Some(pulled) = next else { break };
            *bytes = bytes.saturating_sub(pulled.decoded_bytes_max());
            self.lease.messages.push(pulled);
        }
        Ok(())
    }

    /// Waits until the lease has got a message, or `fill` would find a returned one.
    pub(super) async fn wait(&mut self) -> Result<(), Error> {
        let mut returned = self.lease.feed.returned.subscribe();
        tokio::select! {
            biased;
            _ = returned.wait_for(|all| !all.is_empty()) => {}
            pulled = self.consumer.pull_stored() => self.lease.messages.push(pulled?),
        }
        Ok(())
    }
}

/// A client's report about the messages of a response.
#[derive(Debug, Clone, Copy)]
pub(super) enum Outcome {
    Ack,
    /// They failed. The client may choose the delay of the retry.
    Nack(Option<Duration>),
}

/// Unacknowledged messages, which return to their feed when this is dropped.
#[derive(Debug)]
pub(super) struct Lease {
    feed: Arc<Feed>,
    messages: Vec<Pulled>,
}

impl Lease {
    pub(super) fn is_empty(&self) -> bool {
        self.messages.is_empty()
    }

    /// An upper bound for the size of the loaded bodies.
    pub(super) fn bytes(&self) -> usize {
        self.messages.iter().map(Pulled::decoded_bytes_max).sum()
    }

    /// An unreadable message goes to the dead-letter queue, and is skipped.
    pub(super) async fn load(&mut self) -> Result<Vec<Delivery>, Error> {
        let mut loaded = Vec::new();
        while let Some(pulled) = self.messages.get_mut(loaded.len()) {
            match pulled.load().await {
                Err(Error::Unreadable(_)) => drop(self.messages.remove(loaded.len())),
                delivery => loaded.push(delivery?),
            }
        }
        Ok(loaded)
    }

    pub(super) fn ack_nowait(mut self) {
        self.messages.drain(..).for_each(Pulled::ack_nowait);
    }

    /// Waits until the outcome is committed.
    pub(super) async fn settle(mut self, outcome: Outcome) -> Result<(), Error> {
        let settle = |pulled: Pulled| async move {
            match outcome {
                Outcome::Ack => pulled.ack().await,
                Outcome::Nack(delay) => pulled.nack(delay).await,
            }
        };
        let acks: Vec<_> = self.messages.drain(..).map(settle).collect();
        try_join_all(acks).await.map(drop)
    }

    pub(super) fn fingerprint(&self) -> u64 {
        self.messages.first().map_or(0, Pulled::fingerprint)
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        let messages = self
            .messages
            .drain(..)
            .map(|pulled| (pulled.sequence(), pulled));
        self.feed.returned.send_modify(|all| all.extend(messages));
    }
}
