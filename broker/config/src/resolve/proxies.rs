//! Decides which ports read the PROXY protocol.

use super::Resolver;
use crate::{Config, Listen, Proxies, ProxyProtocol, Refusal, Transport};

pub(super) const OFFSET: &str = "proxy_port_offset";

impl Resolver {
    /// Fills in `proxy` of the client ports, and `admin_proxy`.
    pub(super) fn proxy_protocol(&mut self, config: &mut Config) -> Result<(), Refusal> {
        let common = self.keys.proxy_protocol.get_or_insert_default().clone();
        let offset = *self.keys.proxy_port_offset.get_or_insert(0);
        for port in &mut config.clients {
            if port.transport != Transport::Udp {
                let proxies = port.protocols.proxies.as_ref().unwrap_or(&common);
                port.proxy = self.proxied(&port.listen, proxies, offset)?;
            }
        }
        if let Some(admin) = &config.admin {
            config.admin_proxy = self.proxied(admin, &common, offset)?;
        }
        if offset > 0 && common.is_empty() && config.clients.iter().all(|it| it.proxy.is_none()) {
            return Err(self
                .refuse(OFFSET, format!("{OFFSET} is set, but no proxy is listed"))
                .cure("set proxy_protocol to the addresses of the proxies"));
        }
        Ok(())
    }

    fn proxied(
        &self,
        Listen { bind, .. }: &Listen,
        proxies: &Proxies,
        offset: u32,
    ) -> Result<Option<ProxyProtocol>, Refusal> {
        if proxies.is_empty() {
            return Ok(None);
        }
        if offset > 0 && bind.port == 0 {
            return Err(self
                .refuse(OFFSET, format!("{OFFSET} cannot be added to {bind}"))
                .cure("use a fixed port instead of 0"));
        }
        let port = u16::try_from(offset.saturating_add(bind.port.into())).map_err(|_| {
            let problem = format!("{OFFSET} = {offset} moves port {} beyond 65535", bind.port);
            self.refuse(OFFSET, problem).cure("use a smaller offset")
        })?;
        Ok(Some(ProxyProtocol {
            proxies: proxies.clone(),
            second_port: (offset > 0).then_some(port),
        }))
    }
}
