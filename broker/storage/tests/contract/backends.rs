//! Opens each backend: in a temporary directory, or in fresh tables of a database server that the test starts.

use std::collections::BTreeMap;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use replicamq_config::{Address, Database, DatabaseTls, Dialect, Sql};
use replicamq_quorum::Position;
use replicamq_storage::shared::{MasterLock, Shared};
use replicamq_storage::sql::{Contender, Settings};
use replicamq_storage::{Memory, Replicated, Storage};
use replicamq_store::{Options, Store};
use tempfile::TempDir;
use tokio::task::JoinSet;

const DATABASE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../deploy/database");
const LEASE: Duration = Duration::from_mins(1);

/// A running database server.
#[derive(Debug)]
pub(crate) struct Server {
    directory: TempDir,
    database: Database,
}

#[derive(Debug, Clone)]
pub(crate) enum Backend {
    Memory,
    Replicated,
    Shared,
    /// With the checkpoint interval if it is journaled.
    Sql(Arc<Server>, Option<Duration>),
}

/// The place of one store, which can be opened again.
#[derive(Debug)]
pub(crate) struct Site {
    pub(crate) backend: Backend,
    directory: TempDir,
    prefix: String,
    workers: JoinSet<()>,
}

impl Server {
    pub(crate) fn start(kind: &str) -> Arc<Self> {
        let directory = TempDir::new().unwrap();
        let mut start = Command::new(DATABASE);
        start.arg("start").arg(directory.path());
        let started = start.args(["--kind", kind]).output().unwrap();
        assert!(started.status.success(), "{started:?}");
        let text = std::fs::read_to_string(directory.path().join("database.env")).unwrap();
        let variables: BTreeMap<_, _> = text.lines().filter_map(|l| l.split_once('=')).collect();
        let variable = |name| variables[name].trim_matches('\'');
        let password = std::fs::read_to_string(variable("SQL_PASSWORD_FILE")).unwrap();
        let database = Database {
            dialect: match kind {
                "postgres" => Dialect::Postgres,
                _ => Dialect::MySql,
            },
            servers: vec![Address::new("127.0.0.1", variable("PORT").parse().unwrap())],
            socket: None,
            name: "activemq".to_owned(),
            schema: None,
            user: Some(variable("SQL_USER").to_owned()),
            password: Some(password.trim().parse().unwrap()),
            tls: DatabaseTls::default(),
        };
        Arc::new(Self {
            directory,
            database,
        })
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let mut stop = Command::new(DATABASE);
        stop.arg("stop").arg(self.directory.path()).arg("--kill");
        drop(stop.output());
    }
}

impl Site {
    pub(crate) fn new(backend: &Backend) -> Self {
        Self {
            backend: backend.clone(),
            directory: TempDir::new().unwrap(),
            prefix: format!("t{}_", rand::random::<u32>()),
            workers: JoinSet::new(),
        }
    }

    /// Returns the store and the end of its log. An earlier one must have been dropped.
    pub(crate) async fn open(&mut self) -> (Box<dyn Storage>, Position) {
        while let Some(ended) = self.workers.join_next().await {
            ended.unwrap();
        }
        let options = Options::new(self.directory.path(), "node");
        match &self.backend {
            Backend::Memory => (Box::new(Memory::default()), Position::default()),
            Backend::Replicated => {
                let (notify, wrap) = Replicated::prepare();
                let opened = Store::open(options, notify).unwrap();
                (Box::new(wrap(opened.store.into())), opened.recovered.last)
            }
            Backend::Shared => {
                let anchor = replicamq_storage::Anchor::open(self.directory.path()).unwrap();
                let lock = MasterLock::try_take(&anchor, "process");
                let lock = Arc::new(lock.unwrap().unwrap());
                let (notify, wrap) = Shared::prepare(&lock, LEASE);
                let opened = Store::open(options, notify).unwrap();
                (Box::new(wrap(opened.store).unwrap()), opened.recovered.last)
            }
            Backend::Sql(server, journal_interval) => {
                let mut contender = Contender::new(Settings {
                    sql: Sql {
                        database: server.database.clone(),
                        table_prefix: self.prefix.clone(),
                        creates_tables: true,
                        journal_interval: *journal_interval,
                    },
                    directory: self.directory.path().to_owned(),
                    node: "node".to_owned(),
                    process: rand::random::<u64>().to_string(),
                    lease: LEASE,
                });
                let opened = contender.attempt().await.unwrap();
                let opened = opened.expect("a closed store has released its lease");
                self.workers.spawn(opened.worker);
                (Box::new(opened.storage), Position::default())
            }
        }
    }
}
