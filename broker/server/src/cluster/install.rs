//! `replicamq cluster install`: puts a host's archive in place, and starts or restarts its services. Every check comes
//! before the first change, and an interrupted run can be repeated.

mod changes;
mod checks;
mod peers;
mod services;

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use clap::Args;
use replicamq_config as config;
use replicamq_tools::terminal::print;
use rustix::process::geteuid;

use super::archive::Archive;
use super::init::CONFIG_DIRECTORY_DEFAULT;
use changes::Changes;
use checks::Staged;
use services::Services;

/// A copy of the last archive that was installed completely, in the configuration directory.
const INSTALLED: &str = "installed.tar";

/// Install this host's archive from `replicamq cluster init`, and start its broker and ZooKeeper server.
///
/// The command checks the files, and gives them their owners and modes. Run it again with a later archive to renew certificates
/// or to apply other changes, on one host after the other. It keeps your edits of the installed files, restarts only what
/// needs a restart, and waits until that is back. Without systemd, it prints the commands that start the services.
///
/// It changes nothing if the archive is outdated, belongs to another cluster or host, or would cut this host off from the
/// others, or if the cluster could not spare a broker that must restart.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  sudo replicamq cluster install mq1.example.com.tar")]
pub(super) struct InstallArgs {
    /// This host's archive, or - for the standard input
    archive: PathBuf,

    /// Install even if the archive's host name does not lead to this machine, other hosts cannot be checked, or a restart interrupts the clients
    #[arg(long)]
    force: bool,
}

pub(super) async fn install(args: &InstallArgs) -> anyhow::Result<()> {
    let archive = Archive::read(&config::expanded(&args.archive)?)?;
    let directory = Path::new(&archive.manifest.directory);
    let is_system = directory == Path::new(CONFIG_DIRECTORY_DEFAULT);
    ensure!(
        !is_system || geteuid().is_root(),
        "only root can install into {}: use sudo",
        directory.display()
    );
    let record = directory.join(INSTALLED);
    let installed = record
        .exists()
        .then(|| Archive::read(&record))
        .transpose()?;
    checks::identity(&archive, installed.as_ref(), args.force)?;
    let changes = Changes::new(&archive, installed.as_ref())?;
    let staged = Staged::new(&archive, &changes)?;
    let services = Services::find(&archive, installed.as_ref(), &changes, is_system).await?;
    staged.check_ports(&services)?;
    if !args.force {
        peers::check(&archive, staged.path()).await?;
        staged.check_zookeeper(&services).await?;
        services.check_restarts().await?;
    }

    let created = fs::create_dir_all(directory);
    created.with_context(|| format!("cannot create {}", directory.display()))?;
    let groups = services.prepare()?;
    print(&[changes.apply(directory, groups)?])?;
    services.start(args.force).await?;
    archive.write(&record)
}
