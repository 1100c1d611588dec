//! What all sessions of a port have in common.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

use replicamq_core::Compatibility;

use crate::detect::Protocol;
use crate::plain::InflateLimit;
use crate::stomp;

/// Settings and bounds of a session, whatever it speaks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SessionConfig {
    /// What the broker calls itself, e.g. `ReplicaMQ/0.1.0`.
    pub server: String,
    /// A connection that has not opened its session after this time is closed.
    pub connect_ms_max: u64,
    /// A client that asks for more outstanding deliveries gets this. Invariant: at least 1.
    pub prefetch_max: u32,
    /// Subscriptions of one session. Programs for JMS have one connection for all that they do.
    pub subscriptions_max: usize,
    /// Open transactions of one session.
    pub transactions_max: usize,
    /// Receipts that a session may be owed; then it is not read any further.
    pub receipts_max: usize,
    /// After so many commands a session stops reading until they are taken.
    pub commands_max: usize,
    /// A frame of which so much has come without its end is large: it needs room.
    pub large_frame_bytes: usize,
    /// A large frame ends within this time, or its connection does.
    pub large_frame_ms_max: u64,
    /// Room for the large frames of all connections together.
    pub large_frames_bytes_max: usize,
    /// Whose behaviour applies where ReplicaMQ and ActiveMQ differ.
    pub compatibility: Compatibility,
    /// Whether a sender's own `JMSXUserID` is passed on. It must be off where consumers take that for a verified name.
    pub keeps_user_id: bool,
    /// Clients of these protocols are disconnected without an answer.
    pub disabled_protocols: Vec<Protocol>,
    /// Whether STOMP heartbeats are negotiated and the MQTT keep-alive is enforced.
    pub monitors_inactivity: bool,
    /// Bounds the bodies that are decompressed for a consumer.
    pub inflate_limit: InflateLimit,
    /// A random odd number that keeps this broker's handles apart from those of other brokers and earlier runs.
    pub handle_salt: u64,
    /// What only STOMP has.
    pub stomp: stomp::Settings,
    /// What only OpenWire has.
    pub openwire: OpenWireSettings,
    /// AMQP's settings.
    pub amqp: AmqpSettings,
    /// MQTT's settings.
    pub mqtt: MqttSettings,
}

/// Settings and limits of AMQP sessions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AmqpSettings {
    /// The largest message that a client may send, over all of its transfer frames.
    pub message_bytes_max: usize,
    /// The `max-frame-size` of the broker's `open`. At least 512.
    pub frame_bytes_max: u32,
    /// A client that is silent for this long is disconnected; 0 disables the check.
    pub idle_timeout_ms: u64,
    /// Whether a client that skips the SASL exchange is refused.
    pub requires_sasl: bool,
}

impl Default for AmqpSettings {
    fn default() -> Self {
        Self {
            message_bytes_max: 16 * 1024 * 1024,
            frame_bytes_max: 128 * 1024,
            idle_timeout_ms: 30_000,
            requires_sasl: false,
        }
    }
}

/// Settings and limits of MQTT sessions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MqttSettings {
    /// The largest packet that a client may send.
    pub packet_bytes_max: usize,
    /// Whether publications and wills are dropped if their topic starts with `$`.
    pub drops_dollar_topics: bool,
    /// The keep-alive interval of clients that ask for none; 0 lets them stay silent.
    pub default_keep_alive_ms: u64,
    /// Whether the clients' topics are those below `VirtualTopic.`.
    pub virtual_topics: bool,
    /// The unacknowledged deliveries of a client that sets no receive maximum; 0 selects the default.
    pub window: u32,
}

impl MqttSettings {
    pub(crate) fn drops(&self, topic: &str) -> bool {
        self.drops_dollar_topics && topic.starts_with('$')
    }
}

impl Default for MqttSettings {
    fn default() -> Self {
        Self {
            packet_bytes_max: 16 * 1024 * 1024,
            drops_dollar_topics: false,
            default_keep_alive_ms: 0,
            virtual_topics: false,
            window: 0,
        }
    }
}

/// Settings and bounds of OpenWire alone.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OpenWireSettings {
    /// The same on all nodes of a cluster: other brokers name the durable subscriptions of
    /// their bridges after it.
    pub broker_name: String,
    /// The same on all nodes of a cluster, and different from that of any other store.
    pub broker_id: String,
    /// Where clients reach this port, e.g. `tcp://broker-1:61616`.
    pub url: String,
    /// Producers of one session that said that they are there.
    pub producers_max: usize,
    /// The largest frame that a client may send.
    pub frame_bytes_max: usize,
    /// A client that is silent for so long is gone, if it agrees to show signs of life;
    /// 0: it need not.
    pub inactivity_ms: u64,
    /// A shorter inactivity duration to announce to clients that ask for the default one, so that they
    /// detect an unresponsive broker quickly. Their own silence is still judged by `inactivity_ms`.
    pub failover_inactivity_ms: Option<u64>,
    /// The inactivity duration that the dialing end of a bridge offers, if its address sets one.
    pub bridge_inactivity_ms: Option<u64>,
    /// If set, the dialing end of a bridge closes before any login unless the remote broker has this id.
    pub expected_broker_id: Option<String>,
}

impl Default for OpenWireSettings {
    fn default() -> Self {
        Self {
            broker_name: "localhost".to_owned(),
            broker_id: "ID:localhost".to_owned(),
            url: "tcp://localhost:61616".to_owned(),
            producers_max: 10_000,
            frame_bytes_max: 16 * 1024 * 1024,
            inactivity_ms: 30_000,
            failover_inactivity_ms: None,
            bridge_inactivity_ms: None,
            expected_broker_id: None,
        }
    }
}

impl SessionConfig {
    /// The number from which one session counts the handles that its client gives back. Below 2^48.
    pub(crate) fn handle_base(&self, session_id: &str) -> u64 {
        let hash = BuildHasherDefault::<DefaultHasher>::new().hash_one(session_id);
        hash.wrapping_mul(self.handle_salt) >> 16
    }
}

impl Default for SessionConfig {
    fn default() -> Self {
        Self {
            // Clients that know of ActiveMQ look for its name, and use its headers then.
            server: concat!(
                "ReplicaMQ/",
                env!("CARGO_PKG_VERSION"),
                " compatible with ActiveMQ"
            )
            .to_owned(),
            connect_ms_max: 30_000,
            prefetch_max: 65_535,
            subscriptions_max: 10_000,
            transactions_max: 10_000,
            receipts_max: 16_384,
            commands_max: 64,
            large_frame_bytes: 64 * 1024,
            large_frame_ms_max: 120_000,
            large_frames_bytes_max: 256 * 1024 * 1024,
            compatibility: Compatibility::default(),
            keeps_user_id: false,
            handle_salt: 0,
            disabled_protocols: Vec::new(),
            monitors_inactivity: true,
            inflate_limit: InflateLimit::DEFAULT,
            stomp: stomp::Settings::default(),
            openwire: OpenWireSettings::default(),
            amqp: AmqpSettings::default(),
            mqtt: MqttSettings::default(),
        }
    }
}
