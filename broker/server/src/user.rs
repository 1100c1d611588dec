//! `replicamq user`: lists and edits the users in the stored definitions, or in the users file.
//!
//! An edit of the file replaces it atomically, and keeps all other lines.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File, Permissions};
use std::io::Write;
use std::os::unix::fs::{MetadataExt, PermissionsExt, fchown};
use std::path::{Path, PathBuf};

use anyhow::{Context, anyhow, ensure};
use clap::{Args, Subcommand};
use password_auth::is_hash_obsolete;
use rustix::process::geteuid;

use replicamq_config::comments::{self, Comments};
use replicamq_config::users::{self, FILE_BYTES_MAX, User};
use replicamq_config::{self as config, ListedPassword, ListedUser, read_text_with_bom};
use replicamq_tools::definitions::users::{
    Memberships, Summary, Users, previous_password_connections, previous_password_logins,
};
use replicamq_tools::status::{AskError, NodeArgs};
use replicamq_tools::terminal;

use crate::hash_password;
use crate::systemd::accounts::{KEYS_GROUP, group_id};

/// List, add and remove users.
///
/// If the broker has stored definitions, a change goes there and applies to all nodes and open connections. Otherwise
/// --users-file, or a node's --config, names a file to edit. In a cluster, copy that file to the other nodes. New connections
/// see a change within seconds, and `replicamq reload` applies it to open ones.
#[derive(Debug, Args)]
#[command(mut_args = |argument| argument.global(true))]
#[command(after_help = "\
Examples:
  replicamq user add shop --groups orders,billing --users-file /etc/replicamq/users
  replicamq user add otto --console --groups support --config /etc/replicamq/node.toml
  replicamq user list --config /etc/replicamq/node.toml
  replicamq user remove shop --config /etc/replicamq/node.toml")]
pub(crate) struct UserArgs {
    #[command(subcommand)]
    action: Action,

    /// Use this file instead of a broker
    #[arg(long, env = "REPLICAMQ_USERS_FILE", value_name = "FILE")]
    users_file: Option<PathBuf>,

    /// Manage the stored users that can log in only on the admin port
    #[arg(long)]
    console: bool,

    #[command(flatten)]
    node: NodeArgs,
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
        /// Generate a random password and print it. Logins with it need no slow hash
        #[arg(long)]
        generate: bool,
    },
    /// Give a user a new password, and keep the present one valid until `user retire`
    Rotate {
        /// The user's name
        #[arg(value_name = "NAME")]
        name: String,
        /// Generate a random password and print it. Logins with it need no slow hash
        #[arg(long)]
        generate: bool,
    },
    /// Withdraw the previous password after `user rotate`, and close the connections that still use it
    Retire {
        /// The user's name
        #[arg(value_name = "NAME")]
        name: String,
        /// List those connections, and change nothing
        #[arg(long)]
        dry_run: bool,
    },
    /// Remove a user
    Remove {
        /// User name
        #[arg(value_name = "NAME")]
        name: String,
    },
    /// Close a user's connections and console sessions on all nodes, and refuse new logins
    Disable {
        /// A local, LDAP or certificate user, or that of a token, such as corp:ann
        #[arg(value_name = "NAME")]
        name: String,
    },
    /// Allow a disabled user to log in again
    Enable {
        /// The user's name
        #[arg(value_name = "NAME")]
        name: String,
    },
}

/// Where the users are kept.
enum Source {
    Broker(Box<Users>),
    Files {
        users_file: Option<PathBuf>,
        tables: Vec<ListedUser>,
        /// Whether other nodes need a copy of the file; `None` without a configuration.
        has_peers: Option<bool>,
    },
}

pub(crate) async fn user(args: UserArgs) -> anyhow::Result<()> {
    let source = Source::find(&args).await?;
    let mut generated = None;
    let mut new_hash = |generate| {
        if generate {
            hash_password::fast_hash(generated.insert(format!("{:032x}", rand::random::<u128>())))
        } else {
            hash_password::hash()
        }
    };
    let done = match args.action {
        Action::List { json } => return list(&source.users().await?, json),
        Action::Add {
            name,
            groups,
            replace,
            generate,
        } => {
            let hash = new_hash(generate)?;
            let outcome = source.edit(&name, |old| {
                let hint = "use --replace to change the password";
                ensure!(replace || old.is_none(), "the user {name} exists: {hint}");
                let groups = groups.or(old).unwrap_or_default();
                let name = name.clone();
                Ok(Some(User { name, hash, groups }))
            });
            format!("Saved the user {name}. {}", outcome.await?)
        }
        Action::Rotate { name, generate } => {
            let hash = new_hash(generate)?;
            let outcome = source.edit_hash(&name, |old| {
                ensure!(
                    !old.contains(' '),
                    "the user {name} already has two passwords: run `replicamq user retire` first"
                );
                Ok(format!("{hash} {old}"))
            });
            format!("The user {name} has two passwords. {}", outcome.await?)
        }
        Action::Retire { name, dry_run } => {
            return retire(&source, (&args.node, args.console), &name, dry_run).await;
        }
        Action::Disable { name } => source.set_disabled(&name, true).await?,
        Action::Enable { name } => source.set_disabled(&name, false).await?,
        Action::Remove { name } => {
            let outcome = source.edit(&name, |old| {
                ensure!(old.is_some(), "{} has no user {name}", source.label());
                Ok(None)
            });
            let outcome = outcome.await?;
            if name.contains(':') {
                terminal::remark("warning: a token still logs in: see `replicamq user disable`");
            }
            format!("Removed the user {name}. {outcome}")
        }
    };
    if generated.is_some() {
        terminal::remark(&done);
    }
    terminal::print(&[generated.unwrap_or(done)])
}

async fn retire(
    source: &Source,
    (node, is_console): (&NodeArgs, bool),
    name: &str,
    dry_run: bool,
) -> anyhow::Result<()> {
    let only_one = || format!("the user {name} has only one password");
    if dry_run {
        let users = source.users().await?;
        let missing = || format!("{} has no user {name}", source.label());
        let user = users.get(name).with_context(missing)?;
        ensure!(user.has_previous_password, only_one());
    }
    // An edit of a file needs no broker, and closes nothing until the next reload.
    let is_listed = !is_console && (dry_run || matches!(source, Source::Broker(_)));
    let mut lines = Vec::new();
    if is_listed {
        let found = previous_password_connections(&node.access()?, name).await?;
        let verb = if dry_run { "Would close" } else { "Closed" };
        lines.push(format!(
            "{verb} {} connection(s) with the previous password.",
            found.len()
        ));
        let rows = found
            .into_iter()
            .map(|it| vec![it.id.to_string(), it.address, it.protocol, it.client_id]);
        let rows: Vec<_> = rows.collect();
        if !rows.is_empty() {
            let headings = ["ID", "ADDRESS", "PROTOCOL", "CLIENT ID"];
            lines.extend(terminal::table(&headings, &rows));
        }
    }
    if dry_run {
        lines.extend(previous_password_logins(&node.access()?, name, is_console).await?);
        lines.push("Nothing was changed.".to_owned());
    } else {
        let outcome = source.edit_hash(name, |old| {
            Ok(old.split_once(' ').with_context(only_one)?.0.to_owned())
        });
        let outcome = outcome.await?;
        let done = format!("Retired the previous password of {name}. {outcome}");
        lines.insert(0, done);
    }
    terminal::print(&lines)
}

fn after_file_edit(has_peers: Option<bool>) -> String {
    let copy = match has_peers {
        Some(true) => "Copy the file to the other nodes. ",
        Some(false) => "",
        None => "If the broker is a cluster, every node needs this change. ",
    };
    format!("{copy}Run `replicamq reload` to recheck open connections.")
}

impl Source {
    async fn find(args: &UserArgs) -> anyhow::Result<Self> {
        if let Some(path) = &args.users_file {
            ensure!(
                !args.console,
                "a users file has no console users: omit --users-file"
            );
            let (users_file, tables) = (Some(config::expanded(path)?), Vec::new());
            return Ok(Self::Files {
                users_file,
                tables,
                has_peers: None,
            });
        }
        let broker = async {
            let users = Box::new(Users::new(args.node.access()?, args.console));
            anyhow::Ok((users.are_in_files().await?, Self::Broker(users)))
        };
        let Some(file) = &args.node.config else {
            let context = "without --users-file or --config, this command needs a running broker";
            return Ok(broker.await.context(context)?.1);
        };
        let own = config::load_file(file)?;
        let has_peers = Some(own.cluster.is_some() || own.site.is_some() || own.has_standbys());
        let own = own.authentication;
        let (users_file, tables) = (own.users_file, own.users);
        if args.console {
            return Ok(broker.await?.1);
        }
        if users_file.is_none() && tables.is_empty() {
            let context = || {
                format!(
                    "{} does not set users_file, so this command needs a running broker",
                    file.display()
                )
            };
            return Ok(broker.await.with_context(context)?.1);
        }
        match broker.await {
            Ok((false, broker)) => return Ok(broker),
            Ok((true, _)) => {}
            Err(error) => {
                let reason = match error.downcast_ref() {
                    Some(AskError::Unreachable { .. }) => "the node is unreachable".to_owned(),
                    _ => error.to_string(),
                };
                terminal::remark(&format!(
                    "warning: using the node's files, which have no effect if the broker has stored definitions: {reason}"
                ));
            }
        }
        Ok(Self::Files {
            users_file,
            tables,
            has_peers,
        })
    }

    fn label(&self) -> String {
        match self {
            Self::Files {
                users_file: Some(path),
                ..
            } => path.display().to_string(),
            _ => "the broker".to_owned(),
        }
    }

    async fn set_disabled(&self, name: &str, is_disabled: bool) -> anyhow::Result<String> {
        let Self::Broker(users) = self else {
            anyhow::bail!("this needs stored definitions: run `replicamq definitions adopt`");
        };
        let version = users.set_disabled(name, is_disabled).await?;
        let verb = if is_disabled { "Disabled" } else { "Enabled" };
        Ok(format!(
            "{verb} the user {name}. The definitions are at version {version}."
        ))
    }

    async fn users(&self) -> anyhow::Result<Memberships> {
        match self {
            Self::Broker(users) => users.list().await,
            Self::Files {
                users_file, tables, ..
            } => {
                let (_, lines) = users_file
                    .as_deref()
                    .map(|path| read(path, comments::hash_lines))
                    .transpose()?
                    .unwrap_or_default();
                let mut users = Memberships::new();
                let summary = |groups, hash: &str| Summary {
                    groups,
                    has_previous_password: hash.contains(' '),
                    is_disabled: false,
                };
                for user in lines.into_values() {
                    users.insert(user.name, summary(user.groups, &user.hash));
                }
                // As in a login, a table overrides a line.
                for user in tables {
                    let hash = match &user.password {
                        ListedPassword::Hashed(hash) => hash.reveal(),
                        ListedPassword::Plain(_) => "",
                    };
                    users.insert(user.name.clone(), summary(user.groups.clone(), hash));
                }
                Ok(users)
            }
        }
    }

    /// `change` gets the groups of the present user, and returns the new one. The result says how the change takes effect.
    async fn edit(
        &self,
        name: &str,
        change: impl FnOnce(Option<BTreeSet<String>>) -> anyhow::Result<Option<User>>,
    ) -> anyhow::Result<String> {
        match self {
            Self::Broker(users) => {
                let version = users.edit(name, change).await?;
                Ok(format!("The definitions are at version {version}."))
            }
            Self::Files {
                users_file,
                tables,
                has_peers,
            } => {
                if tables.iter().any(|user| user.name == name) {
                    terminal::remark(&format!(
                        "warning: the [[user]] table of {name} stays in effect: edit it in the configuration file"
                    ));
                }
                let path = users_file.as_deref().context(
                    "the configuration does not set users_file: set it, or run `replicamq definitions adopt`",
                )?;
                edit(path, name, |old| change(old.map(|user| user.groups)))?;
                Ok(after_file_edit(*has_peers))
            }
        }
    }

    async fn edit_hash(
        &self,
        name: &str,
        change: impl FnOnce(&str) -> anyhow::Result<String>,
    ) -> anyhow::Result<String> {
        match self {
            Self::Broker(users) => {
                let version = users.edit_hash(name, change).await?;
                Ok(format!("The definitions are at version {version}."))
            }
            Self::Files {
                users_file: Some(path),
                tables,
                has_peers,
            } if tables.iter().all(|user| user.name != name) => {
                edit(path, name, |old| {
                    let old =
                        old.with_context(|| format!("{} has no user {name}", self.label()))?;
                    Ok(Some(User {
                        hash: change(&old.hash)?,
                        ..old
                    }))
                })?;
                Ok(after_file_edit(*has_peers))
            }
            Self::Files { .. } => anyhow::bail!(
                "edit the [[user]] table of {name}: password_hash takes the new and the previous hash, separated by a space"
            ),
        }
    }
}

fn read(path: &Path, comments: Comments) -> anyhow::Result<(String, BTreeMap<String, User>)> {
    let failed = |problem: String, hint: &str| anyhow!("{}: {problem}; {hint}", path.display());
    let text = read_text_with_bom(path, FILE_BYTES_MAX, comments).map_err(|error| {
        failed(
            error.to_string(),
            error.hint_or("check the path and its permissions"),
        )
    })?;
    let users = users::parse(&text, |hash| is_hash_obsolete(hash).is_ok());
    let users = users.map_err(|(problem, hint)| failed(problem, hint))?;
    Ok((text, users))
}

fn list(users: &Memberships, as_json: bool) -> anyhow::Result<()> {
    if as_json {
        let all: serde_json::Value = users
            .iter()
            .map(|(name, user)| serde_json::json!({"name": name, "groups": user.groups, "has_previous_password": user.has_previous_password, "is_disabled": user.is_disabled}))
            .collect();
        return terminal::print(&[all.to_string()]);
    }
    let row = |(name, user): (&String, &Summary)| {
        let groups: Vec<&str> = user.groups.iter().map(String::as_str).collect();
        let state = if user.is_disabled { " (disabled)" } else { "" };
        vec![format!("{name}{state}"), groups.join(",")]
    };
    let rows: Vec<_> = users.iter().map(row).collect();
    let mut lines = terminal::table(&["USER", "GROUPS"], &rows);
    let rotating = users.iter().filter(|(_, user)| user.has_previous_password);
    lines.extend(rotating.map(|(name, _)| {
        format!("{name} has two passwords: `replicamq user retire {name} --dry-run` shows who uses the previous one.")
    }));
    terminal::print(&lines)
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
        // A comment that does not decode could not be written back.
        read(&path, comments::none)?
    } else {
        Default::default()
    };
    let user = change(users.remove(name))?;
    let text = users::edit(&text, name, user.as_ref());
    replace(&path, parent, &text).with_context(cannot_write)?;
    directory.sync_all().with_context(cannot_write)
}

/// Keeps the owner and the mode. A new file is readable only by its owner and, if root creates it, by the systemd unit.
fn replace(path: &Path, directory: &Path, text: &str) -> anyhow::Result<()> {
    let mut new = tempfile::NamedTempFile::new_in(directory)?;
    if let Ok(old) = fs::metadata(path) {
        let owned = fchown(new.as_file(), Some(old.uid()), Some(old.gid()));
        owned.context("cannot keep its owner: run this command as that user or as root")?;
        new.as_file().set_permissions(old.permissions())?;
    } else if geteuid().is_root()
        && let Some(group) = group_id(KEYS_GROUP)
    {
        fchown(new.as_file(), None, Some(group))?;
        new.as_file()
            .set_permissions(Permissions::from_mode(0o640))?;
    }
    new.write_all(text.as_bytes())?;
    new.as_file().sync_all()?;
    new.persist(path)?;
    Ok(())
}
