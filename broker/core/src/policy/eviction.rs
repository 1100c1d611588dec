//! Chooses the messages that a topic subscriber loses at its pending limit.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use replicamq_proto::store::v1::Message;

use crate::message::primitive::Primitive;
use crate::message::view::{MessageView, Property};

/// A topic's eviction strategy.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum EvictionStrategy {
    /// The oldest message.
    Oldest,
    /// The oldest message of the lowest priority.
    LowestPriority,
    /// All but the newest message for each value of this property.
    Unique(Arc<str>),
}

impl EvictionStrategy {
    /// The sequences to evict, of messages with their sequences. Empty if the oldest message is to go.
    pub(crate) fn victims(&self, candidates: &[(u64, &Message)]) -> Vec<u64> {
        match self {
            Self::Oldest => Vec::new(),
            Self::LowestPriority => {
                let ranks = candidates
                    .iter()
                    .map(|(sequence, message)| (message.priority, *sequence));
                Vec::from_iter(ranks.min().map(|(_, sequence)| sequence))
            }
            Self::Unique(property) => superseded(candidates, property),
        }
    }
}

/// Includes the messages without the property, unless no message has it.
fn superseded(candidates: &[(u64, &Message)], property: &str) -> Vec<u64> {
    let (mut newest, mut victims) = (BTreeMap::new(), Vec::new());
    for &(sequence, message) in candidates {
        let value = match MessageView::new(message).property(property) {
            Some(Property::Header(text)) => text.into(),
            Some(Property::Typed(Primitive::Text(text))) => text.read(),
            Some(Property::Typed(Primitive::Null)) | None => {
                victims.push(sequence);
                continue;
            }
            Some(Property::Typed(other)) => format!("{other:?}").into(),
        };
        let rank = (message.timestamp_ms, sequence);
        let best = newest.entry(value).or_insert(rank);
        if *best != rank {
            victims.push(rank.min(*best).1);
            *best = rank.max(*best);
        }
    }
    if newest.is_empty() {
        victims.clear();
    }
    victims
}

impl FromStr for EvictionStrategy {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match (text, text.strip_prefix("unique:")) {
            ("oldest", _) => Ok(Self::Oldest),
            ("lowest_priority", _) => Ok(Self::LowestPriority),
            (_, Some(property)) if !property.is_empty() => Ok(Self::Unique(property.into())),
            _ => Err(format!(
                "{text:?} is not an eviction strategy: use oldest, lowest_priority or unique:PROPERTY"
            )),
        }
    }
}

impl fmt::Display for EvictionStrategy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Oldest => f.write_str("oldest"),
            Self::LowestPriority => f.write_str("lowest_priority"),
            Self::Unique(property) => write!(f, "unique:{property}"),
        }
    }
}
