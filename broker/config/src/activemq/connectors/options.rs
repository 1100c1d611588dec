//! Translates the options of a connector's URI, and reports each of them.

use percent_encoding::percent_decode_str;

use crate::activemq::output::Output;
use crate::activemq::security::needs_certificate;
use crate::activemq::tree::{Attribute, Source};
use crate::connector::names::PROTOCOLS;
use crate::connector::overrides::CONNECT_TIMEOUT_MS;
use crate::connector::{ConnectorOptions, FIXED, PROXIES};
use crate::resolve::limits::{FRAME_BYTES_DEFAULT, FRAME_BYTES_MAX};
use crate::value::Bytes;

/// `security/tls.rs` reads these from the URI.
const TLS: &str = "enabledCipherSuites enabledProtocols needClientAuth wantClientAuth";

const TUNING: &str = "backlog cacheEnabled cacheSize closeAsync daemon diffServ dynamicManagement includePlatformDetails \
    ioBufferSize jmxPort keepAlive keepAliveResponseRequired logWriterName maxConnectionThreadPoolSize \
    maxInactivityDurationInitalDelay prefixPacketSize producerCredit reuseAddress sizePrefixDisabled \
    socketBufferSize soLinger stackSize stackTraceEnabled startLogging tcpNoDelay \
    tcpNoDelayEnabled threadName tightEncodingEnabled trace typeOfService useKeepAlive useQueueForAccept";

/// ActiveMQ ignores these unless they have the prefix `transport.`.
const PREFIXED: &str = "activeMQSubscriptionPrefetch connectAttemptTimeout defaultHeartBeat defaultKeepAlive \
    hbGracePeriodMultiplier publishDollarTopics useInactivityMonitor";

/// ActiveMQ ignores these in the URI.
const ATTRIBUTES: &str = "maximumConsumersAllowedPerConnection maximumProducersAllowedPerConnection \
    rebalanceClusterClients updateClusterClients updateClusterClientsOnRemove";

/// Options that are off at 0 and have no equivalent otherwise, with what the broker does instead.
const LACKING: [(&str, &str); 4] = [
    (
        "minmumWireFormatVersion",
        "clients of every supported OpenWire version may connect",
    ),
    (
        "protocolDetectionTimeOut",
        "transport.connectAttemptTimeout limits the detection and the login together",
    ),
    (
        "soTimeout",
        "only the heartbeats of its protocol detect a silent client",
    ),
    (
        "soWriteTimeout",
        "a client that stops reading stays connected while it sends heartbeats",
    ),
];

/// Returns the option as it appears in the translated address, if it does.
pub(super) fn translate(option: &str, uri: &Attribute, out: &mut Output) -> Option<String> {
    let option = option.trim_start_matches("amp;");
    let (name, value) = option.split_once('=').unwrap_or((option, ""));
    let (name, source) = (name.trim(), uri.option(name));
    let value = percent_decode_str(value.trim()).decode_utf8_lossy();
    if dismiss(name, &value, uri, out) {
        return None;
    }
    let option = equivalent(name, &value, &source, out);
    match option.parse::<ConnectorOptions>() {
        Ok(_) if FIXED.iter().any(|(fixed, ..)| option.starts_with(fixed)) => {
            out.no_effect(&source, "the broker always behaves this way");
        }
        Ok(_) => {
            out.applied(&source, "an option of this connector");
            return Some(option);
        }
        Err(problem) if matches!(name, "auto.protocols" | PROXIES) => {
            out.blocking(&source, &problem);
        }
        Err(problem) => out.unsupported(&source, &problem),
    }
    None
}

fn without_prefix(name: &str) -> &str {
    name.rsplit('.').next().unwrap_or(name)
}

/// Reports an option that has no place in the address. Returns false for all others.
fn dismiss(name: &str, value: &str, uri: &Attribute, out: &mut Output) -> bool {
    let (bare, source) = (without_prefix(name), &uri.option(name));
    let is_in = |names: &str| names.split(' ').any(|it| it == bare);
    let is_auto = uri.text().to_ascii_lowercase().starts_with("auto");
    match bare {
        _ if is_in(TLS) => {}
        _ if is_in(TUNING) => out.no_effect(source, "it tunes ActiveMQ's sockets or wire format"),
        _ if is_in(ATTRIBUTES) => out.no_effect(source, "ActiveMQ reads it only as an attribute"),
        _ if is_in(PREFIXED) && name == bare => {
            out.no_effect(
                source,
                &format!("ActiveMQ reads it only as transport.{name}"),
            );
        }
        "verifyHostName" if value.eq_ignore_ascii_case("true") && needs_certificate(uri) => {
            out.blocking(
                source,
                "a client's certificate is not compared with its host name",
            );
        }
        "verifyHostName" if value.eq_ignore_ascii_case("false") => {
            out.no_effect(source, "it is the default");
        }
        "connectionTimeout" => out.no_effect(source, "it applies only to outgoing connections"),
        "protocols" if !is_auto || value.is_empty() => {
            out.no_effect(
                source,
                "it needs an auto:// connector and a list of protocols",
            );
        }
        _ => match LACKING.iter().find(|(option, _)| *option == bare) {
            Some(_) if value == "0" => out.no_effect(source, "0 turns it off"),
            Some((_, instead)) => out.unsupported(source, instead),
            None => return false,
        },
    }
    true
}

/// The option in the syntax of the connector keys.
fn equivalent(name: &str, value: &str, source: &Source, out: &mut Output) -> String {
    let bare = without_prefix(name);
    let is_for_one_protocol = PROTOCOLS
        .iter()
        .any(|it| name == format!("wireFormat.{it}.{bare}"));
    // ActiveMQ treats a negative time like 0.
    let number = value
        .parse::<i64>()
        .ok()
        .map(|it| u64::try_from(it).unwrap_or(0));
    match (bare, number) {
        ("maxFrameSize", Some(bytes)) if is_for_one_protocol => {
            format!("{name}={}", frame_size(bytes, source, out))
        }
        ("maxFrameSize" | "maxDataLength", Some(bytes)) => {
            format!("wireFormat.{bare}={}", frame_size(bytes, source, out))
        }
        ("connectAttemptTimeout", Some(ms)) => {
            format!("transport.{bare}={}", connect_timeout(ms, source, out))
        }
        ("maxInactivityDuration" | "idleTimeout", Some(ms)) if name.starts_with("wireFormat.") => {
            format!("wireFormat.{bare}={ms}")
        }
        ("activeMQSubscriptionPrefetch", Some(window)) => format!("transport.{bare}={window}"),
        ("protocols", _) => {
            // ActiveMQ skips the names that it does not know.
            let known: Vec<&str> = value
                .split(',')
                .filter(|it| PROTOCOLS.contains(it))
                .collect();
            let list = if known.is_empty() {
                value.to_owned()
            } else {
                known.join("+")
            };
            format!("{name}={list}")
        }
        ("transformer", _) => format!("transport.{bare}={value}"),
        _ if is_for_one_protocol => format!("wireFormat.{bare}={value}"),
        _ => format!("{name}={value}"),
    }
}

fn connect_timeout(ms: u64, source: &Source, out: &mut Output) -> u64 {
    let (least, most) = CONNECT_TIMEOUT_MS.into_inner();
    let nearest = if ms == 0 { most } else { ms.clamp(least, most) };
    if nearest != ms {
        out.warning(
            source,
            &format!("the nearest supported timeout is {nearest} ms"),
        );
    }
    nearest
}

/// Raises the limit of all connectors if this one needs it.
fn frame_size(bytes: u64, source: &Source, out: &mut Output) -> u64 {
    if bytes > FRAME_BYTES_MAX {
        out.warning(
            source,
            &format!("the frame size is limited to {}", Bytes(FRAME_BYTES_MAX)),
        );
    }
    let bytes = bytes.min(FRAME_BYTES_MAX);
    let limit = out
        .get("frame_bytes_max")
        .and_then(|it| it.as_str()?.parse().ok());
    if Bytes(bytes) > limit.unwrap_or(Bytes(FRAME_BYTES_DEFAULT)) {
        out.set("frame_bytes_max", Bytes(bytes).to_string(), source);
    }
    bytes
}
