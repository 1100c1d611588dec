//! Verifies credentials for the client ports and the admin port.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use replicamq_config::Config;
use replicamq_core::Principal;
use replicamq_protocols::session::Login;

use crate::users::Users;

/// The evidence that a client offers for its identity.
#[derive(Clone, Default)]
pub(crate) struct Credentials {
    pub(crate) user: String,
    pub(crate) password: String,
    pub(crate) from: Option<IpAddr>,
}

/// Why a login failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum LoginError {
    /// The credentials are wrong.
    #[error("wrong user name or password")]
    Denied,
    /// Too many logins have failed. Holds the time until the next attempt.
    #[error("too many failed logins: try again in {} s", .0.as_secs().max(1))]
    Throttled(Duration),
    /// The source of users cannot be reached.
    #[error("{0}")]
    Unavailable(String),
}

#[derive(Debug)]
pub(crate) struct Authenticator {
    users: Option<Users>,
}

impl Authenticator {
    pub(crate) fn new(config: &Config) -> anyhow::Result<Self> {
        let users = config.logins.clone().map(Users::new).transpose()?;
        Ok(Self { users })
    }

    pub(crate) fn has_users(&self) -> bool {
        self.users.is_some()
    }

    pub(crate) async fn authenticate(
        &self,
        credentials: &Credentials,
    ) -> Result<Arc<Principal>, LoginError> {
        let login = Login {
            user: credentials.user.clone(),
            password: credentials.password.clone(),
        };
        match &self.users {
            Some(users) if users.know(&login).await => {
                Ok(Arc::new(Principal::user(&login.user, [""; 0])))
            }
            _ => {
                tracing::warn!(target: "audit", user = login.user, from = ?credentials.from, action = "login", "denied");
                Err(LoginError::Denied)
            }
        }
    }
}
