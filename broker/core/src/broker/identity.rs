//! Assigns the broker id, and names the broker in the messages that it creates.

use replicamq_proto::store::v1::Header;

use crate::broker::Broker;
use crate::keyspace::identity;
use crate::limits::identity::ID_PREFIX;

/// The ids that the broker assigns.
#[derive(Debug)]
pub(super) struct Ids {
    /// The broker id.
    pub(super) broker: Option<String>,
    /// Messages that got their id from this broker.
    pub(super) messages: u64,
    /// Send ids that this master has assigned.
    pub(super) sends: u64,
}

impl Broker {
    /// The id in the store. `None` only if the store has none and the limits have no identity.
    pub fn broker_id(&self) -> Option<&str> {
        self.ids.broker.as_deref()
    }

    /// Gives a store its id. The id is part of the first batch, so nothing that a client stores can
    /// be committed without it.
    pub(super) fn assign_id(&mut self) {
        if let (None, Some(identity)) = (&self.ids.broker, &self.limits.identity) {
            let id = identity.new_id();
            self.outbox.encoder.put(&[identity::KIND], id.as_bytes());
            self.outbox.urge();
            self.outbox.id_batch = self.outbox.number();
            self.ids.broker = Some(id);
        }
    }

    /// An id for a message or a connection of this mastership. It has a part of the broker id, so that
    /// it differs from those of the other brokers in a network.
    pub(super) fn unique_id(&self, number: u64) -> String {
        self.prefixed_id(ID_PREFIX, number)
    }

    pub(super) fn next_send_id(&mut self, prefix: &str) -> String {
        self.ids.sends += 1;
        self.prefixed_id(prefix, self.ids.sends)
    }

    fn prefixed_id(&self, prefix: &str, number: u64) -> String {
        let (mut epoch, mut digits) = (itoa::Buffer::new(), itoa::Buffer::new());
        let (epoch, number) = (epoch.format(self.epoch), digits.format(number));
        match self.broker_id().and_then(|id| id.split('-').nth(1)) {
            Some(broker) => [prefix, broker, "-", epoch, "-", number].concat(),
            None => [prefix, epoch, "-", number].concat(),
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
