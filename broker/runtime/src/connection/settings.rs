//! The settings that all connections of a port share.

use std::sync::Arc;

use replicamq_core::ConnectorRules;
use replicamq_protocols::session::SessionConfig;
use replicamq_protocols::websocket::Origins;
use replicamq_transport::tls::Acceptor;
use tokio::sync::watch;

use super::Identity;
use super::room::Budget;
use crate::auth::Authenticator;
use crate::base::addresses::Addresses;
use crate::base::memory::Shares;

/// What all connections of a port have in common.
#[derive(Debug, Clone)]
pub(crate) struct Settings {
    pub(super) session: Arc<SessionConfig>,
    /// Replaces `session` while clients have to log in.
    session_with_logins: Arc<SessionConfig>,
    /// Room for large frames, of all ports together.
    pub(super) budget: Budget,
    /// Replaces `budget` for an MQTT CONNECT, the only large frame that may precede a login.
    pub(super) login_budget: Option<Budget>,
    pub(super) rules: ConnectorRules,
    /// There is one where a port speaks TLS.
    pub(super) tls: Option<Arc<Acceptor>>,
    /// From which pages browsers may connect.
    pub(super) origins: Origins,
    authenticator: Option<Arc<Authenticator>>,
    /// Where the nodes are, for clients that want to know.
    pub(super) addresses: watch::Receiver<Addresses>,
    /// Until when this node may say anything to clients, by the monotonic clock.
    pub(super) lease: watch::Receiver<u64>,
}

/// A client that logs in cannot choose its own `JMSXUserID`.
fn with_logins(session: &SessionConfig) -> Arc<SessionConfig> {
    Arc::new(SessionConfig {
        keeps_user_id: false,
        ..session.clone()
    })
}

impl Settings {
    pub(crate) fn new(session: SessionConfig) -> Self {
        Self {
            budget: Budget::new(session.large_frames_bytes_max),
            session_with_logins: with_logins(&session),
            session: Arc::new(session),
            tls: None,
            login_budget: None,
            rules: ConnectorRules::default(),
            origins: Origins::default(),
            authenticator: None,
            addresses: watch::channel(Addresses::default()).1,
            lease: watch::channel(u64::MAX).1,
        }
    }

    /// For a broker whose memory budget is configured.
    pub(crate) fn with_shares(self, shares: Shares) -> Self {
        Self {
            budget: self.budget.with_shares(shares),
            login_budget: (shares.logins > 0).then(|| Budget::new(shares.logins)),
            ..self
        }
    }

    pub(crate) fn with_rules(self, rules: ConnectorRules) -> Self {
        Self { rules, ..self }
    }

    /// For ports that are not plain.
    pub(crate) fn with_entry(self, tls: Option<Arc<Acceptor>>, origins: Origins) -> Self {
        Self {
            tls,
            origins,
            ..self
        }
    }

    /// For a port whose TLS differs from that of the others.
    pub(crate) fn with_acceptor(self, acceptor: Acceptor) -> Self {
        let tls = Some(Arc::new(acceptor));
        Self { tls, ..self }
    }

    /// For ports that ask who is there.
    pub(crate) fn with_users(self, authenticator: Arc<Authenticator>) -> Self {
        Self {
            authenticator: Some(authenticator),
            ..self
        }
    }

    /// For a node that is one of several.
    pub(crate) fn with_addresses(self, addresses: watch::Receiver<Addresses>) -> Self {
        Self { addresses, ..self }
    }

    /// For a node that may have to be silent.
    pub(crate) fn with_lease(self, lease: watch::Receiver<u64>) -> Self {
        Self { lease, ..self }
    }

    /// For a port whose sessions differ from the others'.
    pub(crate) fn with_session(&self, change: impl FnOnce(&mut SessionConfig)) -> Self {
        let mut settings = self.clone();
        change(Arc::make_mut(&mut settings.session));
        settings.session_with_logins = with_logins(&settings.session);
        settings
    }

    pub(crate) fn tls(&self) -> Option<&Acceptor> {
        self.tls.as_deref()
    }

    pub(crate) fn authenticator(&self) -> Option<&Arc<Authenticator>> {
        self.authenticator.as_ref()
    }

    /// `None` while clients need no login. Definitions can change that at any time.
    pub(crate) fn users(&self) -> Option<&Arc<Authenticator>> {
        self.authenticator().filter(|it| it.has_users())
    }

    /// The session settings of a new connection, and its identity if it has to log in.
    pub(super) fn for_connection(&self) -> (Arc<SessionConfig>, Option<Identity>) {
        match self.users() {
            Some(users) => (
                Arc::clone(&self.session_with_logins),
                Some(Identity::new(users)),
            ),
            None => (Arc::clone(&self.session), None),
        }
    }

    pub(crate) fn lease(&self) -> &watch::Receiver<u64> {
        &self.lease
    }
}
