//! Translates `authorizationPlugin` to `[[permission]]` tables.

use super::{group_names, items};
use crate::activemq::document::Document;
use crate::activemq::output::{Output, Table};
use crate::activemq::tree::Element;

const GROUP_CLASS: &str = "org.apache.activemq.jaas.GroupPrincipal";
const MAPS: [&str; 3] = [
    "authorizationMap",
    "defaultAuthorizationMap",
    "xBeanAuthorizationMap",
];
const ENTRIES: [&str; 2] = ["authorizationEntry", "xBeanAuthorizationEntry"];
const TEMPORARY: &str = "tempDestinationAuthorizationEntry";

pub(super) fn translate(document: &Document, broker: &Element, out: &mut Output) {
    let plugins = document.named(broker, "plugins", "authorizationPlugin");
    let Some((plugin, others)) = plugins.split_first() else {
        return;
    };
    for other in others {
        out.blocking(
            *other,
            "the rules of two plugins cannot be combined; merge them into one",
        );
    }
    let before = out.tables.len();
    match document.objects(plugin, "map").first() {
        Some(map) if MAPS.contains(&map.name.as_str()) => rules(document, map.accept(), out),
        Some(map) => {
            let reason = "rules from LDAP or Java code are not supported; list them in an <authorizationMap>";
            return out.blocking(*map, reason);
        }
        None => {}
    }
    if out.tables.len() == before {
        // Without any table, everything would be allowed.
        let mut table = Table::new("permission", *plugin);
        table.set("queue", ">", *plugin);
        table.set("admin", items(""), *plugin);
        out.push(table);
        out.warning(
            *plugin,
            "there are no rules, so every queue and topic is denied",
        );
    }
    if out.get("client_login").is_none() {
        out.set("client_login", true, *plugin);
        out.warning(*plugin, "no authentication plugin applies, so, as in ActiveMQ, every client is refused; add one, or pass --users-file");
    }
}

fn rules(document: &Document, map: &Element, out: &mut Output) {
    let is_entry = |it: &&Element| ENTRIES.contains(&it.name.as_str());
    for entry in document
        .objects(map, "authorizationEntries")
        .into_iter()
        .filter(is_entry)
    {
        for (kind, name) in destinations(entry.accept(), out) {
            add(map, entry, &[(kind, name.into())], out);
        }
    }
    for entry in document
        .objects(map, "defaultEntry")
        .into_iter()
        .filter(is_entry)
    {
        out.skip(
            entry,
            "queue topic",
            "the default entry applies to all queues and topics",
        );
        add(
            map,
            entry,
            &[("queue", ">".into()), ("topic", ">".into())],
            out,
        );
    }
    for entry in document.named(map, TEMPORARY, TEMPORARY) {
        add(map, entry, &[("temporary", true.into())], out);
    }
    map.attribute("groupClass");
}

/// The kind and the name of each destination in an entry.
fn destinations<'e>(entry: &'e Element, out: &mut Output) -> Vec<(&'static str, &'e str)> {
    let (kind, names) = match (entry.non_empty("queue"), entry.non_empty("topic")) {
        (Some(names), None) => ("queue", names),
        (None, Some(names)) => ("topic", names),
        (Some(_), Some(_)) => {
            out.blocking(
                entry,
                "ActiveMQ applies only one of queue and topic; write an entry for each",
            );
            return Vec::new();
        }
        (None, None)
            if entry
                .peek("tempQueue")
                .or(entry.peek("tempTopic"))
                .is_some() =>
        {
            out.no_effect(entry, "as in ActiveMQ, only tempDestinationAuthorizationEntry applies to temporary destinations");
            return Vec::new();
        }
        (None, None) => {
            out.blocking(entry, "the entry has no queue or topic attribute");
            return Vec::new();
        }
    };
    let qualified = |name: &'e str| match name.split_once("://") {
        Some(("queue", name)) => ("queue", name),
        Some(("topic", name)) => ("topic", name),
        _ => (kind, name),
    };
    items(names.text()).into_iter().map(qualified).collect()
}

fn add(map: &Element, entry: &Element, scopes: &[(&'static str, toml::Value)], out: &mut Output) {
    let class = entry.non_empty("groupClass").or(map.peek("groupClass"));
    let names_groups = class.is_none_or(|class| class.text() == GROUP_CLASS);
    if !names_groups {
        out.blocking(
            entry,
            "its groupClass is not GroupPrincipal, and rules can name only groups",
        );
    }
    let mut table = Table::new("permission", entry);
    for (key, value) in scopes {
        table.set(key, value.clone(), entry);
    }
    // A waived entry still yields a table without rights, because that is what restricts temporary destinations.
    for right in ["read", "write", "admin"] {
        let groups = entry.attribute(right).filter(|_| names_groups);
        let groups = groups.map(|it| group_names(it, out));
        table.set(right, groups.unwrap_or_default(), entry);
    }
    out.push(table);
}
