//! `replicamq backup`, `backup verify`, `restore` and `export --from-backup`.
//!
//! ```text
//! manifest.json          written last: a backup without it is incomplete
//! manifest.json.partial  in its place while the backup is written, and locked by the writer
//! store/                 the files of a RocksDB checkpoint
//! ```

mod checksum;
mod contents;
mod create;
mod export;
mod owner;
mod restore;
mod site;
mod stored;
mod unreplicated;

use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use replicamq_config as config;
use replicamq_tools::backup::Manifest;
use replicamq_tools::status::NodeArgs;
use replicamq_tools::terminal;

use self::contents::Contents;
pub(crate) use self::export::{definitions, export};
pub(crate) use self::restore::{RestoreArgs, restore};
use self::stored::Backup;
pub(crate) use self::unreplicated::site_export;

const MANIFEST: &str = "manifest.json";
const PARTIAL_MANIFEST: &str = "manifest.json.partial";
const STORE: &str = "store";

/// At a lower rate, the broker would take the client for stalled.
const RATE_MIN: u64 = 64 << 10;

/// Back up a running broker or cluster, or verify a backup.
///
/// The backup is a consistent copy of the master's store, and includes everything that was confirmed before the command
/// started. It is downloaded through the admin port of any node, needs the admin role, and is verified before the command
/// succeeds. Clients are served meanwhile. For the SQL and memory stores, use `replicamq export`.
#[derive(Debug, Args)]
#[command(
    args_conflicts_with_subcommands = true,
    subcommand_negates_reqs = true,
    disable_help_subcommand = true,
    after_help = "\
Examples:
  replicamq backup /backup/monday
  replicamq backup /backup/monday --config /etc/replicamq/node.toml --rate 50MiB
  replicamq backup verify /backup/monday"
)]
pub(crate) struct BackupArgs {
    #[command(subcommand)]
    command: Option<Command>,

    /// A new or empty directory for the backup
    #[arg(value_name = "DIR", required = true)]
    directory: Option<PathBuf>,

    #[command(flatten)]
    node: NodeArgs,

    /// Download at most this many bytes per second, such as 50MiB [default: no limit]
    #[arg(long, value_name = "BYTES", value_parser = rate)]
    rate: Option<u64>,

    /// Print one JSON object
    #[arg(long)]
    json: bool,
}

#[derive(Debug, Subcommand)]
enum Command {
    Verify(VerifyArgs),
}

/// Check that a backup is complete and intact, and that this release can restore it.
///
/// The command reads every file, needs no broker, and changes nothing. The exit code is 1 if the backup cannot be used.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  replicamq backup verify /backup/monday
  replicamq backup verify /backup/monday --list")]
struct VerifyArgs {
    /// The directory of the backup
    #[arg(value_name = "DIR")]
    directory: PathBuf,

    /// Also list the destinations and their numbers of messages
    #[arg(long)]
    list: bool,

    /// Print one JSON object, which includes that list
    #[arg(long)]
    json: bool,
}

fn rate(text: &str) -> Result<u64, String> {
    match text.parse::<config::Bytes>()?.0 {
        rate @ RATE_MIN.. => Ok(rate),
        _ => Err(format!("the lowest rate is {}", config::Bytes(RATE_MIN))),
    }
}

pub(crate) async fn backup(args: BackupArgs) -> anyhow::Result<()> {
    if let Some(Command::Verify(args)) = &args.command {
        return verify(args);
    }
    let directory = config::expanded(&args.directory.expect("clap requires it"))?;
    let (manifest, contents) = create::create(&args.node.access()?, &directory, args.rate).await?;
    if args.json {
        return terminal::print(&[json(&directory, &manifest, &contents)]);
    }
    let heading = format!("Wrote and verified {}.", directory.display());
    terminal::print(&report(heading, &manifest, &contents))
}

fn verify(args: &VerifyArgs) -> anyhow::Result<()> {
    let backup = Backup::open(&config::expanded(&args.directory)?)?;
    let (directory, manifest, contents) = (&backup.directory, &backup.manifest, backup.verify()?);
    if args.json {
        return terminal::print(&[json(directory, manifest, &contents)]);
    }
    let heading = format!("{} is complete and intact.", directory.display());
    let mut lines = report(heading, manifest, &contents);
    if args.list {
        lines.push(String::new());
        lines.extend(contents.table());
    }
    terminal::print(&lines)
}

fn report(heading: String, manifest: &Manifest, contents: &Contents) -> Vec<String> {
    let Manifest {
        broker_name,
        node,
        release,
        epoch,
        sequence,
        ..
    } = manifest;
    let size = terminal::bytes(manifest.bytes());
    vec![
        heading,
        format!("  broker    {broker_name} (node {node}, release {release})"),
        format!("  taken     {}, at {epoch}/{sequence}", manifest.taken),
        format!("  size      {size} in {} files", manifest.files.len()),
        format!("  contents  {contents}"),
    ]
}

fn json(directory: &Path, manifest: &Manifest, contents: &Contents) -> String {
    let mut object = contents.json();
    object["directory"] = directory.to_string_lossy().into();
    object["broker_name"] = manifest.broker_name.as_str().into();
    object["node"] = manifest.node.as_str().into();
    object["release"] = manifest.release.as_str().into();
    object["taken"] = manifest.taken.as_str().into();
    object["epoch"] = manifest.epoch.into();
    object["sequence"] = manifest.sequence.into();
    object["bytes"] = manifest.bytes().into();
    object.to_string()
}
