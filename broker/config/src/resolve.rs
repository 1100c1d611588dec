//! Defaults, and what cannot go together.

mod admin;
pub(crate) mod authentication;
mod clients;
mod gateways;
mod keystore;
pub(crate) mod limits;
mod links;
mod locked;
mod members;
mod network;
mod otlp;
mod paths;
mod permissions;
mod ports;
mod proxies;
mod site;
mod sql;
mod store;

use std::fs;
use std::path::{Path, PathBuf};

use replicamq_core::Policies;

pub(super) use self::links::zk_security;
use super::address::{Address, Connector, NodeName, ZkPath};
use super::filter::{self, LEVELS};
use super::keys::Keys;
use super::origin::{Origin, Origins};
use super::paths::{Variables, process_variable};
use super::policy::POLICY;
use super::refusal::Refusal;
use super::secrets::{read_password, read_token};
use super::value::{Durability, Interval, LogFormat, Secret, SyncMode};
use super::{ClientPort, Cluster, Config, Intervals, Listen, Loaded, StoreKind, ZK_PATH_DEFAULT};

pub const REPLICAS_MAX: u32 = 9;
/// The ZooKeeper client tells of every attempt to connect, at several levels; what an
/// operator should know of the connection, `membership` says once.
const LOG: &str = "info,zookeeper_client=error";
/// ZooKeeper's own bounds for the usual tick of two seconds are 4 s and 40 s.
const ZK_SESSION_TIMEOUT_MIN: Interval = Interval::from_ms(500);

/// What the defaults take from the machine.
#[derive(Debug)]
pub(super) struct Surroundings {
    pub(super) hostname: Option<String>,
    /// `$XDG_DATA_HOME`, or what stands for it.
    pub(super) data_home: PathBuf,
    pub(super) variables: Variables,
    /// The cores that this process may use.
    pub(super) cores: usize,
}

impl Surroundings {
    pub(super) fn here() -> Self {
        let path = |name| std::env::var_os(name).map(PathBuf::from);
        let data_home = path("XDG_DATA_HOME")
            .filter(|path| path.is_absolute())
            .or_else(|| path("HOME").map(|home| home.join(".local/share")));
        Self {
            hostname: fs::read_to_string("/proc/sys/kernel/hostname").ok(),
            data_home: data_home.unwrap_or_else(|| PathBuf::from(".")),
            variables: process_variable,
            cores: std::thread::available_parallelism().map_or(1, usize::from),
        }
    }
}

struct Resolver {
    keys: Keys,
    origins: Origins,
    warnings: Vec<String>,
}

pub(super) fn resolve(
    mut keys: Keys,
    origins: Origins,
    surroundings: &Surroundings,
) -> Result<Loaded, Refusal> {
    for names in [&mut keys.admin_hosts, &mut keys.members]
        .into_iter()
        .flatten()
    {
        names.split();
    }
    let mut resolver = Resolver {
        keys,
        origins,
        warnings: Vec::new(),
    };
    let config = resolver.config(surroundings)?;
    Ok(Loaded {
        config,
        warnings: resolver.warnings,
        effective: resolver.keys,
        origins: resolver.origins,
    })
}

impl Resolver {
    fn config(&mut self, surroundings: &Surroundings) -> Result<Config, Refusal> {
        let store = self.store()?;
        self.check_standalone()?;
        self.expand_paths(surroundings.variables)?;
        let adopts_node = self.keys.node.is_none() && self.keys.zk_address.is_none();
        let (hostname, node, directory) = self.identity(surroundings);
        let (directory, private_directory) = self.store_directory(store, directory)?;
        self.check_paths()?;
        let sql = self.sql(store)?;
        let limits = self.limits()?;
        let mut clients = self.client_ports(&hostname, &limits)?;
        self.announce(&mut clients)?;
        let admin = self.keys.admin.get_or_insert(loopback(8161)).clone();
        let admin_tls = matches!(admin, Connector::Tls(_));
        let tls = self.tls(&clients, admin_tls)?;
        let web_origins = self.web_origins(&clients)?;
        let authentication = self.authentication(surroundings.variables)?;
        let admin = self.listen("advertise_admin", &admin, &hostname)?;
        let admin_access = self.admin_access(admin.as_ref(), &hostname)?;
        let sync = *self.keys.sync.get_or_insert(SyncMode::QUORUM_DISK);
        let security_token = self.secret("security_token", "security_token_file")?;
        let secondary_token = self.secondary_token(security_token.as_ref())?;
        let is_clustered = self.keys.zk_address.is_some();
        let cluster = is_clustered.then(|| self.cluster(&hostname)).transpose()?;
        let intervals = self.intervals(store, cluster.is_some())?;
        let log = self.keys.log.get_or_insert_with(|| LOG.to_owned()).clone();
        let is_told = cluster.is_some() || store.is_locked() && self.keys.sql_journal != Some(true);
        let config = Config {
            node,
            adopts_node,
            store,
            directory,
            private_directory,
            sql,
            cluster,
            site: self.site()?,
            sync,
            security_token,
            secondary_token,
            accepts_peers_without_token: *self.keys.accept_peers_without_token.get_or_insert(false),
            push_targets: self.push_targets(&clients),
            clients,
            io_threads: self.io_threads(surroundings.cores)?,
            update_cluster_clients: *self.keys.update_cluster_clients.get_or_insert(is_told),
            tls,
            web_origins,
            authentication,
            generated_user: None,
            definitions_file: self.keys.definitions_file.clone(),
            admin_token_login: *self.keys.admin_token_login.get_or_insert(true),
            admin,
            admin_access,
            admin_proxy: None,
            admin_tls,
            admin_tls_ca: self.admin_tls_ca(),
            intervals,
            limits,
            policies: self.policies()?,
            permissions: self.permissions()?,
            quotas: crate::quota::resolve(&self.keys.quota, &self.origins)?,
            network: self.network(surroundings.variables)?,
            populate_jmsx_user_id: *self.keys.populate_jmsx_user_id.get_or_insert(false),
            broker_name: self.keys.broker_name.clone().map(|name| name.0),
            compatibility: self.keys.compatibility.get_or_insert_default().0,
            log: self.filter(&log)?,
            otlp_endpoint: self.otlp_endpoint()?,
            log_format: *self.keys.log_format.get_or_insert(LogFormat::Text),
            settings: crate::Settings::default(),
        };
        self.complete(config, &hostname)
    }

    /// The steps that need the whole configuration.
    fn complete(&mut self, mut config: Config, hostname: &str) -> Result<Config, Refusal> {
        if config.store.is_locked() {
            self.name_by_store(&mut config, hostname);
        }
        self.proxy_protocol(&mut config)?;
        config.settings = crate::Settings::of(&self.keys);
        self.check_ports(&config)?;
        self.warn(&config);
        Ok(config)
    }

    fn warn(&mut self, config: &Config) {
        // The broker warns of open ports when it has read that file.
        if config.definitions_file.is_none() {
            let exposures = config.exposures().into_iter();
            self.warnings
                .extend(exposures.map(|(risk, remedy)| format!("{risk}; {remedy}")));
        }
        self.warn_of_what_is_unusual(config);
        self.warn_of_unreachable_admin(config);
        self.warnings.extend(config.permission_warnings());
    }

    /// It need not be there yet; what cannot become a directory is said here.
    fn check_directory(&self, key: &str, directory: &Path) -> Result<(), Refusal> {
        let problem = if directory.as_os_str().is_empty() {
            format!("{key} is empty: a path is required")
        } else if fs::metadata(directory).is_ok_and(|found| !found.is_dir()) {
            format!("{key} = {} is a file", directory.display())
        } else {
            return Ok(());
        };
        Err(self.refuse(key, problem).cure(
            "specify a directory, such as \"/var/lib/replicamq\"; it is created if it is missing",
        ))
    }

    fn policies(&self) -> Result<Policies, Refusal> {
        let mut rules = Vec::new();
        for (index, table) in self.keys.policy.iter().enumerate() {
            let dialect = self.keys.compatibility.unwrap_or_default().0;
            let origin = self.origins.of_table(POLICY, index);
            rules.extend(table.rules(origin, dialect)?);
        }
        Ok(Policies::new(rules))
    }

    fn filter(&self, log: &str) -> Result<String, Refusal> {
        filter::normal(log).map_err(|problem| {
            self.refuse("log", problem).cure(&format!(
                "use a level ({}) or comma-separated target=level pairs",
                LEVELS.join(", ")
            ))
        })
    }

    fn refuse(&self, key: &str, problem: String) -> Refusal {
        Refusal::at(self.origins.of(key), problem)
    }

    /// `key = value`, with its place if it has one.
    fn shown(&self, key: &str, value: impl std::fmt::Display) -> String {
        match self.origins.of(key) {
            Origin::Default => format!("{key} = {value}, the default"),
            origin => format!("{key} = {value} ({origin})"),
        }
    }

    /// Without `zk_address` there is no cluster: whoever sets the rest means one.
    fn check_standalone(&self) -> Result<(), Refusal> {
        if self.keys.zk_address.is_some() {
            return Ok(());
        }
        let keys = &self.keys;
        if let Some(replicas @ 2..) = keys.replicas {
            return Err(self
                .refuse("replicas", format!("replicas = {replicas} needs ZooKeeper, but zk_address is not set"))
                .cure("set zk_address, such as \"127.0.0.1:2181\", or remove replicas for a standalone broker"));
        }
        if let Some(key) = self.first_cluster_key() {
            return Err(self
                .refuse(key, format!("{key} applies only to a cluster node, but zk_address is not set"))
                .cure(&format!("set zk_address, such as \"127.0.0.1:2181\", or remove {key} for a standalone broker")));
        }
        if let Some(sync) = keys.sync.filter(|sync| sync.local == Durability::None) {
            return Err(self
                .refuse(
                    "sync",
                    format!(
                        "sync = {sync} waits for other nodes only, and a standalone broker has none"
                    ),
                )
                .cure("use local_disk or local_mem, or set zk_address"));
        }
        Ok(())
    }

    /// The first key that is set and that only a cluster node may set, besides `zk_address` and `replicas`.
    fn first_cluster_key(&self) -> Option<&'static str> {
        let keys = &self.keys;
        let meant = [
            ("zk_path", keys.zk_path.is_some()),
            ("zk_password", keys.zk_password.is_some()),
            ("zk_password_file", keys.zk_password_file.is_some()),
            ("zk_session_timeout", keys.zk_session_timeout.is_some()),
            ("members", keys.members.is_some()),
            ("bind", keys.bind.is_some()),
            (
                "advertise_replication",
                keys.advertise_replication.is_some(),
            ),
        ];
        let mut meant = meant.into_iter().chain(links::cluster_keys(keys));
        meant.find_map(|(key, is_set)| is_set.then_some(key))
    }

    /// What others are told: what was said, or the bind address, or, if that is every interface, the hostname.
    fn listen(
        &mut self,
        key: &'static str,
        bind: &Connector,
        hostname: &str,
    ) -> Result<Option<Listen>, Refusal> {
        let Some(bind) = bind.address() else {
            return Ok(None);
        };
        let said = match key {
            "advertise_admin" => &mut self.keys.advertise_admin,
            _ => &mut self.keys.advertise_replication,
        };
        let usual = || {
            if bind.is_unspecified() {
                Address::new(hostname, bind.port)
            } else {
                bind.clone()
            }
        };
        let advertised = said.get_or_insert_with(usual).clone();
        if advertised.is_unspecified() {
            return Err(self
                .refuse(
                    key,
                    format!("cannot advertise {advertised}: it is a wildcard address"),
                )
                .cure("use the IP address or host name at which this machine can be reached"));
        }
        Ok(Some(Listen {
            bind: bind.clone(),
            advertised,
        }))
    }

    fn cluster(&mut self, hostname: &str) -> Result<Cluster, Refusal> {
        let members = self.members()?;
        let adopts_size = self.keys.replicas.is_none() && !members.is_empty();
        let replicas = match u32::try_from(members.len()) {
            Ok(count) if adopts_size => count,
            _ => *self.keys.replicas.get_or_insert(3),
        };
        if !(1..=REPLICAS_MAX).contains(&replicas) {
            return Err(self
                .refuse(
                    "replicas",
                    format!("replicas = {replicas}: a cluster has 1 to {REPLICAS_MAX} nodes"),
                )
                .cure("use 3 to tolerate the loss of one node, or 5 to tolerate the loss of two"));
        }
        let bind_is_default = self.keys.bind.is_none();
        let bind = self
            .keys
            .bind
            .get_or_insert_with(|| Address::new("0.0.0.0", 61619))
            .clone();
        let replication = self
            .listen("advertise_replication", &Connector::At(bind), hostname)?
            .expect("the connector is not off");
        let path = || ZkPath(ZK_PATH_DEFAULT.to_owned());
        let timeout = *self
            .keys
            .zk_session_timeout
            .get_or_insert(Interval::from_ms(6_000));
        if timeout < ZK_SESSION_TIMEOUT_MIN {
            return Err(self
                .refuse(
                    "zk_session_timeout",
                    format!("zk_session_timeout = {timeout} is too short: any brief pause would expire the session"),
                )
                .cure("use 2s or more; failover does not wait for it"));
        }
        let servers = self.keys.zk_address.clone().expect("a cluster node has it");
        Ok(Cluster {
            replicas,
            adopts_size,
            members,
            weight: *self.keys.weight.get_or_insert(1),
            replication,
            bind_is_default,
            zk_servers: servers.0,
            zk_path: self.keys.zk_path.get_or_insert_with(path).0.clone(),
            zk_password: self.secret("zk_password", "zk_password_file")?,
            zk_session_timeout: timeout.0,
            zk_security: self.zk_security()?,
            tls: self.replication_tls()?,
        })
    }

    /// A secret said directly or kept in a file, but not both.
    fn secret(&mut self, key: &str, file_key: &str) -> Result<Option<Secret>, Refusal> {
        let keys = &self.keys;
        let (said, file) = match key {
            "zk_password" => (&self.keys.zk_password, &self.keys.zk_password_file),
            "zk_sasl_password" => (
                &self.keys.zk_sasl_password,
                &self.keys.zk_sasl_password_file,
            ),
            "sql_password" => (&self.keys.sql_password, &self.keys.sql_password_file),
            "ldap_bind_password" => (&keys.ldap_bind_password, &keys.ldap_bind_password_file),
            "tls_key_password" => (&keys.tls_key_password, &keys.tls_key_password_file),
            "tls_keystore_password" => (
                &keys.tls_keystore_password,
                &keys.tls_keystore_password_file,
            ),
            "ldap_truststore_password" => (
                &keys.ldap_truststore_password,
                &keys.ldap_truststore_password_file,
            ),
            "tls_truststore_password" => (
                &keys.tls_truststore_password,
                &keys.tls_truststore_password_file,
            ),
            "site_token" => (&keys.site_token, &keys.site_token_file),
            "site_secondary_token" => (&keys.site_secondary_token, &keys.site_secondary_token_file),
            "secondary_token" => (&self.keys.secondary_token, &self.keys.secondary_token_file),
            _ => (&self.keys.security_token, &self.keys.security_token_file),
        };
        match (said, file) {
            (Some(_), Some(path)) => {
                let file = self.shown(file_key, path.display());
                Err(self
                    .refuse(key, format!("{key} and {file} are both set"))
                    .cure("set only one of them"))
            }
            (Some(secret), None) => Ok(Some(secret.clone())),
            (None, None) => Ok(None),
            (None, Some(path)) => {
                let read = match key {
                    "zk_password" => read_password(path),
                    _ => read_token(path).map(|token| (token, None)),
                };
                let (secret, warning) = read.map_err(|(problem, hint)| {
                    let problem = format!("{file_key} = {}: {problem}", path.display());
                    self.refuse(file_key, problem).cure(hint)
                })?;
                self.warnings.extend(warning);
                Ok(Some(secret))
            }
        }
    }

    /// The token travels in a header of HTTP/2.
    fn check_token(&self, key: &str, token: Option<&Secret>) -> Result<(), Refusal> {
        let visible = |token: &Secret| token.reveal().chars().all(|c| c.is_ascii_graphic());
        if token.is_none_or(visible) {
            return Ok(());
        }
        let key = match self.origins.of(key) {
            Origin::Default => &format!("{key}_file"),
            _ => key,
        };
        Err(self
            .refuse(key, "the security token must contain only visible ASCII characters".to_owned())
            .cure("use letters, digits and punctuation without spaces, such as the output of `openssl rand -hex 32`"))
    }

    fn intervals(&mut self, store: StoreKind, clustered: bool) -> Result<Intervals, Refusal> {
        if store.is_locked() {
            return self.lock_intervals(store);
        }
        let usual = replicamq_quorum::Limits::default();
        let keys = &self.keys;
        let heartbeat = keys
            .heartbeat
            .unwrap_or(Interval::from_ms(usual.heartbeat_ms));
        let lease = keys.lease.unwrap_or(Interval::from_ms(usual.lease_ms));
        let suspicion = keys
            .suspicion
            .unwrap_or(Interval::from_ms(usual.suspicion_ms));
        let pairs = [
            (
                "heartbeat",
                heartbeat,
                "lease",
                lease,
                "a master would lose its lease between two heartbeats",
            ),
            (
                "lease",
                lease,
                "suspicion",
                suspicion,
                "another node could be elected while the old master is still serving clients",
            ),
        ];
        for (shorter, short, longer, long, why) in pairs {
            if short >= long {
                let blamed = match self.origins.of(shorter) {
                    Origin::Default => longer,
                    _ => shorter,
                };
                let (short, long) = (self.shown(shorter, short), self.shown(longer, long));
                return Err(self
                    .refuse(
                        blamed,
                        format!("{shorter} must be shorter than {longer}: {short}; {long}"),
                    )
                    .cure(&format!(
                        "increase {longer} or decrease {shorter}; otherwise {why}"
                    )));
            }
        }
        if heartbeat.as_ms() == 0 {
            return Err(self
                .refuse(
                    "heartbeat",
                    "heartbeat = 0ms is invalid: the interval must be greater than zero".to_owned(),
                )
                .cure("use 50ms"));
        }
        if clustered {
            if lease.as_ms() < 3 * heartbeat.as_ms() {
                self.warnings.push(format!(
                    "lease = {lease} allows fewer than three heartbeats of {heartbeat}: a short pause will make the master stop serving clients"
                ));
            }
            self.keys.heartbeat = Some(heartbeat);
            self.keys.lease = Some(lease);
            self.keys.suspicion = Some(suspicion);
        }
        Ok(Intervals {
            heartbeat: heartbeat.0,
            lease: lease.0,
            suspicion: suspicion.0,
        })
    }

    fn warn_of_what_is_unusual(&mut self, config: &Config) {
        self.warn_of_plain_xmpp(config);
        let Some(cluster) = &config.cluster else {
            return;
        };
        let mut warn = |text: String| self.warnings.push(text);
        if cluster.replicas.is_multiple_of(2) {
            warn(format!(
                "replicas = {} tolerates no more node failures than {} would: use an odd number",
                cluster.replicas,
                cluster.replicas - 1
            ));
        }
        if cluster.replicas > 1 && config.sync.remote == Durability::None {
            warn(format!(
                "sync = {} confirms a send before any other node has the message: confirmed messages can be lost if the master fails",
                config.sync
            ));
        } else if config.sync.remote == Durability::Mem || config.sync.local != Durability::Disk {
            warn(format!(
                "sync = {} may lose confirmed messages if several nodes lose power at the same time",
                config.sync
            ));
        }
        let beyond = !cluster.replication.bind.is_loopback();
        if beyond && cluster.replication.advertised.host == "localhost" {
            warn(
                "hostname is localhost: other machines cannot reach this node by that name"
                    .to_owned(),
            );
        }
        if let Some(admin) = &config.admin
            && beyond
            && admin.bind.is_loopback()
        {
            warn(admin_on_loopback(admin));
        }
        let here_only = |port: &ClientPort| port.listen.bind.is_loopback();
        if let Some(first) = config.clients.first()
            && beyond
            && config.clients.iter().all(here_only)
        {
            warn(format!(
                "{} listens on {} only: clients on other machines cannot connect (use tcp://0.0.0.0:{} to allow them)",
                first.language.key(),
                first.listen.bind,
                first.listen.bind.port
            ));
        }
    }
}

fn admin_on_loopback(admin: &Listen) -> String {
    format!(
        "admin listens on {} only: while this node is master, admin requests from other machines cannot reach it (to allow them, set admin = \"tcp://0.0.0.0:{}\" and a security_token)",
        admin.bind, admin.bind.port
    )
}

fn loopback(port: u16) -> Connector {
    Connector::At(Address::new("127.0.0.1", port))
}

#[cfg(test)]
#[path = "resolve_test.rs"]
mod tests;
