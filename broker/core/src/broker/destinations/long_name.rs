//! Topic names above `name_bytes_max`, which ActiveMQ compatibility allows because MQTT clients use them.

use crate::api::address::{Address, DestinationKind};
use crate::api::refusal::Refusal;
use crate::broker::Broker;
use crate::compatibility::Difference;
use crate::util::names::long_bytes;

/// In Java's modified UTF-8, a name of this length still fits an OpenWire string.
const LONG_NAME_BYTES_MAX: usize = 40 << 10;

/// The long names of all destinations and MQTT filters. Their number limits the others.
const LONG_NAMES_BYTES_MAX: usize = 64 << 20;

impl Broker {
    /// The longest name of one topic, and the longest MQTT filter.
    pub(in crate::broker) fn topic_name_limit(&self) -> usize {
        if self.limits.compatibility.selects(Difference::MqttLongTopic) {
            return LONG_NAME_BYTES_MAX.max(self.limits.name_bytes_max);
        }
        self.limits.name_bytes_max
    }

    /// The limit for the names in an address. Queues, lists and wildcards have no long names.
    pub(in crate::broker) fn name_limit(&self, text: &str) -> usize {
        let is_topic = |address: Address<'_>| address.kind == DestinationKind::Topic;
        if text.len() > self.limits.name_bytes_max
            && Address::parse(text, usize::MAX).is_ok_and(is_topic)
        {
            return self.topic_name_limit();
        }
        self.limits.name_bytes_max
    }

    /// Checks a new name against the limit on all long names.
    pub(in crate::broker) fn admit_name(&self, name: &str) -> Result<(), Refusal> {
        if long_bytes(name) == 0 || self.topic_name_limit() == self.limits.name_bytes_max {
            return Ok(());
        }
        let destinations = self.topics_by_name.long_bytes() + self.queues_by_name.long_bytes();
        if destinations + self.mqtt.long_filter_bytes + name.len() > LONG_NAMES_BYTES_MAX {
            return Err(Refusal::LimitReached {
                what: "the total length of long topic names and filters",
                limit: LONG_NAMES_BYTES_MAX as u64,
                cure: "use names of up to 1024 bytes, or remove unused subscriptions",
            });
        }
        Ok(())
    }
}
