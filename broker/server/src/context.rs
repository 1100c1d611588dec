//! `replicamq context`: connection options that are saved under a name.

mod options;
mod store;

use std::path::Path;

use clap::{ArgMatches, Args, Subcommand};
use replicamq_tools::terminal;
use serde_json::json;

pub(crate) use options::with_context;
use store::Store;

/// Save connection options under a name, for the admin and client commands.
///
/// A command uses the context that --context names, or else the default context unless it is given an address that
/// this context does not list. Contexts are files in ~/.config/replicamq. They hold the paths of secrets, never the secrets.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  replicamq context save prod --config /etc/replicamq/node.toml
  replicamq queue list --context prod
  replicamq context use prod")]
pub(crate) struct ContextArgs {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Create or replace a context
    #[command(args = options::arguments(), after_help = "\
Examples:
  replicamq context save prod --node https://mq1:8161,https://mq2:8161,https://mq3:8161 --user otto --password-file otto.password")]
    Save {
        /// The name: letters, digits, dots, hyphens and underscores
        name: String,
    },

    /// Choose the default context
    #[command(after_help = "\
Examples:
  replicamq context use prod
  replicamq context use --none")]
    Use {
        /// The context
        #[arg(required_unless_present = "none")]
        name: Option<String>,

        /// Use no context by default
        #[arg(long, conflicts_with = "name")]
        none: bool,
    },

    /// List the contexts with their options
    #[command(after_help = "\
Examples:
  replicamq context list")]
    List {
        /// Print JSON
        #[arg(long)]
        json: bool,
    },

    /// Delete a context
    #[command(after_help = "\
Examples:
  replicamq context delete prod")]
    Delete {
        /// The context
        name: String,
    },
}

pub(crate) fn context(args: ContextArgs, matches: &ArgMatches) -> anyhow::Result<()> {
    let store = Store::of_user()?;
    let done = match args.command {
        Command::Save { name } => {
            let (_, given) = matches.subcommand().expect("clap requires one");
            store.save(&name, &options::given(given)?)?;
            format!("Saved the context {name}.")
        }
        Command::Use {
            name: Some(name),
            none: false,
        } => {
            store.load(&name)?;
            store.set_default(Some(&name))?;
            format!("The default context is {name}.")
        }
        Command::Use { .. } => {
            store.set_default(None)?;
            "There is no default context.".to_owned()
        }
        Command::List { json } => return list(&store, json),
        Command::Delete { name } => {
            store.delete(&name)?;
            format!("Deleted the context {name}.")
        }
    };
    terminal::print(&[done])
}

/// Saves the context of the cluster whose files are in `directory`, under `name` unless another context has that.
/// It keeps a login that the user has changed. Returns the name, and whether the context is the default.
pub(crate) fn save_generated(
    name: &str,
    directory: &Path,
    options: Vec<(&str, String)>,
    is_new: bool,
    may_be_default: bool,
) -> anyhow::Result<(String, bool)> {
    let store = Store::of_user()?;
    let plain = name.chars().map(|c| {
        if c.is_ascii_alphanumeric() || c == '_' {
            c
        } else {
            '-'
        }
    });
    let stem: String = plain.take(48).collect();
    let names = store.names()?;
    let numbered = (2..).map(|number| format!("{stem}-{number}"));
    let is_inside = |path: &String| Path::new(path).starts_with(directory);
    let is_usable = |name: &String| {
        !names.contains(name) || store.load(name).is_ok_and(|it| it.values().any(is_inside))
    };
    let name = std::iter::once(stem.clone())
        .chain(numbered)
        .find(is_usable)
        .unwrap_or_default();
    let generated = options
        .into_iter()
        .map(|(flag, value)| (flag.to_owned(), value));
    let saved = store.load(&name).ok().filter(|_| !is_new);
    store.save(&name, &options::updated(saved, generated.collect()))?;
    let default = store.default_name()?;
    let becomes_default = may_be_default && default.is_none();
    if becomes_default {
        store.set_default(Some(&name))?;
    }
    let is_default = becomes_default || default.as_ref() == Some(&name);
    Ok((name, is_default))
}

fn list(store: &Store, as_json: bool) -> anyhow::Result<()> {
    let default = store.default_name()?;
    let (mut objects, mut rows) = (Vec::new(), Vec::new());
    for name in store.names()? {
        let (options, is_default) = (store.load(&name)?, default.as_ref() == Some(&name));
        objects.push(json!({"name": name, "is_default": is_default, "options": options}));
        let flags: Vec<_> = options
            .iter()
            .map(|(flag, value)| format!("--{flag} {value}"))
            .collect();
        let mark = if is_default { "yes" } else { "no" };
        rows.push(vec![name, mark.to_owned(), flags.join(" ")]);
    }
    terminal::print(&if as_json {
        vec![json!(objects).to_string()]
    } else if rows.is_empty() {
        vec!["There are no contexts: create one with `replicamq context save`.".to_owned()]
    } else {
        terminal::table(&["NAME", "DEFAULT", "OPTIONS"], &rows)
    })
}
