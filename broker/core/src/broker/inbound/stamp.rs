//! Sets the timestamp and expiration of an arriving message from its destination's policy.

use replicamq_proto::store::v1::Message;

use crate::broker::Broker;
use crate::state::transaction::Target;

impl Broker {
    /// With `broker_timestamp`, the rules are those of ActiveMQ's timestamp plugin: a message that is not
    /// stamped keeps its expiration too, whatever the policy's time to live.
    pub(in crate::broker) fn set_times(&self, target: Target, message: &mut Message) {
        // The broker that made a dead letter has set its lifetime.
        if self.is_bridged_letter(target, message) {
            return;
        }
        let policy = self.policy_of(target);
        if !policy.broker_timestamp {
            message.expires_ms = self.expiry(target, message.expires_ms);
            return;
        }
        let is_forwarded = !message.broker_path.is_empty();
        if message.timestamp_ms == 0 || is_forwarded && !policy.broker_timestamp_bridged {
            return;
        }
        let shifted_ms = match message.expires_ms.saturating_sub(message.timestamp_ms) {
            0 => message.expires_ms,
            time_to_live_ms => self.now_ms.saturating_add(time_to_live_ms),
        };
        let expires_ms = self.expiry(target, shifted_ms);
        let is_later = message.expires_ms == 0 || expires_ms > message.expires_ms;
        if is_later || !policy.broker_timestamp_future_only {
            (message.timestamp_ms, message.expires_ms) = (self.now_ms, expires_ms);
        }
    }
}
