//! The options of `replicamq site export`, and the sorting of its messages into an export file.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{BufWriter, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context, ensure};
use clap::Args;
use prost::Message as _;
use replicamq_core::unreplicated::{Found, IN_DOUBT_PREFIX};
use replicamq_proto::archive::v1::{Entry, FileHeader, Target, TargetKind};
use sha2::{Digest, Sha256};

use super::export::{create_partial, new_header, persist};
use super::file::{Item, VERSION, Writer};
use super::summary::Summary;
use crate::status::NodeArgs;

/// Save the messages of a former primary that never reached the other site.
///
/// Run this against a superseded site, and load the file at the new primary with `replicamq import`. Afterwards,
/// `replicamq site rejoin` may replace this site's data. The command downloads the site's store into a temporary directory
/// beside the file. Needs the admin role.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  replicamq site export --output unreplicated.rmq --config /etc/replicamq/node.toml
  replicamq site export --all --output everything.rmq")]
pub struct SiteExportArgs {
    /// The file to write
    #[arg(long, short, value_name = "FILE")]
    output: PathBuf,

    /// Include the messages that the other site has received
    #[arg(long)]
    pub all: bool,

    /// Replace the file if it exists
    #[arg(long)]
    force: bool,

    /// Print the counts as JSON
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    pub node: NodeArgs,
}

/// The position of a target in the file. Jobs come last, so that an import fires none before the subscriptions exist, and
/// shared MQTT subscriptions follow the sessions that create them.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    is_scheduled: bool,
    kind: i32,
    client_id: String,
    name: String,
}

#[derive(Debug)]
struct Section {
    target: Arc<Target>,
    /// The offset and length of each entry in the spool file.
    entries: Vec<(u64, usize)>,
    /// Covers the target and its entries.
    hash: Sha256,
}

/// An export whose messages arrive in any order of targets. It keeps 16 bytes of memory for each.
#[derive(Debug)]
pub struct SiteExport {
    path: PathBuf,
    force: bool,
    json: bool,
    /// The other site may have some of the messages, which an import must then skip.
    pub includes_replicated: bool,
    spool: BufWriter<File>,
    spooled_bytes: u64,
    sections: BTreeMap<Rank, Section>,
    summary: Summary,
}

impl SiteExport {
    /// Fails if the file cannot be created. It must be a regular file, because the site's data may be deleted next.
    pub fn begin(args: &SiteExportArgs) -> anyhow::Result<Self> {
        let (path, shown) = (std::path::absolute(&args.output)?, args.output.display());
        let existing = path.symlink_metadata().ok();
        ensure!(
            args.output != Path::new("-")
                && existing.as_ref().is_none_or(std::fs::Metadata::is_file),
            "{shown} is not a regular file: name one with --output"
        );
        ensure!(
            args.force || existing.is_none(),
            "{shown} exists: choose another name, or add --force"
        );
        let spool = tempfile::tempfile_in(path.parent().unwrap_or(&path));
        Ok(Self {
            spool: BufWriter::new(spool.with_context(|| format!("create {shown}"))?),
            path,
            force: args.force,
            json: args.json,
            includes_replicated: false,
            spooled_bytes: 0,
            sections: BTreeMap::new(),
            summary: Summary::new("exported"),
        })
    }

    /// The directory of the file.
    pub fn directory(&self) -> &Path {
        self.path.parent().unwrap_or(&self.path)
    }

    pub fn warn(&mut self, warning: &str) {
        self.summary.warnings.push(warning.to_owned());
    }

    /// The message must hold its complete body.
    pub fn add(&mut self, Found { target, entry }: Found) -> anyhow::Result<()> {
        let rank = Rank {
            is_scheduled: target.kind() == TargetKind::Scheduled,
            kind: target.kind,
            client_id: target.client_id.clone(),
            name: target.name.clone(),
        };
        let section = self.sections.entry(rank).or_insert_with(|| Section {
            hash: Sha256::new_with_prefix(target.encode_length_delimited_to_vec()),
            target,
            entries: Vec::new(),
        });
        if let Some(entry) = entry {
            let encoded = entry.encode_to_vec();
            section.hash.update((encoded.len() as u64).to_be_bytes());
            section.hash.update(&encoded);
            section.entries.push((self.spooled_bytes, encoded.len()));
            self.spooled_bytes += encoded.len() as u64;
            let written = self.spool.write_all(&encoded);
            written.with_context(|| {
                format!("write a temporary file in {}", self.directory().display())
            })?;
        }
        Ok(())
    }

    /// Writes and syncs the file, and prints the counts.
    pub fn finish(mut self) -> anyhow::Result<()> {
        let partial = create_partial(self.directory())?;
        let written = self.write(partial.as_file());
        written.with_context(|| format!("write {}", self.path.display()))?;
        persist(partial, &self.path, self.force)?;
        if self.has(TargetKind::Queue, IN_DOUBT_PREFIX) {
            self.warn("the InDoubt queues hold messages that need a decision, such as the sends of prepared transactions: after the import, move or delete them");
        }
        if self.has(TargetKind::Retained, "") {
            self.warn("an import skips the retained message of each topic that already has one");
        }
        self.summary.print(self.json, false)
    }

    fn has(&self, kind: TargetKind, prefix: &str) -> bool {
        let mut targets = self.sections.values().map(|section| &section.target);
        targets.any(|target| target.kind() == kind && target.name.starts_with(prefix))
    }

    /// Exports with equal content get the same id, so they share the progress of their import.
    fn header(&self) -> FileHeader {
        let mut hash = Sha256::new();
        for section in self.sections.values() {
            hash.update(section.hash.clone().finalize());
        }
        let hash = hash.finalize();
        let id = u128::from_be_bytes(std::array::from_fn(|index| hash[index]));
        FileHeader {
            id: format!("{id:032x}"),
            includes_replicated: self.includes_replicated,
            ..new_header()
        }
    }

    fn write(&mut self, output: &File) -> anyhow::Result<()> {
        self.spool.flush()?;
        let mut writer = Writer::new(BufWriter::new(output), self.header(), VERSION)?;
        for Section {
            target, entries, ..
        } in self.sections.values()
        {
            self.summary.begin(target);
            writer.write(Item::Target(Target::clone(target)))?;
            for &(offset, length) in entries {
                let mut encoded = vec![0; length];
                self.spool.get_ref().read_exact_at(&mut encoded, offset)?;
                let entry = Entry::decode(bytes::Bytes::from(encoded))?;
                writer.write(Item::Entry(Box::new(entry)))?;
                self.summary.count(1, 0);
            }
        }
        writer.finish()?;
        Ok(())
    }
}
