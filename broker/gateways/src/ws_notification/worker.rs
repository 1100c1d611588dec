//! Delivers the messages of one subscription, one at a time, with the present rights of its owner.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use replicamq::gateway::{Context, Reader, Reservation, Stored};
use replicamq::{Connection, Message};
use replicamq_core::Principal;
use replicamq_core::xml::Escaped;
use replicamq_panics::{Scope, contain};
use replicamq_transport::clock;
use tokio::sync::{oneshot, watch};
use tokio::time::timeout;

use super::memory::{self, SMALL_BYTES};
use super::notification::{self, Notifications, Stamp};
use super::operation::Operation;
use super::pull_point::PullPoint;
use super::push::{self, HOLD_MAX, Link, Tls};
use super::record::{Consumer, Id, Owner, Resource, Subscription};
use super::soap::{END, Version};
use super::store;

const BACKOFF_MIN: Duration = Duration::from_millis(250);
const BACKOFF_MAX: Duration = Duration::from_secs(30);

/// The connection to a receiver is closed after this time without a message.
const IDLE: Duration = Duration::from_secs(2);

/// A message with a longer id is passed to a pull point without duplicate detection.
const ID_BYTES_MAX: usize = 512;

pub(super) fn has_ended(subscription: &Subscription) -> bool {
    subscription
        .ends_ms
        .is_some_and(|it| it <= clock::unix_ms())
}

/// The registry's end of a worker.
#[derive(Debug)]
pub(super) struct Handle {
    subscription: watch::Sender<Subscription>,
    stopped: oneshot::Receiver<()>,
}

impl Handle {
    pub(super) fn subscription(&self) -> watch::Ref<'_, Subscription> {
        self.subscription.borrow()
    }

    /// Changes the pause state or the termination time, and ends a backoff.
    pub(super) fn update(&self, subscription: Subscription) {
        self.subscription.send_replace(subscription);
    }

    /// Returns when the worker has released its backlog.
    pub(super) async fn stop(self) {
        drop(self.subscription);
        // The worker drops the sender.
        self.stopped.await.unwrap_or_default();
    }
}

/// Why a message was not delivered.
#[derive(Debug)]
pub(super) enum Failure {
    /// A later attempt may succeed.
    Temporary(String),
    /// The message cannot become a notification.
    Permanent(String),
}

impl From<replicamq::Error> for Failure {
    fn from(error: replicamq::Error) -> Self {
        Self::Temporary(error.to_string())
    }
}

pub(super) struct Worker {
    context: Context,
    id: Id,
    subscription: watch::Receiver<Subscription>,
    pull_point: Option<Arc<PullPoint>>,
    stamp: Arc<Stamp>,
    connection: Option<Connection>,
    link: Link,
    /// The next pause, if the last attempt failed.
    backoff: Option<Duration>,
    _stopped: oneshot::Sender<()>,
}

pub(super) fn start(
    context: &Context,
    id: Id,
    subscription: Subscription,
    pull_point: Option<Arc<PullPoint>>,
    tls: &Tls,
) -> (Handle, Box<Worker>) {
    let stamp = Stamp::new(
        &Resource::Subscription(id).url(&subscription.origin),
        &subscription.topic,
    );
    let (subscription, receiver) = watch::channel(subscription);
    let (sender, stopped) = oneshot::channel();
    let worker = Worker {
        context: context.clone(),
        id,
        subscription: receiver,
        pull_point,
        stamp: Arc::new(stamp),
        connection: None,
        link: Link::new(tls.clone()),
        backoff: None,
        _stopped: sender,
    };
    (
        Handle {
            subscription,
            stopped,
        },
        Box::new(worker),
    )
}

impl Worker {
    pub(super) async fn run(mut self: Box<Self>) {
        let mut subscription = self.subscription.clone();
        // Cancelling a delivery leaves its message in the backlog.
        tokio::select! {
            biased;
            () = async { while subscription.changed().await.is_ok() {} } => {}
            () = self.work() => {}
        }
        self.disconnect().await;
    }

    async fn work(&mut self) {
        loop {
            let ended = contain(Scope::Gateway, self.consume()).await;
            let ended = ended.unwrap_or_else(|panicked| Err(panicked.to_string()));
            let was_closed = self.connection.as_ref().is_some_and(Connection::is_closed);
            self.disconnect().await;
            match ended {
                Ok(()) => {}
                // The broker is stopping, or an operator has closed the connection.
                Err(_) if was_closed => tokio::time::sleep(BACKOFF_MIN).await,
                Err(reason) => self.back_off(&reason).await,
            }
        }
    }

    async fn disconnect(&mut self) {
        // It stays in the field until it is closed, because this call may be cancelled.
        if let Some(connection) = self.connection.clone() {
            drop(connection.close().await);
        }
        self.connection = None;
    }

    async fn principal(&mut self) -> Result<Option<Arc<Principal>>, String> {
        let Owner { user, login } = self.subscription.borrow().owner.clone();
        self.context.resume(&user, login.as_ref()).await
    }

    /// Returns when the owner's groups have changed, and fails when the owner has lost access.
    async fn consume(&mut self) -> Result<(), String> {
        let text = |error: replicamq::Error| error.to_string();
        let principal = self.principal().await?;
        let Subscription { owner, topic, .. } = self.subscription.borrow().clone();
        let connection = self
            .context
            .connect_for(&owner.user, principal.clone())
            .await;
        let connection = self.connection.insert(connection.map_err(text)?);
        let mut reader = store::read_backlog(connection, self.id, &topic.name)
            .await
            .map_err(text)?;
        loop {
            let stored = self.next(&mut reader).await.map_err(text)?;
            loop {
                self.wait_until_active().await;
                if self.principal().await? != principal {
                    return Ok(());
                }
                reader.check().map_err(text)?;
                if reader.discard_if_expired(&stored) || self.attempt(&reader, &stored).await {
                    break;
                }
            }
        }
    }

    async fn next(&mut self, reader: &mut Reader) -> Result<Stored, replicamq::Error> {
        let mut next = pin!(reader.take());
        if let Ok(next) = timeout(IDLE, &mut next).await {
            return next;
        }
        self.link.close();
        next.await
    }

    async fn wait_until_active(&mut self) {
        let is_active = |it: &Subscription| !it.paused && !has_ended(it);
        if !is_active(&self.subscription.borrow_and_update()) {
            self.link.close();
            if self.subscription.wait_for(is_active).await.is_err() {
                return std::future::pending().await;
            }
        }
        self.context.wait_for_lease().await;
    }

    /// Returns whether the message is settled.
    async fn attempt(&mut self, reader: &Reader, stored: &Stored) -> bool {
        let source = Source {
            context: &self.context,
            reader,
            stored,
            stamp: &self.stamp,
        };
        let consumer = self.subscription.borrow().consumer.clone();
        let delivered = match (consumer, &self.pull_point) {
            (Consumer::Push { url, soap, headers }, _) => {
                Box::pin(source.push(&mut self.link, &url, soap, &headers)).await
            }
            (_, Some(pull_point)) => Box::pin(source.relay(pull_point, self.id)).await,
            (_, None) => Err(Failure::Temporary(
                "its pull point does not exist".to_owned(),
            )),
        };
        let subscription = self.id;
        match delivered {
            Ok(()) => {
                reader.ack(stored);
                if self.backoff.take().is_some() {
                    tracing::info!(%subscription, "a WS-Notification subscription delivers again");
                }
            }
            Err(Failure::Permanent(reason)) => {
                tracing::warn!(%subscription, "a WS-Notification subscription rejected a message: {reason}");
                reader.dead_letter(stored, reason);
            }
            Err(Failure::Temporary(reason)) => {
                self.back_off(&reason).await;
                return false;
            }
        }
        true
    }

    /// Logs the first failure of a series as a warning.
    async fn back_off(&mut self, reason: &str) {
        self.link.close();
        let (subscription, user) = (self.id, self.subscription.borrow().owner.user.clone());
        if self.backoff.is_none() {
            // The query may hold a secret.
            let receiver = match &self.subscription.borrow().consumer {
                Consumer::Push { url, .. } => url.split('?').next().map(str::to_owned),
                Consumer::PullPoint(_) => None,
            };
            tracing::warn!(%subscription, user, receiver, reason, "a WS-Notification subscription cannot deliver, and will try again");
        } else {
            tracing::debug!(%subscription, user, reason, "a WS-Notification subscription still cannot deliver");
        }
        let pause = self.backoff.unwrap_or(BACKOFF_MIN);
        self.backoff = Some(BACKOFF_MAX.min(pause * 2));
        drop(timeout(pause, self.subscription.changed()).await);
    }
}

/// A message that is to be delivered.
struct Source<'a> {
    context: &'a Context,
    reader: &'a Reader,
    stored: &'a Stored,
    stamp: &'a Arc<Stamp>,
}

impl Source<'_> {
    /// Reads the message under a reservation, and passes its notifications to `finish`.
    async fn convert<T: Send + 'static>(
        &self,
        finish: impl FnOnce(Notifications) -> T + Send + 'static,
    ) -> Result<(T, Option<Reservation>), Failure> {
        let bytes = memory::size_of(self.stored).map_err(Failure::Permanent)?;
        let reservation = memory::reserve_outbound(self.context, bytes).await;
        let (decode, stamp) = (self.reader.load(self.stored).await?, Arc::clone(self.stamp));
        let convert = move || {
            let notifications =
                notification::for_subscription(memory::body_of(&decode()?)?, &stamp);
            Ok((finish(notifications), reservation))
        };
        memory::process(bytes, convert)
            .await
            .map_err(Failure::Permanent)
    }

    async fn push(
        &self,
        link: &mut Link,
        url: &str,
        soap: Version,
        headers: &str,
    ) -> Result<(), Failure> {
        let target = push::allowed(self.context, url).map_err(Failure::Temporary)?;
        let (action, to) = (Operation::Notify.request_action(), Escaped::content(url));
        let start = soap.begin(&format!(
            "<wsa:Action>{action}</wsa:Action><wsa:To>{to}</wsa:To>{headers}"
        ));
        let envelope = || {
            let mut text = start.clone();
            self.convert(move |Notifications { wrapper, items }| {
                text.push_str(&wrapper.start);
                text.extend(items);
                text + &wrapper.end + END
            })
        };
        link.post(&target, soap, envelope).await
    }

    async fn relay(&self, pull_point: &PullPoint, subscription: Id) -> Result<(), Failure> {
        let connection = pull_point.connection(self.context).await;
        let connection = connection.map_err(|fault| Failure::Temporary(fault.reason))?;
        let mut _turn = None;
        if self.stored.decoded_bytes_max() > SMALL_BYTES {
            _turn = Some(pull_point.large_send.lock().await);
        }
        let (Notifications { wrapper, items }, reservation) = self.convert(|it| it).await?;
        let mut sends = pin!(async {
            for (index, item) in items.into_iter().enumerate() {
                let mut message = Message::text(wrapper.around(&item));
                drop(item);
                // A failover between this send and the acknowledgement repeats the send, and the broker drops the copy.
                if self.stored.id().len() <= ID_BYTES_MAX {
                    message =
                        message.with_id(format!("ID:{subscription}-{index}-{}", self.stored.id()));
                }
                connection.relay(&pull_point.queue, message).await?;
            }
            Ok(())
        });
        if let Ok(sent) = timeout(HOLD_MAX, &mut sends).await {
            return sent;
        }
        // The queue is full, and the broker accounts for the blocked send.
        drop(reservation);
        sends.await
    }
}
