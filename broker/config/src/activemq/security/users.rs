//! Translates the authentication plugins.

use std::collections::BTreeMap;

use super::jaas::{self, Purpose};
use super::{group_names, tls};
use crate::activemq::document::Document;
use crate::activemq::output::{Output, Table};
use crate::activemq::tree::{Attribute, Element};

const SIMPLE: &str = "simpleAuthenticationPlugin";
const JAAS: &str = "jaasAuthenticationPlugin";
const CERTIFICATE: &str = "jaasCertificateAuthenticationPlugin";
const DUAL: &str = "jaasDualAuthenticationPlugin";

/// Returns the JAAS realm that checks the passwords of clients, if there is one.
pub(super) fn translate(document: &Document, broker: &Element, out: &mut Output) -> Option<String> {
    let mut plugins = document.objects(broker, "plugins");
    plugins.retain(|it| [SIMPLE, JAAS, CERTIFICATE, DUAL].contains(&it.name.as_str()));
    let plugin = plugins.pop()?.accept();
    for earlier in plugins {
        out.no_effect(
            earlier,
            "as in ActiveMQ, only the last authentication plugin is consulted",
        );
    }
    let (is_translated, realm) = match plugin.name.as_str() {
        SIMPLE => {
            simple(document, plugin, out);
            (true, None)
        }
        _ => from_login_config(document, plugin, out),
    };
    if is_translated
        || !document
            .context
            .options
            .waive
            .iter()
            .any(|it| it.trim() == plugin.name)
    {
        out.set("client_login", true, plugin);
        out.set("admin_login", true, plugin);
    }
    realm
}

/// Returns whether a realm was found, and the name of the one for passwords.
fn from_login_config(
    document: &Document,
    plugin: &Element,
    out: &mut Output,
) -> (bool, Option<String>) {
    out.skip(
        plugin,
        "discoverLoginConfig",
        "login.config is always looked up",
    );
    let name = |attribute, default| plugin.non_empty(attribute).map_or(default, Attribute::text);
    let main = name("configuration", "activemq-domain");
    if plugin.name == CERTIFICATE {
        return (
            jaas::translate(document, main, Purpose::Certificates, plugin, out),
            None,
        );
    }
    let has_passwords = jaas::translate(document, main, Purpose::Passwords, plugin, out);
    let realm = has_passwords.then(|| main.to_owned());
    if plugin.name != DUAL {
        return (has_passwords, realm);
    }
    let secure = name("sslConfiguration", "activemq-ssl-domain");
    if !tls::has_connector(out) {
        return (has_passwords, realm);
    }
    let has_certificates = jaas::translate(document, secure, Purpose::Certificates, plugin, out);
    if out.get("certificate_users").is_some() {
        // This plugin accepts no passwords on a TLS connector.
        out.set("tls_client_auth", "need", plugin);
        out.set("certificate_fallback", false, plugin);
    }
    (has_passwords || has_certificates, realm)
}

fn simple(document: &Document, plugin: &Element, out: &mut Output) {
    if let Some((is_allowed, attribute)) = out.flag(plugin, "anonymousAccessAllowed") {
        out.set("anonymous_access", is_allowed, attribute);
    }
    for (name, key) in [
        ("anonymousUser", "anonymous_user"),
        ("anonymousGroup", "anonymous_group"),
    ] {
        if let Some(attribute) = plugin.attribute(name) {
            out.set(key, attribute.value.as_str(), attribute);
        }
    }
    let users = document.named(plugin, "users", "authenticationUser");
    let named = users.iter().copied().map(|user| (name_of(user), user));
    let last: BTreeMap<&str, &Element> = named.collect();
    for user in users {
        if std::ptr::eq(last[name_of(user)], user) {
            add_user(user, out);
        } else {
            out.no_effect(user, "a later user has the same name");
        }
    }
}

fn name_of(user: &Element) -> &str {
    user.attribute("username").map_or("", |name| &name.value)
}

fn add_user(user: &Element, out: &mut Output) {
    let given = |name| user.attribute(name).filter(|it| !it.value.is_empty());
    let (Some(name), Some(password)) = (given("username"), given("password")) else {
        return out.unsupported(user, "a user without a name or a password cannot log in");
    };
    let mut table = Table::new("user", user);
    table.set("name", name.value.as_str(), user);
    table.set("password", password.value.as_str(), user);
    if let Some(groups) = user.attribute("groups") {
        table.set("groups", group_names(groups, out), user);
    }
    out.push(table);
}
