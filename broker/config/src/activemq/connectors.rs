//! Translates `<transportConnectors>`. The broker listens on these addresses only, or on loopback if there are none.

use super::broker::JVM_TUNING;
use super::document::Document;
use super::output::{Output, duration};
use super::security::{needs_certificate, only_version};
use super::tree::{Attribute, Element};
use crate::Language;
use crate::connector::{ClientConnector, ConnectorOptions};
use crate::endpoint::{Endpoint, removed_transport};
use crate::network::DiscoveryUri;
use crate::value::{Bytes, Factor};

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

/// The default and the largest value of `frame_bytes_max`.
const FRAME_BYTES_DEFAULT: u64 = 128 << 20;
const FRAME_BYTES_MAX: u64 = 512 << 20;

/// `security.rs` reads these from the URI.
const TLS_OPTIONS: [&str; 4] = [
    "enabledCipherSuites",
    "enabledProtocols",
    "needClientAuth",
    "wantClientAuth",
];

const TUNING_OPTIONS: &str = "backlog cacheEnabled cacheSize closeAsync daemon diffServ dynamicManagement ioBufferSize \
    jmxPort keepAlive keepAliveResponseRequired logWriterName maxConnectionThreadPoolSize \
    maxInactivityDurationInitalDelay minmumWireFormatVersion prefixPacketSize reuseAddress sizePrefixDisabled \
    socketBufferSize soLinger soTimeout soWriteTimeout stackSize stackTraceEnabled startLogging tcpNoDelay \
    tcpNoDelayEnabled threadName tightEncodingEnabled trace typeOfService useKeepAlive useQueueForAccept";

const CONNECTOR_TUNING: &str = "auditNetworkProducers disableAsyncDispatch displayStackTrace enableStatusMonitor \
    taskRunnerFactory warnOnRemoteClose";

struct Connector<'d> {
    language: Language,
    /// In the syntax of the connector keys.
    address: String,
    uri: &'d Attribute,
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
            attributes(element, out);
            discovery(element, &mut connector, out);
            connectors.push(connector);
        }
    }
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
fn omits_addresses(document: &Document, broker: &Element) -> bool {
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
    for element in document.named(broker, "transportConnectors", "transportConnector") {
        attributes(element, out);
    }
    for (language, addresses) in USUAL_ADDRESSES {
        out.set(language.key(), addresses, broker);
    }
    out.warning(
        broker,
        "no <transportConnector> has a uri, so the usual ports open on 127.0.0.1 only; to serve other hosts, add users with --users-file and pass --openwire tcp://0.0.0.0:61616, and likewise --stomp, --amqp and --mqtt",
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
    let mut options: Vec<String> = given.filter_map(|it| option(it, uri, out)).collect();
    options.extend(needs_certificate(uri).then(|| "needClientAuth=true".to_owned()));
    options.extend(only_version(uri).map(|it| format!("enabledProtocols={it}")));
    match format!("{endpoint}?{}", options.join("&")).parse::<ClientConnector>() {
        Ok(parsed) => {
            if parsed.endpoint.transport.is_web() {
                out.warning(uri, FOREIGN_ORIGINS);
            }
            Some(Connector {
                language,
                address: parsed.to_string(),
                uri,
            })
        }
        Err(problem) => {
            out.invalid(element, &problem);
            None
        }
    }
}

/// Returns the option if it stays in the address.
fn option(option: &str, uri: &Attribute, out: &mut Output) -> Option<String> {
    let option = option.trim_start_matches("amp;");
    let (name, value) = option.split_once('=').unwrap_or((option, ""));
    let (name, value) = (name.trim(), value.trim());
    let bare = name.rsplit('.').next().unwrap_or(name);
    let number = value.parse::<u64>().ok();
    match (bare, number) {
        _ if TLS_OPTIONS.contains(&bare) => {}
        ("verifyHostName", _) if value.eq_ignore_ascii_case("true") && needs_certificate(uri) => {
            let reason = "a client's certificate is not compared with its host name";
            out.blocking(&uri.option(name), reason);
        }
        ("maxFrameSize", Some(bytes)) => return Some(frame_size(bytes, uri, out)),
        ("connectAttemptTimeout" | "connectionTimeout", Some(ms)) => {
            let ms = ms.clamp(1_000, 600_000).cast_signed();
            out.set("connect_timeout", duration(ms), uri);
        }
        ("useInactivityMonitor", _) if value.eq_ignore_ascii_case("false") => {
            return Some("wireFormat.maxInactivityDuration=0".to_owned());
        }
        ("hbGracePeriodMultiplier", _) if let Ok(factor) = value.parse::<Factor>() => {
            out.set("heart_beat_grace", f64::from(factor), uri);
        }
        _ if bare == "useInactivityMonitor" || TUNING_OPTIONS.split(' ').any(|it| it == bare) => {
            out.no_effect(
                &uri.option(name),
                "it tunes ActiveMQ's sockets or wire format",
            );
        }
        _ => {
            let option = format!("{name}={value}");
            match option.parse::<ConnectorOptions>() {
                Ok(_) => return Some(option),
                Err(problem) => out.unsupported(&uri.option(name), &problem),
            }
        }
    }
    None
}

/// Raises the limit of all connectors if this one needs it.
fn frame_size(bytes: u64, uri: &Attribute, out: &mut Output) -> String {
    if bytes > FRAME_BYTES_MAX {
        out.warning(
            uri,
            &format!("the frame size is limited to {}", Bytes(FRAME_BYTES_MAX)),
        );
    }
    let bytes = bytes.min(FRAME_BYTES_MAX);
    let limit = out
        .get("frame_bytes_max")
        .and_then(|it| it.as_str()?.parse().ok());
    if Bytes(bytes) > limit.unwrap_or(Bytes(FRAME_BYTES_DEFAULT)) {
        out.set("frame_bytes_max", Bytes(bytes).to_string(), uri);
    }
    format!("wireFormat.maxFrameSize={bytes}")
}

fn attributes(element: &Element, out: &mut Output) {
    out.skip(element, "name", "connectors are known by their addresses");
    out.skip(element, CONNECTOR_TUNING, JVM_TUNING);
    if let Some((true, attribute)) = out.flag(element, "updateClusterClients") {
        out.set("update_cluster_clients", true, attribute);
    }
    let balancing = "rebalanceClusterClients updateClusterClientsOnRemove updateClusterFilter";
    out.skip(
        element,
        balancing,
        "clients learn only the nodes of this broker, of which one serves them",
    );
    for name in [
        "allowLinkStealing",
        "maximumConsumersAllowedPerConnection",
        "maximumProducersAllowedPerConnection",
    ] {
        if let Some(attribute) = element.peek(name) {
            out.unsupported(attribute, "there is no equivalent");
        }
    }
    for policy in element.all("publishedAddressPolicy") {
        out.unsupported(policy, "set hostname or advertise_openwire instead");
    }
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
            let separator = if connector.address.contains('?') {
                '&'
            } else {
                '?'
            };
            connector.address = format!("{}{separator}discoveryUri={uri}", connector.address);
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
