//! Translates the plugins that change the header fields of every sent message.

use super::{BOTH_KINDS, policy_for_all};
use crate::activemq::document::Document;
use crate::activemq::output::Output;
use crate::activemq::output::Table;
use crate::activemq::tree::Element;

pub(super) fn translate(document: &Document, broker: &Element, out: &mut Output) {
    if let Some(plugin) = document.first(broker, "plugins", "timeStampingBrokerPlugin") {
        timestamps(plugin, out);
    }
    if let Some(plugin) = document.first(broker, "plugins", "forcePersistencyModeBrokerPlugin") {
        let mode = match out.flag(plugin, "persistenceFlag") {
            Some((true, _)) => "persistent",
            Some((false, _)) | None => "non_persistent",
        };
        let mut table = policy_for_all(&BOTH_KINDS, plugin);
        table.set("delivery_mode", mode, plugin);
        out.push(table);
    }
    for plugin in document.named(broker, "plugins", "virtualSelectorCacheBrokerPlugin") {
        let reason = "selectors are not remembered: a selector-aware virtual topic skips the queues without a connected consumer";
        out.blocking(plugin, reason);
    }
}

fn timestamps(plugin: &Element, out: &mut Output) {
    let mut table = policy_for_all(&BOTH_KINDS, plugin);
    table.set("broker_timestamp", true, plugin);
    copy_timestamp_settings(plugin, "ttlCeiling", &mut table, out);
    out.push(table);
}

/// `ceiling` names the attribute with the longest time to live.
pub(in crate::activemq) fn copy_timestamp_settings(
    plugin: &Element,
    ceiling: &str,
    table: &mut Table,
    out: &mut Output,
) {
    for (name, key) in [
        ("futureOnly", "broker_timestamp_future_only"),
        ("processNetworkMessages", "broker_timestamp_bridged"),
    ] {
        if let Some((value, attribute)) = out.flag(plugin, name) {
            table.set(key, value, attribute);
        }
    }
    for (name, key) in [
        ("zeroExpirationOverride", "time_to_live"),
        (ceiling, "time_to_live_max"),
    ] {
        if let Some((value, attribute)) = out.duration(plugin, name) {
            table.set(key, value, attribute);
        }
    }
}
