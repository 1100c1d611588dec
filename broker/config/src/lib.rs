//! What a node is told: from flags, before variables, before a file, before defaults.
//!
//! Everything is checked here, once, and refused with its place and the cure; what
//! comes out is typed and complete. Nothing behind this module reads a variable.

mod activemq;
mod address;
mod admin;
mod authentication;
mod broker_name;
mod clients;
mod compatibility;
mod connector;
mod core_limits;
mod definitions;
mod dn;
mod embedded;
mod endpoint;
mod exposure;
mod file;
mod filter;
#[cfg(any(test, fuzzing))]
pub mod fuzz;
mod gateways;
mod hints;
mod image;
mod issuer;
mod jasypt;
mod jetty_password;
mod keys;
mod keystore;
mod links;
mod moment;
mod network;
mod origin;
mod paths;
mod permission;
mod policy;
mod proxies;
mod quota;
mod quoted;
mod refusal;
mod reported;
mod resolve;
mod secrets;
mod settings;
mod show;
mod site;
mod sql;
mod store;
mod text;
mod time_zone;
mod tls_version;
#[cfg(test)]
mod typed_test;
mod url_password;
mod user_table;
pub mod users;
mod value;
mod variables;
mod zookeeper;

use std::fmt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::ArgMatches;
use replicamq_core::quota::Quotas;
use replicamq_core::{Compatibility, Permissions, Policies};

pub use activemq::{Conversion, XmlOptions, configuration_path, convert};
pub use address::{Address, AdminUrl, HostName, NodeName, ZkAddress, ZkPath};
pub use admin::{AdminAccess, Roles};
pub(crate) use authentication::ConsoleUsers;
pub use authentication::{AnonymousFallback, Authentication, CertificateLogin, Ldap};
pub use clients::ANY_ORIGIN;
pub(crate) use connector::ProtocolOptions;
pub use connector::{names::NameSet, overrides::Overrides};
pub use core_limits::{CoreInputs, core_limits};
pub use definitions::{
    DEFINITION_KINDS, DEFINITIONS_BYTES_MAX, DefinedUser, DefinitionKind, Definitions, Difference,
    EditError, Entry, UserKind, with_disabled_user,
};
pub use dn::Dn;
pub use embedded::Embedded;
pub use endpoint::{Endpoint, Transport};
pub(crate) use gateways::PushTarget;
pub use issuer::{ConsoleClient, Issuer, KeyLocation};
pub use jasypt::Jasypt;
pub use jetty_password::JettyPassword;
pub use keys::{Digest, KEYS, Keys, SETTINGS, Setting, UnderDefinitions};
pub use keystore::{KeyStores, StoreAccess};
pub use links::{ReplicationTls, TlsMode, ZkSecurity};
pub use moment::{parse_duration, parse_moment};
pub use network::table::{
    REFERENCE_HEADINGS as NETWORK_REFERENCE_HEADINGS, reference_rows as network_reference_rows,
};
pub use network::{
    AllowedAddress, Announcement, DiscoveryUri, Interface, Multicast, NetworkConnector, NetworkUri,
    Peers, Reconnect, Target, announced_endpoint,
};
pub use policy::{effective as effective_policy, reference as policy_reference};
pub use proxies::{Proxies, ProxyProtocol};
pub use refusal::Refusal;
pub use reported::{MemberRole, ReportedStore, ZooKeeperState};
pub use resolve::REPLICAS_MAX;
pub use settings::{Reloaded, Settings};
pub use site::{SITE_PORT, Site, SiteAddress, SiteName, SiteRole};
pub(crate) use sql::SqlUrl;
pub use sql::{Database, DatabaseTls, DatabaseTlsMode, Dialect, Sql, TablePrefix};
pub use store::StoreKind;
pub use text::{
    BOM, Charset, Property, TextError, comments, declared_xml_encoding, decode_latin1,
    decode_properties, decode_text, has_utf16_bom, is_quoted, parse_properties, read_bytes,
    read_text, read_text_with_bom, split_option, text_lines, trim_text, utf8_or_latin1,
};
pub use time_zone::{LocalZone, known_time_zones};
pub use tls_version::TlsVersion;
pub use url_password::hide_url_passwords;
pub use user_table::{ListedPassword, ListedUser};
pub use value::{Bytes, Durability, Interval, LogFormat, Secret, Share, SyncMode, closest};
pub use variables::{MORE_VARIABLES, OTHERS as OTHER_VARIABLES};
pub use zookeeper::ZooKeeperKeys;

use origin::Origins;

/// A node's configuration, complete and checked.
#[derive(Debug, Clone)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "each is an independent setting"
)]
pub struct Config {
    /// The node's name.
    pub node: String,
    /// A standalone broker without a configured `node` takes the name that its directory records.
    pub adopts_node: bool,
    pub store: StoreKind,
    /// Where messages are kept; may not exist yet. It is `shared_directory` for the shared store and holds the journal
    /// of a journaled SQL store. The memory store and the plain SQL store do not use it.
    pub directory: PathBuf,
    /// For the shared store: a directory on this machine, where the broker records which store it has used.
    pub private_directory: Option<PathBuf>,
    /// Set if and only if `store` is `Sql`.
    pub sql: Option<Sql>,
    /// `None`: a standalone broker.
    pub cluster: Option<Cluster>,
    /// `None`: there is no second site.
    pub site: Option<Site>,
    /// When a send is safe.
    pub sync: SyncMode,
    /// What nodes, and tools that ask them, prove to know.
    pub security_token: Option<Secret>,
    /// Accepted like `security_token`, but never sent. Set only together with it.
    pub secondary_token: Option<Secret>,
    /// Other nodes may replicate and forward admin calls without sending a token.
    pub accepts_peers_without_token: bool,
    /// Where clients connect; none: they cannot. Those for STOMP come first.
    pub clients: Vec<ClientPort>,
    /// Threads for client connections; with 0 they run on the node's thread.
    pub io_threads: usize,
    /// Clients that can hear it are told where all nodes are.
    pub update_cluster_clients: bool,
    /// For the ports with TLS.
    pub tls: Option<Tls>,
    /// From which pages browsers may connect, beside those of the port's own host.
    pub web_origins: Vec<String>,
    /// The receivers to which WS-Notification may push.
    pub push_targets: Vec<PushTarget>,
    pub authentication: Authentication,
    /// The image's messaging user, who applies while nothing else says whether clients must log in. The runtime sets it.
    pub generated_user: Option<ListedUser>,
    /// The definitions for a store that has none.
    pub definitions_file: Option<PathBuf>,
    /// The security token is also the password of the user `admin`.
    pub admin_token_login: bool,
    /// Where operators' tools connect.
    pub admin: Option<Listen>,
    pub admin_access: AdminAccess,
    /// Set if the admin port accepts clients through a proxy.
    pub admin_proxy: Option<ProxyProtocol>,
    /// The admin port speaks TLS, with the certificate in `tls`.
    pub admin_tls: bool,
    /// The CAs that sign the certificates of admin ports; `None`: the system's.
    pub admin_tls_ca: Option<PathBuf>,
    pub intervals: Intervals,
    pub limits: Limits,
    /// What is so for some destinations.
    pub policies: Policies,
    /// Empty: every client may do everything.
    pub permissions: Permissions,
    /// The limits of users and groups.
    pub quotas: Quotas,
    /// The connectors that dial other brokers.
    pub network: Vec<NetworkConnector>,
    /// Messages get the verified name of their sender as `JMSXUserID`.
    pub populate_jmsx_user_id: bool,
    pub compatibility: Compatibility,
    /// `None` unless it is configured or the store is shared or SQL; the default depends on `cluster` and `node`.
    pub broker_name: Option<String>,
    /// A filter that parses.
    pub log: String,
    pub log_format: LogFormat,
    /// The URL for traces, which is empty if the `OTEL_` variables give it.
    pub otlp_endpoint: Option<String>,
    /// The keys from which the other fields were derived.
    pub settings: Settings,
}

/// A listener.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Listen {
    /// Where to listen; port 0 lets the system choose.
    pub bind: Address,
    /// What others are told to connect to; port 0 means the port that was chosen.
    pub advertised: Address,
}

/// What the clients of a port are meant to speak. The first bytes of each tell what it does speak, and
/// it is understood.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Language {
    Stomp,
    OpenWire,
    Amqp,
    Mqtt,
    Xmpp,
    WsNotification,
}

impl Language {
    /// The key that names its connectors.
    pub fn key(self) -> &'static str {
        match self {
            Self::Stomp => "stomp",
            Self::OpenWire => "openwire",
            Self::Amqp => "amqp",
            Self::Mqtt => "mqtt",
            Self::Xmpp => "xmpp",
            Self::WsNotification => "ws_notification",
        }
    }
}

impl fmt::Display for Language {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Stomp => "STOMP",
            Self::OpenWire => "OpenWire",
            Self::Amqp => "AMQP",
            Self::Mqtt => "MQTT",
            Self::Xmpp => "XMPP",
            Self::WsNotification => "WS-Notification",
        })
    }
}

/// A listener for clients.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClientPort {
    pub language: Language,
    pub transport: Transport,
    pub listen: Listen,
    /// Its clients at a time; `Limits` has the bound of all ports together, which is no lower.
    pub connections_max: usize,
    /// The same of a frame.
    pub frame_bytes_max: usize,
    /// OpenWire clients that agree to signs of life are gone after so long without one; 0: they
    /// are not asked for any. `None` unless the connector's address sets it.
    pub inactivity_ms: Option<u64>,
    /// Where the master announces this port; only for OpenWire.
    pub discovery: Option<DiscoveryUri>,
    /// TLS clients must present a certificate here, even if that is optional on other ports.
    pub needs_certificate: bool,
    /// The connector's options for AMQP, MQTT and TLS.
    pub protocols: ProtocolOptions,
    /// Set if the connector accepts clients through a proxy.
    pub proxy: Option<ProxyProtocol>,
}

/// The server certificate and client authentication of the TLS ports. The files are PEM, unless `stores` says otherwise.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Tls {
    pub certificate: PathBuf,
    pub key: PathBuf,
    /// `None`: clients are not asked for certificates.
    pub clients: Option<TlsClients>,
    pub stores: KeyStores,
}

/// Whose certificates count.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TlsClients {
    pub ca: PathBuf,
    /// Clients without one are refused.
    pub are_needed: bool,
}

/// Where a cluster lives in ZooKeeper, if nothing else is said.
pub const ZK_PATH_DEFAULT: &str = "/replicamq";

/// What makes a node one of several.
#[derive(Debug, Clone)]
pub struct Cluster {
    /// At least 1.
    pub replicas: u32,
    /// `replicas` was derived from `members`, so the size of an existing cluster overrides it.
    pub adopts_size: bool,
    /// Distinct node names; empty if the key is not set.
    pub members: Vec<String>,
    pub weight: u32,
    pub replication: Listen,
    /// `bind` was not set, so its address family may follow the advertised address.
    pub bind_is_default: bool,
    /// Never empty.
    pub zk_servers: Vec<Address>,
    pub zk_path: String,
    pub zk_password: Option<Secret>,
    pub zk_session_timeout: Duration,
    pub zk_security: ZkSecurity,
    /// `None`: clear text only.
    pub tls: Option<ReplicationTls>,
}

/// Invariant: heartbeat < lease < suspicion, except that the lease of a shared or SQL store may be longer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Intervals {
    pub heartbeat: Duration,
    pub lease: Duration,
    pub suspicion: Duration,
}

/// Bounds, each above zero but for the rates.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limits {
    pub frame_bytes_max: usize,
    pub connections_max: usize,
    pub connect_timeout: Duration,
    /// Of a client's heart-beats.
    pub heart_beat_grace_percent: u32,
    pub duplicate_window: u32,
    pub destinations_max: usize,
    pub durables_max: usize,
    pub connection_temporaries_max: usize,
    pub mqtt_retained_bytes_max: usize,
    pub selector_bytes_max: usize,
    pub transaction_messages_max: u64,
    pub transaction_bytes_max: u64,
    pub transaction_acks_max: usize,
    pub connection_bytes_max: u64,
    /// Of the memory that this process may have.
    pub memory_bytes_max: Share,
    /// 0: no limit.
    pub store_bytes_max: Share,
    /// 0: no limit of its own.
    pub temp_bytes_max: Share,
    pub log_segment_bytes: u64,
    pub log_retention_bytes: u64,
    /// Only the default is reduced on a small volume.
    pub is_log_retention_default: bool,
    pub log_retention_age: Duration,
    /// Bytes a second for each; 0: as many as go.
    pub snapshot_rate: u64,
    /// Bytes a second; 0: nothing is scrubbed.
    pub scrub_rate: u64,
}

/// A configuration with what a user should be told about it.
#[derive(Debug)]
pub struct Loaded {
    pub config: Config,
    /// What is allowed and probably not meant.
    pub warnings: Vec<String>,
    /// Every key as it counts, for `--check-config`.
    effective: Keys,
    origins: Origins,
}

impl Config {
    /// Whether the store keeps files in `directory`.
    pub fn uses_directory(&self) -> bool {
        match &self.sql {
            Some(sql) => sql.journal_interval.is_some(),
            None => self.store != StoreKind::Memory,
        }
    }

    /// Whether brokers compete for the lock of one store, and the losers wait as standbys.
    pub fn has_standbys(&self) -> bool {
        let is_shared = |sql: &Sql| sql.journal_interval.is_none();
        self.store == StoreKind::Shared || self.sql.as_ref().is_some_and(is_shared)
    }

    /// The first port that takes STOMP without TLS.
    pub fn plain_stomp(&self) -> Option<&Listen> {
        let is_plain =
            |port: &&ClientPort| port.transport == Transport::Tcp && !port.needs_gateway();
        self.clients.iter().find(is_plain).map(|port| &port.listen)
    }

    /// Where clients reach this node, for operators and for the other nodes' clients.
    pub fn client_addresses(&self) -> String {
        let shown: Vec<String> = self.clients.iter().map(ClientPort::url).collect();
        shown.join(",")
    }
}

impl ClientPort {
    /// Where clients reach it, as those of `ActiveMQ` write it: with `tcp://` and `ssl://` they speak OpenWire.
    pub fn url(&self) -> String {
        let scheme = match (self.language, self.transport) {
            (Language::OpenWire, transport) => transport.scheme(),
            (_, Transport::WebSocket) => "ws",
            (_, Transport::WebSocketTls) => "wss",
            (Language::Amqp, Transport::Tls) => "amqps",
            (Language::Mqtt, Transport::Tls) => "mqtts",
            _ => self.name(),
        };
        format!("{scheme}://{}", self.listen.advertised.authority())
    }

    /// The connector's name in the console and in Jolokia's beans.
    pub fn name(&self) -> &'static str {
        match (self.language, self.transport) {
            (Language::Xmpp, Transport::Tls) => "xmpps",
            (Language::Xmpp, _) => "xmpp",
            (Language::WsNotification, Transport::Https) => "wsn+https",
            (Language::WsNotification, _) => "wsn+http",
            (Language::OpenWire, Transport::Tcp) => "openwire",
            (Language::Stomp, Transport::Tcp) => "stomp",
            (Language::Stomp, Transport::Tls) => "stomp+ssl",
            (Language::Amqp, Transport::Tcp) => "amqp",
            (Language::Amqp, Transport::Tls) => "amqp+ssl",
            (Language::Mqtt, Transport::Tcp) => "mqtt",
            (Language::Mqtt, Transport::Tls) => "mqtt+ssl",
            (_, transport) => transport.scheme(),
        }
    }

    /// Whether the crate `replicamq-gateways` serves this port.
    pub fn needs_gateway(&self) -> bool {
        self.transport.is_tunnel() || self.language == Language::Xmpp
    }
}

impl Loaded {
    /// Takes the node name that the data directory records, unless a name is configured or this is a cluster node.
    pub fn adopt_node(&mut self, recorded: String) {
        if self.config.adopts_node {
            self.effective.node = Some(NodeName(recorded.clone()));
            self.config.node = recorded;
        }
    }

    /// Whether no flag, variable or file sets the key.
    pub fn is_default(&self, key: &str) -> bool {
        *self.origins.of(key) == origin::Origin::Default
    }

    /// Refuses the value of a key for what only shows when it is used.
    pub fn refuse(&self, key: &str, problem: String, cure: &str) -> Refusal {
        Refusal::at(self.origins.of(key), problem).cure(cure)
    }

    /// Refuses the `[[network]]` table at `index`.
    pub fn refuse_network(&self, index: usize, problem: String, cure: &str) -> Refusal {
        Refusal::at(
            self.origins.of_table(network::table::NETWORK, index),
            problem,
        )
        .cure(cure)
    }

    /// The effective configuration as TOML, with where each value came from;
    /// secrets are hidden.
    pub fn to_toml(&self) -> String {
        show::to_toml(&self.effective, &self.origins)
    }
}

/// Joins flags and variables (as clap read them) with a file and the defaults.
pub fn load(mut given: Keys, matches: &ArgMatches, file: Option<&Path>) -> Result<Loaded, Refusal> {
    let variables = std::env::vars_os().map(|(name, _)| name.to_string_lossy().into_owned());
    let unknown = variables::check(variables)?;
    let mut origins = Origins::from_matches(matches);
    let mut warnings = Vec::new();
    let purpose = activemq::Purpose::Serve {
        options: XmlOptions::from_matches(matches),
        given: &mut given,
        warnings: &mut warnings,
    };
    let read = file.map(|path| file::read_for(purpose, path, &mut origins));
    let read = read.transpose()?.unwrap_or_default();
    let mut loaded = resolve::resolve(given.or(read), origins, &resolve::Surroundings::here())?;
    loaded.warnings.extend(warnings);
    loaded.warnings.extend(unknown);
    let is_empty = |path: &&Path| {
        path.metadata()
            .is_ok_and(|file| file.is_file() && file.len() == 0)
    };
    let empty = file.filter(is_empty);
    loaded
        .warnings
        .extend(empty.map(|path| format!("the configuration file {} is empty", path.display())));
    Ok(loaded)
}

/// A node's configuration from its file, for tools that talk to the node. The environment only supplies what the file
/// omits of a shared or SQL store's location and login.
pub fn load_file(path: &Path) -> Result<Config, Refusal> {
    let mut origins = Origins::default();
    let keys = file::read(path, &mut origins)?;
    let keys = store::with_variables(keys, paths::process_variable)?;
    let loaded = resolve::resolve(keys, origins, &resolve::Surroundings::here())?;
    Ok(loaded.config)
}

/// The configuration of a broker that stands alone with its data here.
pub fn load_directory(directory: &Path) -> Result<Config, Refusal> {
    let keys = Keys {
        directory: Some(directory.to_owned()),
        ..Keys::default()
    };
    let loaded = resolve::resolve(keys, Origins::default(), &resolve::Surroundings::here())?;
    Ok(loaded.config)
}

/// Reads a security token file.
pub fn read_secret_file(path: &Path) -> Result<Secret, Refusal> {
    secrets::read_token(&expanded(path)?)
        .map_err(|(problem, hint)| Refusal::new(path.display().to_string(), problem).cure(hint))
}

/// Expands a path that a command got as a flag or variable, in the same way as `serve`.
pub fn expanded(path: &Path) -> Result<PathBuf, Refusal> {
    match paths::expand(path, paths::process_variable) {
        Ok(paths::Expansion::Path(path)) => Ok(path),
        Ok(paths::Expansion::Literal) => Ok(path.to_owned()),
        Err(problem) => Err(Refusal::new(path.display().to_string(), problem)),
    }
}
