//! Translates startup destinations, virtual destinations and the plugins that change how messages are routed.

mod composite;
mod patterns;
pub(super) mod plugins;
mod redelivery;
#[cfg(test)]
mod tests;
mod virtual_topic;

use replicamq_core::{Address, DestinationKind, Limits};

use super::document::Document;
use super::output::{Output, Table};
use super::tree::{Attribute, Element, Node};
use crate::policy::POLICY;
use crate::policy::routing::Affix;

const BOTH_KINDS: [DestinationKind; 2] = [DestinationKind::Queue, DestinationKind::Topic];

/// Runs after the `[[policy]]` tables of `destinationPolicy` are in `out`.
pub(super) fn translate(document: &Document, broker: &Element, out: &mut Output) {
    interceptors(document, broker, out);
    plugins::translate(document, broker, out);
    redelivery::translate(document, broker, out);
    for element in document.objects(broker, "destinations") {
        for destination in destinations_of(element, out) {
            if destination.is_wild() {
                out.blocking(element, "a startup destination cannot have wildcards");
                continue;
            }
            let mut table = destination.policy(element);
            table.set("create_at_startup", true, element);
            out.push(table);
        }
    }
}

/// A list of interceptors replaces ActiveMQ's default one, which the `use…` attributes of the broker control.
fn interceptors(document: &Document, broker: &Element, out: &mut Output) {
    let listed = document.objects(broker, "destinationInterceptors");
    if let Some((true, attribute)) = out.flag(broker, "useTempMirroredQueues") {
        out.blocking(attribute, "temporary queues cannot be mirrored");
    }
    let Some(first) = listed.first() else {
        if let Some((false, attribute)) = out.flag(broker, "useVirtualTopics") {
            virtual_topic::disable_default(attribute, out);
        }
        if let Some((true, attribute)) = out.flag(broker, "useMirroredQueues") {
            out.push(mirror_all(attribute));
        }
        return;
    };
    let reason = "<destinationInterceptors> replaces the default interceptors";
    out.skip(broker, "useVirtualTopics useMirroredQueues", reason);
    let named = |name| listed.iter().filter(move |it| it.name == name);
    let virtuals: Vec<&Element> = named("virtualDestinationInterceptor")
        .flat_map(|it| document.objects(it.accept(), "virtualDestinations"))
        .collect();
    virtual_topic::translate(&virtuals, first, out);
    composite::translate(document, &virtuals, out);
    if let Some(mirror) = named("mirroredQueue").next() {
        let mut table = mirror_all(mirror.accept());
        for (name, key) in [("prefix", "mirror_prefix"), ("postfix", "mirror_postfix")] {
            if let Some(affix) = affix::<Affix>(mirror, name, out) {
                table.set(key, affix.text(), affix);
            }
        }
        out.skip(mirror, "copyMessage", ALWAYS_COPIED);
        out.push(table);
    }
}

const ALWAYS_COPIED: &str = "each destination always gets its own copy";

fn mirror_all(node: &impl Node) -> Table {
    let mut table = policy_for_all(&[DestinationKind::Queue], node);
    table.set("mirrored", true, node);
    table
}

fn policy_for_all(kinds: &[DestinationKind], node: &impl Node) -> Table {
    let mut table = Table::new(POLICY, node);
    for kind in kinds {
        table.set(kind.as_str(), ">", node);
    }
    table
}

/// A prefix or postfix that is valid as a `T`. It may be empty.
fn affix<'e, T>(element: &'e Element, name: &str, out: &mut Output) -> Option<&'e Attribute>
where
    T: std::str::FromStr<Err = String>,
{
    let attribute = element.attribute(name).filter(|it| it.is_resolved())?;
    if let Err(problem) = attribute.text().parse::<T>() {
        out.invalid(attribute, &problem);
        return None;
    }
    Some(attribute)
}

/// A queue or topic, or a pattern of them.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Destination {
    kind: DestinationKind,
    name: String,
}

impl Destination {
    fn is_wild(&self) -> bool {
        let (kind, name) = (self.kind, &*self.name);
        Address { kind, name }.is_wild()
    }

    fn policy(&self, node: &impl Node) -> Table {
        let mut table = Table::new(POLICY, node);
        table.set(self.kind.as_str(), &*self.name, node);
        table
    }

    /// Reads an attribute as ActiveMQ reads a physical name: a comma-separated list, perhaps with client options.
    fn parse(kind: DestinationKind, attribute: &Attribute, out: &mut Output) -> Vec<Self> {
        if !attribute.is_resolved() {
            return Vec::new();
        }
        let names = attribute.text().split('?').next().unwrap_or_default();
        let mut destinations = Vec::new();
        for name in names.split(',').map(str::trim).filter(|it| !it.is_empty()) {
            let address = if name.contains("://") {
                name.to_owned()
            } else {
                format!("{}://{name}", kind.as_str())
            };
            match Address::parse_all(&address, Limits::default().name_bytes_max) {
                Ok(parsed) => destinations.extend(parsed.iter().map(|it| Self {
                    kind: it.kind,
                    name: it.name.to_owned(),
                })),
                Err(refusal) => out.invalid(attribute, &refusal.to_string()),
            }
        }
        if names.trim_matches([' ', ',']).is_empty() {
            out.invalid(attribute, "the name is empty");
        }
        destinations
    }

    /// The destinations in the `queue` and `topic` attributes of an element.
    fn in_attributes(element: &Element, out: &mut Output) -> Vec<Self> {
        let of_kind = |kind: DestinationKind| Some((kind, element.attribute(kind.as_str())?));
        let attributes = BOTH_KINDS.into_iter().filter_map(of_kind);
        let parsed = attributes.flat_map(|(kind, attribute)| Self::parse(kind, attribute, out));
        parsed.collect()
    }
}

/// The destinations that a `<queue>` or `<topic>` names. Any other element stays unread.
fn destinations_of(element: &Element, out: &mut Output) -> Vec<Destination> {
    let Some(kind) = BOTH_KINDS
        .into_iter()
        .find(|it| it.as_str() == element.name)
    else {
        return Vec::new();
    };
    // `name` is only the name of the Spring bean.
    element.attribute("name");
    let argument = || element.child("constructor-arg")?.attribute("value");
    let Some(name) = element.attribute("physicalName").or_else(argument) else {
        out.invalid(element, "physicalName is missing");
        return Vec::new();
    };
    Destination::parse(kind, name, out)
}
