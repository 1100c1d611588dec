//! Turns a description of ActiveMQ's web console into the `admin` keys. `jetty` and `jetty_modules` read the two layouts.

use std::collections::BTreeSet;
use std::path::PathBuf;

use super::jaas::{self, Purpose};
use super::{items, jetty, jetty_modules, set_path, tls};
use crate::JettyPassword;
use crate::activemq::document::Document;
use crate::activemq::output::Output;
use crate::activemq::tree::Source;

const LOOPBACK: [&str; 3] = ["127.0.0.1", "localhost", "::1"];

pub(super) struct Console {
    /// At least one.
    pub(super) listeners: Vec<Listener>,
    /// A handler that admits only some client addresses.
    pub(super) address_filter: Option<Source>,
    pub(super) login: Option<(Login, Source)>,
    pub(super) constraints: Vec<Constraint>,
}

pub(super) struct Listener {
    pub(super) source: Source,
    /// `None`: all interfaces.
    pub(super) host: Option<String>,
    pub(super) port: String,
    pub(super) tls: Option<KeyStore>,
}

#[derive(Default)]
pub(super) struct KeyStore {
    pub(super) path: Option<PathBuf>,
    pub(super) password: Option<String>,
    pub(super) key_password: Option<String>,
    pub(super) alias: Option<String>,
    pub(super) needs_client_certificate: bool,
}

pub(super) enum Login {
    RealmFile(PathBuf),
    Jaas(String),
    Unsupported,
}

/// The roles that may use some paths.
pub(super) struct Constraint {
    /// Comma-separated, as in `/admin/*,*.jsp`.
    pub(super) paths: String,
    pub(super) roles: BTreeSet<String>,
}

/// `client_realm` is the JAAS realm that checks the passwords of messaging clients.
pub(super) fn translate(document: &Document, client_realm: Option<&str>, out: &mut Output) {
    let modular = jetty_modules::read(document, out);
    let Some(console) = jetty::read(document, out).or(modular) else {
        return;
    };
    let secure = console.listeners.iter().position(|it| it.tls.is_some());
    for (index, listener) in console.listeners.iter().enumerate() {
        if index == secure.unwrap_or(0) {
            listen(document, listener, console.address_filter.as_ref(), out);
        } else {
            out.unsupported(&listener.source, "the console has one port, and uses the first HTTPS connector or else the first connector");
        }
    }
    super::jolokia::translate(document, &console.listeners[0].source, out);
    let Some((login, source)) = &console.login else {
        let text = "the console always needs a login; pass --security-token-file or --admin-realm";
        return out.warning(&console.listeners[0].source, text);
    };
    let has_users = match login {
        Login::RealmFile(path) => {
            set_path(document, "admin_realm", path, source, out);
            out.set("strict_properties", true, source);
            true
        }
        Login::Jaas(realm) if Some(realm.as_str()) == client_realm => true,
        Login::Jaas(realm) => {
            jaas::translate(document, realm, Purpose::Console, source, out);
            out.get("admin_users_properties").is_some()
        }
        Login::Unsupported => {
            out.blocking(
                source,
                "the console's users can come only from a realm file or from JAAS",
            );
            false
        }
    };
    // Without the console's users, roles would go to messaging users whose groups have the same names.
    if has_users {
        roles(&console.constraints, source, out);
    }
}

fn listen(document: &Document, listener: &Listener, filter: Option<&Source>, out: &mut Output) {
    let Listener { source, port, .. } = listener;
    let mut host = listener
        .host
        .as_deref()
        .unwrap_or("0.0.0.0")
        .trim_matches(['[', ']']);
    if let Some(filter) = filter.filter(|_| !LOOPBACK.contains(&host)) {
        host = "127.0.0.1";
        out.warning(filter, "client addresses cannot be filtered, so the console listens on 127.0.0.1 only; pass --admin to open it");
    }
    if !LOOPBACK.contains(&host) && tls::guards_passwords(out) {
        host = "127.0.0.1";
        out.warning(source, "messaging users could use REST there without a client certificate, so the console listens on 127.0.0.1 only; pass --admin to open it");
    }
    let scheme = if listener.tls.is_some() {
        "https"
    } else {
        "tcp"
    };
    let host = if host.contains(':') {
        format!("[{host}]")
    } else {
        host.to_owned()
    };
    out.set("admin", format!("{scheme}://{host}:{port}"), source);
    out.set("admin_login", true, source);
    if let Some(store) = &listener.tls {
        key_store(document, store, source, out);
    }
}

fn key_store(document: &Document, store: &KeyStore, source: &Source, out: &mut Output) {
    if store.needs_client_certificate {
        out.blocking(source, "the console cannot require client certificates");
    }
    let Some(path) = &store.path else { return };
    if let Some(shared) = out.get("tls_keystore") {
        if shared.as_str() != path.to_str() {
            out.warning(
                source,
                "the console presents the certificate of <sslContext>, not its own",
            );
        }
        return;
    }
    set_path(document, "tls_keystore", path, source, out);
    if let Some(alias) = &store.alias {
        out.set("tls_key_alias", alias.as_str(), source);
    }
    for (key, password) in [
        ("tls_keystore_password", &store.password),
        ("tls_key_password", &store.key_password),
    ] {
        match password.as_deref().map(JettyPassword::parse) {
            Some(Ok(JettyPassword::Plain(text))) => out.set(key, text, source),
            Some(_) => out.invalid(
                source,
                "a key store's password must be plain text or valid OBF:",
            ),
            None => {}
        }
    }
}

/// A role that passes every constraint becomes `admin`, and one that fails only those for `*.action` becomes `monitor`.
fn roles(constraints: &[Constraint], source: &Source, out: &mut Output) {
    let covers_console = |path: &&str| {
        ["/", "/*"].contains(path)
            || ["/admin", "/api", "*."]
                .iter()
                .any(|it| path.starts_with(it))
    };
    let common = |counts: &dyn Fn(&&str) -> bool| {
        let relevant = constraints
            .iter()
            .filter(|it| items(&it.paths).iter().any(counts));
        let named = relevant.filter(|it| !it.roles.contains("*") && !it.roles.contains("**"));
        let sets = named.map(|it| it.roles.iter().map(String::as_str).collect::<BTreeSet<_>>());
        sets.reduce(|all, one| &all & &one).unwrap_or_default()
    };
    let admins = common(&covers_console);
    let monitors = &common(&|path| covers_console(path) && *path != "*.action") - &admins;
    if admins.is_empty() {
        out.warning(
            source,
            "no named role may use the whole console; pass --admin-groups",
        );
    }
    if !monitors.is_empty() {
        out.warning(source, "roles that may not use *.action become monitors, who cannot read message bodies, use REST or run Jolokia operations");
    }
    for (key, groups) in [("admin_groups", admins), ("monitor_groups", monitors)] {
        if !groups.is_empty() {
            out.set(key, Vec::from_iter(groups).join(","), source);
        }
    }
}
