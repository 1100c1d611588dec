//! A durable subscription to several topics: to a list of them, to all that match a wildcard, or both.
//!
//! It is a durable subscription to each of them, its *parts*, which are found under one name and read as one. A topic that
//! comes to be and matches gets a part before its first message.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::api::address::{Address, DestinationKind};
use crate::keyspace::collection::Record;
use crate::pattern::Pattern;
use crate::selector::Selector;
use crate::state::connection::Subscription;
use crate::state::queue::feed::Feed;
use crate::state::topic::Topic;
use crate::util::slab::Key;

/// See the head of this file.
#[derive(Debug)]
pub(crate) struct Collection {
    pub(crate) number: u32,
    /// As it is to be stored; always right.
    pub(crate) record: Record,
    pub(crate) selector: Option<Arc<Selector>>,
    pub(crate) topics: Topics,
    pub(crate) parts: BTreeMap<Key<Topic>, Key<Feed>>,
    /// Who reads it now.
    pub(crate) consumers: Vec<Key<Subscription>>,
    /// When it is deleted that nobody reads; 0: never.
    pub(crate) forget_after_ms: u64,
}

/// What it is to.
#[derive(Debug, Default)]
pub(crate) struct Topics {
    /// Those that its client named in full: they are not forgotten as long as it is there.
    pub(crate) named: BTreeSet<Box<str>>,
    pub(crate) patterns: Vec<Pattern>,
}

impl Topics {
    /// None if something else is among them than topics.
    pub(crate) fn of(addresses: &[Address<'_>]) -> Option<Self> {
        let mut topics = Self::default();
        for address in addresses {
            if address.kind != DestinationKind::Topic {
                return None;
            }
            if address.is_wild() {
                topics.patterns.push(Pattern::parse(address.name).ok()?);
            } else {
                topics.named.insert(address.name.into());
            }
        }
        Some(topics)
    }
}

/// The addresses as they are stored: another order makes no other subscription.
pub(crate) fn written(addresses: &[Address<'_>]) -> String {
    let addresses: BTreeSet<String> = addresses.iter().map(Address::to_string).collect();
    Vec::from_iter(addresses).join(",")
}

/// What a client id and a name stand for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum DurableKey {
    ToOne(Key<Feed>),
    ToSeveral(Key<Collection>),
}
