//! Finds the subscriptions that may select a message without evaluating every selector.
//!
//! The index may return a subscription that rejects the message, but must never omit one that selects it.

use std::collections::BTreeMap;

use replicamq_proto::store::v1::Message;

use crate::selector::{Identifier, Redelivery, Value, message_value};
use crate::util::crowd::Crowd;
use crate::util::slab::Key;

/// A header and the string that a selector requires in it, from `Selector::asked_text`.
pub(crate) type Term<'a> = (&'a Identifier, &'a str);

#[derive(Debug)]
pub(crate) struct SelectorIndex<T> {
    by_header: BTreeMap<Identifier, BTreeMap<Box<str>, Crowd<T>>>,
    /// Keys without a term, which are candidates for every message.
    rest: Crowd<T>,
}

impl<T> SelectorIndex<T> {
    pub(crate) fn new() -> Self {
        Self {
            by_header: BTreeMap::new(),
            rest: Crowd::new(),
        }
    }

    pub(crate) fn insert(&mut self, key: Key<T>, term: Option<Term<'_>>) {
        let keys = term.map(|(identifier, value)| {
            let by_value = self.by_header.entry(identifier.clone()).or_default();
            by_value.entry(value.into()).or_insert_with(Crowd::new)
        });
        keys.unwrap_or(&mut self.rest).push(key);
    }

    /// `term` must be the one with which the key was inserted.
    pub(crate) fn remove(&mut self, key: Key<T>, term: Option<Term<'_>>) {
        let Some((identifier, value)) = term else {
            return self.rest.remove(key);
        };
        let by_value = self.by_header.get_mut(identifier);
        let by_value = by_value.expect("the header is indexed");
        let keys = by_value.get_mut(value).expect("the value is indexed");
        keys.remove(key);
        if keys.is_empty() {
            by_value.remove(value);
        }
        if by_value.is_empty() {
            self.by_header.remove(identifier);
        }
    }

    /// The keys that may select the message, each once and in a deterministic order.
    pub(crate) fn candidates(&self, message: &Message) -> impl DoubleEndedIterator<Item = Key<T>> {
        let groups = self.by_header.iter().flat_map(|(identifier, by_value)| {
            let (one, all) = match message_value(message, Redelivery::default(), identifier) {
                Value::Null => (None, None),
                Value::Str(text) => (by_value.get(text), None),
                // A selector may convert its string to the type of the value.
                Value::Bool(_) | Value::Long(_) | Value::Double(_) | Value::Other => {
                    (None, Some(by_value.values()))
                }
            };
            all.unwrap_or_default().chain(one)
        });
        self.rest.iter().chain(groups.flatten()).copied()
    }
}
