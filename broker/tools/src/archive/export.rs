//! `replicamq export`: copies messages from a running broker into a file.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufReader, BufWriter, Seek, Write};
use std::path::{Path, PathBuf};

use anyhow::{Context, bail};
use clap::Args;
use replicamq_proto::archive::v1::{Entry, FileHeader, ListTargetsResponse, Target, TargetKind};
use replicamq_transport::clock;
use tempfile::NamedTempFile;

use super::exporter::Exporter;
use super::file::{Item, Reader, VERSION, VERSION_WITHOUT_MQTT, Writer};
use super::selection::{Selection, SelectionArgs};
use super::summary::Summary;
use crate::status::{Access, NodeArgs, RetryingClient};
use crate::terminal;

/// Copy queues, durable subscriptions, MQTT sessions, and retained and scheduled messages into a file.
///
/// Nothing is consumed. The file keeps ids, headers, property types, bodies and order, and `replicamq import` loads it
/// into a broker with any store. It is not a snapshot: stop the clients first if it must be exact. Needs the admin role.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  replicamq export --output all.rmq
  replicamq export orders 'billing.>' /topic/prices --output some.rmq
  replicamq export orders --from-backup /backup/monday --output orders.rmq
  replicamq export --output - | gzip > all.rmq.gz")]
pub struct ExportArgs {
    #[command(flatten)]
    selection: SelectionArgs,

    /// The file to write, or - for stdout
    #[arg(long, short, value_name = "FILE")]
    output: PathBuf,

    /// Read this backup instead of a running broker; the backup is not changed
    #[arg(long, value_name = "DIR")]
    pub from_backup: Option<PathBuf>,

    /// Replace the file if it exists
    #[arg(long)]
    force: bool,

    /// Print the counts as JSON
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    node: NodeArgs,
}

pub async fn export(args: ExportArgs) -> anyhow::Result<()> {
    export_from(&args.node.access()?, &args).await
}

/// Exports from the broker at `access`, whichever node `args` names.
pub async fn export_from(access: &Access, args: &ExportArgs) -> anyhow::Result<()> {
    let export = Export {
        exporter: Exporter::new(RetryingClient::new(access.clone())),
        selection: args.selection.parse()?,
        summary: Summary::new("exported"),
        listing_hint: match args.from_backup {
            Some(_) => "see `replicamq backup verify --list`",
            None => "see `replicamq queue list` and `replicamq durable list`",
        },
    };
    let path = &args.output;
    let is_stdout = path == Path::new("-") || path == Path::new("/dev/stdout");
    let summary = if is_stdout {
        if terminal::stdout_is_watched() {
            bail!("an export is binary data: redirect stdout, or name a file with --output");
        }
        export.run(io::stdout(), &std::env::temp_dir()).await?
    } else if path.metadata().is_ok_and(|found| !found.is_file()) {
        // A pipe or device must not be replaced.
        let output = File::options().write(true).open(path);
        let output = output.with_context(|| format!("open {}", path.display()))?;
        export.run(output, &std::env::temp_dir()).await?
    } else {
        export_to_file(export, path, args.force).await?
    };
    summary.print(args.json, is_stdout)
}

/// The file gets its name only when it is complete and on disk.
async fn export_to_file(export: Export, path: &Path, force: bool) -> anyhow::Result<Summary> {
    if !force && path.exists() {
        bail!(
            "{} exists: choose another name, or add --force",
            path.display()
        );
    }
    let path = std::path::absolute(path)?;
    let directory = path.parent().unwrap_or(&path);
    let partial = create_partial(directory)?;
    let summary = tokio::select! {
        summary = export.run(partial.as_file(), directory) => summary?,
        _ = tokio::signal::ctrl_c() => bail!("interrupted: nothing was written"),
    };
    persist(partial, &path, force)?;
    Ok(summary)
}

pub(super) fn create_partial(directory: &Path) -> anyhow::Result<NamedTempFile> {
    let mut builder = tempfile::Builder::new();
    let partial = builder
        .prefix("export-")
        .suffix(".partial")
        .tempfile_in(directory);
    partial.with_context(|| format!("create a file in {}", directory.display()))
}

/// Syncs a complete file and gives it its absolute `path`.
pub(super) fn persist(partial: NamedTempFile, path: &Path, force: bool) -> anyhow::Result<()> {
    let keep = || {
        partial.as_file().sync_all()?;
        if force {
            partial.persist(path)?;
        } else {
            partial.persist_noclobber(path)?;
        }
        File::open(path.parent().unwrap_or(path))?.sync_all()
    };
    keep().with_context(|| format!("write {}", path.display()))
}

pub(super) fn new_header() -> FileHeader {
    FileHeader {
        id: format!("{:032x}", rand::random::<u128>()),
        created_ms: clock::unix_ms(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        includes_replicated: false,
    }
}

const WRITE: &str = "write the export";

struct Export {
    exporter: Exporter,
    selection: Selection,
    summary: Summary,
    /// The remedy for a pattern that matches nothing.
    listing_hint: &'static str,
}

impl Export {
    /// Jobs are read first, so that one that falls due meanwhile is duplicated rather than lost. They are written
    /// last, so that an import fires none before the subscriptions and backlogs exist.
    async fn run(mut self, output: impl Write, scratch: &Path) -> anyhow::Result<Summary> {
        let header = new_header();
        let jobs = self.spool_jobs(header.clone(), scratch).await?;
        let broker = self.exporter.targets(None).await?;
        self.summary.warnings = warnings(&broker);
        self.selection.with_mqtt &= broker.mqtt_sessions + broker.retained_messages > 0;
        self.check_patterns().await?;
        let version = if self.selection.with_mqtt {
            VERSION
        } else {
            VERSION_WITHOUT_MQTT
        };
        let mut writer = Writer::new(BufWriter::new(output), header, version).context(WRITE)?;
        self.copy_backlogs(&mut writer).await?;
        if self.selection.with_mqtt {
            self.copy_retained(&mut writer).await?;
        }
        let mut jobs = Reader::new(BufReader::new(jobs))?;
        while let Some(item) = jobs.read().context("read the temporary file")? {
            match &item {
                Item::Target(target) => self.summary.begin(target),
                Item::Entry(_) => self.summary.count(1, 0),
            }
            writer.write(item).context(WRITE)?;
        }
        writer.finish().context(WRITE)?;
        Ok(self.summary)
    }

    /// The next page of queues, durable subscriptions and then MQTT sessions; empty at the end.
    async fn targets(&mut self, mut after: Option<Target>) -> anyhow::Result<Vec<Target>> {
        let is_session = |target: &Target| target.kind() == TargetKind::MqttSession;
        if !after.as_ref().is_some_and(is_session) {
            let targets = self.exporter.targets(after).await?.targets;
            if !targets.is_empty() || !self.selection.with_mqtt {
                return Ok(targets);
            }
            after = Some(of_kind(TargetKind::MqttSession));
        }
        Ok(self.exporter.targets(after).await?.targets)
    }

    async fn check_patterns(&mut self) -> anyhow::Result<()> {
        let mut after = None;
        loop {
            if self.selection.check_matched(self.listing_hint).is_ok() {
                return Ok(());
            }
            let mut targets = self.targets(after).await?;
            for target in &targets {
                self.selection.has_target(target);
            }
            after = targets.pop();
            if after.is_none() {
                break;
            }
        }
        if self.selection.with_mqtt {
            let retained = of_kind(TargetKind::Retained);
            let scan = self.exporter.scan(&retained, |message| {
                self.selection.has_address(&message.destination);
            });
            scan.await?;
        }
        self.selection.check_matched(self.listing_hint)
    }

    /// Shared MQTT subscriptions follow the sessions, which create them at an import.
    async fn copy_backlogs(&mut self, writer: &mut Writer<impl Write>) -> anyhow::Result<()> {
        let mut shares = BTreeMap::new();
        let mut page = self.targets(None).await?;
        while let Some(last) = page.last().cloned() {
            for target in page {
                if self.selection.has_target(&target) {
                    shares.extend(shares_of(&target).map(|share| (share.name.clone(), share)));
                    self.copy(target, writer).await?;
                }
            }
            page = self.targets(Some(last)).await?;
        }
        for share in shares.into_values() {
            if self.selection.has_target(&share) {
                self.copy(share, writer).await?;
            }
        }
        Ok(())
    }

    async fn copy_retained(&mut self, writer: &mut Writer<impl Write>) -> anyhow::Result<()> {
        let target = of_kind(TargetKind::Retained);
        let mut heading = Some(target.clone());
        let is_wanted = |_, entry: &Entry| self.selection.has_entry(entry);
        let write = |entry| {
            if let Some(target) = heading.take() {
                self.summary.begin(&target);
                writer.write(Item::Target(target)).context(WRITE)?;
            }
            self.summary.count(1, 0);
            writer.write(Item::Entry(Box::new(entry))).context(WRITE)
        };
        let copied = self.exporter.read(&target, is_wanted, write).await;
        copied.context("export retained messages")
    }

    async fn copy(
        &mut self,
        target: Target,
        writer: &mut Writer<impl Write>,
    ) -> anyhow::Result<()> {
        self.summary.begin(&target);
        writer.write(Item::Target(target.clone())).context(WRITE)?;
        let write = |entry| {
            self.summary.count(1, 0);
            writer.write(Item::Entry(Box::new(entry))).context(WRITE)
        };
        let copied = self.exporter.read(&target, |_, _| true, write).await;
        copied.with_context(|| format!("export {}", self.summary.current()))
    }

    /// Copies the selected jobs into a temporary file without a name.
    async fn spool_jobs(&mut self, header: FileHeader, scratch: &Path) -> anyhow::Result<File> {
        let context = || format!("write a temporary file in {}", scratch.display());
        let mut file = tempfile::tempfile_in(scratch).with_context(context)?;
        let mut writer = Writer::new(BufWriter::new(&file), header, VERSION)?;
        let target = of_kind(TargetKind::Scheduled);
        if self.selection.has_target(&target) {
            // A repeating job that fires moves behind the cursor, and is listed again.
            let mut seen = NumberSet::default();
            let is_wanted =
                |job, entry: &Entry| self.selection.has_entry(entry) && seen.insert(job);
            let mut heading = Some(Item::Target(target.clone()));
            let write = |entry| {
                let mut items = heading
                    .take()
                    .into_iter()
                    .chain([Item::Entry(Box::new(entry))]);
                (items.try_for_each(|item| writer.write(item))).with_context(context)
            };
            self.exporter.read(&target, is_wanted, write).await?;
        }
        writer.finish().with_context(context)?;
        file.rewind()?;
        Ok(file)
    }
}

fn of_kind(kind: TargetKind) -> Target {
    Target {
        kind: kind.into(),
        ..Target::default()
    }
}

/// The shared subscriptions of which an MQTT session is a member.
fn shares_of(session: &Target) -> impl Iterator<Item = Target> {
    let subscriptions = session.mqtt_session.iter().flat_map(|it| &it.subscriptions);
    subscriptions.filter_map(|one| {
        Some(Target {
            name: format!("{}/{}", one.share.as_ref()?, one.pattern),
            topics: format!("/topic/{}", one.pattern),
            ..of_kind(TargetKind::MqttShare)
        })
    })
}

/// A bitmap for numbers that lie close together.
#[derive(Default)]
struct NumberSet(BTreeMap<u64, u128>);

impl NumberSet {
    /// Returns whether the number is new.
    fn insert(&mut self, number: u64) -> bool {
        let (word, bit) = (self.0.entry(number / 128).or_default(), 1 << (number % 128));
        std::mem::replace(word, *word | bit) & bit == 0
    }
}

fn warnings(broker: &ListTargetsResponse) -> Vec<String> {
    match broker.prepared_transactions {
        0 => Vec::new(),
        count => vec![format!(
            "prepared transactions are not exported, and the broker has {count}: complete them first (see `replicamq transactions`)"
        )],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_number_is_new_only_once() {
        let (mut set, numbers) = (NumberSet::default(), [0, 1, 64, 127, 128, u64::MAX]);
        assert_eq!(numbers.map(|number| set.insert(number)), [true; 6]);
        assert_eq!(numbers.map(|number| set.insert(number)), [false; 6]);
    }
}
