//! Connector options that override the broker's default behaviour for the clients of one connector.

use std::fmt;
use std::ops::RangeInclusive;

use super::names::{CIPHER_SUITES, NameSet, PROTOCOLS, SEPARATORS};
use super::{FRAME_BYTES_MIN, number};
use crate::value::Factor;

/// The range of `connect_timeout`.
pub(crate) const CONNECT_TIMEOUT_MS: RangeInclusive<u64> = 1_000..=600_000;

/// Declares each option once: its name, its field and its parser, which takes the name and the value.
macro_rules! overrides {
    ($($name:literal $field:ident: $kind:ty = $parse:expr;)*) => {
        /// `None` keeps the broker's default. `docs/connectors.md` describes the options.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
        pub struct Overrides {
            $(pub $field: Option<$kind>,)*
        }

        impl Overrides {
            pub(crate) const NAMES: &[&str] = &[$($name),*];

            /// Returns false if there is no such option.
            pub(super) fn set(&mut self, name: &str, value: &str) -> Result<bool, String> {
                match name {
                    $($name => self.$field = Some($parse(name, value)?),)*
                    _ => return Ok(false),
                }
                Ok(true)
            }

            /// The options that are set, as `name=value`.
            pub(super) fn options(&self) -> impl Iterator<Item = String> {
                [$(self.$field.map(|value| format!("{}={value}", $name))),*].into_iter().flatten()
            }
        }
    };
}

overrides! {
    "allowLinkStealing" link_stealing: bool = flag;
    "auto.protocols" protocols: NameSet = protocols;
    "dualStack" dual_stack: bool = flag;
    "maximumConsumersAllowedPerConnection" consumers_max: u64 = count;
    "maximumProducersAllowedPerConnection" producers_max: u64 = count;
    "optional" is_optional: bool = flag;
    "transport.activeMQSubscriptionPrefetch" mqtt_window: u64 = count;
    "transport.connectAttemptTimeout" connect_timeout_ms: u64 = connect_timeout;
    "transport.defaultHeartBeat" default_heart_beat: HeartBeatHeader = heart_beat;
    "transport.enabledCipherSuites" cipher_suites: NameSet = cipher_suites;
    "transport.hbGracePeriodMultiplier" heart_beat_grace: Factor = factor;
    "transport.publishDollarTopics" dollar_topics: bool = flag;
    "transport.useInactivityMonitor" inactivity_monitor: bool = flag;
    "updateClusterClients" cluster_updates: bool = only_false;
    "wantClientAuth" wants_certificate: bool = only_false;
    "wireFormat.allowNonSaslConnections" without_sasl: bool = flag;
    "wireFormat.amqp.maxFrameSize" amqp_bytes_max: u64 = frame_bytes;
    "wireFormat.default.maxFrameSize" openwire_bytes_max: u64 = frame_bytes;
    "wireFormat.mqtt.maxFrameSize" mqtt_bytes_max: u64 = frame_bytes;
    "wireFormat.stomp.maxFrameSize" stomp_bytes_max: u64 = frame_bytes;
    "wireFormat.maxDataLength" stomp_body_bytes_max: u64 = count;
}

/// The two intervals of a STOMP client's `heart-beat` header.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct HeartBeatHeader {
    pub send_ms: u64,
    pub receive_ms: u64,
}

impl fmt::Display for HeartBeatHeader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}+{}", self.send_ms, self.receive_ms)
    }
}

fn heart_beat(name: &str, value: &str) -> Result<HeartBeatHeader, String> {
    let (send, receive) = value.split_once(SEPARATORS).ok_or_else(|| {
        format!("the option {name}={value} must be two numbers of milliseconds, such as 5000+0")
    })?;
    Ok(HeartBeatHeader {
        send_ms: count(name, send)?,
        receive_ms: count(name, receive)?,
    })
}

fn flag(name: &str, value: &str) -> Result<bool, String> {
    let flag = value.to_ascii_lowercase().parse();
    flag.map_err(|_| format!("the option {name}={value} must be true or false"))
}

/// For features that a key turns on for all connectors.
fn only_false(name: &str, value: &str) -> Result<bool, String> {
    if flag(name, value)? {
        return Err(format!(
            "the option {name}={value} is not supported: {}",
            super::cure(name)
        ));
    }
    Ok(false)
}

fn count(name: &str, value: &str) -> Result<u64, String> {
    number(name, value, 0)
}

fn frame_bytes(name: &str, value: &str) -> Result<u64, String> {
    number(name, value, FRAME_BYTES_MIN)
}

fn connect_timeout(name: &str, value: &str) -> Result<u64, String> {
    let (least, most) = CONNECT_TIMEOUT_MS.into_inner();
    let ms = value
        .parse()
        .ok()
        .filter(|ms| CONNECT_TIMEOUT_MS.contains(ms));
    ms.ok_or_else(|| format!("the option {name}={value} must be {least} to {most}"))
}

fn factor(name: &str, value: &str) -> Result<Factor, String> {
    in_option(name, value.parse())
}

fn protocols(name: &str, value: &str) -> Result<NameSet, String> {
    in_option(name, NameSet::parse(value, &PROTOCOLS))
}

fn cipher_suites(name: &str, value: &str) -> Result<NameSet, String> {
    in_option(name, NameSet::parse(value, &CIPHER_SUITES))
}

pub(super) fn in_option<T>(name: &str, parsed: Result<T, String>) -> Result<T, String> {
    parsed.map_err(|problem| format!("in the option {name}, {problem}"))
}
