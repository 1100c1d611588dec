//! Tracks the messages that a durable subscription receives on the target while it also exists on the source.
//!
//! A bridge gives a topic message to both copies of a subscription. A *tracking subscription* on the same topics has no
//! consumer, and so keeps every message that the target's copy has received. The migration skips those in the source's
//! backlog. It is never older than the subscription that it tracks, so an incomplete one causes duplicates but no loss.

use std::collections::BTreeSet;

use replicamq_core::provenance::{Provenance, identity, set_send_id};
use replicamq_proto::admin::v1::{DurablesRequest, OperateRequest, QueueAction};
use replicamq_proto::archive::v1::{Entry, ExportRequest, Target, TargetKind};
use replicamq_proto::store::v1 as store;
use replicamq_protocols::openwire::{Destination, Message, MessageId};

use super::target::{self, Fingerprint};
use crate::archive::{Exporter, Importer};
use crate::status::RetryingClient;

/// The messages that the target's copy of a subscription has received.
#[derive(Debug, Default)]
pub(super) struct Received {
    sorted: Vec<Fingerprint>,
}

impl Received {
    pub(super) fn contains(&self, message: &Message, destination: &Destination) -> bool {
        let is_listed = |id: &MessageId| {
            // The text of an AMQP id need not be unique.
            let identity = id.send_id().unwrap_or_else(|| id.to_string());
            let wanted = fingerprint(&identity, message.timestamp, &destination.address());
            self.sorted.binary_search(&wanted).is_ok()
        };
        !self.sorted.is_empty() && message.message_id.as_ref().is_some_and(is_listed)
    }
}

/// Uses only fields that a bridge preserves.
fn fingerprint(id: &str, timestamp_ms: i64, address: &str) -> Fingerprint {
    target::fingerprint(format!("{timestamp_ms} {id}\0{address}"))
}

#[derive(Debug)]
pub(super) struct Tracking {
    admin: RetryingClient,
    exporter: Exporter,
    /// The client id of this source's tracking subscriptions.
    client_id: String,
    /// The client ids and names of the target's durable subscriptions at the last [`Tracking::refresh`].
    known: BTreeSet<(String, String)>,
}

fn durable(client_id: &str, name: &str) -> Target {
    Target {
        kind: TargetKind::Durable.into(),
        client_id: client_id.to_owned(),
        name: name.to_owned(),
        ..Target::default()
    }
}

impl Tracking {
    pub(super) fn new(admin: &RetryingClient, broker_name: &str) -> Self {
        Self {
            admin: admin.clone(),
            exporter: Exporter::new(admin.clone()),
            client_id: format!("replicamq-migrate-{broker_name}"),
            known: BTreeSet::new(),
        }
    }

    pub(super) async fn refresh(&mut self) -> anyhow::Result<()> {
        self.known.clear();
        let mut request = DurablesRequest::default();
        loop {
            let page = (self.admin).call(&request, async |client, it| client.durables(it).await);
            let page = page.await?.durables;
            request.after = page.last().cloned();
            if request.after.is_none() {
                return Ok(());
            }
            (self.known).extend(page.into_iter().map(|it| (it.client_id, it.name)));
        }
    }

    /// Whether the target had this subscription at the last refresh.
    pub(super) fn existed(&self, subscription: &Target) -> bool {
        (self.known).contains(&(subscription.client_id.clone(), subscription.name.clone()))
    }

    /// The subscriptions that the target had at the last refresh, with only their client ids and names.
    pub(super) fn subscriptions(&self) -> impl Iterator<Item = Target> {
        (self.known.iter()).map(|(client_id, name)| durable(client_id, name))
    }

    fn tracker(&self, subscription: &Target) -> Target {
        let key = target::key(format!("{}\0{}", subscription.client_id, subscription.name));
        Target {
            topics: subscription.topics.clone(),
            ..durable(&self.client_id, &format!("tracking-{key}"))
        }
    }

    /// Must precede the creation of a subscription, which has not received what its deleted predecessor had.
    pub(super) async fn discard_outdated(&mut self, subscription: &Target) -> anyhow::Result<()> {
        if self.existed(subscription) {
            return Ok(());
        }
        self.stop(subscription).await
    }

    /// Creates a subscription and its tracking subscription, unless they exist.
    pub(super) async fn start(
        &mut self,
        importer: &mut Importer,
        subscription: &Target,
    ) -> anyhow::Result<()> {
        self.discard_outdated(subscription).await?;
        importer.open(subscription).await?;
        let tracker = self.tracker(subscription);
        if self.existed(&tracker) {
            return Ok(());
        }
        let mut position = importer.open(&tracker).await?.position;
        // Messages that were published between the two creations are recorded without their content.
        let mut request = ExportRequest {
            target: Some(subscription.clone()),
            from: None,
        };
        loop {
            let page = self.exporter.page(&request).await?;
            let messages = page.entries.into_iter().filter_map(|it| it.entry?.message);
            let entries: Vec<Entry> = messages.map(without_content).collect();
            importer.import_at(&tracker, position, &entries).await?;
            position += entries.len() as u64;
            request.from = page.next;
            if request.from.is_none() {
                return Ok(());
            }
        }
    }

    /// Empty for a queue, and for a subscription that is not tracked.
    pub(super) async fn received(&mut self, subscription: &Target) -> anyhow::Result<Received> {
        let (tracker, mut sorted) = (self.tracker(subscription), Vec::new());
        if self.existed(&tracker) {
            let note = |it: &store::Message| {
                let sent_ms = it.timestamp_ms.cast_signed();
                sorted.push(fingerprint(&it.id, sent_ms, &it.destination));
                // ActiveMQ knows a message from a bridge by its send id.
                if identity(it) != it.id {
                    sorted.push(fingerprint(identity(it), sent_ms, &it.destination));
                }
            };
            self.exporter.scan(&tracker, note).await?;
        }
        sorted.sort_unstable();
        Ok(Received { sorted })
    }

    /// Deletes a subscription's tracking subscription, if it has one.
    pub(super) async fn stop(&mut self, subscription: &Target) -> anyhow::Result<()> {
        self.delete(self.tracker(subscription).name).await
    }

    /// Deletes all tracking subscriptions of this source, also of subscriptions that the source has deleted.
    pub(super) async fn stop_all(&mut self) -> anyhow::Result<()> {
        let own = (self.subscriptions()).filter(|it| it.client_id == self.client_id);
        for tracker in own.collect::<Vec<_>>() {
            self.delete(tracker.name).await?;
        }
        Ok(())
    }

    async fn delete(&mut self, name: String) -> anyhow::Result<()> {
        if let Some((client_id, queue)) = self.known.take(&(self.client_id.clone(), name)) {
            let request = OperateRequest {
                queue,
                client_id,
                action: QueueAction::DeleteDurable.into(),
                ..OperateRequest::default()
            };
            let deleted = (self.admin).call(&request, async |client, it| client.operate(it).await);
            deleted.await?;
        }
        Ok(())
    }
}

fn without_content(message: store::Message) -> Entry {
    let mut rest = store::Message::default();
    set_send_id(&mut rest, Provenance::of(&message).send_id);
    Entry {
        message: Some(store::Message {
            id: message.id,
            destination: message.destination,
            timestamp_ms: message.timestamp_ms,
            persistent: message.persistent,
            ..rest
        }),
        ..Entry::default()
    }
}
