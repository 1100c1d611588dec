//! What a node is told: from flags, before variables, before a file, before defaults.
//!
//! Everything is checked here, once, and refused with its place and the cure; what
//! comes out is typed and complete. Nothing behind this module reads a variable.

mod address;
mod broker_name;
mod clients;
mod compatibility;
mod connector;
mod endpoint;
mod file;
mod filter;
#[cfg(any(test, fuzzing))]
pub(crate) mod fuzz;
mod hints;
mod keys;
mod origin;
mod paths;
mod policy;
mod quoted;
mod refusal;
mod resolve;
mod secrets;
mod show;
mod text;
#[cfg(test)]
mod typed_test;
mod value;
mod variables;
mod zookeeper;

use std::fmt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::ArgMatches;
use replicamq_core::{Compatibility, Policies};

pub(crate) use address::Address;
pub(crate) use clients::ANY_ORIGIN;
pub(crate) use endpoint::{Endpoint, Transport};
#[cfg(test)]
pub(crate) use keys::KEYS;
pub(crate) use keys::Keys;
#[cfg(test)]
pub(crate) use policy::reference as policy_reference;
pub(crate) use refusal::Refusal;
pub(crate) use text::{
    BOM, decode_text, has_utf16_bom, is_utf16, read_text, split_option, text_lines, trim_text,
};
pub(crate) use value::{Durability, Interval, LogFormat, Secret, Share, SyncMode, closest};
#[cfg(test)]
pub(crate) use variables::OTHERS as OTHER_VARIABLES;
pub(crate) use zookeeper::ZooKeeperKeys;

use origin::Origins;

/// A node's configuration, complete and checked.
#[derive(Debug, Clone)]
pub(crate) struct Config {
    /// The node's name.
    pub(crate) node: String,
    /// A standalone broker without a configured `node` takes the name that its directory records.
    pub(crate) adopts_node: bool,
    /// Where messages are kept; may not exist yet.
    pub(crate) directory: PathBuf,
    /// `None`: a standalone broker.
    pub(crate) cluster: Option<Cluster>,
    /// When a send is safe.
    pub(crate) sync: SyncMode,
    /// What nodes, and tools that ask them, prove to know.
    pub(crate) security_token: Option<Secret>,
    /// Where clients connect; none: they cannot. Those for STOMP come first.
    pub(crate) clients: Vec<ClientPort>,
    /// Clients that can hear it are told where all nodes are.
    pub(crate) update_cluster_clients: bool,
    /// For the ports with TLS.
    pub(crate) tls: Option<Tls>,
    /// From which pages browsers may connect, beside those of the port's own host.
    pub(crate) web_origins: Vec<String>,
    /// Who may connect, if not everybody.
    pub(crate) logins: Option<Logins>,
    /// Where operators' tools connect.
    pub(crate) admin: Option<Listen>,
    pub(crate) intervals: Intervals,
    pub(crate) limits: Limits,
    /// What is so for some destinations.
    pub(crate) policies: Policies,
    pub(crate) compatibility: Compatibility,
    /// `None` unless it is configured; the default depends on `cluster` and `node`.
    pub(crate) broker_name: Option<String>,
    /// A filter that parses.
    pub(crate) log: String,
    pub(crate) log_format: LogFormat,
}

/// A listener.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Listen {
    /// Where to listen; port 0 lets the system choose.
    pub(crate) bind: Address,
    /// What others are told to connect to; port 0 means the port that was chosen.
    pub(crate) advertised: Address,
}

/// What the clients of a port are meant to speak. The first bytes of each tell what it does speak, and
/// it is understood.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Language {
    Stomp,
    OpenWire,
}

impl Language {
    /// The key that names its connectors.
    pub(crate) fn key(self) -> &'static str {
        match self {
            Self::Stomp => "stomp",
            Self::OpenWire => "openwire",
        }
    }
}

impl fmt::Display for Language {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Stomp => "STOMP",
            Self::OpenWire => "OpenWire",
        })
    }
}

/// A listener for clients.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ClientPort {
    pub(crate) language: Language,
    pub(crate) transport: Transport,
    pub(crate) listen: Listen,
    /// Its clients at a time; `Limits` has the bound of all ports together, which is no lower.
    pub(crate) connections_max: usize,
    /// The same of a frame.
    pub(crate) frame_bytes_max: usize,
    /// OpenWire clients that agree to signs of life are gone after so long without one; 0: they
    /// are not asked for any. `None` unless the connector's address sets it.
    pub(crate) inactivity_ms: Option<u64>,
}

/// Who may connect.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Logins {
    /// A name and the hash of a password in each line.
    pub(crate) users_file: PathBuf,
    /// And whoever gives neither a name nor a password.
    pub(crate) anonymous: bool,
}

/// What the ports with TLS prove, and what they ask for. The files are PEM.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Tls {
    pub(crate) certificate: PathBuf,
    pub(crate) key: PathBuf,
    /// `None`: clients are not asked for certificates.
    pub(crate) clients: Option<TlsClients>,
}

/// Whose certificates count.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct TlsClients {
    pub(crate) ca: PathBuf,
    /// Clients without one are refused.
    pub(crate) are_needed: bool,
}

/// Where a cluster lives in ZooKeeper, if nothing else is said.
pub(crate) const ZK_PATH_DEFAULT: &str = "/replicamq";

/// What makes a node one of several.
#[derive(Debug, Clone)]
pub(crate) struct Cluster {
    /// At least 1.
    pub(crate) replicas: u32,
    pub(crate) weight: u32,
    pub(crate) replication: Listen,
    /// `bind` was not set, so its address family may follow the advertised address.
    pub(crate) bind_is_default: bool,
    /// Never empty.
    pub(crate) zk_servers: Vec<Address>,
    pub(crate) zk_path: String,
    pub(crate) zk_password: Option<Secret>,
    pub(crate) zk_session_timeout: Duration,
}

/// Invariant: heartbeat < lease < suspicion.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Intervals {
    pub(crate) heartbeat: Duration,
    pub(crate) lease: Duration,
    pub(crate) suspicion: Duration,
}

/// Bounds, each above zero but for the rates.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Limits {
    pub(crate) frame_bytes_max: usize,
    pub(crate) connections_max: usize,
    pub(crate) connect_timeout: Duration,
    /// Of a client's heart-beats.
    pub(crate) heart_beat_grace_percent: u32,
    pub(crate) duplicate_window: u32,
    pub(crate) destinations_max: usize,
    pub(crate) durables_max: usize,
    pub(crate) selector_bytes_max: usize,
    pub(crate) transaction_messages_max: u64,
    pub(crate) transaction_bytes_max: u64,
    pub(crate) transaction_acks_max: usize,
    pub(crate) connection_bytes_max: u64,
    /// Of the memory that this process may have.
    pub(crate) memory_bytes_max: Share,
    /// 0: no limit.
    pub(crate) store_bytes_max: Share,
    /// 0: no limit of its own.
    pub(crate) temp_bytes_max: Share,
    pub(crate) log_segment_bytes: u64,
    pub(crate) log_retention_bytes: u64,
    /// Only the default is reduced on a small volume.
    pub(crate) is_log_retention_default: bool,
    pub(crate) log_retention_age: Duration,
    /// Bytes a second for each; 0: as many as go.
    pub(crate) snapshot_rate: u64,
    /// Bytes a second; 0: nothing is scrubbed.
    pub(crate) scrub_rate: u64,
}

/// A configuration with what a user should be told about it.
#[derive(Debug)]
pub(crate) struct Loaded {
    pub(crate) config: Config,
    /// What is allowed and probably not meant.
    pub(crate) warnings: Vec<String>,
    /// Every key as it counts, for `--check-config`.
    effective: Keys,
    origins: Origins,
}

impl Config {
    /// The first port that takes STOMP without TLS.
    pub(crate) fn plain_stomp(&self) -> Option<&Listen> {
        let is_plain = |port: &&ClientPort| port.transport == Transport::Tcp;
        self.clients.iter().find(is_plain).map(|port| &port.listen)
    }

    /// Where clients reach this node, for operators and for the other nodes' clients.
    pub(crate) fn client_addresses(&self) -> String {
        let shown: Vec<String> = self.clients.iter().map(ClientPort::url).collect();
        shown.join(",")
    }
}

impl ClientPort {
    /// Where clients reach it, as those of `ActiveMQ` write it: with `tcp://` and `ssl://` they speak OpenWire.
    pub(crate) fn url(&self) -> String {
        let scheme = match (self.language, self.transport) {
            (Language::OpenWire, transport) => transport.scheme(),
            (Language::Stomp, Transport::Tcp) => "stomp",
            (Language::Stomp, Transport::Tls) => "stomp+ssl",
            (Language::Stomp, Transport::WebSocket) => "ws",
            (Language::Stomp, Transport::WebSocketTls) => "wss",
        };
        format!("{scheme}://{}", self.listen.advertised.authority())
    }
}

impl Loaded {
    /// Takes the node name that the data directory records, unless a name is configured or this is a cluster node.
    pub(crate) fn adopt_node(&mut self, recorded: String) {
        if self.config.adopts_node {
            self.effective.node = Some(address::NodeName(recorded.clone()));
            self.config.node = recorded;
        }
    }

    /// Refuses the value of a key for what only shows when it is used.
    pub(crate) fn refuse(&self, key: &str, problem: String, cure: &str) -> Refusal {
        Refusal::at(self.origins.of(key), problem).cure(cure)
    }

    /// The effective configuration as TOML, with where each value came from;
    /// secrets are hidden.
    pub(crate) fn to_toml(&self) -> String {
        show::to_toml(&self.effective, &self.origins)
    }
}

/// Joins flags and variables (as clap read them) with a file and the defaults.
pub(crate) fn load(
    given: Keys,
    matches: &ArgMatches,
    file: Option<&Path>,
) -> Result<Loaded, Refusal> {
    let variables = std::env::vars_os().map(|(name, _)| name.to_string_lossy().into_owned());
    let unknown = variables::check(variables)?;
    let mut origins = Origins::from_matches(matches);
    let keys = match file {
        Some(path) => given.or(file::read(path, &mut origins)?),
        None => given,
    };
    let mut loaded = resolve::resolve(keys, origins, &resolve::Surroundings::here())?;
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

/// A node's configuration from its file alone: for tools that talk to the node.
pub(crate) fn load_file(path: &Path) -> Result<Config, Refusal> {
    let mut origins = Origins::default();
    let keys = file::read(path, &mut origins)?;
    let loaded = resolve::resolve(keys, origins, &resolve::Surroundings::here())?;
    Ok(loaded.config)
}

/// The configuration of a broker that stands alone with its data here.
pub(crate) fn load_directory(directory: &Path) -> Result<Config, Refusal> {
    let keys = Keys {
        directory: Some(directory.to_owned()),
        ..Keys::default()
    };
    let loaded = resolve::resolve(keys, Origins::default(), &resolve::Surroundings::here())?;
    Ok(loaded.config)
}

/// Reads a security token file.
pub(crate) fn read_secret_file(path: &Path) -> Result<Secret, Refusal> {
    secrets::read_token(&expanded(path)?)
        .map_err(|(problem, hint)| Refusal::new(path.display().to_string(), problem).cure(hint))
}

/// Expands a path that a command got as a flag or variable, in the same way as `serve`.
pub(crate) fn expanded(path: &Path) -> Result<PathBuf, Refusal> {
    match paths::expand(path, paths::process_variable) {
        Ok(paths::Expansion::Path(path)) => Ok(path),
        Ok(paths::Expansion::Literal) => Ok(path.to_owned()),
        Err(problem) => Err(Refusal::new(path.display().to_string(), problem)),
    }
}
