//! Where clients reach the nodes of the cluster. Those of `ActiveMQ` are told, and so find the next master
//! also where their own list lacks it.

use std::collections::BTreeMap;

use replicamq_cluster::MemberInfo;
use replicamq_quorum::NodeId;
use tokio::sync::watch;

use replicamq_config::Transport;

/// All nodes that are there, with commas between: the same whoever is master, so that a failover
/// alone is no news. Whoever came over TLS is told no address without it.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Addresses {
    plain: String,
    tls: String,
    /// Clients of a tunnel stay on its transport. These are in the order of [`TUNNELS`].
    tunnels: [String; 3],
    /// For AMQP clients, in the order of [`AMQP_SCHEMES`].
    amqp: [String; 4],
}

/// Bounds the list where brokers get a new address at each start.
const ABSENT_BROKERS_MAX: usize = 4;

const TUNNELS: [Transport; 3] = [Transport::Http, Transport::Https, Transport::Udp];

/// The URL scheme of AMQP clients on each transport, and the schemes of the connectors that serve them, best first.
/// Every port accepts AMQP, so a cluster without AMQP connectors lists others.
const AMQP_SCHEMES: [(Transport, &str, &[&str]); 4] = [
    (Transport::Tcp, "amqp", &["amqp", "tcp", "stomp", "mqtt"]),
    (
        Transport::Tls,
        "amqps",
        &["amqps", "ssl", "stomp+ssl", "mqtts"],
    ),
    (Transport::WebSocket, "ws", &["ws"]),
    (Transport::WebSocketTls, "wss", &["wss"]),
];

/// The URL of the node's first connector of the best kind, with the scheme that AMQP clients use.
fn amqp_url(node: &str, scheme: &str, connectors: &[&str]) -> Option<String> {
    let authority = connectors.iter().find_map(|connector| {
        let mut urls = node.split(',');
        urls.find_map(|url| url.strip_prefix(connector)?.strip_prefix("://"))
    })?;
    Some(format!("{scheme}://{authority}"))
}

impl Addresses {
    pub(crate) fn of(members: &BTreeMap<NodeId, MemberInfo>) -> Self {
        let nodes = members.values().map(|it| it.client_addresses.as_str());
        Self::of_nodes(&nodes.collect::<Vec<_>>())
    }

    /// Each element has the client addresses of one node, separated by commas.
    pub(crate) fn of_nodes(nodes: &[&str]) -> Self {
        let with = |transport: Transport| {
            let scheme = format!("{}://", transport.scheme());
            let all = nodes.iter().flat_map(|node| node.split(','));
            let found: Vec<&str> = all.filter(|address| address.starts_with(&scheme)).collect();
            found.join(",")
        };
        Self {
            plain: with(Transport::Tcp),
            tls: with(Transport::Tls),
            tunnels: TUNNELS.map(with),
            amqp: AMQP_SCHEMES.map(|(_, scheme, connectors)| {
                let urls = nodes
                    .iter()
                    .filter_map(|node| amqp_url(node, scheme, connectors));
                urls.collect::<Vec<_>>().join(",")
            }),
        }
    }

    /// Adds the other site, which the clients may be unable to reach. OpenWire clients get a short timeout for it.
    /// While the link is down, it follows a semicolon, and only clients that depend on this list receive it.
    pub(crate) fn of_sites(own: &[&str], other: &[&str], is_linked: bool) -> Self {
        let join = |own: String, other: String| {
            let other: Vec<_> = other
                .split_terminator(',')
                .map(|url| format!("{url}?connectionTimeout=1000"))
                .collect();
            let separator = if is_linked { ',' } else { ';' };
            if other.is_empty() {
                own
            } else {
                format!("{own}{separator}{}", other.join(","))
            }
        };
        let (both, own, other) = (
            Self::of_nodes(&[own, other].concat()),
            Self::of_nodes(own),
            Self::of_nodes(other),
        );
        Self {
            plain: join(own.plain, other.plain),
            tls: join(own.tls, other.tls),
            ..both
        }
    }

    /// Sets the nodes that AMQP clients receive. Qpid JMS reads the list once for each connection and replaces the
    /// addresses of its URL with it, so the list must include the nodes that are down, or be empty.
    pub(crate) fn with_amqp_nodes(self, nodes: &[&str]) -> Self {
        Self {
            amqp: Self::of_nodes(nodes).amqp,
            ..self
        }
    }

    /// Keeps the AMQP addresses of brokers that have left a shared store, whose group has no fixed size.
    /// A broker that has never seen another sends no list.
    pub(crate) fn keeping_amqp_nodes(mut self, earlier: &Self) -> Self {
        for (list, earlier) in self.amqp.iter_mut().zip(&earlier.amqp) {
            let present: Vec<_> = list.split_terminator(',').collect();
            let absent = earlier
                .split_terminator(',')
                .filter(|url| !present.contains(url));
            let all: Vec<_> = present
                .iter()
                .copied()
                .chain(absent.take(ABSENT_BROKERS_MAX))
                .collect();
            *list = if all.len() > 1 {
                all.join(",")
            } else {
                String::new()
            };
        }
        self
    }

    /// Wakes those who hear of it only if it is news.
    pub(crate) fn tell(self, told: &watch::Sender<Self>) {
        told.send_if_modified(|told| {
            let is_news = *told != self;
            *told = self;
            is_news
        });
    }

    /// One address of each node, for AMQP clients on this transport.
    pub(crate) fn for_amqp(&self, transport: Transport) -> &str {
        let mut lists = AMQP_SCHEMES.iter().zip(&self.amqp);
        lists
            .find(|((of, ..), _)| *of == transport)
            .map_or("", |(_, urls)| urls)
    }

    /// For clients that came this way.
    pub(crate) fn by(&self, transport: Transport) -> &str {
        if let Some(index) = TUNNELS.iter().position(|it| *it == transport) {
            &self.tunnels[index]
        } else if transport.is_tls() {
            &self.tls
        } else {
            &self.plain
        }
    }
}

#[cfg(test)]
mod tests {
    use replicamq_quorum::Position;

    use super::*;

    #[test]
    fn amqp_list_keeps_brokers_that_left_a_shared_store() {
        let (a, b) = ("amqp://a:1", "amqp://b:1");
        let mut told = Addresses::default();
        for (present, expected) in [
            (vec![a], vec![]),
            (vec![a, b], vec![a, b]),
            (vec![b], vec![b, a]),
        ] {
            told = Addresses::of_nodes(&present).keeping_amqp_nodes(&told);
            assert_eq!(told.for_amqp(Transport::Tcp), expected.join(","));
        }
    }

    #[test]
    fn clients_hear_of_the_nodes_by_the_way_they_came() {
        let member = |name: &str, client_addresses: &str| {
            let info = MemberInfo {
                keyspace_format: None,
                access: None,
                disk: replicamq_cluster::DiskUsage::default(),
                replication_address: String::new(),
                client_addresses: client_addresses.to_owned(),
                admin_address: String::new(),
                replication_tls: None,
                weight: 1,
                role: "replica".to_owned(),
                durable: Position::default(),
            };
            (NodeId::new(name), info)
        };
        let members = BTreeMap::from([
            member("b", "stomp://b:61613,ws://b:1,tcp://b:61616,ssl://b:61617"),
            member(
                "a",
                "stomp+ssl://a:61614,tcp://a:61616,amqps://a:5671,amqp://[::1]:5672",
            ),
            member("c", "http://c:80,wsn+http://c:81"),
        ]);
        let addresses = Addresses::of(&members);
        assert_eq!(addresses.by(Transport::Tcp), "tcp://a:61616,tcp://b:61616");
        assert_eq!(addresses.by(Transport::Tls), "ssl://b:61617");
        assert_eq!(addresses.by(Transport::Http), "http://c:80");
        assert_eq!(addresses.by(Transport::Udp), "");
        for (transport, expected) in [
            (Transport::Tcp, "amqp://[::1]:5672,amqp://b:61616"),
            (Transport::Tls, "amqps://a:5671,amqps://b:61617"),
            (Transport::WebSocket, "ws://b:1"),
            (Transport::WebSocketTls, ""),
        ] {
            assert_eq!(addresses.for_amqp(transport), expected);
        }
        let (told, mut hears) = watch::channel(Addresses::default());
        addresses.clone().tell(&told);
        assert!(hears.has_changed().unwrap());
        hears.mark_unchanged();
        addresses.tell(&told);
        assert!(!hears.has_changed().unwrap(), "it is no news");
    }
}
