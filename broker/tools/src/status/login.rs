//! The user and password of an admin command.

use std::path::PathBuf;

use anyhow::bail;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use clap::Args;
use replicamq_config::{self as config, Secret};

#[derive(Debug, Clone, Args)]
pub(crate) struct LoginArgs {
    /// Log in as this user instead of with the security token
    #[arg(long, env = "REPLICAMQ_ADMIN_USER", value_name = "NAME")]
    user: Option<String>,

    /// The password of --user
    #[arg(
        long,
        env = "REPLICAMQ_ADMIN_PASSWORD",
        hide_env_values = true,
        value_name = "SECRET"
    )]
    password: Option<Secret>,

    /// A file that holds the password of --user
    #[arg(
        long,
        env = "REPLICAMQ_ADMIN_PASSWORD_FILE",
        value_name = "FILE",
        conflicts_with = "password"
    )]
    password_file: Option<PathBuf>,

    /// Log in with this JWT from an identity provider
    #[arg(
        long,
        env = "REPLICAMQ_ACCESS_TOKEN",
        hide_env_values = true,
        value_name = "JWT",
        conflicts_with = "user"
    )]
    access_token: Option<Secret>,

    /// A file that holds the JWT of --access-token
    #[arg(long, env = "REPLICAMQ_ACCESS_TOKEN_FILE", value_name = "FILE", conflicts_with_all = ["user", "access_token"])]
    access_token_file: Option<PathBuf>,
}

impl LoginArgs {
    pub(crate) fn user(&self) -> Option<&str> {
        self.user.as_deref()
    }

    /// The value of the `authorization` header, if a user or an access token is given.
    pub(crate) fn authorization(&self) -> anyhow::Result<Option<Secret>> {
        let token = self
            .access_token_file
            .as_deref()
            .map(config::read_secret_file);
        if let Some(token) = token.transpose()?.or_else(|| self.access_token.clone()) {
            let value = format!("Bearer {}", token.reveal());
            return Ok(Some(value.parse().map_err(anyhow::Error::msg)?));
        }
        let from_file = self.password_file.as_deref().map(config::read_secret_file);
        let password = from_file.transpose()?.or_else(|| self.password.clone());
        let (user, password) = match (&self.user, password) {
            (None, None) => return Ok(None),
            (Some(user), Some(password)) => (user, password),
            (None, Some(_)) => bail!("a password needs --user"),
            (Some(_), None) => {
                bail!("--user needs --password-file, --password or REPLICAMQ_ADMIN_PASSWORD")
            }
        };
        let pair = BASE64_STANDARD.encode(format!("{user}:{}", password.reveal()));
        Ok(Some(
            format!("Basic {pair}")
                .parse()
                .map_err(anyhow::Error::msg)?,
        ))
    }
}
