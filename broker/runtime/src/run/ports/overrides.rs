//! Applies a connector's [`Overrides`] to the settings of its connections.

use replicamq_config::{ClientPort, Config, Overrides};
use replicamq_core::ConnectorRules;
use replicamq_protocols::detect::Protocol;
use replicamq_protocols::session::SessionConfig;
use replicamq_protocols::stomp::HeartBeat;
use replicamq_transport::tls::{Acceptor, Offer};
use tokio::sync::watch;

use crate::base::addresses::Addresses;
use crate::connection::Settings;

/// The names in `auto.protocols`.
const PROTOCOLS: [(&str, Protocol); 4] = [
    ("default", Protocol::OpenWire),
    ("stomp", Protocol::Stomp),
    ("amqp", Protocol::Amqp),
    ("mqtt", Protocol::Mqtt),
];

pub(super) fn apply(
    settings: &Settings,
    port: &ClientPort,
    config: &Config,
) -> anyhow::Result<Settings> {
    let overrides = &port.protocols.overrides;
    let count = |limit: Option<u64>| limit.and_then(|it| it.try_into().ok()).unwrap_or(u16::MAX);
    let mut settings = settings
        .with_session(|session| {
            set_behavior(session, overrides);
            set_frame_sizes(session, overrides, config.limits.frame_bytes_max);
        })
        .with_rules(ConnectorRules {
            link_stealing: overrides.link_stealing,
            consumers_max: count(overrides.consumers_max),
            producers_max: count(overrides.producers_max),
        });
    if overrides.cluster_updates == Some(false) {
        settings = settings.with_addresses(watch::channel(Addresses::default()).1);
    }
    if let Some(acceptor) = own_acceptor(port, config)? {
        settings = settings.with_acceptor(acceptor);
    }
    Ok(settings)
}

/// `None` if the connector's TLS is that of the broker.
fn own_acceptor(port: &ClientPort, config: &Config) -> anyhow::Result<Option<Acceptor>> {
    let Some(common) = &config.tls else {
        return Ok(None);
    };
    let (mut files, overrides) = (common.clone(), &port.protocols.overrides);
    if let Some(clients) = &mut files.clients {
        clients.are_needed |= port.needs_certificate;
    }
    if overrides.wants_certificate == Some(false) {
        files.clients = files.clients.filter(|clients| clients.are_needed);
    }
    let offer = Offer {
        version: port.protocols.tls_version,
        cipher_suites: overrides.cipher_suites,
    };
    if files.clients == common.clients && offer == Offer::default() {
        return Ok(None);
    }
    Ok(Some(Acceptor::with_offer(&files, offer)?))
}

fn set_behavior(session: &mut SessionConfig, overrides: &Overrides) {
    if let Some(enabled) = overrides.protocols {
        let disabled = PROTOCOLS.iter().filter(|(name, _)| !enabled.contains(name));
        session.disabled_protocols = disabled.map(|(_, protocol)| *protocol).collect();
    }
    if let Some(ms) = overrides.connect_timeout_ms {
        session.connect_ms_max = ms;
    }
    if let Some(header) = overrides.default_heart_beat {
        session.stomp.default_heart_beat = HeartBeat {
            send_ms: header.send_ms,
            receive_ms: header.receive_ms,
        };
    }
    if let Some(factor) = overrides.heart_beat_grace {
        session.stomp.heart_beat_grace_percent = factor.into();
    }
    if overrides.inactivity_monitor == Some(false) {
        session.monitors_inactivity = false;
        session.amqp.idle_timeout_ms = 0;
    }
    session.amqp.requires_sasl = overrides.without_sasl == Some(false);
    session.mqtt.drops_dollar_topics = overrides.dollar_topics == Some(false);
    if let Some(window) = overrides.mqtt_window {
        session.mqtt.window = window.try_into().unwrap_or(u32::MAX);
    }
}

/// A protocol's own limit replaces that of the connector, up to `broker_max`.
fn set_frame_sizes(session: &mut SessionConfig, overrides: &Overrides, broker_max: usize) {
    let capped = |bytes: u64| usize::try_from(bytes).unwrap_or(usize::MAX).min(broker_max);
    for (limit, own) in [
        (
            &mut session.openwire.frame_bytes_max,
            overrides.openwire_bytes_max,
        ),
        (
            &mut session.stomp.limits.body_bytes_max,
            overrides.stomp_bytes_max,
        ),
        (
            &mut session.amqp.message_bytes_max,
            overrides.amqp_bytes_max,
        ),
        (&mut session.mqtt.packet_bytes_max, overrides.mqtt_bytes_max),
    ] {
        *limit = own.map_or(*limit, capped);
    }
    if let Some(bytes) = overrides.stomp_body_bytes_max {
        let limits = &mut session.stomp.limits;
        limits.body_bytes_max = limits.body_bytes_max.min(capped(bytes));
    }
}
