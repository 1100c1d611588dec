//! Collects the configuration of an embedded broker and starts it.

use std::path::Path;
use std::sync::Arc;

use replicamq_config::{Embedded, StoreKind};

use crate::admin::definitions::login_choice::check_open_ports;
use crate::{Broker, Error, Gateways, config};

/// Configures a [`Broker`].
///
/// Choose a store with [`memory`](Self::memory) or [`directory`](Self::directory). Everything else is optional, and
/// no port is opened unless you ask for it. All keys of `replicamq serve` are available through [`set`](Self::set),
/// [`toml`](Self::toml) and [`config_file`](Self::config_file), but the `REPLICAMQ_` environment variables are not
/// read. [`start`](Self::start) reports invalid values.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), replicamq::Error> {
/// let broker = replicamq::Broker::builder()
///     .memory()
///     .openwire("tcp://127.0.0.1:0")
///     .set("store_bytes_max", "64MiB")
///     .toml("[[policy]]\nqueue = 'orders.>'\nqueue_messages_max = 1000")
///     .start()
///     .await?;
/// assert_ne!(broker.openwire_address().unwrap().port(), 0);
/// broker.shutdown().await
/// # }
/// ```
#[derive(Debug, Clone, Default)]
#[must_use]
pub struct Builder {
    sources: Embedded,
    gateways: Gateways,
    invalid: Option<Error>,
}

impl Builder {
    /// Keeps messages in memory only, like ActiveMQ's `persistent="false"`. They are lost when the broker stops.
    pub fn memory(self) -> Self {
        self.set("store", "memory")
    }

    /// Keeps messages on disk in this directory, which is created if it is missing. Needs the `rocksdb` feature.
    pub fn directory(mut self, path: impl AsRef<Path>) -> Self {
        let path = path.as_ref();
        let absolute = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
        let Some(text) = absolute.to_str() else {
            let problem = format!("directory {} is not valid UTF-8", path.display());
            self.invalid = Some(Error::Config(problem));
            return self;
        };
        self.set("store", "replicated").set("directory", text)
    }

    /// Adds a connector for JMS and other OpenWire clients, such as `tcp://127.0.0.1:61616`. Port 0 selects a free port.
    pub fn openwire(self, uri: &str) -> Self {
        self.add_connector("openwire", uri)
    }

    /// Adds a connector for STOMP clients, such as `tcp://127.0.0.1:61613` or `ws://127.0.0.1:61614`.
    pub fn stomp(self, uri: &str) -> Self {
        self.add_connector("stomp", uri)
    }

    /// Adds a connector for AMQP 1.0 clients, such as `tcp://127.0.0.1:5672`.
    pub fn amqp(self, uri: &str) -> Self {
        self.add_connector("amqp", uri)
    }

    /// Adds a connector for MQTT clients, such as `tcp://127.0.0.1:1883` or `ws://127.0.0.1:1884`.
    pub fn mqtt(self, uri: &str) -> Self {
        self.add_connector("mqtt", uri)
    }

    /// Includes the HTTP and UDP transports, XMPP or WS-Notification, from `replicamq_gateways::all()`. Each opens a port
    /// only if its connector is configured.
    pub fn gateways(mut self, gateways: Gateways) -> Self {
        self.gateways = gateways;
        self
    }

    /// Opens the admin port, which `replicamq status` uses. Cluster nodes need it to forward requests to their master.
    pub fn admin(self, uri: &str) -> Self {
        self.set("admin", uri)
    }

    /// Makes the broker the node `node` of a cluster. `zookeeper` is a comma-separated list of `host:port`.
    ///
    /// A cluster has three nodes unless `replicas` is set. Nodes on one machine need different values for `bind`.
    /// Unless `bind` is on loopback, they also need a `security_token` or required TLS.
    pub fn cluster(self, zookeeper: &str, node: &str) -> Self {
        self.set("zk_address", zookeeper).set("node", node)
    }

    /// Sets a configuration key to a value in the form that its command-line flag takes. It overrides
    /// [`toml`](Self::toml) and [`config_file`](Self::config_file).
    pub fn set(mut self, key: &str, value: impl std::fmt::Display) -> Self {
        self.sources
            .settings
            .insert(key.to_owned(), value.to_string());
        self
    }

    /// Adds text in the format of a configuration file, for example with `[[policy]]` tables. The keys of a later
    /// call override those of an earlier one, and those of [`config_file`](Self::config_file).
    pub fn toml(mut self, text: &str) -> Self {
        self.sources.texts.push(text.to_owned());
        self
    }

    /// Reads a configuration file when the broker starts.
    pub fn config_file(mut self, path: impl AsRef<Path>) -> Self {
        self.sources.file = Some(path.as_ref().to_owned());
        self
    }

    fn add_connector(self, key: &str, uri: &str) -> Self {
        let list = match self.sources.settings.get(key) {
            Some(earlier) => format!("{earlier},{uri}"),
            None => uri.to_owned(),
        };
        self.set(key, list)
    }

    /// Starts the broker on its own threads.
    ///
    /// A standalone broker accepts clients when this returns. A cluster node has opened its store, and joins its cluster
    /// in the background, and a broker on a shared directory or a database has tried its lock once: see
    /// [`Broker::wait_until_master`]. A standalone broker whose site serves no clients has read its role.
    ///
    /// # Errors
    /// [`Error::Config`] for an invalid setting, and [`Error::Failed`] if a port or the store cannot be opened.
    pub async fn start(self) -> Result<Broker, Error> {
        self.invalid.map_or(Ok(()), Err)?;
        let invalid = |refusal: replicamq_config::Refusal| Error::Config(refusal.to_string());
        let mut loaded = self.sources.load().map_err(invalid)?;
        if loaded.config.store == StoreKind::Sql && !cfg!(feature = "sql") {
            let problem = "store = \"sql\" needs the `sql` feature of the replicamq crate";
            return Err(Error::Config(problem.to_owned()));
        }
        let store = loaded.config.store;
        if matches!(store, StoreKind::Replicated | StoreKind::Shared) && !cfg!(feature = "rocksdb")
        {
            let problem = "a data directory needs the `rocksdb` feature of the replicamq crate: enable it, or call memory()";
            return Err(Error::Config(problem.to_owned()));
        }
        config::prepare(&mut loaded).map_err(invalid)?;
        check_open_ports(&mut loaded).map_err(invalid)?;
        for warning in &loaded.warnings {
            // Log filters select these lines by their released target.
            tracing::warn!(target: "replicamq::builder", "{warning}");
        }
        let is_standalone = loaded.config.cluster.is_none() && !loaded.config.has_standbys();
        let broker = Broker::launch(
            loaded.config,
            None,
            None,
            self.gateways,
            Arc::new(self.sources),
        )?;
        if is_standalone {
            broker
                .started(|state| state.connector.is_some() || state.was_held_by_site)
                .await
        } else {
            broker.started(|state| state.is_opened).await
        }
    }
}
