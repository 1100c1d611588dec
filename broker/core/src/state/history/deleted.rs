//! The backlogs of deleted queues and durable subscriptions, which move into history a page at a time.
//!
//! The deletion itself takes effect at once. Until its backlog has moved, the batch encoder ignores deletions in that
//! queue's or topic's log.

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::Message as _;

use crate::Compatibility;
use crate::keyspace::history::{BACKLOG_KIND, DeletedBacklog};
use crate::keyspace::message::Log;
use crate::keyspace::{Damage, wide_key};
use crate::message::provenance::Provenance;
use crate::selector::{Selector, StringNumbers, wants};
use crate::state::batch::BatchEncoder;
use crate::state::queue::backlog::Loaded;
use crate::util::work::WorkBudget;

impl DeletedBacklog {
    pub(crate) fn source(&self) -> Log {
        if self.durable.is_some() {
            Log::Topic(self.log)
        } else {
            Log::Queue(self.log)
        }
    }

    /// Removes the topic's messages that the subscription had finished or did not select. If the selector is too
    /// costly for the whole page, returns the sequence at which it has cut the page.
    pub(crate) fn retain_pending(&self, page: &mut Vec<Loaded>) -> Option<u64> {
        let durable = self.durable.as_ref()?;
        let dialect = if durable.activemq_selector {
            Compatibility::ActiveMq
        } else {
            Compatibility::Native
        };
        let selector = Selector::parse_in(&durable.selector, StringNumbers::Keep, dialect)
            .ok()
            .flatten();
        let unread = WorkBudget::default().retain(page, |(sequence, _, message)| {
            let is_finished = self.finished.partition_point(|it| it <= sequence) % 2 == 1;
            let is_own = durable.no_local && Provenance::of(message).sender == durable.client_id;
            !is_finished && !is_own && wants(selector.as_ref(), message)
        });
        unread.map(|(sequence, ..)| sequence)
    }
}

#[derive(Debug, Default)]
pub(crate) struct DeletedBacklogs(BTreeMap<u64, DeletedBacklog>);

impl DeletedBacklogs {
    pub(super) fn restore(&mut self, number: u64, value: Bytes) -> Result<u64, Damage> {
        let backlog = DeletedBacklog::decode(value)
            .ok()
            .filter(|it| it.from <= it.to && it.log < u32::MAX);
        self.0.insert(number, backlog.ok_or(Damage::Value)?);
        Ok(number)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn has(&self, destination: &str) -> bool {
        self.iter().any(|it| it.destination == destination)
    }

    /// Oldest first.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &DeletedBacklog> {
        self.0.values()
    }

    pub(crate) fn insert(
        &mut self,
        number: u64,
        backlog: DeletedBacklog,
        encoder: &mut BatchEncoder,
    ) {
        encoder.put_encoded(
            &wide_key(BACKLOG_KIND, number),
            &backlog,
            backlog.encoded_len(),
        );
        encoder.protect(backlog.source());
        self.0.insert(number, backlog);
    }

    pub(crate) fn take_oldest(
        &mut self,
        encoder: &mut BatchEncoder,
    ) -> Option<(u64, DeletedBacklog)> {
        let (number, backlog) = self.0.pop_first()?;
        encoder.delete(&wide_key(BACKLOG_KIND, number));
        encoder.unprotect(backlog.source());
        Some((number, backlog))
    }
}
