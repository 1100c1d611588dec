//! The commands that offer what the web console does, through the admin port.

pub(crate) mod backlog;
pub(crate) mod browse;
pub mod clients;
pub(crate) mod dead_letters;
pub(crate) mod destination;
pub mod explain;
pub mod history;
pub mod mqtt;
pub mod network;
pub mod scheduled;
pub(crate) mod send;
pub mod topic;
mod waiting_groups;

use std::time::{Duration, UNIX_EPOCH};

use anyhow::bail;
use clap::Args;
use replicamq_core::{DestinationKind, split_address, typed_name};
use serde::Serialize;

pub(crate) use crate::status::Client;
use crate::status::NodeArgs;
use crate::terminal;

/// The largest page of a list that the master has in memory.
pub(crate) const ALL: u32 = 1_000_000;

/// The last time that RFC 3339 can express.
const TIME_MS_MAX: u64 = 253_402_300_799_000;

/// The node to ask, and the format of the answer.
#[derive(Debug, Args)]
pub(crate) struct Common {
    #[command(flatten)]
    pub(crate) node: NodeArgs,

    /// Print JSON
    #[arg(long)]
    json: bool,
}

impl Common {
    pub(crate) fn print<T: Serialize>(
        &self,
        answer: &T,
        lines: impl FnOnce(&T) -> Vec<String>,
    ) -> anyhow::Result<()> {
        if self.json {
            return terminal::print(&[serde_json::to_string(answer)?]);
        }
        terminal::print(&lines(answer))
    }
}

/// The kind and name for a request about a destination that must be of this kind.
pub(crate) fn named(kind: DestinationKind, text: &str) -> anyhow::Result<(String, String)> {
    match split_address(text) {
        (Some(other), _) if other != kind => {
            bail!("{text} is a {0}: use `replicamq {0}`", other.as_str())
        }
        (_, name) => Ok((kind.as_str().to_owned(), name.to_owned())),
    }
}

/// Like [`named`], for a destination that the request may create.
pub(crate) fn typed(kind: DestinationKind, text: &str) -> anyhow::Result<(String, String)> {
    let (kind_name, _) = named(kind, text.trim())?;
    Ok((kind_name, typed_name(kind, text)?.to_owned()))
}

/// A table, or the sentence `empty` if there are no rows.
pub(crate) fn listing<T>(
    items: &[T],
    empty: &str,
    headings: &[&str],
    row: impl Fn(&T) -> Vec<String>,
) -> Vec<String> {
    if items.is_empty() {
        return vec![empty.to_owned()];
    }
    terminal::table(headings, &items.iter().map(row).collect::<Vec<_>>())
}

/// One line for each field that has a value.
pub(crate) fn fields(fields: &[(&str, String)]) -> Vec<String> {
    let shown = fields.iter().filter(|(_, value)| !value.is_empty());
    let width = shown.clone().map(|(name, _)| name.len()).max().unwrap_or(0);
    shown
        .map(|(name, value)| format!("{name:width$}  {value}"))
        .collect()
}

/// Parses the value of a filter. An unset shell variable must not select everything.
pub(crate) fn filled(text: &str) -> Result<String, &'static str> {
    if text.trim().is_empty() {
        return Err("it is empty: give a value, or leave the flag out");
    }
    Ok(text.to_owned())
}

fn or_dash(text: &str) -> String {
    if text.is_empty() { "-" } else { text }.to_owned()
}

pub(crate) fn counted(count: u64, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

/// A time in UTC; empty for 0.
pub(crate) fn time(unix_ms: u64) -> String {
    if unix_ms == 0 {
        return String::new();
    }
    let time = UNIX_EPOCH + Duration::from_millis(unix_ms.min(TIME_MS_MAX));
    humantime::format_rfc3339_seconds(time).to_string()
}

/// A duration with its two largest units, as in `3h 12m`.
pub(crate) fn duration(ms: u64) -> String {
    let rounded = if ms < 1_000 { ms } else { ms - ms % 1_000 };
    let text = humantime::format_duration(Duration::from_millis(rounded)).to_string();
    text.split(' ').take(2).collect::<Vec<_>>().join(" ")
}

/// The beginning of a text, for a table cell.
fn excerpt(text: &str, characters: usize) -> String {
    match text.char_indices().nth(characters) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_owned(),
    }
}
