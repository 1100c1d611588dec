//! `replicamq site`: joins the site commands of the admin client with those that need a store or a certificate authority.

use clap::{Args, Subcommand};
use replicamq_tools::archive::SiteExportArgs;
use replicamq_tools::site::SiteCommand;

use crate::cluster::init::sites;

/// Manage a standby site for disaster recovery.
///
/// A standby site is a second cluster, or a single node, that copies the primary site's state asynchronously and keeps its
/// client ports closed. Each command acts on the site of the node that it connects to.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  replicamq site status                                # roles and lag
  replicamq site switchover --to west                  # swap the roles without losing messages
  replicamq site promote --force --node west-1:8161    # after the loss of the primary site")]
pub(crate) struct SiteArgs {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    Init(sites::InitArgs),
    #[command(flatten)]
    Admin(SiteCommand),
    Export(SiteExportArgs),
}

pub(crate) async fn site(args: SiteArgs) -> anyhow::Result<()> {
    match args.command {
        Command::Init(args) => sites::init(&args),
        Command::Admin(command) => command.run().await,
        Command::Export(args) => crate::backup::site_export(args).await,
    }
}
