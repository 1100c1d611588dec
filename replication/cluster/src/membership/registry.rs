//! A ZooKeeper path under which the masters of several clusters publish their URLs.
//!
//! Each URL is the data of an ephemeral znode named `broker-SESSION`. A registry has its own session and never touches a
//! cluster's znodes.

use std::convert::Infallible;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use replicamq_panics::{Scope, contain};
use tokio::time::sleep;
use zookeeper_client as zk;

use super::KeeperAccess;
use super::advice::explain;
use super::driver::{Connected, is_malformed};
use super::run::credentials;
use super::servers::Servers;

const PREFIX: &str = "broker-";
const URL_BYTES_MAX: usize = 2_048;
const RETRY_AFTER: Duration = Duration::from_millis(500);

#[derive(Debug)]
pub struct Registry(KeeperAccess);

/// A registry's task in its ZooKeeper session.
#[derive(Clone, Copy)]
enum Job<'a> {
    Publish(&'a str),
    Watch { urls_max: usize },
}

impl Registry {
    /// `access.path` is created if it is missing, and `access.timeout` is the session timeout.
    pub fn new(access: KeeperAccess) -> Self {
        Self(access)
    }

    /// Keeps `url` published, across sessions, until the future is dropped. `report` gets each success and failure.
    pub async fn publish(&self, url: &str, mut report: impl FnMut(Result<(), String>) + Send) {
        self.run(Job::Publish(url), |outcome| report(outcome.map(drop)))
            .await;
    }

    /// Passes the published URLs to `report` after each change, and each failure, until the future is dropped.
    pub async fn watch(
        &self,
        urls_max: usize,
        report: impl FnMut(Result<Vec<String>, String>) + Send,
    ) {
        self.run(Job::Watch { urls_max }, report).await;
    }

    async fn run(&self, job: Job<'_>, report: impl FnMut(Result<Vec<String>, String>) + Send) {
        let (access, report) = (&self.0, Mutex::new(report));
        let report = |outcome| report.lock().unwrap_or_else(PoisonError::into_inner)(outcome);
        let fail =
            |problem: &str| report(Err(format!("ZooKeeper at {}: {problem}", access.address)));
        let servers = Servers::new(&access.address, access.security.clone());
        let mut connector = zk::Client::connector();
        if let Some(password) = &access.password {
            connector = connector.with_auth("digest", &credentials(password));
        }
        loop {
            let Connected { client, state } =
                servers.connect(&connector, access.timeout, fail).await;
            let mut is_usable = true;
            while is_usable && !state.is_terminated() {
                let following = self.follow(&client, job, |urls| report(Ok(urls)));
                let problem;
                (problem, is_usable) = match contain(Scope::ZooKeeper, following).await {
                    Ok(Err(error)) => (explain(&error), !is_malformed(&error)),
                    Err(panicked) => (panicked.to_string(), false),
                };
                fail(&format!("{}: {problem}", access.path));
                sleep(RETRY_AFTER).await;
            }
        }
    }

    /// Does the job again whenever its znodes or the session change.
    async fn follow(
        &self,
        client: &zk::Client,
        job: Job<'_>,
        report: impl Fn(Vec<String>),
    ) -> Result<Infallible, zk::Error> {
        let path = &self.0.path;
        loop {
            if client.check_stat(path).await?.is_none() {
                // Clusters have different passwords, so the path is open unless an operator has created it.
                let open = zk::CreateMode::Persistent.with_acls(zk::Acls::anyone_all());
                client.mkdir(path, &open).await?;
            }
            let (urls, watcher) = match job {
                Job::Publish(url) => (Vec::new(), self.create(client, url).await?),
                Job::Watch { urls_max } => self.list(client, urls_max).await?,
            };
            report(urls);
            watcher.changed().await;
        }
    }

    async fn create(
        &self,
        client: &zk::Client,
        url: &str,
    ) -> Result<zk::OneshotWatcher, zk::Error> {
        let path = format!("{}/{PREFIX}{:016x}", self.0.path, client.session_id().0);
        let options = zk::CreateMode::Ephemeral.with_acls(zk::Acls::anyone_read());
        match client.create(&path, url.as_bytes(), &options).await {
            Ok(_) | Err(zk::Error::NodeExists) => Ok(client.get_and_watch_data(&path).await?.2),
            Err(error) => Err(error),
        }
    }

    async fn list(
        &self,
        client: &zk::Client,
        urls_max: usize,
    ) -> Result<(Vec<String>, zk::OneshotWatcher), zk::Error> {
        let (mut names, watcher) = client.list_and_watch_children(&self.0.path).await?;
        names.retain(|name| name.starts_with(PREFIX));
        names.sort();
        names.truncate(urls_max);
        let mut urls = Vec::new();
        for name in names {
            match client.get_data(&format!("{}/{name}", self.0.path)).await {
                Ok((data, _)) if data.len() <= URL_BYTES_MAX => {
                    urls.extend(String::from_utf8(data));
                }
                Ok(_) | Err(zk::Error::NoNode | zk::Error::NoAuth) => {}
                Err(error) => return Err(error),
            }
        }
        Ok((urls, watcher))
    }
}
