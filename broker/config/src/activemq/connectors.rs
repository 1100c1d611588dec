//! Translates `<transportConnectors>`. The broker listens on these addresses only, or on loopback if there are none.

mod options;

use super::broker::JVM_TUNING;
use super::document::Document;
use super::output::Output;
use super::security::{asks_for_certificate, tls_options};
use super::tree::{Attribute, Element};
use crate::Language;
use crate::connector::{ClientConnector, can_be_dual_stack};
use crate::endpoint::{Endpoint, removed_transport};
use crate::network::DiscoveryUri;

const LANGUAGES: [Language; 5] = [
    Language::OpenWire,
    Language::Stomp,
    Language::Amqp,
    Language::Mqtt,
    Language::Xmpp,
];

/// The ports of ActiveMQ's stock configuration. They are on loopback because Amazon MQ's files have no users.
const USUAL_ADDRESSES: [(Language, &str); 4] = [
    (Language::OpenWire, "tcp://127.0.0.1:61616"),
    (
        Language::Stomp,
        "tcp://127.0.0.1:61613,ws://127.0.0.1:61614",
    ),
    (Language::Amqp, "tcp://127.0.0.1:5672"),
    (Language::Mqtt, "tcp://127.0.0.1:1883"),
];

const FOREIGN_ORIGINS: &str = "web pages from other hosts get HTTP status 403 on the WebSocket port unless web_origins (--web-origins) lists them";

const OWN_NODES_ONLY: &str = "clients learn only the nodes of this broker, not the other brokers of a network; list those in the failover: URL";

const CONNECTOR_TUNING: &str = "auditNetworkProducers disableAsyncDispatch displayStackTrace enableStatusMonitor \
    taskRunnerFactory warnOnRemoteClose";

struct Connector<'d> {
    language: Language,
    /// In the syntax of the connector keys.
    address: String,
    uri: &'d Attribute,
    updates_clients: bool,
}

pub(super) fn translate(document: &Document, broker: &Element, out: &mut Output) {
    // XMPP is off by default, and rare.
    for language in LANGUAGES.into_iter().filter(|it| *it != Language::Xmpp) {
        out.set(language.key(), "none", broker);
    }
    out.set("update_cluster_clients", false, broker);
    if omits_addresses(document, broker) {
        return usual_connectors(document, broker, out);
    }
    let mut connectors = Vec::new();
    for element in document.named(broker, "transportConnectors", "transportConnector") {
        if let Some((false, _)) = out.flag(element, "autoStart") {
            out.no_effect(element, "autoStart is off");
        } else if let Some(mut connector) = connector(element, out) {
            for option in attributes(element, out) {
                add_option(&mut connector.address, &option);
            }
            if is_dual_stack(document, &connector.address) {
                add_option(&mut connector.address, "dualStack=true");
            }
            discovery(element, &mut connector, out);
            connectors.push(connector);
        }
    }
    opt_out(&mut connectors);
    for language in LANGUAGES {
        let own: Vec<_> = connectors
            .iter()
            .filter(|it| it.language == language)
            .collect();
        let addresses: Vec<&str> = own.iter().map(|it| it.address.as_str()).collect();
        if let Some((first, others)) = own.split_first() {
            out.set(language.key(), addresses.join(","), first.uri);
            for other in others.iter().filter(|it| it.uri.is_resolved()) {
                out.applied(other.uri, language.key());
            }
        }
    }
}

/// Whether the file has Amazon MQ's form, in which the service chooses the addresses. An empty list means no ports.
pub(super) fn omits_addresses(document: &Document, broker: &Element) -> bool {
    let connectors = document.objects(broker, "transportConnectors");
    let has = |name: &str| {
        broker.peek(name).is_some() || broker.children.iter().any(|it| it.name == name)
    };
    let is_bare = |it: &&Element| {
        it.name == "transportConnector" && it.peek("uri").or(it.peek("autoStart")).is_none()
    };
    let has_empty_list = connectors.is_empty() && has("transportConnectors");
    !has_empty_list && !has("transportConnectorURIs") && connectors.iter().all(is_bare)
}

fn usual_connectors(document: &Document, broker: &Element, out: &mut Output) {
    let mut options = Vec::new();
    for element in document.named(broker, "transportConnectors", "transportConnector") {
        cluster_updates(element, out);
        options.extend(attributes(element, out));
    }
    for (language, addresses) in USUAL_ADDRESSES {
        let mut addresses = addresses.to_owned();
        // Amazon MQ lets a file configure only its OpenWire connector.
        if language == Language::OpenWire {
            for option in &options {
                add_option(&mut addresses, option);
            }
        }
        out.set(language.key(), addresses, broker);
    }
    out.warning(
        broker,
        "no <transportConnector> has a uri, so the usual ports open on 127.0.0.1 only, unless a flag or variable sets a TLS connector; to serve other hosts, add users with --users-file and pass --openwire tcp://0.0.0.0:61616, and likewise --stomp, --amqp and --mqtt",
    );
    out.warning(broker, FOREIGN_ORIGINS);
}

fn connector<'d>(element: &'d Element, out: &mut Output) -> Option<Connector<'d>> {
    let Some(uri) = element.non_empty("uri") else {
        out.invalid(element, "the uri attribute is missing");
        return None;
    };
    let (address, query) = uri.text().split_once('?').unwrap_or((uri.text(), ""));
    let (scheme, authority) = address.split_once("://").unwrap_or(("", address));
    let scheme = scheme.trim().to_ascii_lowercase();
    let language = match scheme.split('+').next() {
        // A WebSocket port serves STOMP, AMQP and MQTT alike.
        Some("stomp" | "ws" | "wss") => Language::Stomp,
        Some("amqp" | "amqps") => Language::Amqp,
        Some("mqtt" | "mqtts") => Language::Mqtt,
        Some("xmpp") => Language::Xmpp,
        _ => Language::OpenWire,
    };
    if !uri.is_resolved() {
        let address = uri.text().to_owned();
        return Some(Connector {
            language,
            address,
            uri,
            updates_clients: cluster_updates(element, out),
        });
    }
    if scheme == "vm" {
        out.no_effect(element, "vm:// serves only code inside the JVM");
        return None;
    }
    if !scheme.is_empty() && format!("{scheme}://host:1").parse::<Endpoint>().is_err() {
        let unknown = || format!("there is no {scheme}:// transport, so this port stays closed");
        out.unsupported(element, &removed_transport(&scheme).unwrap_or_else(unknown));
        return None;
    }
    if scheme.is_empty() || authority.contains('@') {
        out.invalid(element, "the uri must have the form tcp://0.0.0.0:61616");
        return None;
    }
    let endpoint = format!("{scheme}://{}", authority.trim().trim_end_matches('/'));
    let given = query.split('&').map(str::trim).filter(|it| !it.is_empty());
    let mut options: Vec<String> = given
        .filter_map(|it| options::translate(it, uri, out))
        .collect();
    options.extend(tls_options(uri, out));
    match format!("{endpoint}?{}", options.join("&")).parse::<ClientConnector>() {
        Ok(parsed) => {
            if parsed.endpoint.transport.is_web() {
                out.warning(uri, FOREIGN_ORIGINS);
            }
            Some(Connector {
                language,
                address: parsed.to_string(),
                updates_clients: cluster_updates(element, out),
                uri,
            })
        }
        Err(problem) => {
            out.invalid(element, &problem);
            None
        }
    }
}

/// Returns the options that stand for the attributes of a connector.
fn attributes(element: &Element, out: &mut Output) -> Vec<String> {
    out.skip(element, "name", "connectors are known by their addresses");
    out.skip(element, CONNECTOR_TUNING, JVM_TUNING);
    out.skip(
        element,
        "allowLinkStealing",
        "ActiveMQ reads it only as an option of the uri",
    );
    for name in ["rebalanceClusterClients", "updateClusterClientsOnRemove"] {
        out.only_default(element, name, false, OWN_NODES_ONLY);
    }
    out.skip(element, "updateClusterFilter", OWN_NODES_ONLY);
    for policy in element.all("publishedAddressPolicy") {
        out.unsupported(policy, "set hostname or advertise_openwire instead");
    }
    let mut options = Vec::new();
    for name in [
        "maximumConsumersAllowedPerConnection",
        "maximumProducersAllowedPerConnection",
    ] {
        if let Some((limit, attribute)) = out.number(element, name) {
            out.applied(attribute, "an option of this connector");
            options.push(format!("{name}={}", limit.max(0)));
        }
    }
    options
}

/// Returns whether the connector tells its clients the addresses of the cluster.
fn cluster_updates(element: &Element, out: &mut Output) -> bool {
    let Some((true, attribute)) = out.flag(element, "updateClusterClients") else {
        return false;
    };
    out.set("update_cluster_clients", true, attribute);
    out.warning(attribute, OWN_NODES_ONLY);
    true
}

/// A key turns these features on for all connectors, so those that did not ask for them opt out.
fn opt_out(connectors: &mut [Connector<'_>]) {
    let has_updates = connectors.iter().any(|it| it.updates_clients);
    let has_certificates = connectors
        .iter()
        .any(|it| asks_for_certificate(it.uri) == Some(true));
    for connector in connectors {
        if has_updates && !connector.updates_clients {
            add_option(&mut connector.address, "updateClusterClients=false");
        }
        if has_certificates && asks_for_certificate(connector.uri) == Some(false) {
            add_option(&mut connector.address, "wantClientAuth=false");
        }
    }
}

/// Java listens on IPv4 and IPv6 when it is given `0.0.0.0`.
fn is_dual_stack(document: &Document, address: &str) -> bool {
    let only_ipv4 = document.property("java.net.preferIPv4Stack");
    let parsed = address.parse::<ClientConnector>();
    !only_ipv4.is_some_and(|it| it.eq_ignore_ascii_case("true"))
        && parsed.is_ok_and(|it| {
            can_be_dual_stack(&it.endpoint) && it.options.protocols.overrides.dual_stack.is_none()
        })
}

fn add_option(address: &mut String, option: &str) {
    address.push(if address.contains('?') { '&' } else { '?' });
    address.push_str(option);
}

fn discovery(element: &Element, connector: &mut Connector<'_>, out: &mut Output) {
    let Some(attribute) = element
        .non_empty("discoveryUri")
        .filter(|it| it.is_resolved())
    else {
        return;
    };
    if connector.language != Language::OpenWire {
        return out.unsupported(attribute, "only OpenWire addresses are announced");
    }
    let parsed = connector.address.parse::<ClientConnector>();
    if parsed.is_ok_and(|it| it.endpoint.transport.is_tunnel()) {
        return out.unsupported(attribute, "only tcp:// and ssl:// addresses are announced");
    }
    match attribute
        .text()
        .parse::<DiscoveryUri>()
        .map(|it| it.to_string())
    {
        Ok(uri) if !uri.contains(['&', ',']) => {
            add_option(&mut connector.address, &format!("discoveryUri={uri}"));
            out.applied(attribute, "the discoveryUri option of openwire");
        }
        // These characters would end the option. The key announces the first OpenWire address.
        Ok(uri) => out.set("discovery_uri", uri, attribute),
        Err(problem) => out.blocking(attribute, &problem),
    }
}

/// The first fixed client port that the file names, which tells apart the brokers of one machine.
pub(super) fn first_port(out: &Output) -> Option<u16> {
    let lists = LANGUAGES
        .iter()
        .filter_map(|language| out.settings.iter().find(|it| it.key == language.key()))
        .filter(|setting| setting.source.attribute.is_some())
        .filter_map(|setting| setting.value.as_str());
    let connectors = lists.flat_map(|list| list.split(','));
    let connectors = connectors.filter_map(|it| it.parse::<ClientConnector>().ok());
    connectors
        .map(|it| it.endpoint.address.port)
        .find(|port| *port != 0)
}
