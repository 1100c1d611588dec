//! The settings that all connections of a port share.

use std::sync::Arc;

use replicamq_core::ConnectorRules;
use replicamq_protocols::session::SessionConfig;
use replicamq_protocols::websocket::Origins;
use replicamq_transport::tls::Acceptor;
use tokio::sync::watch;

use super::room::Budget;
use crate::auth::Authenticator;
use crate::base::addresses::Addresses;
use crate::base::memory::Shares;

/// What all connections of a port have in common.
#[derive(Debug, Clone)]
pub(crate) struct Settings {
    pub(super) session: Arc<SessionConfig>,
    /// Room for large frames, of all ports together.
    pub(super) budget: Budget,
    /// Replaces `budget` for an MQTT CONNECT, the only large frame that may precede a login.
    pub(super) login_budget: Option<Budget>,
    pub(super) rules: ConnectorRules,
    /// There is one where a port speaks TLS.
    pub(super) tls: Option<Arc<Acceptor>>,
    /// From which pages browsers may connect.
    pub(super) origins: Origins,
    /// Who may connect, if not everybody.
    pub(super) users: Option<Arc<Authenticator>>,
    /// Where the nodes are, for clients that want to know.
    pub(super) addresses: watch::Receiver<Addresses>,
    /// Until when this node may say anything to clients, by the monotonic clock.
    pub(super) lease: watch::Receiver<u64>,
}

impl Settings {
    pub(crate) fn new(session: SessionConfig) -> Self {
        Self {
            budget: Budget::new(session.large_frames_bytes_max),
            session: Arc::new(session),
            tls: None,
            login_budget: None,
            rules: ConnectorRules::default(),
            origins: Origins::default(),
            users: None,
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
            users: authenticator.has_users().then_some(authenticator),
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
        settings
    }

    pub(crate) fn tls(&self) -> Option<&Acceptor> {
        self.tls.as_deref()
    }

    pub(crate) fn users(&self) -> Option<&Arc<Authenticator>> {
        self.users.as_ref()
    }

    pub(crate) fn lease(&self) -> &watch::Receiver<u64> {
        &self.lease
    }
}
