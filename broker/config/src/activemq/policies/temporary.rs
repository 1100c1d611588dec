//! Turns the table of a `<policyEntry>` into a table for temporary destinations.

use crate::activemq::output::{Output, Setting, Table};
use crate::activemq::tree::Element;
use crate::policy::POLICY;
use crate::policy::temporary::supports;

/// Turns the optional advisories off, as in ActiveMQ. The table of an entry can turn them on again.
pub(super) fn push_defaults(broker: &Element, out: &mut Output) {
    let mut table = Table::new(POLICY, broker);
    table.set("queue", ">", broker);
    table.set("topic", ">", broker);
    table.set("temporary", true, broker);
    table.set("advisories", "", broker);
    out.push(table);
}

/// Adds the table of a `tempQueue` or `tempTopic` entry, and reports the settings that do not apply.
pub(super) fn push_entry(table: Table, out: &mut Output) {
    for setting in push_supported(table, out) {
        let text = format!(
            "{} does not apply to these temporary destinations",
            setting.key
        );
        out.warning(&setting.source, &text);
    }
}

/// Adds a table with the settings that apply to temporary destinations, and returns the others.
pub(super) fn push_supported(mut table: Table, out: &mut Output) -> Vec<Setting> {
    // ActiveMQ applies no policy to the subscriptions of a temporary queue.
    let is_queue = table.get("queue").is_some();
    let is_ignored =
        |it: &mut Setting| !supports(it.key) || (is_queue && it.key.starts_with("prefetch"));
    let ignored = table.settings.extract_if(1.., is_ignored).collect();
    if table.settings.len() > 1 {
        let source = table.source.clone();
        table.set("temporary", true, &source);
        out.push(table);
    }
    ignored
}
