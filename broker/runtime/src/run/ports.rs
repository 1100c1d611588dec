//! The ports for clients, as the configuration has them. They are reserved for as long as the process lives.

mod overrides;

use std::sync::Arc;

use replicamq_core::Difference;
use replicamq_protocols::session::{InflateLimit, OpenWireSettings, SessionConfig};
use replicamq_protocols::stomp;
use replicamq_protocols::websocket::Origins;
use tokio::sync::{Semaphore, watch};

use crate::admin::AdminHandle;
use crate::auth::Authenticator;
use crate::base::addresses::Addresses;
use crate::base::free_ports::resolve;
use crate::base::identity::broker_name;
use crate::base::incoming::listen_addresses;
use crate::base::io_threads::IoThreads;
use crate::base::memory::Shares;
use crate::base::places::Places;
use crate::connection::Settings;
use crate::gateway::{Gateways, Setup};
use crate::listener::{Port, Reserved};
use replicamq_config::{ANY_ORIGIN, ClientPort, Config, Endpoint, Language};
use replicamq_transport::tls::Acceptor;

/// As often as a client may wish for signs of life: one that wants to notice a
/// hanging master within a second gets them so often.
const HEART_BEAT_MS_MIN: u64 = 100;

/// The inactivity duration that a replicated cluster announces to OpenWire clients. The Java client
/// gives up a silent broker after two to three of these, by which time there is a new master.
const FAILOVER_INACTIVITY_MS: u64 = 1_500;

/// Also returns the settings for the bridges that this broker dials.
pub(super) async fn reserve(
    config: &Config,
    tls: Option<Arc<Acceptor>>,
    authenticator: Arc<Authenticator>,
    (addresses, lease): (&watch::Receiver<Addresses>, watch::Receiver<u64>),
    (threads, gateways, admin): (&IoThreads, Gateways, &AdminHandle),
) -> anyhow::Result<(Vec<Reserved>, Settings)> {
    let mut shares = Shares::of(config.limits.connection_bytes_max);
    if config.clients.iter().any(ClientPort::needs_gateway) {
        shares = shares.with_gateways();
    }
    if config.compatibility.selects(Difference::MqttLargeConnect) {
        shares = shares.with_logins();
    }
    let gateway_shares = [(); 2].map(|()| Arc::new(Semaphore::new(shares.gateways)));
    let gateway_state = Arc::default();
    let settings = settings(config, tls, shares)
        .with_users(authenticator)
        .with_addresses(addresses.clone())
        .with_lease(lease);
    let mut reserved = Vec::new();
    for port in &config.clients {
        let own = resolve(&port.listen.bind).await?;
        let setup = |serve| Setup {
            serve,
            port: port.clone(),
            config: Arc::new(config.clone()),
            shares: gateway_shares.clone(),
            share_bytes: shares.gateways,
            admin: admin.clone(),
            state: Arc::clone(&gateway_state),
        };
        let serve = gateways.for_port(port).map_err(anyhow::Error::msg)?;
        let slots = Places::of_connector(port.connections_max);
        admin
            .monitor()
            .conditions()
            .slots
            .insert(port.url(), slots.clone());
        for (address, proxies) in listen_addresses(own, port.proxy.as_ref()) {
            let mut settings = overrides::apply(&configured(port, &settings), port, config)?;
            if address != own {
                // Clients of the second port would bypass the proxy, or try addresses that they cannot reach.
                settings = settings.with_addresses(watch::channel(Addresses::default()).1);
            }
            let is_optional = port.protocols.overrides.is_optional == Some(true);
            let port = Port {
                gateway: serve.map(setup).map(Arc::new),
                language: port.language,
                transport: port.transport,
                slots: slots.clone(),
                proxies,
                is_dual_stack: port.protocols.overrides.dual_stack == Some(true),
                settings: Arc::new(settings),
                spawner: threads.spawner(),
            };
            match Reserved::new(address, port) {
                Err(error) if is_optional => {
                    tracing::warn!("leaving out an optional connector: {error}");
                }
                port => reserved.push(port?),
            }
        }
    }
    let mut ports = config.clients.iter();
    let openwire = ports.find(|port| port.language == Language::OpenWire && !port.needs_gateway());
    let bridges = settings.with_session(|session| {
        session.openwire.frame_bytes_max = config.limits.frame_bytes_max;
        session.openwire.url = openwire.map(ClientPort::url).unwrap_or_default();
    });
    Ok((reserved, bridges))
}

fn configured(port: &ClientPort, settings: &Settings) -> Settings {
    settings.with_session(|session| {
        session.stomp.limits.body_bytes_max = port.frame_bytes_max;
        session.openwire.frame_bytes_max = port.frame_bytes_max;
        let (amqp, mqtt, options) = (&mut session.amqp, &mut session.mqtt, &port.protocols);
        amqp.message_bytes_max = port.frame_bytes_max;
        amqp.frame_bytes_max = options.amqp_frame_bytes_max.unwrap_or(amqp.frame_bytes_max);
        amqp.idle_timeout_ms = options.amqp_idle_timeout_ms.unwrap_or(amqp.idle_timeout_ms);
        mqtt.packet_bytes_max = port.frame_bytes_max;
        mqtt.virtual_topics = options.mqtt_virtual_topics;
        mqtt.default_keep_alive_ms = options
            .mqtt_keep_alive_ms
            .unwrap_or(mqtt.default_keep_alive_ms);
        if let Some(inactivity_ms) = port.inactivity_ms {
            session.openwire.inactivity_ms = inactivity_ms;
            session.openwire.failover_inactivity_ms = None;
        }
        session.openwire.url = Endpoint {
            transport: port.transport,
            address: port.listen.advertised.clone(),
        }
        .to_string();
    })
}

/// What is so at every port.
fn settings(config: &Config, tls: Option<Arc<Acceptor>>, shares: Shares) -> Settings {
    let usual = stomp::Settings::default();
    let stomp = stomp::Settings {
        heart_beat: stomp::HeartBeat {
            send_ms: HEART_BEAT_MS_MIN,
            ..usual.heart_beat
        },
        heart_beat_grace_percent: config.limits.heart_beat_grace_percent,
        limits: stomp::Limits {
            selector_bytes_max: config.limits.selector_bytes_max,
            ..usual.limits
        },
        ..usual
    };
    let is_replicated = config.cluster.as_ref().is_some_and(|it| it.replicas > 1);
    // A standby can replace a frozen master of a database when its lease ends, but never that of a directory.
    let lease_ms = (config.sql.is_some() && config.has_standbys())
        .then(|| replicamq_storage::milliseconds(config.intervals.lease));
    let inactivity_ms = lease_ms.map(|lease_ms| lease_ms.max(FAILOVER_INACTIVITY_MS));
    let openwire = OpenWireSettings {
        failover_inactivity_ms: inactivity_ms.or(is_replicated.then_some(FAILOVER_INACTIVITY_MS)),
        broker_name: broker_name(config),
        ..OpenWireSettings::default()
    };
    let session = SessionConfig {
        large_frames_bytes_max: shares.frames,
        compatibility: config.compatibility,
        inflate_limit: InflateLimit(config.inflated_bytes_max()),
        keeps_user_id: !config.populate_jmsx_user_id,
        handle_salt: rand::random::<u64>() | 1,
        stomp,
        openwire,
        connect_ms_max: u64::try_from(config.limits.connect_timeout.as_millis())
            .expect("it is at most ten minutes"),
        ..SessionConfig::default()
    };
    let is_any = |origin: &String| origin == ANY_ORIGIN;
    let origins = Origins {
        any: config.web_origins.iter().any(is_any),
        listed: config.web_origins.clone(),
    };
    Settings::new(session)
        .with_shares(shares)
        .with_entry(tls, origins)
}
