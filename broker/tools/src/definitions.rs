//! `replicamq definitions`: reads and changes the users, rules and policies in the store. The master does all checking.

mod export;
mod update;
pub mod users;

use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context, anyhow, ensure};
use clap::{Args, Subcommand};
use replicamq_config::{self as config, DEFINITIONS_BYTES_MAX};
use replicamq_proto::admin::v1::{
    AdoptDefinitionsRequest, ApplyDefinitionsRequest, DefinitionsVersion, GetDefinitionsRequest,
    RestoreDefinitionsRequest,
};
use serde_json::json;

use crate::inspect::{Client, Common, listing, time};
use crate::status::call;
pub use export::{ExportArgs, export_from};
use update::UpdateArgs;

/// Export, compare and change the cluster's users, permission rules and policies.
///
/// These definitions are kept in the store, so every node has the same ones. A change is one commit, and applies to open
/// connections. The commands work through any node and need the admin role.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  replicamq definitions adopt --config /etc/replicamq/node.toml
  replicamq definitions export --output definitions.toml
  replicamq definitions diff definitions.toml --prune
  replicamq definitions apply definitions.toml --prune --json
  replicamq definitions history
  replicamq definitions restore 7

Exit codes: 0 success, 1 failure, 2 invalid arguments, 3 diff found differences, 4 the definitions changed concurrently.")]
pub struct DefinitionsArgs {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    Export(ExportArgs),
    /// Show what applying a file would change; the exit code is 3 if there are differences
    Diff {
        #[command(flatten)]
        file: FileArgs,
        #[command(flatten)]
        common: Common,
    },
    /// Add and replace the entries of a file in one commit
    Apply {
        #[command(flatten)]
        file: FileArgs,
        #[command(flatten)]
        update: UpdateArgs,
    },
    /// Store the users, rules and policies of the master's own files, which the nodes then ignore
    Adopt(UpdateArgs),
    /// List the versions that can be restored
    History(Common),
    /// Store an earlier version again, as a new version
    Restore {
        /// A version from `replicamq definitions history`
        #[arg(value_parser = clap::value_parser!(u64).range(1..))]
        version: u64,
        #[command(flatten)]
        update: UpdateArgs,
    },
}

#[derive(Debug, Args)]
struct FileArgs {
    /// A TOML file of definitions, or - for stdin
    file: PathBuf,

    /// Also remove the entries and settings that the file does not have
    #[arg(long)]
    prune: bool,
}

impl DefinitionsArgs {
    /// The directory and the arguments of `export --from-backup`. The caller opens it, since this crate links no store.
    pub fn backup_export(&self) -> Option<(&Path, &ExportArgs)> {
        match &self.command {
            Command::Export(args) => Some((args.from_backup.as_deref()?, args)),
            _ => None,
        }
    }
}

pub async fn definitions(args: DefinitionsArgs) -> anyhow::Result<ExitCode> {
    match args.command {
        Command::Export(args) => export_from(&args.common.node.access()?, &args).await?,
        Command::History(common) => history(&common).await?,
        Command::Diff { file, common } => return apply(&file, &UpdateArgs::diff(common)).await,
        Command::Apply { file, update } => return apply(&file, &update).await,
        Command::Adopt(update) => {
            let request = AdoptDefinitionsRequest {
                dry_run: update.dry_run,
                expected_version: update.expected_version,
            };
            return update.run(request, Client::adopt_definitions).await;
        }
        Command::Restore { version, update } => {
            let request = RestoreDefinitionsRequest {
                version,
                dry_run: update.dry_run,
                expected_version: update.expected_version,
            };
            return update.run(request, Client::restore_definitions).await;
        }
    }
    Ok(ExitCode::SUCCESS)
}

async fn apply(args: &FileArgs, update: &UpdateArgs) -> anyhow::Result<ExitCode> {
    let (file_name, text) = if args.file == Path::new("-") {
        ("stdin".to_owned(), read(io::stdin()))
    } else {
        let file = std::fs::File::open(config::expanded(&args.file)?);
        let text = file.map_err(anyhow::Error::from).and_then(read);
        (args.file.display().to_string(), text)
    };
    let toml = text.with_context(|| format!("cannot read {file_name}"))?;
    // A failed command at the start of a pipe must not prune everything.
    ensure!(!toml.trim().is_empty(), "{file_name} is empty");
    let request = ApplyDefinitionsRequest {
        toml,
        prune: args.prune,
        dry_run: update.dry_run,
        expected_version: update.expected_version,
        file_name,
    };
    update.run(request, Client::apply_definitions).await
}

fn read(input: impl Read) -> anyhow::Result<String> {
    let (mut bytes, limit) = (Vec::new(), DEFINITIONS_BYTES_MAX as u64);
    input.take(limit + 1).read_to_end(&mut bytes)?;
    ensure!(
        bytes.len() <= DEFINITIONS_BYTES_MAX,
        "it is larger than {}",
        crate::terminal::bytes(limit)
    );
    config::decode_text(&bytes, config::comments::toml).map_err(|error| anyhow!(error.with_hint()))
}

async fn history(common: &Common) -> anyhow::Result<()> {
    let request = GetDefinitionsRequest {
        history_only: true,
        ..GetDefinitionsRequest::default()
    };
    let found = call(&common.node.access()?, request, Client::get_definitions).await?;
    let row = |it: &DefinitionsVersion| {
        let (user, summary) = (it.user.clone(), it.summary.clone());
        vec![it.version.to_string(), time(it.time_ms), user, summary]
    };
    let json = json!({"version": found.version, "source": found.source, "history": found.history});
    common.print(&json, |_| {
        let headings = ["VERSION", "TIME", "USER", "CHANGE"];
        listing(
            &found.history,
            "The store has no definitions.",
            &headings,
            row,
        )
    })
}
