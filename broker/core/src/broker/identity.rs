//! Assigns the broker id, and names the broker in the messages that it creates.

use replicamq_proto::store::v1::Header;

use crate::broker::Broker;
use crate::keyspace::identity;

impl Broker {
    /// The id in the store. `None` only if the store has none and the limits have no identity.
    #[doc(hidden)]
    pub fn broker_id(&self) -> Option<&str> {
        self.id.as_deref()
    }

    /// Gives a store its id. The id is part of the first batch, so nothing that a client stores can
    /// be committed without it.
    pub(super) fn assign_id(&mut self) {
        if let (None, Some(identity)) = (&self.id, &self.limits.identity) {
            let id = identity.new_id();
            self.outbox.encoder.put(&[identity::KIND], id.as_bytes());
            self.outbox.urge();
            self.id = Some(id);
        }
    }

    /// The `originBroker…` headers of an advisory.
    pub(super) fn origin_headers(&self) -> impl Iterator<Item = Header> {
        let known = self.limits.identity.as_ref().zip(self.broker_id());
        let pairs = known.into_iter().flat_map(|(identity, id)| {
            [
                ("originBrokerId", id),
                ("originBrokerName", &identity.name),
                ("originBrokerURL", identity.url()),
            ]
        });
        pairs.map(|(name, value)| Header {
            name: name.to_owned(),
            value: value.to_owned(),
        })
    }
}
