//! Finds the present rights of a user who logged in earlier, possibly on another node.

use replicamq_core::Principal;

use super::{Authenticator, Evidence, Grant, anonymous};

/// How a user logged in. It contains no secret, so it may be stored.
#[doc(hidden)]
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Login {
    Anonymous,
    /// With the name that finds the account.
    Password(String),
    /// With the certificate's subject, or with a token's verified claims as a JSON object, which no subject resembles.
    /// Release 0.2.0 can read a stored login of the second form, and finds no user for it.
    Certificate(String),
}

impl Grant {
    pub(crate) fn login(&self) -> Login {
        match &self.evidence {
            Evidence::Anonymous => Login::Anonymous,
            Evidence::Certificate(subject) => Login::Certificate(subject.to_string()),
            Evidence::Token(login) => Login::Certificate(serde_json::json!(**login).to_string()),
            Evidence::File(_) => Login::Password(self.principal.name.clone()),
            Evidence::Directory(name, ..) => Login::Password(name.clone()),
        }
    }
}

impl Authenticator {
    /// Fails with the reason if `login` no longer identifies `user`. A changed password does not matter.
    pub(crate) async fn resume(&self, user: &str, login: &Login) -> Result<Principal, String> {
        let (sources, _) = self.sources();
        sources.admit(user, &[])?;
        let (found, reason) = match login {
            Login::Anonymous => (
                (sources.config.anonymous).then(|| anonymous(&sources.config)),
                "anonymous access was turned off",
            ),
            Login::Password(name) => {
                let identity = sources.identity(name).await;
                let identity = identity.map_err(|error| error.to_string())?;
                if let Some(identity) = &identity {
                    sources.admit(user, &identity.spellings)?;
                }
                (identity.map(|it| it.principal), "the user was removed")
            }
            Login::Certificate(claims) if let Ok(login) = serde_json::from_str(claims) => {
                return Ok(sources.same_token_holder(&login, user).await?);
            }
            Login::Certificate(subject) => {
                let files = sources.files.get().await;
                let subject = subject.parse().ok();
                (
                    subject.and_then(|subject| files.certificate_holder(&subject)),
                    "the certificate does not identify this user",
                )
            }
        };
        let found = found.filter(|principal| principal.name == user);
        found.ok_or_else(|| reason.to_owned())
    }
}
