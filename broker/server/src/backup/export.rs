//! `--from-backup` of `export` and `definitions export`: serves a backup from a private broker, and exports from that.
//!
//! The broker's directory has symbolic links to the backup's tables, which RocksDB only ever reads or unlinks. The
//! other files are small, and are copied.

use std::fs::{self, File};
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::ExitCode;

use anyhow::{Context, bail};
use replicamq::host;
use replicamq_config::{self as config, Embedded};
use replicamq_store::Restore;
use replicamq_tools::archive::{self, ExportArgs};
use replicamq_tools::definitions::{self, DefinitionsArgs};
use replicamq_tools::status::Access;

use super::stored::Backup;
use crate::signals;

const NODE: &str = "backup";

/// Exports from a running broker, or from a backup if the arguments name one.
pub(crate) async fn export(args: ExportArgs) -> anyhow::Result<()> {
    let Some(directory) = &args.from_backup else {
        return archive::export(args).await;
    };
    serve(directory, async |access| {
        archive::export_from(access, &args).await
    })
    .await
}

/// Runs a `definitions` command against a running broker, or against a backup if the arguments name one.
pub(crate) async fn definitions(args: DefinitionsArgs) -> anyhow::Result<ExitCode> {
    let Some((directory, export)) = args.backup_export() else {
        return definitions::definitions(args).await;
    };
    serve(directory, async |access| {
        definitions::export_from(access, export).await
    })
    .await?;
    Ok(ExitCode::SUCCESS)
}

async fn serve(
    directory: &Path,
    export: impl AsyncFnOnce(&Access) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let backup = Backup::open(&config::expanded(directory)?)?;
    let contents = backup.verify()?;
    let told_to_stop = signals::until_told_to_stop()?;
    let work = tempfile::Builder::new().prefix("replicamq-").tempdir();
    let work = work.context("create a temporary directory; set TMPDIR to choose its place")?;
    contents.site.finish(link(&backup, work.path())?, &[])?;
    let token = format!("{:032x}", rand::random::<u128>());
    let broker = host::start_frozen(settings(work.path(), &token)).await;
    let broker = broker.context("open the backup")?;
    let address = broker.admin_address().expect("the port is configured");
    let access = Access {
        address: address.to_string().parse().map_err(anyhow::Error::msg)?,
        token: Some(token.parse().map_err(anyhow::Error::msg)?),
        tls: None,
        authorization: None,
    };
    // Returning stops the broker and deletes its directory, which a signal would leave behind.
    tokio::select! {
        exported = export(&access) => exported,
        () = told_to_stop => bail!("the export was interrupted"),
    }
}

fn link(backup: &Backup, directory: &Path) -> anyhow::Result<Restore> {
    let restore = Restore::begin(directory, NODE)?;
    for file in &backup.manifest.files {
        let path = restore.staging().join(&file.name);
        let creating = || format!("create {}", path.display());
        if path.extension().is_some_and(|kind| kind == "sst") {
            symlink(fs::canonicalize(backup.path(file))?, &path).with_context(creating)?;
        } else {
            backup.copy(file, File::create_new(&path).with_context(creating)?)?;
        }
    }
    Ok(restore)
}

fn settings(directory: &Path, token: &str) -> Embedded {
    let settings = [
        ("directory", &*directory.to_string_lossy()),
        ("node", NODE),
        ("hostname", "127.0.0.1"),
        ("admin", "tcp://127.0.0.1:0"),
        ("security_token", token),
        ("log_segment_bytes", "1MiB"),
        ("scrub_rate", "0"),
    ];
    let settings = settings.map(|(key, value)| (key.to_owned(), value.to_owned()));
    Embedded {
        settings: settings.into(),
        ..Embedded::default()
    }
}
