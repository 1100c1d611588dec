//! `replicamq user`: lists and edits the users file. An edit replaces the file atomically, and keeps all other lines.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::Write;
use std::os::unix::fs::{MetadataExt, fchown};
use std::path::{Path, PathBuf};

use anyhow::{Context, anyhow, bail, ensure};
use clap::{Args, Subcommand};
use password_auth::is_hash_obsolete;

use replicamq_config::users::{self, FILE_BYTES_MAX, User};
use replicamq_config::{self as config, read_text};
use replicamq_tools::terminal;

use crate::hash_password;

/// List, add and remove the users in the users file.
///
/// The file belongs to one node, so copy it to the others afterward. New connections see a change within seconds, and
/// `replicamq reload` applies it to open ones.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  replicamq user add shop --groups orders,billing --users-file /etc/replicamq/users
  replicamq user list --config /etc/replicamq/node.toml
  replicamq user remove shop --config /etc/replicamq/node.toml")]
pub(crate) struct UserArgs {
    #[command(subcommand)]
    action: Action,

    /// The users file
    #[arg(long, global = true, env = "REPLICAMQ_USERS_FILE", value_name = "FILE")]
    users_file: Option<PathBuf>,

    /// Take the users file from a node's configuration file, unless --users-file is given
    #[arg(long, global = true, value_name = "FILE")]
    config: Option<PathBuf>,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// List the users and their groups
    List {
        /// Print one JSON array
        #[arg(long)]
        json: bool,
    },
    /// Add a user; prompts for the password, or reads the first line of stdin
    Add {
        /// User name
        #[arg(value_name = "NAME", value_parser = hash_password::name)]
        name: String,

        /// The user's groups, comma-separated [default: none, or the present ones with --replace]
        #[arg(long, value_name = "GROUP,…", value_parser = users::parse_groups)]
        groups: Option<BTreeSet<String>>,

        /// Replace the password of an existing user
        #[arg(long)]
        replace: bool,
    },
    /// Remove a user
    Remove {
        /// User name
        #[arg(value_name = "NAME")]
        name: String,
    },
}

pub(crate) fn user(args: UserArgs) -> anyhow::Result<()> {
    let path = match (&args.users_file, &args.config) {
        (Some(path), _) => config::expanded(path)?,
        (None, Some(file)) => {
            let path = config::load_file(file)?.authentication.users_file;
            path.with_context(|| format!("{} does not set users_file", file.display()))?
        }
        (None, None) => bail!("name the users file with --users-file, or with --config"),
    };
    let done = match args.action {
        Action::List { json } => return list(&read(&path)?.1, json),
        Action::Add {
            name,
            groups,
            replace,
        } => {
            let hash = hash_password::hash()?;
            edit(&path, &name, |old| {
                let hint = "use --replace to change the password";
                ensure!(replace || old.is_none(), "the user {name} exists: {hint}");
                let groups = groups.or(old.map(|old| old.groups)).unwrap_or_default();
                let name = name.clone();
                Ok(Some(User { name, hash, groups }))
            })?;
            format!("Saved the user {name}")
        }
        Action::Remove { name } => {
            edit(&path, &name, |old| {
                ensure!(old.is_some(), "{} has no user {name}", path.display());
                Ok(None)
            })?;
            format!("Removed the user {name}")
        }
    };
    let next =
        "Copy the file to the other nodes, and run `replicamq reload` to recheck open connections.";
    terminal::print(&[format!("{}. {next}", terminal::escape(&done))])
}

fn read(path: &Path) -> anyhow::Result<(String, BTreeMap<String, User>)> {
    let failed = |problem: String, hint: &str| anyhow!("{}: {problem}; {hint}", path.display());
    let text = read_text(path, FILE_BYTES_MAX).map_err(|error| {
        failed(
            error.to_string(),
            error.hint_or("check the path and its permissions"),
        )
    })?;
    let users = users::parse(&text, |hash| is_hash_obsolete(hash).is_ok());
    let users = users.map_err(|(problem, hint)| failed(problem, hint))?;
    Ok((text, users))
}

fn list(users: &BTreeMap<String, User>, as_json: bool) -> anyhow::Result<()> {
    if as_json {
        let json = |user: &User| serde_json::json!({"name": user.name, "groups": user.groups});
        let all: serde_json::Value = users.values().map(json).collect();
        return terminal::print(&[all.to_string()]);
    }
    let row = |user: &User| {
        let groups: Vec<&str> = user.groups.iter().map(String::as_str).collect();
        vec![user.name.clone(), groups.join(",")]
    };
    let rows: Vec<_> = users.values().map(row).collect();
    terminal::print(&terminal::table(&["USER", "GROUPS"], &rows))
}

/// `change` gets the present user of that name, and returns the new one.
fn edit(
    path: &Path,
    name: &str,
    change: impl FnOnce(Option<User>) -> anyhow::Result<Option<User>>,
) -> anyhow::Result<()> {
    // Renaming over a symbolic link would replace the link instead of the file.
    let path = fs::canonicalize(path).or_else(|_| std::path::absolute(path))?;
    let cannot_write = || format!("cannot write {}", path.display());
    let parent = path.parent().with_context(cannot_write)?;
    // The file's inode changes with each edit, so concurrent commands lock its directory.
    let directory = File::open(parent).with_context(cannot_write)?;
    directory.lock().with_context(cannot_write)?;
    let (text, mut users) = if path.exists() {
        read(&path)?
    } else {
        Default::default()
    };
    let user = change(users.remove(name))?;
    let text = users::edit(&text, name, user.as_ref());
    replace(&path, parent, &text).with_context(cannot_write)?;
    directory.sync_all().with_context(cannot_write)
}

/// Keeps the owner and the mode. A new file is readable only by its owner.
fn replace(path: &Path, directory: &Path, text: &str) -> anyhow::Result<()> {
    let mut new = tempfile::NamedTempFile::new_in(directory)?;
    if let Ok(old) = fs::metadata(path) {
        let owned = fchown(new.as_file(), Some(old.uid()), Some(old.gid()));
        owned.context("cannot keep its owner: run this command as that user or as root")?;
        new.as_file().set_permissions(old.permissions())?;
    }
    new.write_all(text.as_bytes())?;
    new.as_file().sync_all()?;
    new.persist(path)?;
    Ok(())
}
