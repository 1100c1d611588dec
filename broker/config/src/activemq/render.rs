//! Writes the output of the translators as commented TOML, and records the source of each line.

use std::collections::BTreeMap;
use std::path::Path;

use toml::Value;

use super::output::{Output, Setting};
use super::report::{Entry, Outcome, printable};
use super::syntax::Syntax;
use super::tree::Source;

/// The key that lists the entries that stop `serve`. A file that has it is refused.
pub(crate) const UNCONVERTED: &str = "unconverted";

#[derive(Debug, Default)]
pub(super) struct Rendered {
    lines: Vec<String>,
    /// By line number.
    pub(super) sources: BTreeMap<usize, Source>,
}

impl Rendered {
    pub(super) fn text(&self) -> String {
        self.lines.join("\n") + "\n"
    }

    /// `table` is the source of the enclosing table, which the line does not repeat.
    fn line(&mut self, text: &str, source: &Source, table: Option<&Source>) {
        self.lines.push(if table == Some(source) {
            text.to_owned()
        } else if source.element == "broker" && source.attribute.is_none() {
            format!("{text}  # default for activemq.xml")
        } else {
            let comment = format!("{} {source}", source.place.short());
            format!("{text}  # {}", printable(&comment))
        });
        self.sources.insert(self.lines.len(), source.clone());
    }

    fn setting(&mut self, setting: &Setting, table: Option<&Source>, is_active: bool) {
        let comment = if is_active { "" } else { "# " };
        let text = format!("{comment}{} = {}", setting.key, inline(&setting.value));
        self.line(&text, &setting.source, table);
    }
}

impl Output {
    pub(super) fn is_resolved(&self, value: &Value) -> bool {
        match value {
            Value::String(text) => {
                let syntax = Syntax::default();
                let mut rest = text.as_str();
                while let Some((before, placeholder)) = syntax.find(rest) {
                    if self.unresolved.contains(placeholder) {
                        return false;
                    }
                    rest = &rest[before.len() + placeholder.len()..];
                }
                true
            }
            Value::Array(items) => items.iter().all(|item| self.is_resolved(item)),
            Value::Table(table) => table.values().all(|item| self.is_resolved(item)),
            _ => true,
        }
    }
}

/// A value on one line.
fn inline(value: &Value) -> String {
    let joined = |items: Vec<String>| items.join(", ");
    match value {
        Value::String(text) => quoted(text),
        Value::Array(items) => format!("[{}]", joined(items.iter().map(inline).collect())),
        Value::Table(table) => {
            let pairs = table
                .iter()
                .map(|(key, value)| format!("{key} = {}", inline(value)));
            format!("{{ {} }}", joined(pairs.collect()))
        }
        other => other.to_string(),
    }
}

fn quoted(text: &str) -> String {
    let escaped = text.chars().map(|c| match c {
        '"' | '\\' => format!("\\{c}"),
        c if c.is_control() => format!("\\u{:04X}", u32::from(c)),
        c => c.to_string(),
    });
    format!("\"{}\"", escaped.collect::<String>())
}

/// The keys and tables. With `keeps_tables_complete`, tables keep their undefined placeholders as text, so no broker
/// may run from the result.
pub(super) fn settings(out: &Output, keeps_tables_complete: bool) -> Rendered {
    let mut rendered = Rendered::default();
    for setting in &out.settings {
        rendered.setting(setting, None, out.is_resolved(&setting.value));
    }
    for table in &out.tables {
        rendered.lines.push(String::new());
        rendered.line(&format!("[[{}]]", table.kind), &table.source, None);
        for setting in &table.settings {
            let is_active = keeps_tables_complete || out.is_resolved(&setting.value);
            rendered.setting(setting, Some(&table.source), is_active);
        }
    }
    rendered
}

/// The start of a converted file, with everything that the settings do not express.
pub(super) fn preamble(path: &Path, entries: &[Entry]) -> String {
    let title = format!(
        "# ReplicaMQ configuration, converted from {}",
        path.display()
    );
    let mut lines = vec![printable(&title)];
    let notes = entries
        .iter()
        .filter(|it| it.outcome >= Outcome::Warning && !it.stops());
    lines.extend(notes.map(|entry| format!("# {entry}")));
    let mut stoppers = entries.iter().filter(|entry| entry.stops()).peekable();
    if stoppers.peek().is_some() {
        lines.push("\n# The broker refuses this file until you have dealt with these items and deleted the key.".to_owned());
        lines.push(format!("{UNCONVERTED} = ["));
        lines.extend(stoppers.map(|Entry { source, text, .. }| {
            format!(
                "  {},",
                quoted(&format!("{}: {source}: {text}", source.place.short()))
            )
        }));
        lines.push("]".to_owned());
    }
    lines.join("\n") + "\n\n"
}
