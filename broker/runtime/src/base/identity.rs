//! What the core needs to know about this broker and its machine: name, addresses and time zone.

use replicamq_core::{Difference, Identity, TimeZone};

use replicamq_config::{ClientPort, Config, Endpoint, Language, LocalZone};

/// By default all nodes of a cluster are named after its path in ZooKeeper, as in `brokers.orders`.
pub(crate) fn broker_name(config: &Config) -> String {
    match (&config.broker_name, &config.cluster) {
        (Some(name), _) => name.clone(),
        (None, Some(cluster)) => cluster.zk_path.trim_matches('/').replace('/', "."),
        (None, None) => config.node.clone(),
    }
}

/// The client ports in the order in which they are announced: OpenWire first.
pub(crate) fn announced_ports(config: &Config) -> impl Iterator<Item = &ClientPort> {
    let mut ports: Vec<&ClientPort> = config.clients.iter().collect();
    ports.sort_by_key(|port| port.language != Language::OpenWire);
    ports.into_iter()
}

pub(crate) fn identity(config: &Config) -> Identity {
    let connector = |port: &ClientPort| {
        let endpoint = Endpoint {
            transport: port.transport,
            address: port.listen.advertised.clone(),
        };
        (port.name(), endpoint.to_string())
    };
    Identity {
        name: broker_name(config),
        seed: rand::random(),
        connectors: announced_ports(config).map(connector).collect(),
    }
}

/// The zone of new cron schedules: the one that ActiveMQ would use in ActiveMQ mode. `None` is UTC.
pub(crate) fn time_zone(config: &Config) -> Option<TimeZone> {
    if !config.compatibility.selects(Difference::Cron) {
        return None;
    }
    let LocalZone { source, zone } = LocalZone::find();
    if let Some(zone) = &zone {
        tracing::info!(
            "cron schedules use the time zone {} from {source}",
            zone.as_str()
        );
    } else {
        // Log filters select this line by its released target.
        tracing::warn!(
            target: "replicamq::run::identity",
            "{source} is not a known time zone, so cron schedules use UTC; install tzdata or give a POSIX rule"
        );
    }
    zone
}
