//! The connectors for clients: where they listen, what they are called outside, and what TLS and
//! browsers need.

use super::Resolver;
use crate::address::Address;
use crate::clients::ClientAuth;
use crate::connector::ClientConnector;
use crate::endpoint::{Endpoint, List};
use crate::refusal::Refusal;
use crate::{ClientPort, KeyStores, Language, Limits, Listen, Tls, TlsClients};

impl Language {
    /// What its connectors are called outside.
    fn advertise_key(self) -> &'static str {
        match self {
            Self::Stomp => "advertise_stomp",
            Self::OpenWire => "advertise_openwire",
            Self::Amqp => "advertise_amqp",
            Self::Mqtt => "advertise_mqtt",
            Self::Xmpp | Self::WsNotification => "hostname",
        }
    }

    /// The port that is opened on loopback if the key is not set.
    fn default_port(self) -> Option<u16> {
        match self {
            Self::Stomp => Some(61613),
            Self::OpenWire => Some(61616),
            Self::Amqp | Self::Mqtt | Self::Xmpp | Self::WsNotification => None,
        }
    }
}

impl Resolver {
    pub(super) fn client_ports(
        &mut self,
        hostname: &str,
        limits: &Limits,
    ) -> Result<Vec<ClientPort>, Refusal> {
        let mut ports = Vec::new();
        for language in [
            Language::Stomp,
            Language::OpenWire,
            Language::Amqp,
            Language::Mqtt,
            Language::Xmpp,
            Language::WsNotification,
        ] {
            let bound = self.bound(language)?;
            let told = self.advertised(language, &bound, hostname)?;
            let pairs = bound.into_iter().zip(told);
            ports.extend(
                pairs.map(|(connector, told)| self.client_port(language, connector, told, limits)),
            );
        }
        Ok(ports)
    }

    fn bound(&mut self, language: Language) -> Result<Vec<ClientConnector>, Refusal> {
        let keys = &mut self.keys;
        let said = match language {
            Language::Stomp => &mut keys.stomp,
            Language::OpenWire => &mut keys.openwire,
            Language::Amqp => &mut keys.amqp,
            Language::Mqtt => &mut keys.mqtt,
            Language::Xmpp => &mut keys.xmpp,
            Language::WsNotification => &mut keys.ws_notification,
        };
        let usual = || {
            let on_loopback = |port| Endpoint::tcp(Address::new("127.0.0.1", port)).into();
            List(Vec::from_iter(language.default_port().map(on_loopback)))
        };
        let bound = &mut said.get_or_insert_with(usual).0;
        let mut has_xmpp_scheme = false;
        for connector in bound.iter_mut() {
            has_xmpp_scheme |= std::mem::take(&mut connector.has_xmpp_scheme);
        }
        let bound = bound.clone();
        if has_xmpp_scheme && language != Language::Xmpp {
            let key = language.key();
            let problem = format!("{key} has an xmpp:// address, but its ports do not speak XMPP");
            return Err(self.refuse(key, problem).cure("move it to the xmpp key"));
        }
        for connector in &bound {
            self.check_transport(language, &connector.endpoint)?;
        }
        Ok(bound)
    }

    /// What clients are told to connect to: as many addresses as are listened on.
    fn advertised(
        &mut self,
        language: Language,
        bound: &[ClientConnector],
        hostname: &str,
    ) -> Result<Vec<Endpoint>, Refusal> {
        let outside = |connector: &ClientConnector| {
            let mut endpoint = connector.endpoint.clone();
            if endpoint.address.is_unspecified() {
                hostname.clone_into(&mut endpoint.address.host);
            }
            endpoint
        };
        let usual = || List(bound.iter().map(outside).collect());
        let said = match language {
            Language::Stomp => &mut self.keys.advertise_stomp,
            Language::OpenWire => &mut self.keys.advertise_openwire,
            Language::Amqp => &mut self.keys.advertise_amqp,
            Language::Mqtt => &mut self.keys.advertise_mqtt,
            Language::Xmpp | Language::WsNotification => return Ok(usual().0),
        };
        let told = said.get_or_insert_with(usual).0.clone();
        let (key, advertise_key) = (language.key(), language.advertise_key());
        if let Some(nowhere) = told.iter().find(|told| told.address.is_unspecified()) {
            return Err(self
                .refuse(
                    advertise_key,
                    format!("cannot advertise {nowhere}: it is a wildcard address"),
                )
                .cure("use the IP address or host name at which this machine can be reached"));
        }
        let listened = bound.iter().map(|one| one.endpoint.transport);
        if listened.eq(told.iter().map(|one| one.transport)) {
            return Ok(told);
        }
        let bound = self.shown(key, List(bound.to_vec()));
        let told = List(told);
        Err(self
            .refuse(
                advertise_key,
                format!("{advertise_key} = {told} does not match {key}: {bound}"),
            )
            .cure("list the same number of addresses, with the same schemes and in the same order"))
    }

    fn client_port(
        &mut self,
        language: Language,
        ClientConnector {
            endpoint, options, ..
        }: ClientConnector,
        told: Endpoint,
        limits: &Limits,
    ) -> ClientPort {
        let (connections, frame) = (options.connections_max, options.frame_bytes_max);
        ClientPort {
            language,
            transport: endpoint.transport,
            connections_max: self.least(
                &endpoint,
                connections,
                "connections_max",
                limits.connections_max,
            ),
            frame_bytes_max: self.least(
                &endpoint,
                frame,
                "frame_bytes_max",
                limits.frame_bytes_max,
            ),
            inactivity_ms: match options.protocols.overrides.inactivity_monitor {
                Some(false) => Some(0),
                _ => options.inactivity_ms,
            },
            discovery: options.discovery,
            needs_certificate: options.needs_certificate,
            protocols: options.protocols,
            proxy: None,
            listen: Listen {
                bind: endpoint.address,
                advertised: told.address,
            },
        }
    }

    /// The bound of one connector, or that of all where it is lower.
    fn least(&mut self, at: &Endpoint, said: Option<u64>, key: &str, most: usize) -> usize {
        let Some(said) = said else {
            return most;
        };
        let lower = usize::try_from(said).ok().filter(|said| *said <= most);
        lower.unwrap_or_else(|| {
            self.warnings.push(format!(
                "the options of {at} allow {said}, but {key} = {most} limits all connectors"
            ));
            most
        })
    }

    /// What the connectors with TLS prove and ask for; `None` without such a connector.
    pub(super) fn tls(
        &mut self,
        ports: &[ClientPort],
        admin_tls: bool,
    ) -> Result<Option<Tls>, Refusal> {
        self.check_needed_certificates(ports)?;
        let keys = &self.keys;
        let has_identity = keys.tls_certificate.is_some() || keys.tls_keystore.is_some();
        // XMPP starts TLS on its plain port.
        let uses_tls = |port: &&ClientPort| {
            port.transport.is_tls() || has_identity && port.language == Language::Xmpp
        };
        let secure = ports.iter().find(uses_tls);
        let has_other_use =
            admin_tls || keys.replication_tls_ca.is_some() || keys.site_tls_ca.is_some();
        let useless = [
            (
                "tls_certificate",
                keys.tls_certificate.is_some() && !has_other_use,
            ),
            ("tls_key", keys.tls_key.is_some() && !has_other_use),
            ("tls_client_ca", keys.tls_client_ca.is_some()),
            ("tls_client_crl", keys.tls_client_crl.is_some()),
            // `none` is what --check-config shows for an admin port with TLS.
            (
                "tls_client_auth",
                keys.tls_client_auth
                    .is_some_and(|auth| !admin_tls || auth != ClientAuth::None),
            ),
        ];
        if let Some((key, _)) = useless.iter().find(|(_, set)| *set && secure.is_none()) {
            return Err(self
                .refuse(key, format!("{key} requires a TLS connector, but none of openwire, stomp, amqp and mqtt has one"))
                .cure(&format!("add one, such as stomp = \"tcp://127.0.0.1:61613,ssl://0.0.0.0:61614\", or remove {key}")));
        }
        let Some(named) = secure
            .map(|port| port.language.key())
            .or(admin_tls.then_some("admin"))
        else {
            return Ok(None);
        };
        let or_store = |pem: &Option<_>| pem.clone().or(keys.tls_keystore.clone());
        let files = (or_store(&keys.tls_certificate), or_store(&keys.tls_key));
        let (Some(certificate), Some(key)) = files else {
            let missing = if keys.tls_certificate.is_none() {
                "tls_certificate"
            } else {
                "tls_key"
            };
            return Err(self
                .refuse(named, format!("{named} has a TLS connector, but {missing} is not set"))
                .cure("set tls_certificate and tls_key to the PEM files of this node's certificate and private key, or set tls_keystore"));
        };
        Ok(Some(Tls {
            certificate,
            key,
            clients: self.tls_clients()?,
            stores: KeyStores {
                revocations: self.keys.tls_client_crl.clone(),
                sni_identity: self.sni_identity()?,
                ..self.key_stores()?
            },
        }))
    }

    fn check_needed_certificates(&self, ports: &[ClientPort]) -> Result<(), Refusal> {
        let is_requested = match self.keys.tls_client_auth {
            Some(auth) => auth != ClientAuth::None,
            None => self.keys.tls_client_ca.is_some(),
        };
        let is_unfit = |port: &&ClientPort| {
            port.needs_certificate && !(is_requested && port.transport.is_tls())
        };
        let Some(port) = ports.iter().find(is_unfit) else {
            return Ok(());
        };
        let problem = format!(
            "needClientAuth on {} requires TLS with client certificates",
            port.listen.bind
        );
        let hint = "use ssl:// or wss://, and set tls_client_auth = \"want\" with tls_client_ca or tls_truststore";
        Err(self.refuse(port.language.key(), problem).cure(hint))
    }

    fn tls_clients(&mut self) -> Result<Option<TlsClients>, Refusal> {
        let usual = match &self.keys.tls_client_ca {
            Some(_) => ClientAuth::Need,
            None => ClientAuth::None,
        };
        let auth = *self.keys.tls_client_auth.get_or_insert(usual);
        // A trust store may be there for the network connectors alone.
        let store = self.keys.tls_truststore.clone();
        let store = store.filter(|_| auth != ClientAuth::None);
        match (auth, self.keys.tls_client_ca.clone().or(store)) {
            (ClientAuth::None, None) if self.keys.tls_client_crl.is_some() => Err(self
                .refuse("tls_client_crl", "tls_client_crl is set, but clients are not asked for certificates".to_owned())
                .cure("set tls_client_auth to want or need, or remove tls_client_crl")),
            (ClientAuth::None, None) => Ok(None),
            (ClientAuth::None, Some(_)) => Err(self
                .refuse("tls_client_auth", "tls_client_auth = none disables client certificates, but tls_client_ca is set".to_owned())
                .cure("use want or need, or remove tls_client_ca")),
            (ClientAuth::Want | ClientAuth::Need, None) => Err(self
                .refuse("tls_client_auth", format!("tls_client_auth = {auth} requests client certificates, but tls_client_ca is not set"))
                .cure("set tls_client_ca to the PEM file of the CA that signs them, or set tls_truststore")),
            (ClientAuth::Want | ClientAuth::Need, Some(ca)) => Ok(Some(TlsClients {
                ca,
                are_needed: auth == ClientAuth::Need,
            })),
        }
    }

    pub(super) fn web_origins(&self, ports: &[ClientPort]) -> Result<Vec<String>, Refusal> {
        let Some(origins) = &self.keys.web_origins else {
            return Ok(Vec::new());
        };
        if ports.iter().any(|port| port.transport.is_web()) {
            return Ok(origins.0.clone());
        }
        Err(self
            .refuse("web_origins", "web_origins requires a WebSocket connector, but none of stomp, amqp and mqtt has one".to_owned())
            .cure("add one to stomp, such as \"tcp://127.0.0.1:61613,ws://0.0.0.0:61615\", or remove web_origins"))
    }
}
