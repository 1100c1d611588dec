//! The login of a gateway's client.

use std::net::SocketAddr;
use std::sync::Arc;

use replicamq_core::Principal;

use super::{Login, LoginError, Remote};
use crate::Connection;
use crate::auth::{Authenticator, Credentials, Grant};
use crate::connection::{FAILURE_PAUSE, logins_required};

/// A client that has logged in, or any client of a broker without users.
#[derive(Debug, Clone)]
pub struct Identity {
    pub(super) user: String,
    pub(super) address: SocketAddr,
    authenticator: Option<Arc<Authenticator>>,
    grant: Option<Grant>,
}

impl Identity {
    pub(super) async fn log_in(
        authenticator: Option<&Arc<Authenticator>>,
        remote: &Remote,
        user: &str,
        password: &str,
    ) -> Result<Self, LoginError> {
        let mut identity = Self {
            user: user.to_owned(),
            address: remote.address,
            authenticator: authenticator.cloned(),
            grant: None,
        };
        let Some(authenticator) = authenticator.filter(|it| it.has_users()) else {
            return Ok(identity);
        };
        let credentials = Credentials {
            is_operator: false,
            user: user.to_owned(),
            password: password.to_owned(),
            certificate: remote.certificate.clone(),
            from: Some(remote.address.ip()),
        };
        let granted = Box::pin(authenticator.login(&credentials)).await;
        if granted.is_err() {
            tokio::time::sleep(FAILURE_PAUSE).await;
        }
        let grant = granted?;
        identity.user.clone_from(&grant.principal.name);
        identity.grant = Some(grant);
        Ok(identity)
    }

    /// The verified name, or the name that the client gave if the broker has no users.
    pub fn user(&self) -> &str {
        &self.user
    }

    /// `None` if the broker has no users.
    pub fn principal(&self) -> Option<&Arc<Principal>> {
        self.grant.as_ref().map(|grant| &grant.principal)
    }

    /// How the user logged in, for [`Context::resume`](super::Context::resume). `None` if the broker has no users.
    #[doc(hidden)]
    pub fn login(&self) -> Option<Login> {
        self.grant.as_ref().map(Grant::login)
    }

    /// Checks the login again after each reload, and passes changed groups to `connection`. Returns when the login has
    /// been revoked, and the caller then closes the connection. It can be cancelled and called again.
    pub async fn revoked(&mut self, connection: &Connection) {
        let (Some(authenticator), Some(grant)) = (&self.authenticator, &mut self.grant) else {
            return logins_required(self.authenticator.as_ref(), self.address).await;
        };
        loop {
            authenticator.outdated(grant).await;
            match Box::pin(authenticator.recheck(grant)).await {
                Ok(now) => {
                    if now.principal != grant.principal {
                        connection.set_principal(Arc::clone(&now.principal));
                    }
                    *grant = now;
                }
                Err(reason) => {
                    let (user, from) = (self.user.as_str(), self.address);
                    tracing::warn!(target: "audit", user, %from, action = "disconnect", reason, "revoked a login");
                    return;
                }
            }
        }
    }
}
