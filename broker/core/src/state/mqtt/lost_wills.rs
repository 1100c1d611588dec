//! The wills of connections that ended with an earlier master.
//!
//! Many devices return under a new client id, so the will that they register again is the only sign that they are back.

use std::collections::BTreeSet;

use replicamq_proto::store::v1::Message;

use super::Session;
use crate::message::survey::checksum;
use crate::util::slab::{Key, Slab};

/// What two wills must have in common for one to cancel the other.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Likeness<'a> {
    TopicAndPayload(&'a str, &'a [u8]),
    RetainedTopic(&'a str),
}

impl<'a> Likeness<'a> {
    /// The closest comes first.
    fn of(will: &'a Message) -> impl Iterator<Item = Self> {
        let topic = &will.destination;
        let is_retained = will.mqtt.as_ref().is_some_and(|fields| fields.retain);
        std::iter::once(Self::TopicAndPayload(topic, &will.body))
            .chain(is_retained.then_some(Self::RetainedTopic(topic)))
    }

    fn hash(self) -> u64 {
        match self {
            Self::TopicAndPayload(topic, payload) => {
                checksum(checksum(1, topic.as_bytes()), payload)
            }
            Self::RetainedTopic(topic) => checksum(0, topic.as_bytes()),
        }
    }
}

/// The sessions by the hashes of their wills. `None` only serves as the lower bound of a range.
#[derive(Debug, Default)]
pub(crate) struct LostWills(BTreeSet<(u64, Option<Key<Session>>)>);

impl LostWills {
    pub(crate) fn insert(&mut self, session: Key<Session>, will: &Message) {
        self.0
            .extend(Likeness::of(will).map(|it| (it.hash(), Some(session))));
    }

    pub(crate) fn remove(&mut self, session: Key<Session>, will: &Message) {
        if !self.0.is_empty() {
            for likeness in Likeness::of(will) {
                self.0.remove(&(likeness.hash(), Some(session)));
            }
        }
    }

    /// The session whose will is cancelled by a new connection with this one.
    pub(crate) fn cancelled_by(
        &self,
        will: &Message,
        sessions: &Slab<Session>,
    ) -> Option<Key<Session>> {
        Likeness::of(will).find_map(|wanted| {
            let hash = wanted.hash();
            let candidates = self.0.range((hash, None)..=(hash, Some(Key::nothing())));
            candidates.filter_map(|(_, key)| *key).find(|key| {
                let lost = sessions[*key].will.as_ref();
                lost.is_some_and(|lost| Likeness::of(&lost.message).any(|it| it == wanted))
            })
        })
    }
}
