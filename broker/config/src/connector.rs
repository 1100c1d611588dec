//! A connector for clients as `ActiveMQ` writes it: an address, and options behind a `?`, as in
//! `tcp://0.0.0.0:61613?maximumConnections=1000&wireFormat.maxFrameSize=104857600`.
//!
//! An option counts, or is refused with what to do instead: none stands there for nothing.

pub(crate) mod names;
pub(crate) mod overrides;

use std::fmt;
use std::ops::RangeInclusive;
use std::str::FromStr;

use serde::de::{self, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::endpoint::{Endpoint, List};
use super::network::DiscoveryUri;
use super::proxies::Proxies;
use super::text::split_option;
use super::tls_version::TlsVersion;
use super::value::{closest, reads_like_a_flag};
use names::suits_version;
use overrides::{Overrides, in_option};

const CONNECTIONS: &str = "maximumConnections";
const FRAME: &str = "wireFormat.maxFrameSize";
const INACTIVITY: &str = "wireFormat.maxInactivityDuration";
const DISCOVERY: &str = "discoveryUri";
const AMQP_FRAME: &str = "wireFormat.maxAmqpFrameSize";
const AMQP_IDLE: &str = "wireFormat.idleTimeout";
const MQTT_KEEP_ALIVE: &str = "transport.defaultKeepAlive";
const MQTT_STRATEGY: &str = "transport.subscriptionStrategy";
const NEED_CERTIFICATE: &str = "needClientAuth";
const TLS_VERSION: &str = "enabledProtocols";
pub(crate) const PROXIES: &str = "proxyProtocol";
const KNOWN: [&str; 11] = [
    PROXIES,
    MQTT_STRATEGY,
    TLS_VERSION,
    NEED_CERTIFICATE,
    CONNECTIONS,
    FRAME,
    INACTIVITY,
    DISCOVERY,
    AMQP_FRAME,
    AMQP_IDLE,
    MQTT_KEEP_ALIVE,
];

const DEFAULT_STRATEGY: &str = "mqtt-default-subscriptions";
const VIRTUAL_STRATEGY: &str = "mqtt-virtual-topic-subscriptions";

/// AMQP's smallest `max-frame-size`, and the largest frame that a session holds in memory.
const AMQP_FRAME_BYTES: RangeInclusive<u32> = 512..=1 << 20;

/// Options that are accepted with the one value that describes this broker, and the remedy for other values.
pub(crate) const FIXED: [(&str, &str, &str); 1] = [(
    "transport.transformer",
    "jms",
    "remove it; AMQP consumers get messages unchanged, and others get them as with jms",
)];

/// A smaller frame has no room for a message.
const FRAME_BYTES_MIN: u64 = 1 << 10;

/// Options that a key stands for; `ActiveMQ` takes them with and without `transport.` before them.
const KEYS: [(&str, &str); 7] = [
    ("updateClusterClients", "update_cluster_clients"),
    ("connectAttemptTimeout", "connect_timeout"),
    ("wireFormat.connectAttemptTimeout", "connect_timeout"),
    ("connectionTimeout", "connect_timeout"),
    ("hbGracePeriodMultiplier", "heart_beat_grace"),
    ("needClientAuth", "tls_client_auth = \"need\""),
    ("wantClientAuth", "tls_client_auth = \"want\""),
];

/// Where clients connect, and what is so there alone.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClientConnector {
    pub endpoint: Endpoint,
    pub options: ConnectorOptions,
    /// Whether the scheme was `xmpp` or `xmpps`. The resolver checks it against the key, and clears it.
    pub has_xmpp_scheme: bool,
}

/// What is so at one connector. The bounds of the keys count where they are lower.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ConnectorOptions {
    /// Clients at a time; at least 1.
    pub connections_max: Option<u64>,
    /// Bytes of a frame.
    pub frame_bytes_max: Option<u64>,
    /// An OpenWire client that is silent for so many milliseconds is gone; 0: it may be silent.
    pub inactivity_ms: Option<u64>,
    /// Where the master announces this connector.
    pub discovery: Option<DiscoveryUri>,
    /// TLS clients must present a certificate here, even if `tls_client_auth` is `want`.
    pub needs_certificate: bool,
    pub protocols: ProtocolOptions,
}

/// The options of a connector that apply to its AMQP, MQTT, TLS and proxied clients.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ProtocolOptions {
    pub amqp_frame_bytes_max: Option<u32>,
    /// 0 lets clients stay silent.
    pub amqp_idle_timeout_ms: Option<u64>,
    /// For clients that ask for no keep-alive.
    pub mqtt_keep_alive_ms: Option<u64>,
    /// The clients' topics are those below `VirtualTopic.`.
    pub mqtt_virtual_topics: bool,
    /// The only version that is offered. `None` offers all.
    pub tls_version: Option<TlsVersion>,
    /// Replaces the key `proxy_protocol`.
    pub proxies: Option<Proxies>,
    pub overrides: Overrides,
}

impl ConnectorOptions {
    /// What stands between two `&`.
    fn set(&mut self, option: &str) -> Result<(), String> {
        let (name, value) = split_option(option)?;
        match name {
            CONNECTIONS => self.connections_max = Some(number(name, value, 1)?),
            FRAME => self.frame_bytes_max = Some(number(name, value, FRAME_BYTES_MIN)?),
            INACTIVITY => self.inactivity_ms = Some(number(name, value, 0)?),
            DISCOVERY => self.discovery = Some(value.parse()?),
            AMQP_FRAME => self.protocols.amqp_frame_bytes_max = Some(amqp_frame_bytes(value)?),
            AMQP_IDLE => self.protocols.amqp_idle_timeout_ms = Some(number(name, value, 0)?),
            MQTT_KEEP_ALIVE => self.protocols.mqtt_keep_alive_ms = Some(number(name, value, 0)?),
            MQTT_STRATEGY => self.protocols.mqtt_virtual_topics = is_virtual_strategy(value)?,
            NEED_CERTIFICATE if value == "true" => self.needs_certificate = true,
            TLS_VERSION => self.protocols.tls_version = Some(value.parse()?),
            PROXIES => self.protocols.proxies = Some(in_option(name, value.parse())?),
            _ if self.protocols.overrides.set(name, value)? => {}
            _ => check_fixed(name, value)?,
        }
        Ok(())
    }
}

fn number(name: &str, value: &str, least: u64) -> Result<u64, String> {
    let number = value.parse().ok().filter(|number| *number >= least);
    number.ok_or_else(|| format!("the option {name}={value} must be {least} or more"))
}

fn amqp_frame_bytes(value: &str) -> Result<u32, String> {
    let bytes = value
        .parse()
        .ok()
        .filter(|bytes| AMQP_FRAME_BYTES.contains(bytes));
    let (least, most) = AMQP_FRAME_BYTES.into_inner();
    bytes.ok_or_else(|| format!("the option {AMQP_FRAME}={value} must be {least} to {most}; larger messages take several frames"))
}

fn is_virtual_strategy(value: &str) -> Result<bool, String> {
    match value {
        DEFAULT_STRATEGY => Ok(false),
        VIRTUAL_STRATEGY => Ok(true),
        _ => Err(format!(
            "the option {MQTT_STRATEGY}={value} must be {DEFAULT_STRATEGY} or {VIRTUAL_STRATEGY}"
        )),
    }
}

fn check_fixed(name: &str, value: &str) -> Result<(), String> {
    match FIXED.iter().find(|(option, ..)| *option == name) {
        Some((_, accepted, _)) if value.eq_ignore_ascii_case(accepted) => Ok(()),
        Some((.., remedy)) => Err(format!(
            "the option {name}={value} is not supported: {remedy}"
        )),
        None => Err(format!(
            "the option `{name}` is not supported: {}",
            cure(name)
        )),
    }
}

fn cure(name: &str) -> String {
    if name == NEED_CERTIFICATE {
        return "its only value is true; tls_client_auth applies to the other connectors"
            .to_owned();
    }
    let bare = name.strip_prefix("transport.").unwrap_or(name);
    if let Some((_, key)) = KEYS.iter().find(|(option, _)| *option == bare) {
        return format!("set {key} instead");
    }
    match closest(name, &[KNOWN.as_slice(), Overrides::NAMES].concat()) {
        Some(near) => format!("did you mean `{near}`?"),
        None => "remove it".to_owned(),
    }
}

impl FromStr for ConnectorOptions {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut options = Self::default();
        let given = text.split('&').filter(|option| !option.is_empty());
        let refused: Vec<String> = given.filter_map(|one| options.set(one).err()).collect();
        if refused.is_empty() {
            Ok(options)
        } else {
            Err(refused.join("; "))
        }
    }
}

impl fmt::Display for ConnectorOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut before = '?';
        for (name, value) in [
            (CONNECTIONS, self.connections_max),
            (FRAME, self.frame_bytes_max),
            (INACTIVITY, self.inactivity_ms),
            (
                AMQP_FRAME,
                self.protocols.amqp_frame_bytes_max.map(u64::from),
            ),
            (AMQP_IDLE, self.protocols.amqp_idle_timeout_ms),
            (MQTT_KEEP_ALIVE, self.protocols.mqtt_keep_alive_ms),
        ] {
            if let Some(value) = value {
                write!(f, "{before}{name}={value}")?;
                before = '&';
            }
        }
        if self.protocols.mqtt_virtual_topics {
            write!(f, "{before}{MQTT_STRATEGY}={VIRTUAL_STRATEGY}")?;
            before = '&';
        }
        if self.needs_certificate {
            write!(f, "{before}{NEED_CERTIFICATE}=true")?;
            before = '&';
        }
        if let Some(version) = self.protocols.tls_version {
            write!(f, "{before}{TLS_VERSION}={version}")?;
            before = '&';
        }
        if let Some(proxies) = &self.protocols.proxies {
            write!(
                f,
                "{before}{PROXIES}={}",
                proxies.to_string().replace(',', "+")
            )?;
            before = '&';
        }
        for option in self.protocols.overrides.options() {
            write!(f, "{before}{option}")?;
            before = '&';
        }
        if let Some(discovery) = &self.discovery {
            write!(f, "{before}{DISCOVERY}={discovery}")?;
        }
        Ok(())
    }
}

impl From<Endpoint> for ClientConnector {
    fn from(endpoint: Endpoint) -> Self {
        Self {
            endpoint,
            options: ConnectorOptions::default(),
            has_xmpp_scheme: false,
        }
    }
}

impl FromStr for ClientConnector {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (address, options) = text.trim().split_once('?').unwrap_or((text, ""));
        let endpoint: Endpoint = address.trim_end_matches('/').parse().map_err(|problem| {
            match address.split('&').next().map(str::parse::<Proxies>) {
                Some(Ok(_)) if address.contains('/') => format!("`{address}` is not a connector: separate the networks of {PROXIES} with + instead of a comma"),
                _ => problem,
            }
        })?;
        let options: ConnectorOptions = options.parse()?;
        if options.protocols.tls_version.is_some() && !endpoint.transport.is_tls() {
            return Err(format!(
                "the option {TLS_VERSION} requires TLS: use ssl://, wss:// or https://"
            ));
        }
        check_overrides(&endpoint, &options.protocols)?;
        Ok(Self {
            endpoint,
            options,
            has_xmpp_scheme: matches!(
                address.trim().split_once("://"),
                Some(("xmpp" | "xmpps", _))
            ),
        })
    }
}

/// Whether the option `dualStack` applies to an address.
pub(crate) fn can_be_dual_stack(endpoint: &Endpoint) -> bool {
    endpoint.address.host == "0.0.0.0" && endpoint.transport != crate::Transport::Udp
}

fn check_overrides(endpoint: &Endpoint, options: &ProtocolOptions) -> Result<(), String> {
    if options.overrides.dual_stack.is_some() && !can_be_dual_stack(endpoint) {
        return Err("the option dualStack requires a TCP port on 0.0.0.0".to_owned());
    }
    if options.proxies.is_some() && endpoint.transport == crate::Transport::Udp {
        return Err(format!("the option {PROXIES} requires a TCP port"));
    }
    let is_usable =
        |suite| endpoint.transport.is_tls() && suits_version(suite, options.tls_version);
    match options.overrides.cipher_suites {
        Some(suites) if !suites.names().any(is_usable) => Err("the option transport.enabledCipherSuites requires TLS, and a suite of an enabled TLS version".to_owned()),
        _ => Ok(()),
    }
}

impl fmt::Display for ClientConnector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.endpoint, self.options)
    }
}

reads_like_a_flag!(
    List<ClientConnector>,
    "an address such as \"tcp://127.0.0.1:61613\", or \"none\"" or list
);

#[cfg(test)]
mod tests {
    use super::*;

    fn refused(text: &str) -> String {
        text.parse::<ClientConnector>().unwrap_err()
    }

    #[test]
    fn a_connector_of_activemq_is_read_as_it_stands_there() {
        let usual = "tcp://0.0.0.0:61613?maximumConnections=1000&wireFormat.maxFrameSize=104857600";
        for text in [
            usual,
            "stomp://0.0.0.0:61613?maximumConnections=1000&amp;wireFormat.maxFrameSize=104857600",
            " auto+nio://0.0.0.0:61613/?wireFormat.maxFrameSize=104857600&maximumConnections=1000",
        ] {
            let connector: ClientConnector = text.parse().unwrap();
            assert_eq!(connector.options.connections_max, Some(1_000), "{text}");
            assert_eq!(connector.options.frame_bytes_max, Some(100 << 20), "{text}");
            assert_eq!(connector.to_string(), usual);
        }
        let list: List<ClientConnector> = "a:1,ssl://b:2?maximumConnections=7".parse().unwrap();
        assert_eq!(list.to_string(), "tcp://a:1,ssl://b:2?maximumConnections=7");
    }

    #[test]
    fn amqp_and_mqtt_options_are_read_and_shown() {
        let options = "wireFormat.maxAmqpFrameSize=4096&wireFormat.idleTimeout=0&transport.defaultKeepAlive=60000";
        let text = format!("amqp+nio://a:1?transport.transformer=jms&{options}");
        let connector: ClientConnector = text.parse().unwrap();
        let expected = ProtocolOptions {
            amqp_frame_bytes_max: Some(4_096),
            amqp_idle_timeout_ms: Some(0),
            mqtt_keep_alive_ms: Some(60_000),
            mqtt_virtual_topics: false,
            tls_version: None,
            proxies: None,
            overrides: Overrides::default(),
        };
        assert_eq!(connector.options.protocols, expected);
        assert_eq!(connector.to_string(), format!("tcp://a:1?{options}"));
    }

    #[test]
    fn every_override_is_read_back_from_a_list_of_connectors() {
        let values = [
            "",
            "FALSE",
            "0",
            "1.5",
            "2000",
            "7,0",
            "mqtt,default",
            "TLS_AES_128_GCM_SHA256",
        ];
        for name in Overrides::NAMES {
            let parse = |value| format!("ssl://0.0.0.0:1?{name}={value}").parse().ok();
            let list: List<ClientConnector> = List(values.into_iter().filter_map(parse).collect());
            assert!(!list.0.is_empty(), "{name}");
            assert_eq!(list.to_string().parse(), Ok(list));
        }
    }

    #[test]
    fn an_option_that_would_do_nothing_is_refused_with_its_cure() {
        assert_eq!(
            refused(
                "ssl://a:1?transport.needClientAuth=true&maximumConections=3&transport.trace=true"
            ),
            "the option `transport.needClientAuth` is not supported: set tls_client_auth = \"need\" instead; \
             the option `maximumConections` is not supported: did you mean `maximumConnections`?; \
             the option `transport.trace` is not supported: remove it"
        );
        for (text, reason) in [
            ("a:1?maximumConnections", "has no value"),
            ("a:1?maximumConnections=0", "must be 1 or more"),
            ("a:1?wireFormat.maxFrameSize=1023", "must be 1024 or more"),
            ("a:1?wireFormat.maxAmqpFrameSize=511", "must be 512 to"),
            ("a:1?transport.transformer=raw", "as with jms"),
            (
                "a:1?wireFormat.connectAttemptTimeout=1",
                "set connect_timeout",
            ),
            ("ssl://a:1?enabledProtocols=TLSv1.1", "use TLSv1.2"),
            ("a:1?enabledProtocols=TLSv1.3", "requires TLS"),
            ("a:1?auto.protocols=stomp+xmpp", "`xmpp` is not one of"),
            ("a:1?dualStack=true", "on 0.0.0.0"),
            ("a:1?transport.defaultHeartBeat=5", "two numbers"),
            ("ssl://a:1?wantClientAuth=true", "set tls_client_auth"),
            (
                "ssl://a:1?enabledProtocols=TLSv1.2&transport.enabledCipherSuites=TLS_AES_128_GCM_SHA256",
                "a suite of an enabled TLS version",
            ),
            ("a:1?maximumConnections=many", "must be 1 or more"),
            ("a?maximumConnections=1", "the port is missing"),
        ] {
            assert!(refused(text).contains(reason), "{text}: {}", refused(text));
        }
    }
}
