//! Translates `<compositeQueue>` and `<compositeTopic>` to `forward_to`.

use std::rc::Rc;

use replicamq_core::{Compatibility, DestinationKind, Selector, StringNumbers};
use toml::Value;

use super::patterns::{self, Entry};
use super::{ALWAYS_COPIED, Destination, destinations_of};
use crate::activemq::document::Document;
use crate::activemq::output::Output;
use crate::activemq::tree::Element;

/// Targets in all tables together. A wildcard's targets are repeated for each pattern that it includes.
const TARGETS_MAX: usize = 100_000;

struct Composite {
    targets: Vec<Value>,
    forward_only: bool,
    keep_unmatched: bool,
}

pub(super) fn translate(document: &Document, virtuals: &[&Element], out: &mut Output) {
    let mut entries = Vec::new();
    for &element in virtuals {
        let kind = match element.name.as_str() {
            "compositeQueue" => DestinationKind::Queue,
            "compositeTopic" => DestinationKind::Topic,
            _ => continue,
        };
        let Some(name) = element.attribute("name") else {
            out.invalid(element, "the name is missing");
            continue;
        };
        let value = Rc::new(read(document, element, out));
        let destinations = Destination::parse(kind, name, out).into_iter();
        entries.extend(destinations.map(|destination| Entry {
            destination,
            element,
            value: Rc::clone(&value),
        }));
    }
    let groups = patterns::group(&entries, out);
    patterns::report_partial_overlaps(&groups, out);
    let mut total = 0;
    for group in groups {
        let (element, all) = (group.own.element, group.matching.iter().map(|it| &it.value));
        total += all.clone().map(|it| it.targets.len()).sum::<usize>();
        if total > TARGETS_MAX {
            let problem = format!("there are more than {TARGETS_MAX} forwarding targets");
            return out.invalid(element, &problem);
        }
        let targets: Vec<Value> = all.clone().flat_map(|it| it.targets.clone()).collect();
        let mut table = group.own.destination.policy(element);
        table.set("forward_to", targets, element);
        // A more general table can only have set what this one inherits anyway.
        if all.clone().any(|it| !it.forward_only) {
            table.set("forward_only", false, element);
        }
        if all.clone().any(|it| it.keep_unmatched) {
            table.set("keep_unmatched", true, element);
        }
        out.push(table);
    }
}

fn read(document: &Document, element: &Element, out: &mut Output) -> Composite {
    out.skip(element, "copyMessage", ALWAYS_COPIED);
    out.skip(
        element,
        "concurrentSend",
        "all copies are stored in one write",
    );
    let mut flag = |name| out.flag(element, name).map(|(value, _)| value);
    let keep_unmatched = flag("sendWhenNotMatched").unwrap_or(false);
    // In ActiveMQ, sendWhenNotMatched overrides forwardOnly.
    let forward_only = flag("forwardOnly").unwrap_or(true) || keep_unmatched;
    let mut targets = Vec::new();
    for target in document.objects(element, "forwardTo") {
        if target.name == "filteredDestination" {
            targets.extend(filtered(document, target, out));
        } else {
            let destinations = destinations_of(target, out);
            targets.extend(
                addresses(&destinations, target, out)
                    .into_iter()
                    .map(Value::from),
            );
        }
    }
    if targets.is_empty() && forward_only {
        out.warning(element, "it has no target, so it keeps its messages");
    }
    Composite {
        targets,
        forward_only,
        keep_unmatched,
    }
}

fn filtered(document: &Document, element: &Element, out: &mut Output) -> Vec<Value> {
    let mut destinations = Destination::in_attributes(element, out);
    for nested in document.objects(element, "destination") {
        destinations.extend(destinations_of(nested, out));
    }
    let Some(selector) = element.non_empty("selector") else {
        out.no_effect(element, "without a selector it matches no message");
        return Vec::new();
    };
    if !selector.is_resolved() {
        return Vec::new();
    }
    let dialect = Compatibility::ActiveMq;
    if let Err(error) = Selector::parse_in(selector.text(), StringNumbers::Keep, dialect) {
        out.blocking(selector, &error.to_string());
        return Vec::new();
    }
    if element.peek("queue").or(element.peek("topic")).is_none() && destinations.is_empty() {
        out.invalid(element, "it names no queue or topic");
    }
    let entry = |to: String| {
        let fields = [("to", to), ("selector", selector.text().to_owned())];
        let fields = fields.map(|(key, text)| (key.to_owned(), Value::from(text)));
        Value::Table(fields.into_iter().collect())
    };
    addresses(&destinations, element, out)
        .into_iter()
        .map(entry)
        .collect()
}

fn addresses(destinations: &[Destination], element: &Element, out: &mut Output) -> Vec<String> {
    if destinations.iter().any(Destination::is_wild) {
        out.blocking(element, "a message cannot be forwarded to a wildcard");
    }
    let single = destinations.iter().filter(|it| !it.is_wild());
    single
        .map(|it| format!("{}://{}", it.kind.as_str(), it.name))
        .collect()
}
