//! Translates `sslContext`, Java's `javax.net.ssl` properties and the TLS options of connectors.

use percent_encoding::percent_decode_str;

use super::{items, set_path};
use crate::activemq::document::Document;
use crate::activemq::output::Output;
use crate::activemq::tree::{Attribute, Element};
use crate::connector::names::{CIPHER_SUITES, suits_version};
use crate::network::table::NETWORK;
use crate::text::split_option;
use crate::tls_version::TlsVersion;

/// A store, by its attribute and its key, with the same for each of its passwords.
type Store = (
    (&'static str, &'static str),
    &'static [(&'static str, &'static str)],
);

const STORES: [Store; 2] = [
    (
        ("keyStore", "tls_keystore"),
        &[
            ("keyStorePassword", "tls_keystore_password"),
            ("keyStoreKeyPassword", "tls_key_password"),
        ],
    ),
    (
        ("trustStore", "tls_truststore"),
        &[("trustStorePassword", "tls_truststore_password")],
    ),
];

pub(super) fn translate(document: &Document, broker: &Element, out: &mut Output) {
    let context = document.first(broker, "sslContext", "sslContext");
    match context {
        Some(context) => from_context(document, context, out),
        None => from_system_properties(document, broker, out),
    }
    let connectors = document.objects(broker, "transportConnectors").into_iter();
    let uris = connectors.filter_map(|connector| connector.peek("uri"));
    let uris: Vec<&Attribute> = uris.filter(|uri| is_tls(uri.text())).collect();
    if let Some(first) = uris.first().filter(|_| has_connector(out)) {
        if out.get("tls_keystore").is_none() {
            out.warning(
                *first,
                "there is no key store: add an <sslContext>, or pass --tls-keystore",
            );
        }
        for uri in &uris {
            check_protocols(uri, out);
        }
        client_auth(&uris, out);
    }
    if let Some(list) = context.and_then(|it| it.non_empty("crlPath")) {
        revocations(document, list, out);
    }
}

fn revocations(document: &Document, list: &Attribute, out: &mut Output) {
    let checks_clients = out.get("tls_client_auth").is_some();
    if checks_clients && list.is_resolved() {
        set_path(
            document,
            "tls_client_crl",
            &document.resource(list.text()),
            list,
            out,
        );
    }
    if !checks_clients || out.tables.iter().any(|table| table.kind == NETWORK) {
        out.blocking(list, "revocation lists are checked only on connectors with needClientAuth or wantClientAuth, and not by network connectors");
    }
}

/// Whether one of the translated connectors uses TLS.
pub(super) fn has_connector(out: &Output) -> bool {
    connectors(out).any(is_tls)
}

/// Whether clients log in with a password or as guests, but reach no connector without a certificate.
pub(super) fn guards_passwords(out: &Output) -> bool {
    let is = |key, value: toml::Value| out.get(key) == Some(&value);
    let has_logins = out.tables.iter().any(|table| table.kind == "user")
        || out
            .get("users_properties")
            .or(out.get("ldap_url"))
            .is_some()
        || is("anonymous_access", true.into());
    has_logins && is("tls_client_auth", "need".into()) && connectors(out).all(is_tls)
}

fn connectors(out: &Output) -> impl Iterator<Item = &str> {
    let lists = ["openwire", "stomp", "amqp", "mqtt", "xmpp"].map(|key| out.get(key)?.as_str());
    let addresses = lists.into_iter().flatten().flat_map(items);
    addresses.filter(|address| *address != "none")
}

fn is_tls(uri: &str) -> bool {
    let scheme = uri
        .split_once("://")
        .unwrap_or_default()
        .0
        .to_ascii_lowercase();
    scheme
        .split('+')
        .any(|part| ["ssl", "wss", "amqps", "mqtts", "https"].contains(&part.trim()))
}

fn from_context(document: &Document, context: &Element, out: &mut Output) {
    for ((name, key), passwords) in STORES {
        let store = context.non_empty(name);
        match store {
            Some(store) if store.is_resolved() => {
                set_path(document, key, &document.resource(store.text()), store, out);
            }
            Some(store) => out.set(key, store.text(), store),
            None => {}
        }
        for (name, key) in passwords {
            match context.non_empty(name) {
                Some(password) if store.is_some() => {
                    out.set(key, password.value.as_str(), password);
                }
                Some(password) => out.no_effect(password, "there is no such store"),
                None => {}
            }
        }
    }
    for name in ["keyStoreType", "trustStoreType"] {
        match context.non_empty(name) {
            Some(kind) if ["jks", "pkcs12"].contains(&&*kind.text().to_ascii_lowercase()) => {
                out.no_effect(kind, "the format is detected from the file");
            }
            Some(kind) => out.blocking(
                kind,
                "only JKS and PKCS12 stores are read; convert it with `keytool -importkeystore`",
            ),
            None => {}
        }
    }
    let java = "keyStoreAlgorithm trustStoreAlgorithm secureRandomAlgorithm provider";
    out.skip(context, java, "it selects a part of Java's TLS library");
    out.skip(
        context,
        "protocol",
        "each connector's enabledProtocols decides the TLS versions",
    );
}

fn from_system_properties(document: &Document, broker: &Element, out: &mut Output) {
    let property = |name| {
        document
            .property(&format!("javax.net.ssl.{name}"))
            .filter(|it| !it.is_empty())
    };
    for ((name, key), passwords) in STORES {
        let Some(path) = property(name) else { continue };
        set_path(document, key, &document.directory(&path), broker, out);
        let (name, key) = passwords[0];
        if let Some(password) = property(name) {
            out.set(key, password, broker);
        }
    }
}

/// The value of a connector's option, which may have the prefix `transport.`.
fn option<'u>(uri: &'u Attribute, wanted: &str) -> Option<&'u str> {
    let options = uri.text().split_once('?')?.1.split('&');
    let options = options.filter_map(|option| split_option(option).ok());
    let mut found = options.filter(|(name, _)| name.trim_start_matches("transport.") == wanted);
    found.next_back().map(|(_, value)| value)
}

/// The supported versions among those that a TLS connector lists, or `None` if it has no list.
fn listed_versions(uri: &Attribute) -> Option<Vec<TlsVersion>> {
    let list = option(uri, "enabledProtocols").filter(|_| is_tls(uri.text()))?;
    let list = percent_decode_str(list).decode_utf8_lossy();
    let versions = items(&list).into_iter().filter_map(|it| it.parse().ok());
    let mut versions: Vec<TlsVersion> = versions.collect();
    versions.dedup();
    Some(versions)
}

/// The version to which a connector's URI limits TLS.
fn only_version(uri: &Attribute) -> Option<TlsVersion> {
    let [version] = listed_versions(uri)?[..] else {
        return None;
    };
    Some(version)
}

fn check_protocols(uri: &Attribute, out: &mut Output) {
    let source = uri.option("enabledProtocols");
    match listed_versions(uri).as_deref() {
        Some([]) => out.blocking(
            &source,
            "it lists neither TLSv1.2 nor TLSv1.3, and older versions are not supported",
        ),
        Some([version]) => out.applied(&source, &format!("only {version} is offered")),
        Some(_) => out.applied(&source, "TLSv1.2 and TLSv1.3 are offered"),
        None => {}
    }
}

/// The TLS options of a connector's URI, in the syntax of the connector keys.
pub(in crate::activemq) fn tls_options(uri: &Attribute, out: &mut Output) -> Vec<String> {
    let options = [
        needs_certificate(uri).then(|| "needClientAuth=true".to_owned()),
        only_version(uri).map(|it| format!("enabledProtocols={it}")),
        cipher_suites(uri, out).map(|it| format!("transport.enabledCipherSuites={it}")),
    ];
    options.into_iter().flatten().collect()
}

/// The supported suites among those that a TLS connector lists, if there are any.
fn cipher_suites(uri: &Attribute, out: &mut Output) -> Option<String> {
    let list = option(uri, "enabledCipherSuites").filter(|_| is_tls(uri.text()))?;
    let list = percent_decode_str(list).decode_utf8_lossy();
    let (source, version) = (uri.option("enabledCipherSuites"), only_version(uri));
    let is_usable = |suite: &&str| CIPHER_SUITES.contains(suite) && suits_version(suite, version);
    let (mut usable, others): (Vec<&str>, Vec<&str>) =
        items(&list).into_iter().partition(is_usable);
    if usable.is_empty() {
        out.warning(&source, "it is not applied, because it lists no supported suite: those are AES-GCM and ChaCha20-Poly1305, with ECDHE");
        return None;
    }
    if !others.is_empty() {
        out.warning(
            &source,
            &format!("these suites are not offered: {}", others.join(", ")),
        );
    }
    let is_for_1_2 = |suite: &&str| suits_version(suite, Some(TlsVersion::V1_2));
    if version.is_none() && others.iter().any(is_for_1_2) && !usable.iter().any(is_for_1_2) {
        out.warning(
            &source,
            "it is not applied to TLS 1.2, because it lists no supported suite for that version",
        );
        usable.extend(CIPHER_SUITES.into_iter().filter(is_for_1_2));
    }
    out.applied(&source, "only listed cipher suites are offered");
    Some(usable.join("+"))
}

/// Whether a connector's URI requests or requires client certificates. `None` without TLS.
pub(in crate::activemq) fn asks_for_certificate(uri: &Attribute) -> Option<bool> {
    is_tls(uri.text()).then(|| needs_certificate(uri) || is_true(uri, "wantClientAuth"))
}

/// Whether a connector's URI requires client certificates.
pub(in crate::activemq) fn needs_certificate(uri: &Attribute) -> bool {
    is_tls(uri.text()) && is_true(uri, "needClientAuth")
}

fn is_true(uri: &Attribute, name: &str) -> bool {
    option(uri, name).is_some_and(|it| it.eq_ignore_ascii_case("true"))
}

/// The key covers all connectors. Those that need a certificate also keep their option.
fn client_auth(uris: &[&Attribute], out: &mut Output) {
    let strict = uris.iter().find(|uri| needs_certificate(uri));
    let wanting = uris.iter().find(|uri| is_true(uri, "wantClientAuth"));
    match (strict, wanting) {
        (Some(uri), _) if uris.iter().all(|uri| needs_certificate(uri)) => {
            out.set("tls_client_auth", "need", *uri);
        }
        (None, Some(uri)) if out.get("tls_truststore").is_none() => {
            out.no_effect(&uri.option("wantClientAuth"), "there is no trust store");
        }
        (Some(uri), _) | (_, Some(uri)) => out.set("tls_client_auth", "want", *uri),
        (None, None) => {}
    }
}
