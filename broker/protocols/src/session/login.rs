//! Who a client says it is.

use std::fmt;

use thiserror::Error;

/// A name and what proves it, as they came: both may be empty.
#[derive(Clone, PartialEq, Eq)]
pub struct Login {
    /// STOMP's `login`, JMS's user name.
    pub user: String,
    /// STOMP's `passcode`, JMS's password.
    pub password: String,
}

impl Login {
    pub(crate) fn new(user: Option<&str>, password: Option<&str>) -> Self {
        let said = |text: Option<&str>| text.unwrap_or_default().to_owned();
        Self {
            user: said(user),
            password: said(password),
        }
    }
}

impl fmt::Debug for Login {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { user, password: _ } = self;
        f.debug_struct("Login")
            .field("user", user)
            .finish_non_exhaustive()
    }
}

/// The ways besides a password in which a client can identify itself.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct LoginMethods {
    pub(crate) certificate: bool,
    pub(crate) token: bool,
}

/// Nobody whom the broker knows. Whether there is such a user it tells nobody.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum Denied {
    /// Neither a name nor a password.
    #[error("this broker requires a user name and a password")]
    Anonymous,
    /// One of them is wrong.
    #[error("the user {user:?} or the password is wrong: check the users_file of this broker")]
    Unknown {
        /// The name that was given.
        user: String,
    },
    /// The password is a token that was not accepted.
    #[error("{0}")]
    Token(&'static str),
    /// Like `Unknown`, with the names of the broker's sources of passwords.
    #[error("the user {user:?} or the password is wrong: check the {sources} of this broker")]
    UnknownTo { user: String, sources: String },
    /// The rate limit applies. Holds the seconds until the next attempt.
    #[error("too many failed logins: try again in {0} s")]
    Throttled(u64),
    /// The credentials could not be checked.
    #[error("{0}")]
    Unavailable(String),
}

impl From<Login> for Denied {
    fn from(login: Login) -> Self {
        match login.user {
            user if user.is_empty() => Self::Anonymous,
            user => Self::Unknown { user },
        }
    }
}
