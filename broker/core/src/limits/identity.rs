//! How the broker identifies itself to clients: its name, its id and its addresses.

/// The start of every broker id that ReplicaMQ generates.
pub(crate) const ID_PREFIX: &str = "ID:replicamq-";

/// The start of the name that the broker gives an AMQP connection and its temporary destinations.
pub const AMQP_CONNECTION_PREFIX: &str = "ID:amqp-";

/// The configured part of a broker's identity.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Identity {
    /// The same on every node of a cluster.
    pub name: String,
    /// Random bits for the broker id. They are used only if the store has no id yet.
    pub seed: u128,
    /// This node's advertised client URLs, by ActiveMQ's names for connectors. The first is the broker's URL.
    pub connectors: Vec<(&'static str, String)>,
}

impl Identity {
    /// An id that ends in `<int32>-<int64>-<int16>:<int16>`, all decimal and unsigned. The .NET client
    /// derives the GUID of its resource manager from those numbers.
    pub(crate) fn new_id(&self) -> String {
        let bits = |from: u32, count: u32| self.seed >> from & ((1 << count) - 1);
        let (int, long) = (bits(0, 31), bits(31, 63));
        format!("{ID_PREFIX}{int}-{long}-{}:{}", bits(94, 15), bits(109, 15))
    }

    /// Empty if the node has no client connector.
    pub(crate) fn url(&self) -> &str {
        self.connectors.first().map_or("", |(_, url)| url)
    }
}
