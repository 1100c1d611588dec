//! Logins on the admin port, which may have users of its own. Those can never log in on a client port.

use std::sync::Arc;

use replicamq_core::Principal;

use super::files::Files;
use super::{Authenticator, Credentials, Evidence, Fingerprint, LoginError};

/// A user who has logged in on the admin port.
pub(crate) enum Operator {
    /// One of the console's own users, whose groups decide the role and nothing else.
    Console(Principal),
    /// A messaging user of a broker whose console has its own users. Its groups give it no role.
    Client(Arc<Principal>),
    /// A messaging user, whose groups also decide the role.
    Shared(Arc<Principal>),
}

impl Operator {
    pub(super) fn messaging(principal: Arc<Principal>, files: &Files) -> Self {
        if files.console.is_none() || files.shares_roles {
            Self::Shared(principal)
        } else {
            Self::Client(principal)
        }
    }
}

impl Authenticator {
    /// Whether messaging users or console users are configured. Definitions can change this.
    pub(crate) fn has_accounts(&self) -> bool {
        let (sources, _) = self.sources();
        sources.config.is_required() && !sources.is_fallback || !sources.config.console.is_empty()
    }

    /// A console user hides a messaging user of the same name.
    pub(crate) async fn log_in_operator(
        &self,
        credentials: &Credentials,
    ) -> Result<Operator, LoginError> {
        let Credentials {
            user,
            password,
            from,
            ..
        } = credentials;
        let files = self.sources().0.files.get().await;
        let Some(console) = files
            .console
            .as_ref()
            .filter(|it| it.account(user).is_some())
        else {
            let grant = self.authenticate(credentials).await?;
            if let Evidence::File(used) = grant.evidence {
                self.operator_logins.note(&files, user, used, *from);
            }
            return Ok(Operator::messaging(grant.principal, &files));
        };
        let verify = async {
            let attempt = self.attempt(credentials, console.account(user))?;
            self.check_files(console, &attempt, password).await
        };
        let identity = verify
            .await
            .inspect_err(|error| self.audit(error, credentials, None))?;
        self.throttle.succeeded(*from, user);
        self.refuse_disabled(user, &[], *from)?;
        self.operator_logins
            .note(console, user, identity.fingerprint, *from);
        Ok(Operator::Console(identity.principal))
    }

    /// Like [`Self::look_up`], for the sessions of the admin port.
    pub(crate) async fn look_up_operator(&self, name: &str) -> Option<(Operator, Fingerprint)> {
        self.sources().0.admit(name, &[]).ok()?;
        let files = self.sources().0.files.get().await;
        if let Some(identity) = files.console.as_ref().and_then(|it| it.identity(name)) {
            return Some((Operator::Console(identity.principal), identity.fingerprint));
        }
        let (principal, fingerprint) = self.look_up(name).await?;
        Some((Operator::messaging(principal, &files), fingerprint))
    }
}
