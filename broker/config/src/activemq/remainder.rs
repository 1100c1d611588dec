//! Reports the input that no translator read, so that nothing is dropped silently.

use super::document::Document;
use super::output::Output;
use super::tree::{Attribute, Element, State};

/// Unknown input below these elements affects neither security nor routing.
const HARMLESS: [&str; 3] = ["systemUsage", "managementContext", "ioExceptionHandler"];

/// Unknown attributes of these elements affect neither security nor routing.
const TUNABLE: [&str; 2] = ["broker", "policyEntry"];

pub(super) fn report(document: &Document, out: &mut Output) {
    for bean in &document.beans {
        visit(bean, false, out);
    }
}

fn visit(element: &Element, is_harmless: bool, out: &mut Output) {
    match element.state.get() {
        State::Dismissed => return,
        State::Unread => {
            let reason = reason(element);
            if is_harmless {
                return out.unsupported(element, &reason);
            }
            return out.blocking(element, &reason);
        }
        State::Read => {}
    }
    let is_harmless = is_harmless || HARMLESS.contains(&element.name.as_str());
    let is_tunable = is_harmless || TUNABLE.contains(&element.name.as_str());
    for attribute in &element.attributes {
        visit_attribute(attribute, is_tunable, out);
    }
    for child in &element.children {
        visit(child, is_harmless, out);
    }
}

fn visit_attribute(attribute: &Attribute, is_tunable: bool, out: &mut Output) {
    match attribute.state.get() {
        State::Dismissed => {}
        State::Read => out.placeholders(attribute),
        // Its value could name a bean, such as a security plugin.
        State::Unread if is_tunable && !attribute.is_resolved() => out.placeholders(attribute),
        State::Unread if attribute.text().starts_with('#') && attribute.is_resolved() => {
            out.blocking(
                attribute,
                "it refers to a bean that is not defined or not supported",
            );
        }
        State::Unread if is_tunable => out.unsupported(attribute, "there is no equivalent"),
        State::Unread => out.blocking(attribute, "there is no equivalent"),
    }
}

fn reason(element: &Element) -> String {
    match (&element.class, element.name.as_str()) {
        (Some(class), _) => format!("the Java class {class} cannot run here"),
        (None, "camelContext" | "routeContext") => {
            "Camel routes are Java code; run them in an application that connects to the broker"
                .to_owned()
        }
        (None, "ref") => "it refers to a bean that is not defined".to_owned(),
        (None, _) => "there is no equivalent".to_owned(),
    }
}
