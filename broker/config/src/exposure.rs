//! Refuses ports that would be open beyond loopback by default, and lists those that the configuration opens explicitly.

use crate::origin::Origin;
use crate::{ClientPort, Config, Listen, Refusal, TlsMode, image};

impl Config {
    /// The risk and the remedy of each port that the configuration opens to anyone who can reach it.
    pub fn exposures(&self) -> Vec<(String, &'static str)> {
        let mut found = Vec::new();
        if let Some(replication) = self.exposed_replication()
            && self.accepts_peers_without_token
        {
            found.push((
                format!(
                    "replication on {} accepts nodes without a security_token: anyone who can reach it can read and write every message",
                    replication.bind
                ),
                "set the same security_token on every node, and then remove accept_peers_without_token",
            ));
        }
        let logins = &self.authentication;
        if let Some(ports) = self.exposed_clients()
            && (logins.anonymous || logins.is_waived && !logins.is_required())
        {
            found.push((
                format!(
                    "clients need no login on {ports}: anyone who can reach that can send and receive messages"
                ),
                "add users, and remove client_login = false, require_login = false and anonymous_access",
            ));
        }
        found
    }

    /// Fails if other machines can reach a client port, and nothing says whether their clients must log in.
    pub fn check_client_login(&self) -> Result<(), Refusal> {
        let is_chosen = self.authentication.is_required() || self.authentication.is_waived;
        let Some(ports) = self.exposed_clients().filter(|_| !is_chosen) else {
            return Ok(());
        };
        let remedies = if image::is_in_use() {
            "to require logins, set ACTIVEMQ_CONNECTION_USER and ACTIVEMQ_CONNECTION_PASSWORD, or set REPLICAMQ_CLIENT_LOGIN=true and add users to the definitions; to admit anyone, set REPLICAMQ_CLIENT_LOGIN=false"
        } else {
            "to require logins, set users_file, or set client_login = true and add users to the definitions; to admit anyone, set client_login = false"
        };
        let problem = format!(
            "other machines can reach {ports}, but there are no users, and client_login is not set"
        );
        Err(Refusal::at(&Origin::Default, problem).cure(remedies))
    }

    /// Fails if any process on another machine could take a node's place, unless the configuration allows that.
    pub fn check_replication(&self) -> Result<(), Refusal> {
        let is_chosen = self.security_token.is_some() || self.accepts_peers_without_token;
        let Some(replication) = self.exposed_replication().filter(|_| !is_chosen) else {
            return Ok(());
        };
        let problem = format!(
            "replication listens on {} without a security_token, so anyone who can reach it could read and write every message",
            replication.bind
        );
        Err(Refusal::at(&Origin::Default, problem).cure(
            "set the same security_token_file on every node, or replication_tls = \"required\"; while other nodes run without the token, or to stay without one, set accept_peers_without_token = true",
        ))
    }

    /// Whether other hosts can reach the admin port, directly or through a listed proxy.
    pub fn is_admin_exposed(&self) -> bool {
        self.admin_proxy.is_some() || self.admin.as_ref().is_some_and(|it| !it.bind.is_loopback())
    }

    /// The addresses of the client ports that other hosts can reach without a certificate, directly or through a listed proxy.
    pub fn exposed_clients(&self) -> Option<String> {
        let exposed = self
            .clients
            .iter()
            .filter(|port| port.proxy.is_some() || !port.listen.bind.is_loopback())
            .filter(|port| !self.needs_certificate(port));
        let addresses: Vec<String> = exposed.map(|port| port.listen.bind.to_string()).collect();
        (!addresses.is_empty()).then(|| addresses.join(" and "))
    }

    /// The replication port, if other hosts can reach it without a certificate.
    fn exposed_replication(&self) -> Option<&Listen> {
        let cluster = self.cluster.as_ref()?;
        let mut tls = cluster.tls.iter();
        let requires_tls = tls.any(|tls| tls.mode == TlsMode::Required);
        (!requires_tls && !cluster.replication.bind.is_loopback()).then_some(&cluster.replication)
    }

    fn needs_certificate(&self, port: &ClientPort) -> bool {
        let clients = self.tls.as_ref().and_then(|tls| tls.clients.as_ref());
        port.transport.is_tls()
            && clients.is_some_and(|one| one.are_needed || port.needs_certificate)
    }
}

#[cfg(test)]
mod tests {
    use crate::{Config, Definitions, Embedded};

    const USER: &str = "[[user]]\nname = 'a'\npassword = 'b'";

    fn config(text: &str) -> Config {
        let sources = Embedded {
            texts: vec![format!("directory = '/nonexistent'\n{text}")],
            ..Embedded::default()
        };
        sources.load().unwrap().config
    }

    #[test]
    fn every_kind_of_client_port_beyond_loopback_needs_a_choice() {
        for port in [
            "stomp = '0.0.0.0:1'",
            "mqtt = 'ws://[::]:1'",
            "openwire = 'udp://192.0.2.1:1'",
            "openwire = 'http://mq.example:1'",
            "xmpp = '0.0.0.0:1'",
            "ws_notification = 'http://0.0.0.0:1'",
            "amqp = '127.0.0.1:1?proxyProtocol=127.0.0.1'",
        ] {
            let refusal = config(port).check_client_login().unwrap_err().to_string();
            assert!(refusal.contains("client_login = false"), "{refusal}");
            for choice in ["client_login = false", "client_login = true", USER] {
                let chosen = config(&format!("{port}\n{choice}"));
                assert_eq!(chosen.check_client_login(), Ok(()), "{port}");
            }
        }
        assert_eq!(config("stomp = '[::1]:1'").check_client_login(), Ok(()));
    }

    #[test]
    fn client_login_applies_unless_the_definitions_decide() {
        for (own, definitions, expected) in [
            ("", "", None),
            (USER, "", None),
            ("client_login = true", "", Some(true)),
            ("client_login = false", "", Some(false)),
            ("client_login = false", USER, Some(true)),
            ("client_login = true", "require_login = false", Some(false)),
            ("", "require_login = false", Some(false)),
        ] {
            let effective = config(&format!("stomp = '0.0.0.0:1'\n{own}"))
                .with_definitions(&Definitions::parse(definitions).unwrap())
                .unwrap();
            let chosen = effective.check_client_login().ok();
            let is_required = chosen.map(|()| effective.authentication.is_required());
            assert_eq!(is_required, expected, "{own} / {definitions}");
        }
    }

    #[test]
    fn replication_beyond_loopback_needs_a_token_or_required_tls() {
        let tls = "replication_tls_ca = '/a'\nreplication_tls_certificate = '/c'\nreplication_tls_key = '/k'";
        for (text, starts) in [
            ("", false),
            (&*format!("{tls}\nreplication_tls = 'optional'"), false),
            (tls, true),
            ("bind = '127.0.0.1:1'", true),
            ("security_token = 't'", true),
            ("accept_peers_without_token = true", true),
        ] {
            let checked = config(&format!("zk_address = 'zk:1'\n{text}")).check_replication();
            assert_eq!(checked.is_ok(), starts, "{text}");
        }
    }
}
