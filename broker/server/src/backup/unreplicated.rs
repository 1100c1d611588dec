//! `replicamq site export`: downloads a former primary's store, and saves the messages that the other site never received.

use anyhow::{Context, bail, ensure};
use bytes::BytesMut;
use replicamq_core::body_fingerprint;
use replicamq_core::unreplicated::Unreplicated;
use replicamq_proto::reported::{ReportedSiteRole, SiteState};
use replicamq_proto::store::v1::Message;
use replicamq_store::VerifiedCheckpoint;
use replicamq_tools::archive::{SiteExport, SiteExportArgs};
use replicamq_tools::site;
use tokio::sync::oneshot;

use super::{STORE, contents, create};
use crate::signals;

const INTERRUPTED: &str = "the export was interrupted: run the command again";

pub(crate) async fn site_export(args: SiteExportArgs) -> anyhow::Result<()> {
    let access = args.node.access()?;
    let mut export = SiteExport::begin(&args)?;
    let status = site::site_status(&access).await?;
    let is_blocked_standby =
        status.role() == ReportedSiteRole::Standby && status.state() == SiteState::Blocked;
    ensure!(
        status.role() == ReportedSiteRole::Superseded || is_blocked_standby,
        "the role of this site is {}, so it has no diverged messages: run this command against a superseded site, or use `replicamq export` or `replicamq backup`",
        status.role
    );
    let told_to_stop = signals::until_told_to_stop()?;
    let work = tempfile::Builder::new()
        .prefix("site-export-")
        .tempdir_in(export.directory());
    let work =
        work.with_context(|| format!("create a directory in {}", export.directory().display()))?;
    let run = async {
        let (_, contents) = create::create(&access, work.path(), None).await?;
        let checkpoint = VerifiedCheckpoint::open(&work.path().join(STORE))?;
        let fork_point: &[u8] = if args.all {
            &[]
        } else {
            &contents.site.fork_point
        };
        let search = Unreplicated::new(contents::boot(&checkpoint)?, fork_point);
        export.includes_replicated = !search.has_fork_point();
        if !args.all && !search.has_fork_point() {
            export.warn("this site cannot tell which of its messages the other site has, so the file holds all of them: the import skips those that the other site still holds");
        }
        // Dropping the receiver with this future stops the search.
        let (running, _receiver) = oneshot::channel();
        let searched = move || collect(&checkpoint, search, export, &running);
        tokio::task::spawn_blocking(searched).await?
    };
    // Returning deletes the download, which a signal would leave behind.
    let export = tokio::select! {
        export = run => export?,
        () = told_to_stop => bail!(INTERRUPTED),
    };
    drop(work);
    export.finish()?;
    site::mark_exported(&access, status.generation).await.context(
        "the file is complete, but the site has not recorded the export: repeat it with --force, or rejoin with --discard",
    )
}

fn collect(
    checkpoint: &VerifiedCheckpoint,
    mut search: Unreplicated,
    mut export: SiteExport,
    running: &oneshot::Sender<()>,
) -> anyhow::Result<SiteExport> {
    while let Some((from, to)) = search.next_range() {
        let mut visit = |key: &[u8], value: &[u8]| {
            ensure!(!running.is_closed(), INTERRUPTED);
            for mut found in search.visit(key, value)? {
                if let Some(message) = found.entry.as_mut().and_then(|it| it.message.as_mut()) {
                    read_body(checkpoint, message)?;
                }
                export.add(found)?;
            }
            Ok(())
        };
        let mut outcome = Ok(());
        checkpoint.scan((&from, &to), |key, value| {
            outcome = visit(key, value);
            outcome.is_ok()
        })?;
        outcome?;
    }
    Ok(export)
}

/// Moves an external body into its message.
fn read_body(checkpoint: &VerifiedCheckpoint, message: &mut Message) -> anyhow::Result<()> {
    let Some(external) = message.external_body.take() else {
        return Ok(());
    };
    let (from, to) = Unreplicated::body_range(&external);
    let mut body = BytesMut::new();
    checkpoint.scan((&from, &to), |_, chunk| {
        body.extend_from_slice(chunk);
        true
    })?;
    message.body = body.freeze();
    ensure!(
        body_fingerprint(message) == (external.length, external.checksum),
        "the stored body of message {:?} is corrupt: save this site's data with `replicamq backup` instead",
        message.id
    );
    Ok(())
}
