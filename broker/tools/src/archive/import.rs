//! `replicamq import`: loads an export file into a running broker.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufReader, IsTerminal, Read, Seek};
use std::path::{Path, PathBuf};

use anyhow::{Context, bail};
use clap::Args;
use prost::Message as _;
use replicamq_config::Interval;
use replicamq_core::{Address, DestinationKind};
use replicamq_proto::archive::v1::{Entry, Target, TargetKind};

use super::existing::Existing;
use super::exporter::Exporter;
use super::file::{Item, Reader};
use super::importer::{BATCH_BYTES_MAX, BATCH_ENTRIES_MAX, Importer};
use super::selection::{Selection, SelectionArgs};
use super::summary::Summary;
use crate::status::{NodeArgs, RetryingClient};

/// Load the messages of an export file into a broker.
///
/// Missing queues, subscriptions and MQTT sessions are created, and messages are appended to existing ones. The broker records
/// the progress, so repeating an import continues it and duplicates nothing. Needs the admin role.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  replicamq import all.rmq
  replicamq import all.rmq --dry-run                    # verify the file and list its content
  replicamq import all.rmq orders --to orders.recovered
  gunzip < all.rmq.gz | replicamq import -")]
pub struct ImportArgs {
    /// The export file, or - for stdin
    file: PathBuf,

    #[command(flatten)]
    selection: SelectionArgs,

    /// Import only the messages of one queue, and put them into this queue
    #[arg(long, value_name = "QUEUE")]
    to: Option<String>,

    /// Record the progress under this label; a new label imports the same messages again
    #[arg(long, default_value = "", hide_default_value = true)]
    label: String,

    /// Skip messages that their destination already holds; implied for a site export that has all of a site's messages
    #[arg(long)]
    skip_existing: bool,

    /// How long to wait for space in a full destination
    #[arg(long, value_name = "TIME", default_value = "10s", value_parser = replicamq_config::parse_duration)]
    wait: Interval,

    /// Verify the file and count its messages, without contacting a broker
    #[arg(long)]
    dry_run: bool,

    /// Print the counts as JSON
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    node: NodeArgs,
}

pub async fn import(args: ImportArgs) -> anyhow::Result<()> {
    if args.file == Path::new("-") {
        if io::stdin().is_terminal() {
            bail!("stdin is a terminal: pipe an export into this command, or name a file");
        }
        return run(io::stdin(), &args).await;
    }
    let mut file =
        File::open(&args.file).with_context(|| format!("open {}", args.file.display()))?;
    if !args.dry_run && file.metadata()?.is_file() {
        verify(&file, &args)?;
        file.rewind()?;
    }
    run(file, &args).await
}

async fn run(input: impl Read, args: &ImportArgs) -> anyhow::Result<()> {
    if args.dry_run {
        return verify(input, args)?.print(args.json, false);
    }
    let mut input = Input::open(input, args)?;
    let client = RetryingClient::new(args.node.access()?);
    let skips_existing = args.skip_existing || input.reader.header.includes_replicated;
    let mut loader = Loader {
        exporter: skips_existing.then(|| Exporter::new(client.clone())),
        existing: Existing::default(),
        importer: Importer::with_client(client, String::new()),
        summary: Summary::new("imported"),
        target: Target::default(),
        streams: BTreeMap::new(),
        buffered: (0, 0),
    };
    loader.importer.full_timeout = args.wait.0;
    let mut has_begun = false;
    loop {
        let item = input.read()?;
        let is_last = item.is_none();
        let loaded = loader.load(item, || input.source()).await;
        loaded.with_context(|| {
            let hint = if has_begun {
                " (run the same command to continue)"
            } else {
                ""
            };
            format!("import {}{hint}", loader.summary.current())
        })?;
        has_begun = true;
        if is_last {
            break;
        }
    }
    let mut summary = loader.summary;
    if input.reader.header.includes_replicated && summary.messages > 0 {
        summary.warnings.push(format!(
            "the file has all messages of the other site, so the {} imported may include some that this site has already delivered, moved or deleted",
            summary.messages
        ));
    }
    if summary.already_imported > 0 {
        summary.warnings.push(format!(
            "skipped {} of the file's messages, which an earlier run imported: to import them again, choose a new --label",
            summary.already_imported
        ));
    }
    summary.print(args.json, false)
}

fn verify(input: impl Read, args: &ImportArgs) -> anyhow::Result<Summary> {
    let (mut input, mut summary) = (Input::open(input, args)?, Summary::new("verified"));
    while let Some(item) = input.read()? {
        match item {
            Item::Target(target) => summary.begin(&target),
            Item::Entry(_) => summary.count(1, 0),
        }
    }
    Ok(summary)
}

/// The selected items of a file.
struct Input<'a, R> {
    args: &'a ImportArgs,
    reader: Reader<BufReader<R>>,
    selection: Selection,
    /// The name of the queue in `--to`.
    to: Option<&'a str>,
    /// The queue that has been selected for `--to`.
    renamed: Option<String>,
    /// The kind of the current target, if that is selected.
    current: Option<TargetKind>,
}

impl<'a, R: Read> Input<'a, R> {
    fn open(input: R, args: &'a ImportArgs) -> anyhow::Result<Self> {
        let to = args
            .to
            .as_deref()
            .map(|to| Address::parse(to, usize::MAX))
            .transpose()?;
        if to.is_some_and(|to| to.kind != DestinationKind::Queue) {
            bail!("--to needs a queue, not a topic");
        }
        Ok(Self {
            args,
            selection: args.selection.parse()?,
            reader: Reader::new(BufReader::new(input)).with_context(|| cannot_read(args))?,
            to: to.map(|to| to.name),
            renamed: None,
            current: None,
        })
    }

    /// The name under which the broker records the progress. Two queues may be imported into the same one.
    fn source(&self) -> String {
        let part = match self.current {
            // The positions of retained messages depend on the selection. Importing one twice changes nothing.
            Some(TargetKind::Retained) => self.selection.fingerprint(),
            _ => self.renamed.clone().unwrap_or_default(),
        };
        format!(
            "export {}\n{part}\n{}",
            self.reader.header.id, self.args.label
        )
    }

    fn read(&mut self) -> anyhow::Result<Option<Item>> {
        while let Some(mut item) = self.reader.read().with_context(|| cannot_read(self.args))? {
            let is_selected = match &mut item {
                Item::Target(target) => self.select(target)?,
                Item::Entry(entry)
                    if matches!(
                        self.current,
                        Some(TargetKind::Scheduled | TargetKind::Retained)
                    ) =>
                {
                    self.selection.has_entry(entry)
                }
                Item::Entry(_) => self.current.is_some(),
            };
            if is_selected {
                return Ok(Some(item));
            }
        }
        if self.to.is_some() && self.renamed.is_none() {
            bail!(
                "--to needs one queue of the file, but none is selected: list them with --dry-run"
            );
        }
        self.selection
            .check_matched("list the file's content with --dry-run")?;
        Ok(None)
    }

    fn select(&mut self, target: &mut Target) -> anyhow::Result<bool> {
        let is_eligible = self.to.is_none() || target.kind() == TargetKind::Queue;
        self.current = (is_eligible && self.selection.has_target(target)).then(|| target.kind());
        if let (Some(to), Some(_)) = (self.to, self.current) {
            let name = std::mem::replace(&mut target.name, to.to_owned());
            if let Some(first) = self.renamed.replace(name) {
                bail!(
                    "--to needs one queue of the file, but several are selected: name one, such as {first:?}"
                );
            }
        }
        Ok(self.current.is_some())
    }
}

fn cannot_read(args: &ImportArgs) -> String {
    match args.file.to_str() {
        Some("-") => "cannot import stdin".to_owned(),
        _ => format!("cannot import {}", args.file.display()),
    }
}

/// The entries that share a progress record.
struct Stream {
    target: Target,
    /// The position of the next entry in the file.
    position: u64,
    /// The position up to which earlier runs have imported.
    resumes_at: u64,
    batch: Vec<Entry>,
}

/// Collects entries into batches.
struct Loader {
    importer: Importer,
    /// Set if existing messages are skipped.
    exporter: Option<Exporter>,
    existing: Existing,
    summary: Summary,
    target: Target,
    /// A queue or subscription has one stream. Jobs have one for each destination, so that their positions do not
    /// depend on the selection.
    streams: BTreeMap<String, Stream>,
    /// The entries and bytes in all batches.
    buffered: (usize, usize),
}

impl Loader {
    /// `None` ends the input.
    async fn load(
        &mut self,
        item: Option<Item>,
        source: impl FnOnce() -> String,
    ) -> anyhow::Result<()> {
        let next = match item {
            Some(Item::Entry(entry)) => return self.add(*entry).await,
            Some(Item::Target(target)) => Some(target),
            None => None,
        };
        self.flush().await?;
        for stream in std::mem::take(&mut self.streams).into_values() {
            if stream.position > stream.resumes_at {
                self.importer.open(&stream.target).await?;
            }
        }
        let Some(target) = next else {
            return Ok(());
        };
        self.importer.source = source();
        self.summary.begin(&target);
        if let Some(exporter) = &mut self.exporter {
            self.existing = Existing::read(exporter, &target).await?;
        }
        self.target = target;
        if self.target.kind() != TargetKind::Scheduled {
            self.stream(self.target.name.clone()).await?;
        }
        Ok(())
    }

    async fn stream(&mut self, name: String) -> anyhow::Result<&mut Stream> {
        use std::collections::btree_map::Entry::{Occupied, Vacant};
        Ok(match self.streams.entry(name) {
            Occupied(known) => known.into_mut(),
            Vacant(new) => {
                let target = Target {
                    name: new.key().clone(),
                    ..self.target.clone()
                };
                new.insert(Stream {
                    position: 0,
                    resumes_at: self.importer.open(&target).await?.position,
                    batch: Vec::new(),
                    target,
                })
            }
        })
    }

    async fn add(&mut self, mut entry: Entry) -> anyhow::Result<()> {
        let name = match (self.target.kind(), &entry.message) {
            (TargetKind::Scheduled, Some(message)) => message.destination.clone(),
            _ => self.target.name.clone(),
        };
        // Entries of earlier runs take their copies too, which would otherwise hide an equal entry later in the file.
        if self.existing.take(&entry) {
            // The broker records the position, so a repeated import skips the entry even after its copy is consumed.
            entry = Entry {
                is_placeholder: true,
                ..Entry::default()
            };
        }
        let bytes = entry.encoded_len();
        if self.buffered.0 >= BATCH_ENTRIES_MAX || self.buffered.1 + bytes > BATCH_BYTES_MAX {
            self.flush().await?;
        }
        let stream = self.stream(name).await?;
        stream.position += 1;
        if stream.position <= stream.resumes_at {
            self.summary.count(0, 1);
            return Ok(());
        }
        stream.batch.push(entry);
        self.buffered = (self.buffered.0 + 1, self.buffered.1 + bytes);
        if bytes > BATCH_BYTES_MAX {
            self.flush().await?;
        }
        Ok(())
    }

    async fn flush(&mut self) -> anyhow::Result<()> {
        self.buffered = (0, 0);
        for stream in self
            .streams
            .values_mut()
            .filter(|one| !one.batch.is_empty())
        {
            let batch = std::mem::take(&mut stream.batch);
            let first = stream.position - batch.len() as u64;
            self.importer
                .import_at(&stream.target, first, &batch)
                .await?;
            let present = batch.iter().filter(|entry| entry.message.is_none()).count();
            self.summary.count((batch.len() - present) as u64, 0);
            self.summary.count_present(present as u64);
        }
        Ok(())
    }
}
