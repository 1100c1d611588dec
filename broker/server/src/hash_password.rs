//! `replicamq hash-password`: a line for the file of users.

use std::collections::BTreeSet;
use std::io::{self, BufRead, IsTerminal, Read};

use anyhow::{Context, anyhow, ensure};
use argon2::password_hash::SaltString;
use argon2::{Argon2, Params, PasswordHasher};
use clap::Args;

use replicamq_config::users::{User, parse_groups};
use replicamq_config::{comments, decode_text, has_utf16_bom};
use replicamq_tools::terminal::{self, Output};

/// No password is longer.
const PASSWORD_BYTES_MAX: u64 = 4096;

/// Print a line for the users file: a user name, a password hash and the groups.
///
/// Prompts for the password, or reads the first line of stdin if stdin is not a terminal. A running broker picks up changes
/// to the users file within seconds.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  replicamq hash-password shop | sudo tee -a /etc/replicamq/users >/dev/null
  openssl rand -hex 16 | tee shop.secret | replicamq hash-password shop --groups orders,billing >> users")]
pub(crate) struct HashPasswordArgs {
    /// User name
    #[arg(value_name = "NAME", value_parser = name)]
    name: String,

    /// The user's groups, comma-separated
    #[arg(long, value_name = "GROUP,…", value_parser = parse_groups)]
    groups: Option<BTreeSet<String>>,
}

pub(crate) fn name(text: &str) -> Result<String, String> {
    let is_plain = |c: char| c != ':' && !c.is_control();
    if text.is_empty()
        || text.starts_with('#')
        || text.trim() != text
        || !text.chars().all(is_plain)
    {
        return Err("a user name must not be empty, start with #, start or end with whitespace, or contain a colon or control character".to_owned());
    }
    Ok(text.to_owned())
}

pub(crate) fn hash_password(args: &HashPasswordArgs) -> anyhow::Result<()> {
    let user = User {
        name: args.name.clone(),
        hash: hash()?,
        groups: args.groups.clone().unwrap_or_default(),
    };
    Ok(terminal::line(&user.line()).map_err(Output)?)
}

/// Reads a password from the terminal or from stdin, and hashes it.
pub(crate) fn hash() -> anyhow::Result<String> {
    let password = password().context("read the password")?;
    ensure!(
        !password.is_empty(),
        "the password is empty: enter a password"
    );
    if password.trim() != password {
        terminal::remark(
            "warning: the password starts or ends with whitespace, which counts as part of it",
        );
    }
    Ok(password_auth::generate_hash(password))
}

/// Hashes at Argon2's lowest cost. The password must have 128 random bits.
pub(crate) fn fast_hash(password: &str) -> anyhow::Result<String> {
    let params = Params::new(Params::MIN_M_COST, 1, 1, None).map_err(anyhow::Error::msg)?;
    let salt = SaltString::encode_b64(&rand::random::<[u8; 16]>()).map_err(anyhow::Error::msg)?;
    let hash = Argon2::from(params).hash_password(password.as_bytes(), &salt);
    Ok(hash.map_err(anyhow::Error::msg)?.to_string())
}

fn password() -> anyhow::Result<String> {
    let input = io::stdin();
    if input.is_terminal() {
        return Ok(rpassword::prompt_password("Password: ")?);
    }
    let mut line = Vec::new();
    let mut input = input.lock().take(PASSWORD_BYTES_MAX);
    input.read_until(b'\n', &mut line)?;
    if has_utf16_bom(&line) {
        // In UTF-16, this byte need not be the end of a line or even of a character.
        input.read_to_end(&mut line)?;
    }
    let text = decode_text(&line, comments::none);
    let text = text.map_err(|error| anyhow!("stdin: {}", error.with_hint()))?;
    let line = text.lines().next().unwrap_or_default();
    let line = line.trim_end_matches('\r');
    if line.trim() != line {
        terminal::remark("warning: the spaces around the password on stdin count as part of it");
    }
    Ok(line.to_owned())
}
