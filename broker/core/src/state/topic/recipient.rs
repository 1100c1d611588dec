//! Topic messages that a property addresses to one client id.

use replicamq_proto::store::v1::Message;

use crate::message::primitive::Primitive;
use crate::message::view::{MessageView, Property};
use crate::state::queue::feed::{Feed, Owner};
use crate::state::topic::Topic;
use crate::util::slab::Slab;

impl Topic {
    /// Whether `recipient_property` keeps a message from a subscriber with this client id.
    #[inline]
    pub(crate) fn withholds<'a>(
        &self,
        message: &Message,
        client_id: impl FnOnce() -> Option<&'a str>,
    ) -> bool {
        if self.policy.recipient_property.is_empty() {
            return false;
        }
        let is_recipient = match MessageView::new(message).property(&self.policy.recipient_property)
        {
            Some(Property::Typed(Primitive::Null)) | None => return false,
            Some(Property::Header(text)) => client_id() == Some(text),
            Some(Property::Typed(Primitive::Text(text))) => client_id() == Some(&*text.read()),
            Some(Property::Typed(_)) => false,
        };
        !(is_recipient
            && self
                .record
                .name
                .ends_with(&*self.policy.recipient_topic_suffix))
    }
}

impl Feed {
    /// Whether this is a durable or shared subscription from which its topic withholds the message.
    #[inline]
    pub(crate) fn is_withheld(&self, message: &Message, topics: &Slab<Topic>) -> bool {
        let (topic, client_id) = match &self.owner {
            Owner::Queue(_) => return false,
            Owner::Durable(durable) => (durable.topic, Some(&*durable.record.client_id)),
            Owner::Shared(shared) => (shared.topic, shared.name.0.as_deref()),
        };
        topics
            .get(topic)
            .is_some_and(|topic| topic.withholds(message, || client_id))
    }
}
