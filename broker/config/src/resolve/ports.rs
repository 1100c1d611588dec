//! Checks that no two listeners use the same port.

use super::Resolver;
use super::proxies::OFFSET;
use crate::endpoint::{Endpoint, Transport};
use crate::refusal::Refusal;
use crate::{Address, Config, Listen};

impl Resolver {
    pub(super) fn check_ports(&self, config: &Config) -> Result<(), Refusal> {
        let replication = config.cluster.as_ref().map(|cluster| &cluster.replication);
        let site = config.site.as_ref().and_then(|site| site.bind.clone());
        let site = site.map(|bind| Listen {
            advertised: bind.clone(),
            bind,
        });
        let clients = |is_udp| {
            let ports = config.clients.iter();
            let ports = ports.filter(move |port| (port.transport == Transport::Udp) == is_udp);
            ports.map(|port| (port.language.key(), port.transport, &port.listen))
        };
        let tcp = clients(false)
            .chain(
                config
                    .admin
                    .iter()
                    .map(|listen| ("admin", Transport::Tcp, listen)),
            )
            .chain(replication.map(|listen| ("bind", Transport::Tcp, listen)))
            .chain(
                site.iter()
                    .map(|listen| ("site_bind", Transport::Tcp, listen)),
            );
        self.check_distinct(tcp.clone())?;
        self.check_second_ports(config, &tcp.collect::<Vec<_>>())?;
        self.check_distinct(clients(true))
    }

    /// Second ports have one offset, so they cannot collide with each other.
    fn check_second_ports(
        &self,
        config: &Config,
        taken: &[(&str, Transport, &Listen)],
    ) -> Result<(), Refusal> {
        let clients = config.clients.iter().map(|it| (&it.listen, &it.proxy));
        let admin = config.admin.iter().map(|it| (it, &config.admin_proxy));
        for (Listen { bind, .. }, proxy) in clients.chain(admin) {
            let Some(port) = proxy.as_ref().and_then(|it| it.second_port) else {
                continue;
            };
            let second = Address::new(&bind.host, port);
            if let Some((key, ..)) = taken.iter().find(|(.., it)| it.bind.collides(&second)) {
                let problem = format!(
                    "{OFFSET} moves port {} to {port}, which {key} uses",
                    bind.port
                );
                return Err(self.refuse(OFFSET, problem).cure("use another offset"));
            }
        }
        Ok(())
    }

    fn check_distinct<'a>(
        &self,
        listeners: impl Iterator<Item = (&'static str, Transport, &'a Listen)>,
    ) -> Result<(), Refusal> {
        let mut taken: Vec<(&str, Endpoint)> = Vec::new();
        for (key, transport, Listen { bind, .. }) in listeners {
            let address = bind.clone();
            let endpoint = Endpoint { transport, address };
            if let Some((other, at)) = taken.iter().find(|(_, at)| at.address.collides(bind)) {
                let (one, two) = (self.shown(key, endpoint), self.shown(other, at));
                return Err(self
                    .refuse(
                        key,
                        format!("{key} and {other} use the same port: {one}; {two}"),
                    )
                    .cure("give each its own port"));
            }
            taken.push((key, endpoint));
        }
        Ok(())
    }
}
