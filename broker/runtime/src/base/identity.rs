//! What the core needs to know about this broker and its machine: name, addresses and time zone.

use std::path::Path;
use std::{env, fs};

use replicamq_core::{Difference, Identity, TimeZone};

use replicamq_config::{ClientPort, Config, Endpoint, Language};

const ZONE_DIRECTORY: &str = "/usr/share/zoneinfo";
const LOCAL_ZONE: &str = "/etc/localtime";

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

/// The zone of new cron schedules: that of `TZ` or the machine in ActiveMQ mode. `None` is UTC.
pub(crate) fn time_zone(config: &Config) -> Option<TimeZone> {
    if !config.compatibility.selects(Difference::Cron) {
        return None;
    }
    let Ok(name) = env::var("TZ") else {
        return zone_in_file(Path::new(LOCAL_ZONE));
    };
    let zone = named_zone(&name);
    if zone.is_none() && !matches!(&*name, "" | "UTC") {
        // Log filters select this line by its released target.
        tracing::warn!(
            target: "replicamq::run::identity",
            "TZ={name:?} is not a known time zone, so cron schedules use UTC; install tzdata or set TZ to a POSIX rule"
        );
    }
    zone
}

/// `name` is a zone such as `Europe/Oslo`, an absolute path or a POSIX rule.
fn named_zone(name: &str) -> Option<TimeZone> {
    let name = name.strip_prefix(':').unwrap_or(name);
    zone_in_file(&Path::new(ZONE_DIRECTORY).join(name)).or_else(|| TimeZone::parse(name))
}

/// The last line of a zone file is its current rule.
fn zone_in_file(path: &Path) -> Option<TimeZone> {
    let file = fs::read(path)
        .ok()
        .filter(|file| file.starts_with(b"TZif"))?;
    let rule = file
        .strip_suffix(b"\n")?
        .rsplit(|byte| *byte == b'\n')
        .next()?;
    TimeZone::parse(str::from_utf8(rule).ok()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_zone_is_a_file_or_a_rule() {
        let rule = "IST-2IDT,M3.4.4/26,M10.5.0";
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("Jerusalem");
        fs::write(&path, format!("TZif3\0\n\x01\n{rule}\n")).unwrap();
        for name in [rule, &format!(":{}", path.display())] {
            assert_eq!(named_zone(name).unwrap().as_str(), rule);
        }
        assert_eq!(named_zone("Nowhere/Town"), None);
        assert_eq!(named_zone(""), None);
    }
}
