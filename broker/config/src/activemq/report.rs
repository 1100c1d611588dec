//! The report of a conversion: what became of each element and attribute.

use std::fmt;

use super::tree::Source;

/// In the order of the report.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Outcome {
    Applied,
    NoEffect,
    /// Applied, with a difference that the operator should know.
    Warning,
    MissingFile,
    Unsupported,
    /// An invalid or undefined value.
    Error,
}

impl Outcome {
    fn heading(self) -> &'static str {
        match self {
            Self::Applied => "Applied",
            Self::NoEffect => "No effect",
            Self::Warning => "Warnings",
            Self::MissingFile => "Files that could not be read",
            Self::Unsupported => "Unsupported",
            Self::Error => "Values to supply or correct",
        }
    }
}

/// The effect of an entry on `serve`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Effect {
    Starts,
    Waived,
    StopsUnlessWaived,
    Stops,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Entry {
    pub(crate) outcome: Outcome,
    pub(crate) source: Source,
    pub(crate) text: String,
    pub(crate) effect: Effect,
}

impl Entry {
    pub(super) fn stops(&self) -> bool {
        self.effect >= Effect::StopsUnlessWaived
    }
}

impl fmt::Display for Entry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { source, text, .. } = self;
        let effect = match self.effect {
            Effect::Starts => String::new(),
            Effect::Waived => " (waived)".to_owned(),
            Effect::StopsUnlessWaived => {
                format!(" (stops serve without --waive {})", source.element)
            }
            Effect::Stops => " (stops serve)".to_owned(),
        };
        f.write_str(&printable(&format!(
            "{}: {source}: {text}{effect}",
            source.place.short()
        )))
    }
}

/// Escapes the characters that would end a TOML comment or control a terminal.
pub(super) fn printable(text: &str) -> String {
    let mut printable = String::new();
    for c in text.chars() {
        if c.is_control() || matches!(c, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}') {
            printable.extend(c.escape_default());
        } else {
            printable.push(c);
        }
    }
    printable
}

/// `entries` must be sorted.
pub(super) fn render(entries: &[Entry]) -> String {
    let mut lines = Vec::new();
    for group in entries.chunk_by(|a, b| a.outcome == b.outcome) {
        lines.push(format!("{} ({}):", group[0].outcome.heading(), group.len()));
        lines.extend(group.iter().map(|entry| format!("  {entry}")));
    }
    lines.join("\n")
}
