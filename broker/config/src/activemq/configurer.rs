//! The options of Spring's placeholder configurers.

use std::collections::BTreeMap;

use super::output::{Output, boolean};
use super::properties::property_values;
use super::tree::{Attribute, Element, Node};

pub(super) fn is_configurer_name(name: &str) -> bool {
    name.ends_with("PlaceholderConfigurer") || name.ends_with("property-placeholder")
}

/// `context:property-placeholder` writes `localOverride` as `local-override`.
fn option_name(attribute: &Attribute) -> String {
    attribute.name.replace('-', "").to_ascii_lowercase()
}

fn option<'e>(bean: &'e Element, name: &str) -> Option<&'e str> {
    let found = bean.attributes.iter().find(|it| option_name(it) == name);
    found.map(Attribute::text)
}

fn is_on(bean: &Element, name: &str) -> bool {
    option(bean, name).and_then(boolean) == Some(true)
}

/// A configurer with a lower number is consulted earlier.
pub(super) fn order(bean: &Element) -> i32 {
    let order = option(bean, "order").and_then(|it| it.parse().ok());
    order.unwrap_or(i32::MAX)
}

/// Whether system properties and the environment override the configurer's own properties.
pub(super) fn prefers_system(bean: &Element) -> bool {
    match option(bean, "systempropertiesmodename").or(option(bean, "systempropertiesmode")) {
        None | Some("ENVIRONMENT") => {
            (bean.name.contains("PropertySources") || bean.name.ends_with("property-placeholder"))
                && !is_on(bean, "localoverride")
        }
        Some(mode) => mode == "2" || mode.ends_with("OVERRIDE"),
    }
}

/// Combines the properties from the configurer's files with those in the XML.
pub(super) fn properties(
    bean: &Element,
    from_files: BTreeMap<String, String>,
    out: &mut Output,
) -> BTreeMap<String, String> {
    let inline = inline_properties(bean, out);
    let (mut values, overrides) = if is_on(bean, "localoverride") {
        (from_files, inline)
    } else {
        (inline, from_files)
    };
    values.extend(overrides);
    if is_on(bean, "trimvalues") {
        for value in values.values_mut() {
            *value = value.trim_ascii().to_owned();
        }
    }
    values
}

const FROM_BEAN: &str = "properties from Java code are not available; set them with --property";

fn inline_properties(bean: &Element, out: &mut Output) -> BTreeMap<String, String> {
    let mut values = BTreeMap::new();
    if let Some(text) = bean.peek("properties") {
        match property_values(&text.value) {
            // A reference to a bean, `#id`, reads as a comment.
            Ok(parsed) if parsed.is_empty() && text.text().starts_with('#') => {
                out.unsupported(text, FROM_BEAN);
            }
            Ok(parsed) => values = parsed,
            Err(error) => out.invalid(text, &error.with_hint()),
        }
    }
    for inline in bean.all("properties").flat_map(|it| &it.children) {
        match (inline.peek("key"), inline.peek("value")) {
            (Some(key), Some(value)) => drop(values.insert(key.value.clone(), value.value.clone())),
            _ => out.unsupported(inline, FROM_BEAN),
        }
    }
    values
}

/// Dismisses a configurer, and reports whatever could make its values differ from ours.
pub(super) fn report(bean: &Element, out: &mut Output) {
    let is_known =
        |class: &str| class.starts_with("org.springframework.") || class.starts_with("org.jasypt.");
    if let Some(class) = bean.class.as_deref().filter(|class| !is_known(class)) {
        out.blocking(
            bean,
            &format!(
                "the Java class {class} cannot run here; its files are read as plain properties"
            ),
        );
    }
    for attribute in &bean.attributes {
        match (option_name(attribute).as_str(), attribute.text()) {
            (
                "systempropertiesmode" | "systempropertiesmodename",
                "0" | "NEVER" | "SYSTEM_PROPERTIES_MODE_NEVER",
            )
            | ("searchsystemenvironment", "false") => out.warning(
                attribute,
                "placeholders also take values from system properties and the environment",
            ),
            (
                "location"
                | "locations"
                | "properties"
                | "order"
                | "localoverride"
                | "trimvalues"
                | "encryptor"
                | "systempropertiesmode"
                | "systempropertiesmodename"
                | "searchsystemenvironment"
                | "placeholderprefix"
                | "placeholdersuffix"
                | "valueseparator",
                _,
            ) => {}
            ("fileencoding", "UTF-8" | "utf-8") => out.no_effect(attribute, "UTF-8 is detected"),
            (name, _) if name.starts_with("ignore") => out.no_effect(
                attribute,
                "a missing file or property stops the broker only if a setting needs it",
            ),
            _ => out.unsupported(attribute, "placeholders are replaced without this option"),
        }
    }
    bean.dismiss();
}
