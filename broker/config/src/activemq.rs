//! Translates ActiveMQ's `activemq.xml` to TOML, with a report.
//!
//! The pipeline is: bytes, element tree (`document`), translators, TOML (`render`). `config convert` prints that TOML
//! and `serve` parses it, so the two cannot differ. Input that no translator reads is reported (`remainder`).

mod broker;
mod configurer;
mod connectors;
mod database;
mod document;
#[cfg(any(test, fuzzing))]
pub(crate) mod fuzz;
mod load;
mod networks;
mod output;
mod parse;
mod persistence;
mod policies;
mod precedence;
mod properties;
mod remainder;
mod render;
mod report;
mod routing;
pub(crate) mod security;
mod spring;
mod syntax;
#[cfg(test)]
mod tests;
mod tree;

use std::path::{Path, PathBuf};

use self::document::Document;
pub(crate) use self::document::FILE_BYTES_MAX;
pub(crate) use self::load::{Purpose, is_xml, read};
pub use self::load::{configuration_path, convert};
use self::output::Output;
pub(crate) use self::properties::java_options;
use self::render::Rendered;
pub(crate) use self::render::UNCONVERTED;
use self::report::{Effect, Entry, Outcome};
use self::tree::Element;
use crate::network::table::NETWORK;
use crate::paths::Variables;
use crate::policy::POLICY;
use crate::refusal::Refusal;

const HEADING: &str = "activemq.xml";

/// How an `activemq.xml` is read.
#[derive(Debug, Clone, Default, clap::Args)]
#[command(about = None, long_about = None)]
pub struct XmlOptions {
    /// Value of a ${NAME} placeholder, such as activemq.data=/var/lib/activemq; may be repeated
    #[arg(help_heading = HEADING, short = 'D', long, value_name = "NAME=VALUE", value_parser = assignment)]
    pub property: Vec<(String, String)>,
    /// Unsupported elements to run without, comma-separated, as the report names them
    #[arg(help_heading = HEADING, long, env = "REPLICAMQ_WAIVE",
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
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub(crate) struct Context {
    pub(crate) options: XmlOptions,
    pub(crate) variables: Variables,
    /// The `directory` from a flag or variable. It is the default of `activemq.data`.
    pub(crate) directory: Option<PathBuf>,
    /// The `hostname` from a flag or variable.
    pub(crate) hostname: Option<String>,
    /// The machine's host name.
    pub(crate) machine: Option<String>,
    /// Set for commands that only reach a broker or its store. They need no policies, bridges or users' passwords.
    pub(crate) is_for_tool: bool,
    /// A flag or variable selects the memory store, which then replaces the file's.
    pub(crate) is_in_memory: bool,
    /// A flag or variable sets `sql_tls_ca`.
    pub(crate) has_database_ca: bool,
    /// False in the fuzzer.
    pub(crate) reads_files: bool,
}

#[cfg(any(test, fuzzing))]
impl Context {
    /// Without an environment.
    pub(crate) fn isolated(reads_files: bool) -> Self {
        Self {
            options: XmlOptions::default(),
            variables: |_| None,
            directory: None,
            hostname: None,
            machine: Some("machine".to_owned()),
            is_for_tool: false,
            is_in_memory: false,
            has_database_ca: false,
            reads_files,
        }
    }
}

/// A translated `activemq.xml`.
#[derive(Debug)]
pub struct Conversion {
    preamble: String,
    settings: Rendered,
    /// The top-level keys that are left out because of an undefined placeholder.
    unresolved_keys: Vec<&'static str>,
    /// The file has no connector address, so its connectors are the defaults.
    has_default_ports: bool,
    /// Sorted.
    entries: Vec<Entry>,
}

impl Conversion {
    /// The equivalent configuration file. It contains the passwords of the XML.
    pub fn toml(&self) -> String {
        format!("{}{}", self.preamble, self.settings.text())
    }

    /// The applied, ineffective and unsupported settings. It contains no secrets.
    pub fn report(&self) -> String {
        report::render(&self.entries)
    }

    /// The number of report entries that stop `serve`.
    pub fn obstacles(&self) -> usize {
        self.entries.iter().filter(|entry| entry.stops()).count()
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
    if context.is_for_tool {
        out.tables
            .retain(|table| ![POLICY, NETWORK].contains(&table.kind));
    }
    let settings = render::settings(&out, context.is_for_tool);
    let unresolved = out.settings.iter().filter(|it| !out.is_resolved(&it.value));
    let unresolved_keys = unresolved.map(|setting| setting.key).collect();
    let entries = entries(out, &context.options.waive);
    Ok(Conversion {
        preamble: render::preamble(path, &entries),
        settings,
        unresolved_keys,
        has_default_ports: connectors::omits_addresses(&document, broker),
        entries,
    })
}

fn translate(document: &Document, broker: &Element, out: &mut Output) {
    broker::attributes(broker, out);
    broker::time_zone(document, broker, out);
    connectors::translate(document, broker, out);
    persistence::translate(document, broker, out);
    networks::translate(document, broker, out);
    policies::translate(document, broker, out);
    broker::plugins(document, broker, out);
    routing::translate(document, broker, out);
    security::translate(document, broker, out);
    broker::unused_beans(document, out);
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
    let context = Context::isolated(true);
    let xml = format!("<beans><broker>{content}</broker></beans>");
    convert_bytes(
        xml.as_bytes(),
        &directory.join("conf/activemq.xml"),
        &context,
    )
    .unwrap()
}
