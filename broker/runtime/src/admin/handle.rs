//! The handle for administrative calls: its caller, its errors, and its access to the node loop.

use std::sync::Arc;

use replicamq_config::Config;
use replicamq_core::{ClientKind, Peer, Principal};
use replicamq_panics::inherit;
use tokio::sync::{Semaphore, mpsc, oneshot, watch};
use tonic::{Code, Status};

use super::audit::Steps;
use super::definitions::Effective;
use super::guard::Guard;
use super::reload::Reloader;
use super::tls::PeerTrust;
use super::{Asked, Caller, Job, Monitor, NodeLoop, Reply, Source};
use crate::auth::{Authenticator, LoginError};
use crate::progress::State;
use crate::{Connection, Error};

/// Why an administrative request failed.
#[derive(Debug, thiserror::Error)]
pub enum AdminError {
    /// The request is malformed.
    #[error("{0}")]
    Invalid(String),
    /// The request cannot be carried out in the broker's present state.
    #[error("{0}")]
    Refused(String),
    /// The object of the request does not exist.
    #[error("{0}")]
    NotFound(String),
    /// The request was based on a version that is not the current one.
    #[error("{0}")]
    Conflict(String),
    /// The request needs a login, and the caller has none.
    #[error("{0}")]
    Unauthenticated(String),
    /// The caller lacks the right.
    #[error("{0}")]
    Denied(String),
    /// The request may succeed later.
    #[error("{0}")]
    Unavailable(String),
    /// Holds the master's admin address. Only a request that forbids forwarding fails with this.
    #[error("this node is not master")]
    NotMaster(String),
    /// Any other failure of a forwarded request.
    #[error("{}", .0.message())]
    Forwarding(Box<Status>),
}

impl AdminError {
    pub(crate) fn no_master() -> Self {
        Self::Unavailable("no master is serving clients: try again".to_owned())
    }
}

impl From<Status> for AdminError {
    fn from(status: Status) -> Self {
        let message = status.message().to_owned();
        match status.code() {
            Code::InvalidArgument => Self::Invalid(message),
            Code::FailedPrecondition => Self::Refused(message),
            Code::NotFound => Self::NotFound(message),
            Code::Aborted => Self::Conflict(message),
            Code::PermissionDenied => Self::Denied(message),
            Code::Unavailable => Self::Unavailable(message),
            Code::Unimplemented => Self::Forwarding(Box::new(Status::unimplemented(
                "the master runs an older release without this call: finish the upgrade",
            ))),
            // Only a failure of the connection has a source. Its own text is just "transport error".
            code if std::error::Error::source(&status).is_some() => {
                let reason = "the node to which the request was forwarded stopped answering, so the master may have changed";
                Self::Forwarding(Box::new(Status::new(code, reason)))
            }
            _ => Self::Forwarding(Box::new(status)),
        }
    }
}

/// The queries and operations of a node, on behalf of one caller. It works on every node, and needs a tokio runtime.
///
/// The method of each call checks the caller, forwards to the master and writes the audit line, as its row in the
/// table of calls prescribes.
#[derive(Debug, Clone)]
pub struct AdminHandle {
    pub(super) shared: Arc<Shared>,
    pub(super) caller: Arc<Caller>,
}

#[derive(Debug)]
pub(super) struct Shared {
    asked: mpsc::Sender<Asked>,
    config: Config,
    state: watch::Receiver<State>,
    /// The random id of this process, which other nodes learn from ZooKeeper.
    incarnation: String,
    pub(super) guard: Guard,
    pub(super) steps: Steps,
    pub(super) reloader: Reloader,
    /// A permit for each backup that may be in progress.
    pub(super) backups: Arc<Semaphore>,
    /// One permit, for the download of a body that is decoded in memory.
    pub(super) decoding: Arc<Semaphore>,
    pub(super) trust: PeerTrust,
    monitor: Arc<Monitor>,
    #[cfg(feature = "rocksdb")]
    pub(super) directory: Option<super::directory::DataDirectory>,
}

impl AdminHandle {
    /// A handle with every right, for the broker itself and the program that embeds it.
    pub(crate) fn new(
        asked: mpsc::Sender<Asked>,
        effective: &Effective,
        state: watch::Receiver<State>,
        authenticator: Arc<Authenticator>,
        source: Arc<dyn crate::config::ConfigSource>,
    ) -> Self {
        let config = &*effective.own;
        let shared = Shared {
            asked,
            config: config.clone(),
            state,
            incarnation: format!("{:016x}", rand::random::<u64>()),
            guard: Guard::new(&effective.config, authenticator),
            steps: Steps::default(),
            reloader: Reloader::new(effective.clone(), source),
            backups: Arc::new(Semaphore::new(super::backup::BACKUPS_MAX)),
            decoding: Arc::new(Semaphore::new(1)),
            trust: PeerTrust::new(config.admin_tls_ca.clone()),
            monitor: Arc::new(Monitor::new()),
            #[cfg(feature = "rocksdb")]
            directory: super::directory::DataDirectory::of(config),
        };
        Self {
            shared: Arc::new(shared),
            caller: Arc::new(Caller::system("system", None)),
        }
    }

    /// A handle with the rights of `caller`.
    #[must_use]
    pub fn acting_for(&self, caller: Caller) -> Self {
        Self {
            shared: Arc::clone(&self.shared),
            caller: Arc::new(caller),
        }
    }

    /// Writes the audit line for a new console session.
    #[doc(hidden)]
    pub fn audit_session(&self, user: &str, from: std::net::SocketAddr) {
        tracing::info!(target: "audit", user, %from, action = "login", "opened a console session");
    }

    /// The identity for which this handle acts.
    pub fn caller(&self) -> &Caller {
        &self.caller
    }

    /// The configuration with which the node started.
    pub fn config(&self) -> &Config {
        &self.shared.config
    }

    pub(crate) fn monitor(&self) -> &Arc<Monitor> {
        &self.shared.monitor
    }

    pub(crate) fn authenticator(&self) -> &Arc<Authenticator> {
        &self.shared.guard.authenticator
    }

    /// The failed logins on all ports of this node.
    pub(crate) fn login_failures(&self) -> crate::auth::LoginFailures {
        self.authenticator().throttle().failures()
    }

    pub(crate) fn incarnation(&self) -> &str {
        &self.shared.incarnation
    }

    /// Applies the roles and tokens of a reloaded configuration.
    pub(crate) fn reconfigure(&self, config: &Config) {
        self.shared.guard.reconfigure(config);
    }

    /// Verifies a user's password, or the built-in user's.
    pub async fn login(
        &self,
        user: &str,
        password: &str,
        source: Source,
    ) -> Result<Caller, LoginError> {
        self.shared.guard.login(user, password, source).await
    }

    /// `None` unless an `Authorization` header has the security token as a bearer token. That does not depend on `admin_token_login`.
    #[doc(hidden)]
    pub fn login_as_token_bearer(
        &self,
        header: &[u8],
        source: Source,
    ) -> Option<Result<Caller, LoginError>> {
        let (scheme, token) = str::from_utf8(header).ok()?.split_once(' ')?;
        let (guard, token) = (&self.shared.guard, token.trim().as_bytes());
        (scheme.eq_ignore_ascii_case("bearer") && guard.is_token(token))
            .then(|| guard.login_with_token(token, source))
    }

    /// A sentence for the login page about the credentials that this node accepts.
    pub fn login_hint(&self) -> &'static str {
        self.shared.guard.login_hint()
    }

    /// Generates the console's password if one is needed, as soon as this process has locked its data directory.
    pub(super) async fn prepare_password(self) {
        let mut state = self.shared.state.clone();
        let is_open = state.wait_for(|state| state.is_opened || state.connector.is_some());
        if is_open.await.is_ok() {
            tokio::task::spawn_blocking(inherit(move || {
                self.shared.guard.generate_password(self.config());
            }));
        }
    }

    /// The key that signs console sessions. Nodes with the same token have the same key.
    pub fn session_key(&self) -> [u8; 32] {
        self.shared.guard.session_key()
    }

    /// The version of the definitions that a new session records for [`Self::may_have_disabled`].
    #[doc(hidden)]
    pub fn login_version(&self) -> u64 {
        self.authenticator().login_version()
    }

    /// Whether the user may have been disabled at some time since logging in under this version.
    #[doc(hidden)]
    pub fn may_have_disabled(&self, user: &str, login_version: u64) -> bool {
        self.authenticator().may_have_disabled(user, login_version)
    }

    /// The present rights of a user who logged in earlier, and a fingerprint that changes with the user's password.
    /// `None` if the user can no longer log in from this source.
    pub async fn resume(&self, principal: Principal, source: Source) -> Option<(Caller, [u8; 32])> {
        self.shared.guard.resume(principal, source).await
    }

    /// Opens a messaging connection as the caller, to which permission rules apply. Only the master accepts it.
    pub async fn connect(&self, client_id: Option<String>) -> Result<Connection, Error> {
        let peer = Peer {
            address: self.caller.address,
            principal: Some(Arc::clone(&self.caller.principal)),
            protocol: "http",
            kind: ClientKind::Http,
            ..Peer::of(Some(&self.caller.principal.name))
        };
        let connector = self.shared.state.borrow().connector()?;
        Connection::open(&connector, client_id, peer).await
    }

    /// Asks the node loop.
    pub(super) async fn ask<T>(
        &self,
        asked: impl FnOnce(Reply<T>) -> Asked,
    ) -> Result<T, AdminError> {
        let stopping =
            || AdminError::Unavailable("this node is starting or stopping: try again".to_owned());
        let (answer, answered) = oneshot::channel();
        let sent = self.shared.asked.send(asked(answer)).await;
        sent.map_err(|_| stopping())?;
        answered.await.map_err(|_| stopping())?
    }

    /// Runs `work` on the node's thread. It must be short, because clients wait meanwhile.
    pub(crate) async fn on_node<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut dyn NodeLoop) -> Result<T, AdminError> + Send + 'static,
    ) -> Result<T, AdminError> {
        let job =
            |answer: Reply<T>| Job(Box::new(|engine| drop(answer.send(engine.and_then(work)))));
        self.ask(|answer| Asked::Run(job(answer))).await
    }

    /// Like [`Self::on_node`], but fails with [`AdminError::NotMaster`] on a replica.
    pub(crate) async fn on_master<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut dyn NodeLoop) -> Result<T, AdminError> + Send + 'static,
    ) -> Result<T, AdminError> {
        self.on_node(|engine| engine.require_master().and_then(|()| work(engine)))
            .await
    }
}
