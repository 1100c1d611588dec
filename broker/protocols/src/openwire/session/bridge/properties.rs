//! `BrokerInfo.networkProperties`: a connector's settings as a Java properties text, under the names
//! of ActiveMQ's `NetworkBridgeConfiguration`.

use java_properties::{PropertiesIter, PropertiesWriter};
use replicamq_core::join_surrogates;
use replicamq_core::network::BridgeOptions;

use crate::session::Login;

/// Present if the sender numbers its transfers. ActiveMQ ignores a property that it does not know.
const MARKER: (&str, &str) = ("replicamqTransfers", "1");

/// A larger prefetch of a remote connector is reduced to this, which is also the most for a JMS client.
const PREFETCH_MAX: u32 = 32_767;

pub(super) fn marker() -> String {
    write([(MARKER.0, MARKER.1.to_owned())])
}

pub(super) fn has_marker(text: &str) -> bool {
    read(text)
        .iter()
        .any(|(name, value)| (&**name, &**value) == MARKER)
}

/// The settings for the remote broker. ActiveMQ takes the login for its half of a duplex bridge from here.
pub(crate) fn text(options: &BridgeOptions, broker_name: &str, login: &Login) -> String {
    let ttl = |ttl: Option<u32>| ttl.map_or(-1, i64::from).to_string();
    let mut all = vec![
        (MARKER.0, MARKER.1.to_owned()),
        ("name", options.name.clone()),
        ("brokerName", broker_name.to_owned()),
        ("messageTTL", ttl(options.message_ttl)),
        ("consumerTTL", ttl(options.consumer_ttl)),
        ("prefetchSize", options.prefetch.to_string()),
        (
            "consumerPriorityBase",
            options.consumer_priority_base.to_string(),
        ),
    ];
    let mut options = options.clone();
    all.extend(flags(&mut options).map(|(name, value)| (name, value.to_string())));
    let lists = lists(&mut options)
        .into_iter()
        .filter(|(_, list)| !list.is_empty());
    all.extend(lists.map(|(name, list)| (name, format!("[{}]", list.join(",")))));
    if options.duplex && !login.user.is_empty() {
        all.extend([
            ("userName", login.user.clone()),
            ("password", login.password.clone()),
        ]);
    }
    write(all)
}

/// The settings of a remote connector. What is absent or unreadable keeps its default.
pub(crate) fn options(text: &str, is_duplex: bool) -> BridgeOptions {
    let mut options = BridgeOptions::default();
    for (name, value) in read(text) {
        let number = value.trim().parse::<i64>().ok();
        let ttl = number.map(|number| u32::try_from(number).ok());
        match (&*name, ttl) {
            ("name", _) => options.name.clone_from(&value),
            ("messageTTL", Some(ttl)) => options.message_ttl = ttl,
            ("consumerTTL", Some(ttl)) => options.consumer_ttl = ttl,
            ("networkTTL", Some(ttl)) => (options.message_ttl, options.consumer_ttl) = (ttl, ttl),
            ("prefetchSize", Some(Some(size))) => options.prefetch = size.clamp(1, PREFETCH_MAX),
            ("consumerPriorityBase", _) => {
                let base = &mut options.consumer_priority_base;
                *base = value.trim().parse().unwrap_or(*base);
            }
            _ => {}
        }
        if let Some((_, flag)) = flags(&mut options).into_iter().find(|(it, _)| *it == name) {
            *flag = value.trim().parse().unwrap_or(*flag);
        }
        if let Some((_, list)) = lists(&mut options).into_iter().find(|(it, _)| *it == name) {
            let entries = value.trim();
            let bare = entries
                .strip_prefix('[')
                .and_then(|it| it.strip_suffix(']'));
            let entries = bare.unwrap_or(entries);
            let entries = entries
                .split(',')
                .map(str::trim)
                .filter(|it| !it.is_empty());
            *list = entries.map(str::to_owned).collect();
        }
    }
    options.duplex = is_duplex;
    options
}

fn flags(options: &mut BridgeOptions) -> [(&'static str, &mut bool); 9] {
    [
        ("duplex", &mut options.duplex),
        ("dynamicOnly", &mut options.dynamic_only),
        (
            "decreaseNetworkConsumerPriority",
            &mut options.decrease_consumer_priority,
        ),
        ("conduitSubscriptions", &mut options.conduit_subscriptions),
        (
            "conduitNetworkQueueSubscriptions",
            &mut options.conduit_network_queue_subscriptions,
        ),
        (
            "suppressDuplicateQueueSubscriptions",
            &mut options.suppress_duplicate_queue_subscriptions,
        ),
        ("syncDurableSubs", &mut options.sync_durable_subscriptions),
        ("staticBridge", &mut options.static_bridge),
        (
            "bridgeTempDestinations",
            &mut options.temporary_destinations,
        ),
    ]
}

fn lists(options: &mut BridgeOptions) -> [(&'static str, &mut Vec<String>); 3] {
    [
        (
            "dynamicallyIncludedDestinations",
            &mut options.included_destinations,
        ),
        (
            "staticallyIncludedDestinations",
            &mut options.static_destinations,
        ),
        ("excludedDestinations", &mut options.excluded_destinations),
    ]
}

/// The entries before the first malformed line.
fn read(text: &str) -> Vec<(String, String)> {
    let text = join_surrogates(text);
    let mut entries = Vec::new();
    let mut lines = PropertiesIter::new_with_encoding(text.as_bytes(), encoding_rs::UTF_8);
    drop(lines.read_into(|name, value| entries.push((name, value))));
    entries
}

fn write(entries: impl IntoIterator<Item = (&'static str, String)>) -> String {
    let mut bytes = Vec::new();
    let mut writer = PropertiesWriter::new_with_encoding(&mut bytes, encoding_rs::UTF_8);
    let written = (entries.into_iter()).try_for_each(|(name, value)| writer.write(name, &value));
    written
        .and_then(|()| writer.finish())
        .expect("a vector takes everything");
    drop(writer);
    String::from_utf8_lossy(&bytes).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_escaped_surrogate_pair_does_not_hide_later_settings() {
        let options = options("name=\\uD83D\\uDE00\nprefetchSize=7\n", true);
        assert_eq!((&*options.name, options.prefetch), ("😀", 7));
    }
}
