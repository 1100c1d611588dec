//! Translates ActiveMQ's `activemq.xml` to TOML, with a report.
//!
//! The pipeline is: bytes, element tree (`document`), translators, TOML (`render`). `config convert` prints that TOML
//! and `serve` parses it, so the two cannot differ. Input that no translator reads is reported (`remainder`).
#![allow(dead_code, reason = "the translators are being added")]

mod document;
mod encoding;
mod output;
mod parse;
mod properties;
mod remainder;
mod render;
mod report;
mod routing;
pub(crate) mod security;
mod spring;
mod tree;

use std::path::Path;

use self::document::Document;
use self::output::Output;
use self::render::Rendered;
use self::report::{Effect, Entry, Outcome};
use self::tree::Element;
use crate::paths::Variables;
use crate::refusal::Refusal;

/// How an `activemq.xml` is read.
#[derive(Debug, Clone, Default, clap::Args)]
#[command(next_help_heading = "activemq.xml", about = None, long_about = None)]
pub struct XmlOptions {
    /// Value of a ${NAME} placeholder, such as activemq.data=/var/lib/activemq; may be repeated
    #[arg(short = 'D', long, value_name = "NAME=VALUE", value_parser = assignment)]
    pub property: Vec<(String, String)>,
    /// Unsupported elements to run without, comma-separated, as the report names them
    #[arg(
        long,
        env = "REPLICAMQ_WAIVE",
        hide_env_values = true,
        value_name = "ELEMENT,…",
        value_delimiter = ','
    )]
    pub waive: Vec<String>,
}

fn assignment(text: &str) -> Result<(String, String), String> {
    let (name, value) = text.split_once('=').ok_or("write NAME=VALUE")?;
    Ok((name.trim().to_owned(), value.to_owned()))
}

/// Everything besides the XML that a conversion depends on.
#[derive(Debug, Clone)]
pub(crate) struct Context {
    pub(crate) options: XmlOptions,
    pub(crate) variables: Variables,
    /// False in the fuzzer.
    pub(crate) reads_files: bool,
}

/// A translated `activemq.xml`.
#[derive(Debug)]
pub struct Conversion {
    preamble: String,
    settings: Rendered,
    /// Sorted.
    entries: Vec<Entry>,
}

impl Conversion {
    /// The equivalent configuration file. It contains the passwords of the XML.
    pub fn toml(&self) -> String {
        format!("{}{}", self.preamble, self.settings.text())
    }

    /// What was applied, what has no effect and what is unsupported. It contains no secrets.
    pub fn report(&self) -> String {
        report::render(&self.entries)
    }
}

fn convert_bytes(bytes: &[u8], path: &Path, context: &Context) -> Result<Conversion, Refusal> {
    let mut out = Output::default();
    let document = Document::load(bytes, path, context, &mut out)?;
    let mut brokers = document.beans.iter().filter(|bean| bean.name == "broker");
    let broker = brokers.next().ok_or_else(|| {
        Refusal::new(
            path.display().to_string(),
            "the XML has no <broker> element".to_owned(),
        )
        .cure("pass ActiveMQ Classic's activemq.xml, or a TOML file")
    })?;
    for other in brokers {
        out.blocking(other, "a process runs one broker; give each its own file");
    }
    translate(&document, broker.accept(), &mut out);
    remainder::report(&document, &mut out);
    let settings = render::settings(&out);
    let entries = entries(out, &context.options.waive);
    Ok(Conversion {
        preamble: render::preamble(path, &entries),
        settings,
        entries,
    })
}

fn translate(document: &Document, broker: &Element, out: &mut Output) {
    out.set("compatibility", "activemq", broker);
    routing::translate(document, broker, out);
    security::translate(document, broker, out);
}

/// The sorted report: the translators' entries with the waivers applied, and the keys that each source set.
fn entries(mut out: Output, waivers: &[String]) -> Vec<Entry> {
    let mut entries = std::mem::take(&mut out.entries);
    for entry in &mut entries {
        let is_waived = waivers
            .iter()
            .any(|name| name.trim() == entry.source.element);
        if is_waived && entry.effect == Effect::StopsUnlessWaived {
            entry.effect = Effect::Waived;
        }
    }
    let top = out.settings.iter().map(|setting| (setting, String::new()));
    let nested = out.tables.iter().flat_map(|table| {
        let settings = table.settings.iter();
        settings.map(|setting| (setting, format!("[[{}]] ", table.kind)))
    });
    let mut keys: Vec<_> = top
        .chain(nested)
        .filter(|(it, _)| out.is_resolved(&it.value))
        .collect();
    keys.sort_by_key(|(setting, table)| (&setting.source, table.clone()));
    for group in keys.chunk_by(|a, b| (&a.0.source, &a.1) == (&b.0.source, &b.1)) {
        let mut names: Vec<&str> = group.iter().map(|(setting, _)| setting.key).collect();
        names.sort_unstable();
        names.dedup();
        entries.push(Entry {
            outcome: Outcome::Applied,
            source: group[0].0.source.clone(),
            text: format!("{}{}", group[0].1, names.join(", ")),
            effect: Effect::Starts,
        });
    }
    entries.sort();
    entries.dedup();
    entries
}

/// Converts `<broker>` with this content, as `conf/activemq.xml` in `directory`, without any environment variables.
#[cfg(test)]
fn convert_broker(content: &str, directory: &Path) -> Conversion {
    let context = Context {
        options: XmlOptions::default(),
        variables: |_| None,
        reads_files: true,
    };
    let xml = format!("<beans><broker>{content}</broker></beans>");
    convert_bytes(
        xml.as_bytes(),
        &directory.join("conf/activemq.xml"),
        &context,
    )
    .unwrap()
}
