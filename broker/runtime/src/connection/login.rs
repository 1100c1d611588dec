//! A connection's login, and its recheck after each reload.

use std::future::pending;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use replicamq_core::{Command, Peer, Principal};
use replicamq_protocols::session::{Denied, Login};
use tokio::sync::watch;

use super::revocation::enforce;
use super::{Conversation, End, Settings};
use crate::auth::{Authenticator, Credentials, Grant, LoginError, without_token};
use crate::base::gated::gated;
use crate::local::LocalConnection;

/// Most failures are answered from memory. The pause keeps a client that retries at once from flooding the log.
pub(crate) const FAILURE_PAUSE: Duration = Duration::from_millis(100);

/// A script may write all its frames and close its side of the socket without waiting for the login.
const HALF_CLOSE_GRACE: Duration = Duration::from_secs(1);

const HANG_UP_INTERVAL: Duration = Duration::from_millis(200);

/// The identity of one connection to a broker that authenticates clients.
pub(super) struct Identity {
    authenticator: Arc<Authenticator>,
    grant: watch::Sender<Option<Grant>>,
}

impl Identity {
    pub(super) fn new(authenticator: &Arc<Authenticator>) -> Self {
        Self {
            authenticator: Arc::clone(authenticator),
            grant: watch::Sender::new(None),
        }
    }

    async fn log_in(&self, credentials: Credentials) -> Result<Grant, Denied> {
        let error = match self.authenticator.login(&credentials).await {
            Ok(grant) => return Ok(grant),
            Err(error) => error,
        };
        tokio::time::sleep(FAILURE_PAUSE).await;
        let Credentials { user, password, .. } = credentials;
        let user = without_token(&user).to_owned();
        Err(match error {
            LoginError::Denied | LoginError::NoRole => {
                match self.authenticator.token_denial(&password) {
                    Some(reason) => Denied::Token(reason),
                    None if user.is_empty() => Denied::Anonymous,
                    None => Denied::UnknownTo {
                        user,
                        sources: self.authenticator.password_sources(),
                    },
                }
            }
            LoginError::Throttled(wait) => Denied::Throttled(wait.as_secs() + 1),
            LoginError::Unavailable(reason) => Denied::Unavailable(reason),
        })
    }

    /// A session must not connect without a login.
    fn principal(&self) -> Result<Arc<Principal>, End> {
        let grant = self.grant.borrow();
        Ok(Arc::clone(&grant.as_ref().ok_or(End::Revoked)?.principal))
    }

    /// Passes changed groups to the core after each reload. Returns when the connection has to be closed.
    ///
    /// It runs beside the conversation, so that it also ends one that is blocked.
    async fn watch(&self, local: &LocalConnection, from: SocketAddr) -> End {
        let mut logins = self.grant.subscribe();
        loop {
            let grant = logins.borrow_and_update().clone();
            let rechecked = async {
                let Some(grant) = grant else {
                    return pending().await;
                };
                self.authenticator.outdated(&grant).await;
                let now = Box::pin(self.authenticator.recheck(&grant)).await;
                (grant.principal, now)
            };
            // An OpenWire client may log in again after a refusal, which makes a recheck obsolete.
            let (before, now) = tokio::select! {
                biased;
                _ = logins.changed() => continue,
                rechecked = rechecked => rechecked,
            };
            let grant = match now {
                Ok(grant) => grant,
                Err(reason) => {
                    let (user, connection) = (before.name.as_str(), local.id().0);
                    tracing::warn!(target: "audit", user, %from, action = "disconnect", connection, reason, "revoked a login");
                    return End::Revoked;
                }
            };
            let principal = Arc::clone(&grant.principal);
            self.grant.send_replace(Some(grant));
            if principal != before {
                local.meter().set_principal(Some(Arc::clone(&principal)));
                let commands = vec![Command::SetPrincipal(Some(principal))];
                if Box::pin(local.submit(commands, 0)).await.is_err() {
                    return End::Retired;
                }
            }
        }
    }
}

/// Returns when a connection without a login has to be closed, because definitions have turned logins on.
pub(crate) async fn logins_required(authenticator: Option<&Arc<Authenticator>>, from: SocketAddr) {
    let Some(authenticator) = authenticator else {
        return pending().await;
    };
    authenticator.logins_required().await;
    tracing::warn!(target: "audit", %from, action = "disconnect", reason = "logins were turned on", "closed a connection");
}

impl Conversation<'_> {
    /// Runs until the conversation ends or its login is revoked.
    pub(super) async fn run_while_authenticated(&mut self, settings: &Settings) -> Result<(), End> {
        let (identity, local, from) = (self.identity, self.local, self.address);
        if let Some(certificate) = self.stream.certificate() {
            let is_known = match identity {
                Some(identity) => Box::pin(identity.authenticator.knows(&certificate)).await,
                None => true,
            };
            if is_known {
                self.session.trust_certificate();
            }
        }
        if identity.is_some_and(|it| it.authenticator.has_issuers()) {
            self.session.accept_tokens();
        }
        let revoked = gated(if let Some(identity) = identity {
            enforce(identity.watch(local, from), local).boxed()
        } else {
            let required = logins_required(settings.authenticator(), from);
            enforce(required.map(|()| End::Revoked), local).boxed()
        });
        // A cancelled conversation writes nothing more: its socket is closed.
        tokio::select! {
            biased;
            end = revoked => Err(end),
            end = self.run() => end,
        }
    }

    /// Checks the login that the session has just read, if any. Returns whether the client was refused.
    pub(super) async fn denies(&mut self) -> Result<bool, End> {
        if let Some(Login { user, password }) = self.session.login()
            && let Some(identity) = self.identity
        {
            let login = FutureExt::boxed(identity.log_in(Credentials {
                is_operator: false,
                user,
                password,
                certificate: self.stream.certificate(),
                from: Some(self.address.ip()),
            }));
            let order = &identity.authenticator.order;
            let ticket = order.ticket();
            match Box::pin(self.unless_abandoned(login)).await? {
                Ok(_)
                    if self
                        .client_name()
                        .is_some_and(|it| !order.admit(it, ticket)) =>
                {
                    return Err(End::Closed);
                }
                Ok(grant) => drop(identity.grant.send_replace(Some(grant))),
                Err(denied) => {
                    let from = self.out.write.len();
                    self.session.deny(denied, &mut self.out);
                    self.enclose(from);
                    return Ok(true);
                }
            }
        }
        // An AMQP client logs in before it connects.
        for command in &mut self.out.commands {
            if let Command::Connect {
                peer, client_id, ..
            } = command
            {
                let principal = self.identity.map(Identity::principal).transpose()?;
                if let Some(principal) = &principal {
                    *peer = Peer::of(Some(&principal.name)).with_kind(peer.kind);
                }
                peer.address = Some(self.address);
                peer.protocol = self.session.protocol();
                peer.transport = self.transport.scheme();
                peer.principal.clone_from(&principal);
                peer.rules = self.rules;
                self.local.meter().identify(peer, client_id.as_deref());
                self.login_budget = None;
            }
        }
        Ok(false)
    }

    /// The name by which this connection would replace another.
    fn client_name(&self) -> Option<&str> {
        self.out.commands.iter().find_map(|command| match command {
            Command::Connect {
                client_id: Some(id),
                ..
            } if self.rules.link_stealing == Some(true) => Some(id.as_str()),
            Command::Connect { name, .. } => name.as_deref(),
            _ => None,
        })
    }

    async fn unless_abandoned<T>(&mut self, mut login: BoxFuture<'_, T>) -> Result<T, End> {
        let mut wait = HALF_CLOSE_GRACE;
        loop {
            let outcome = self
                .keeping_alive(tokio::time::timeout(wait, &mut login))
                .await?;
            if (outcome.is_err() || wait != HALF_CLOSE_GRACE)
                && self.stream.hung_up().now_or_never().is_some()
            {
                return Err(End::HungUp);
            }
            match outcome {
                Ok(outcome) => return Ok(outcome),
                Err(_) => wait = HANG_UP_INTERVAL,
            }
        }
    }
}
