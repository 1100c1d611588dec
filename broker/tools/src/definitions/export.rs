//! `replicamq definitions export`.

use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use clap::Args;
use replicamq_config as config;
use replicamq_proto::admin::v1::GetDefinitionsRequest;
use serde_json::json;
use tempfile::NamedTempFile;

use crate::inspect::{Client, Common};
use crate::status::{Access, call};

/// Print the definitions as a TOML file that apply accepts
#[derive(Debug, Args)]
pub struct ExportArgs {
    /// Include the password hashes, which another broker needs; this is audited
    #[arg(long)]
    with_hashes: bool,

    /// Export this version instead of the current one
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..))]
    version: Option<u64>,

    /// Write or replace this file, readable only by its owner, instead of printing
    #[arg(long, short, value_name = "FILE", conflicts_with = "json")]
    output: Option<PathBuf>,

    /// Read this backup instead of a running broker; the backup is not changed
    #[arg(long, value_name = "DIR")]
    pub(super) from_backup: Option<PathBuf>,

    #[command(flatten)]
    pub(super) common: Common,
}

pub async fn export_from(access: &Access, args: &ExportArgs) -> anyhow::Result<()> {
    let request = GetDefinitionsRequest {
        version: args.version.unwrap_or(0),
        with_hashes: args.with_hashes,
        history_only: false,
    };
    let found = call(access, request, Client::get_definitions).await?;
    ensure!(
        args.from_backup.is_none() || found.version > 0,
        "the backup has no definitions: its broker kept users, rules and policies in files"
    );
    if let Some(path) = args.output.as_deref().filter(|it| *it != Path::new("-")) {
        let written = replace(&config::expanded(path)?, &found.toml);
        return written.with_context(|| format!("cannot write {}", path.display()));
    }
    let json = json!({"version": found.version, "source": found.source, "toml": found.toml});
    args.common
        .print(&json, |_| found.toml.lines().map(str::to_owned).collect())
}

/// A regular file is replaced atomically, since `apply --prune` would accept a truncated one.
fn replace(path: &Path, text: &str) -> io::Result<()> {
    if path.exists() && !path.is_file() {
        return fs::write(path, text);
    }
    let path = fs::canonicalize(path).or_else(|_| std::path::absolute(path))?;
    let mut file = NamedTempFile::new_in(path.parent().unwrap_or(&path))?;
    file.write_all(text.as_bytes())?;
    file.as_file().sync_all()?;
    file.persist(&path)?;
    Ok(())
}
