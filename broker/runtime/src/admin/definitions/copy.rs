//! A node's last copy of the definitions, which guards its admin port until it has read the store or reached the master.
//!
//! The file is a line with the version and the length, followed by the document.

use std::fs::{self, File};
use std::io::Write;
use std::path::Path;
use std::sync::Arc;

use anyhow::Context;
use replicamq_config::{Config, DEFINITIONS_BYTES_MAX, comments, read_text};
use replicamq_core::admin::StoredDefinitions;
use replicamq_storage::Mount;

use super::basis::Document;
use crate::base::private_file;
use crate::config::definitions_copy as path;

const HEADING_BYTES_MAX: usize = 100;

fn heading(stored: &StoredDefinitions) -> String {
    format!(
        "# {} bytes of version {}",
        stored.document.len(),
        stored.version
    )
}

fn parse(text: &str) -> Option<StoredDefinitions> {
    let (first, document) = text.split_once('\n')?;
    let stored = StoredDefinitions {
        version: first.rsplit_once(' ')?.1.parse().ok()?,
        document: document.to_owned().into(),
    };
    (heading(&stored) == first).then_some(stored)
}

/// `None` if the node has no copy. It blocks.
pub(super) fn read(config: &Config) -> anyhow::Result<Option<Arc<Document>>> {
    let Some(path) = path(config).filter(|path| path.exists()) else {
        return Ok(None);
    };
    let read = || {
        let bytes_max = (DEFINITIONS_BYTES_MAX + HEADING_BYTES_MAX) as u64;
        let text = read_text(&path, bytes_max, comments::none)?;
        Document::parse(parse(&text).context("it is incomplete")?)
    };
    read()
        .map(Some)
        .with_context(|| format!("cannot read {}", path.display()))
}

/// Replaces the copy atomically. It blocks.
pub(super) fn write(config: &Config, stored: &StoredDefinitions) -> anyhow::Result<()> {
    let Some(path) = path(config) else {
        return Ok(());
    };
    let context = || format!("cannot write {}", path.display());
    let anchor = Mount::anchor(config).with_context(context)?;
    let anchored = anchor.path().join(path.file_name().unwrap_or_default());
    // An empty copy closes the admin port at the next start. An outdated one would admit removed users.
    let replaced = replace(&anchored, stored).inspect_err(|_| drop(File::create(&anchored)));
    replaced.with_context(context)
}

fn replace(path: &Path, stored: &StoredDefinitions) -> std::io::Result<()> {
    let temporary = path.with_extension("new");
    let mut file = private_file::create(&temporary)?;
    writeln!(file, "{}", heading(stored))?;
    file.write_all(&stored.document)?;
    file.sync_all()?;
    fs::rename(temporary, path)
}

#[cfg(test)]
mod tests {
    use super::parse;

    #[test]
    fn no_part_of_a_copy_is_taken_for_a_copy() {
        let text = "# 4 bytes of version 12\na\nb\n";
        assert_eq!(parse(text).unwrap().version, 12);
        assert!((0..text.len()).all(|end| parse(&text[..end]).is_none()));
    }
}
