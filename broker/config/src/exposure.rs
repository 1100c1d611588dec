//! Finds the ports that are open beyond loopback without a guard.

use crate::{ClientPort, Config, TlsMode};

impl Config {
    /// The risk and the remedy of each port that accepts anyone who can reach it.
    pub fn exposures(&self) -> Vec<(String, &'static str)> {
        let mut found = Vec::new();
        let has_token = self.security_token.is_some();
        if let Some(admin) = &self.admin
            && self.is_admin_exposed()
            && !has_token
            && !self.admin_access.requires_login
        {
            found.push((
                format!(
                    "admin listens on {} and its gRPC API needs no login: anyone who can reach it can move and delete messages",
                    admin.bind
                ),
                "set admin_login = true or a security_token",
            ));
        }
        if let Some(cluster) = &self.cluster
            && !cluster.replication.bind.is_loopback()
            && cluster
                .tls
                .as_ref()
                .is_none_or(|tls| tls.mode != TlsMode::Required)
            && !has_token
        {
            found.push((
                format!(
                    "replication listens on {} without a security_token: anyone who can reach it can read and write every message",
                    cluster.replication.bind
                ),
                "set the same security_token on every node",
            ));
        }
        let open = self
            .clients
            .iter()
            .filter(|port| port.proxy.is_some() || !port.listen.bind.is_loopback())
            .filter(|port| !self.authenticates(port));
        let open: Vec<String> = open.map(|port| port.listen.bind.to_string()).collect();
        if !open.is_empty() {
            found.push((
                format!(
                    "clients need no login on {}: anyone who can reach that can send and receive messages",
                    open.join(" and ")
                ),
                "set users_file, and leave anonymous_access off",
            ));
        }
        found
    }

    /// Whether other hosts can reach the admin port, directly or through a listed proxy.
    pub fn is_admin_exposed(&self) -> bool {
        self.admin_proxy.is_some() || self.admin.as_ref().is_some_and(|it| !it.bind.is_loopback())
    }

    fn authenticates(&self, port: &ClientPort) -> bool {
        let clients = self.tls.as_ref().and_then(|tls| tls.clients.as_ref());
        let needs_certificate = port.transport.is_tls()
            && clients.is_some_and(|one| one.are_needed || port.needs_certificate);
        needs_certificate || self.authentication.is_required() && !self.authentication.anonymous
    }
}
