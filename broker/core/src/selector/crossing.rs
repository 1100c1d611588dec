//! The condition on a message's broker path for crossing a network bridge.

use replicamq_proto::store::v1::Message;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Crossing {
    /// The id of the broker at the other end.
    pub(crate) broker: String,
    /// How many bridges a message may cross.
    pub(crate) ttl: Option<u32>,
    /// Whether a message may go back to a broker that it came through, whatever the TTL.
    pub(crate) may_return: bool,
}

impl Crossing {
    pub(crate) fn permits(&self, message: &Message) -> bool {
        let path = &message.broker_path;
        if path.contains(&self.broker) {
            return self.may_return;
        }
        // A replayed message has been on some brokers twice, which does not count against its TTL.
        let distinct = (0..path.len()).filter(|at| !path[..*at].contains(&path[*at]));
        self.ttl.is_none_or(|ttl| distinct.count() < ttl as usize)
    }
}
