//! Translates authentication, authorization, TLS stores and the console's configuration.
//!
//! The result must never admit more than the XML does. Input that cannot be translated stops `serve`, or is replaced
//! by something stricter, with a warning.

mod console;
mod encryption;
#[cfg(any(test, fuzzing))]
pub(crate) mod fuzz;
mod jaas;
mod jetty;
mod jetty_modules;
mod jolokia;
mod ldap;
mod login_config;
mod permissions;
#[cfg(test)]
mod tests;
mod tls;
mod users;

use std::path::Path;

pub(super) use self::encryption::Decryptor;
pub(super) use self::tls::{asks_for_certificate, needs_certificate, tls_options};
use super::document::Document;
use super::output::{Output, boolean};
use super::tree::{Attribute, Element, Node};
use crate::text::trim_text;

/// Runs after the connectors and the `[[network]]` tables are in `out`.
pub(super) fn translate(document: &Document, broker: &Element, out: &mut Output) {
    tls::translate(document, broker, out);
    let client_realm = users::translate(document, broker, out);
    permissions::translate(document, broker, out);
    if out.get("client_login").is_none() {
        // Without an authentication plugin, the broker's clients have no passwords.
        out.set("client_login", false, broker);
    }
    console::translate(document, client_realm.as_deref(), out);
    let reason = "JMSXUserID is always the authenticated name";
    match broker.peek("useAuthenticatedPrincipalForJMSXUserID") {
        Some(attribute) if boolean(attribute.text()) == Some(false) => {
            out.unsupported(attribute, reason);
        }
        Some(attribute) => out.no_effect(attribute, reason),
        None => {}
    }
}

/// Sets a key to a path, and names the file in the report if it is missing. The broker fails later if it needs the file.
fn set_path(
    document: &Document,
    key: &'static str,
    path: &Path,
    node: &impl Node,
    out: &mut Output,
) {
    out.set(key, path.display().to_string(), node);
    if document.context.reads_files
        && let Err(error) = path.metadata()
    {
        out.missing_optional(node, path, &error.to_string());
    }
}

/// The items of a comma-separated list, without blanks around them.
fn items(text: &str) -> Vec<&str> {
    let items = text.split(',').map(str::trim);
    items.filter(|item| !item.is_empty()).collect()
}

/// The groups in an attribute. Java trims only ASCII blanks, so a name beside another blank is not the group that it resembles.
fn group_names<'a>(attribute: &'a Attribute, out: &mut Output) -> Vec<&'a str> {
    let names = attribute.value.split(',').map(str::trim_ascii);
    let names = names.filter(|name| !name.is_empty());
    let (plain, padded): (Vec<_>, Vec<_>) = names.partition(|name| trim_text(name) == *name);
    for name in padded {
        let text = format!(
            "the group {name:?} is left out, because it begins or ends with an invisible character"
        );
        out.warning(attribute, &text);
    }
    plain
}
