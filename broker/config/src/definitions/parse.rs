//! Reads definitions from TOML. Errors give a line number but never quote the line, which may hold a password or a hash.

use std::collections::BTreeSet;
use std::ops::Range;
use std::path::Path;

use serde::de::{DeserializeOwned, IntoDeserializer};
use toml::Spanned;
use toml::de::{DeTable, DeValue};

use super::entry::{Entry, Fields};
use super::kinds::{DEFINITION_KINDS, DefinitionKind, SETTINGS};
use super::{DEFINITIONS_BYTES_MAX, Definitions};
use crate::file::{check_tables, in_words, lookalike_refusal};
use crate::origin::{Line, Lines, Origin};
use crate::show::{assignment, quoted};
use crate::{BOM, KEYS, Refusal, closest, comments, read_text, trim_text};

impl Definitions {
    pub fn read(path: &Path) -> Result<Self, Refusal> {
        let name = path.display().to_string();
        match read_text(path, DEFINITIONS_BYTES_MAX as u64, comments::toml) {
            Ok(text) => Self::parse_named(&text, &name),
            Err(error) => Err(
                Refusal::new(name, format!("cannot read the definitions: {error}"))
                    .cure(error.hint_or("specify a TOML file that this user can read")),
            ),
        }
    }

    pub fn parse(text: &str) -> Result<Self, Refusal> {
        Self::parse_named(text, "")
    }

    /// Errors start with `file_name`, unless it is empty.
    pub fn parse_named(text: &str, file_name: &str) -> Result<Self, Refusal> {
        let name = if file_name.is_empty() {
            "definitions"
        } else {
            file_name
        };
        let source = Source::new(text, name)?;
        let document = source.document()?;
        source
            .definitions(document)
            .map_err(Refusal::without_excerpt)
    }
}

impl Entry {
    /// Reads one table, with or without its header.
    pub fn parse(kind: &'static DefinitionKind, text: &str) -> Result<Self, Refusal> {
        let source = Source::new(text, kind.name)?;
        let document = source.document()?;
        source
            .entry(kind, document)
            .map_err(Refusal::without_excerpt)
    }

    /// Reads the settings of one table from a JSON object.
    pub fn parse_json(kind: &'static DefinitionKind, text: &str) -> Result<Self, Refusal> {
        let fields: Fields = serde_json::from_str(text).map_err(|error| {
            let problem = format!("expected a JSON object (column {})", error.column());
            Refusal::new(format!("{}:{}", kind.name, error.line()), problem)
        })?;
        let lines = fields
            .iter()
            .filter_map(|(key, value)| assignment(&quoted(key), value));
        Self::parse(kind, &lines.collect::<Vec<_>>().join("\n"))
    }
}

/// A table whose values have not been checked.
pub(super) struct RawTable<'a> {
    pub(super) kind: &'static DefinitionKind,
    pub(super) origin: Origin,
    value: &'a Spanned<DeValue<'a>>,
    source: &'a Source<'a>,
}

impl RawTable<'_> {
    pub(super) fn typed<T: DeserializeOwned>(&self) -> Result<T, Refusal> {
        // The deserializer's own error would quote the value.
        for key in ["password", "password_hash"] {
            if let Some(secret) = self.value.get_ref().get(key)
                && !secret.get_ref().is_str()
            {
                return Err(self
                    .source
                    .refuse(secret.span(), format!("{key} must be text in quotes")));
            }
        }
        T::deserialize(self.value.clone().into_deserializer()).map_err(|error| {
            let span = error.span().unwrap_or(self.value.span());
            self.source.refuse(span, in_words(error.message()))
        })
    }
}

struct Source<'t> {
    text: &'t str,
    name: &'t str,
    lines: Lines<'t>,
}

impl<'t> Source<'t> {
    fn new(text: &'t str, name: &'t str) -> Result<Self, Refusal> {
        let refuse = |problem: String, hint| Err(Refusal::new(name.to_owned(), problem).cure(hint));
        if text.len() > DEFINITIONS_BYTES_MAX {
            let problem = format!(
                "the definitions are larger than {} MiB",
                DEFINITIONS_BYTES_MAX >> 20
            );
            return refuse(
                problem,
                "use wildcards in rules, and LDAP or tokens for this many users",
            );
        }
        if trim_text(text).starts_with(['<', '{']) {
            let problem = "this text is XML or JSON, but TOML is expected".to_owned();
            return refuse(problem, "`replicamq definitions export` prints the format");
        }
        // A client of the admin port may send the content of a file as it is.
        let text = text.trim_start_matches(BOM);
        let lines = Lines::of(text);
        Ok(Self { text, name, lines })
    }

    fn locate(&self, line: Line) -> Origin {
        let path = self.name.into();
        Origin::File { path, line }
    }

    fn place(&self, span: Range<usize>) -> Origin {
        self.locate(Line {
            number: self.lines.number_at(span.start),
            text: String::new(),
            from: 0,
            to: 0,
        })
    }

    fn refuse(&self, span: Range<usize>, problem: String) -> Refusal {
        Refusal::at(&self.place(span), problem)
    }

    fn document(&self) -> Result<DeTable<'t>, Refusal> {
        DeTable::parse(self.text)
            .map(Spanned::into_inner)
            .map_err(|error| {
                let lookalike = lookalike_refusal(self.text, &|line| self.locate(line), &error);
                let refusal = lookalike.unwrap_or_else(|| {
                    let line = self.lines.at(error.span().unwrap_or(0..0));
                    let problem = format!("{} (column {})", error.message(), line.from + 1);
                    Refusal::at(&self.locate(line), problem)
                });
                refusal.without_excerpt()
            })
    }

    fn definitions(&self, document: DeTable<'t>) -> Result<Definitions, Refusal> {
        let (mut settings, mut tables) = (DeTable::new(), Vec::new());
        for (key, value) in document {
            let name: &str = key.get_ref();
            match DefinitionKind::named(name) {
                Ok(kind) if *kind != SETTINGS => tables.extend(self.tables(kind, &value)?),
                _ if SETTINGS.settings.contains(&name) => drop(settings.insert(key, value)),
                _ => return Err(self.unknown(name, key.span())),
            }
        }
        let settings = self.table(&SETTINGS, &Spanned::new(0..0, DeValue::Table(settings)))?;
        Ok(Definitions::new(settings.fields, tables))
    }

    fn entry(
        &self,
        kind: &'static DefinitionKind,
        document: DeTable<'t>,
    ) -> Result<Entry, Refusal> {
        let has_header = document.keys().any(|key| {
            let name: &str = key.get_ref();
            !kind.settings.contains(&name) && DefinitionKind::named(name).is_ok()
        });
        let entries = if has_header || *kind == SETTINGS {
            let Definitions {
                settings,
                mut tables,
            } = self.definitions(document)?;
            tables.extend((*kind == SETTINGS || !settings.fields.is_empty()).then_some(settings));
            tables
        } else {
            let array = [Spanned::new(0..0, DeValue::Table(document))]
                .into_iter()
                .collect();
            self.tables(kind, &Spanned::new(0..0, DeValue::Array(array)))?
        };
        match <[Entry; 1]>::try_from(entries) {
            Ok([entry]) if entry.kind == kind => Ok(entry),
            _ => Err(self
                .refuse(0..0, format!("expected exactly one {} entry", kind.name))
                .cure("apply a file to change several entries")),
        }
    }

    fn tables(
        &self,
        kind: &'static DefinitionKind,
        array: &Spanned<DeValue<'t>>,
    ) -> Result<Vec<Entry>, Refusal> {
        let tables = || array.get_ref().as_array().into_iter().flatten();
        let mut keys = tables()
            .filter_map(|it| it.get_ref().as_table())
            .flat_map(DeTable::keys);
        if let Some(key) = keys.find(|key| SETTINGS.settings.contains(&key.get_ref().as_ref())) {
            let problem = format!("`{}` is a top-level setting", key.get_ref());
            return Err(self
                .refuse(key.span(), problem)
                .cure("move it above the first table"));
        }
        check_tables(
            kind.name,
            kind.settings,
            array,
            |span| self.place(span),
            drop,
        )?;
        let mut names = BTreeSet::new();
        let entries = tables().map(|table| {
            let entry = self.table(kind, table)?;
            if kind.is_unique() && !names.insert(entry.name.clone()) {
                let noun = if kind.is_user() { "user" } else { "target" };
                let problem = format!("this [[{}]] repeats the {noun} {:?}", kind.name, entry.name);
                return Err(self
                    .refuse(table.span(), problem)
                    .cure("remove one of the tables"));
            }
            Ok(entry)
        });
        entries.collect()
    }

    fn table(
        &self,
        kind: &'static DefinitionKind,
        value: &Spanned<DeValue<'t>>,
    ) -> Result<Entry, Refusal> {
        (kind.read)(&RawTable {
            kind,
            origin: self.place(value.span()),
            value,
            source: self,
        })
    }

    fn unknown(&self, name: &str, span: Range<usize>) -> Refusal {
        let tables = DEFINITION_KINDS
            .iter()
            .map(|kind| kind.name)
            .filter(|it| *it != SETTINGS.name);
        let known: Vec<&str> = SETTINGS.settings.iter().copied().chain(tables).collect();
        let hint = match closest(name, &known) {
            _ if name == "client_login" => "use `require_login`".to_owned(),
            _ if KEYS.iter().any(|(key, _)| *key == name) => {
                "it belongs in each node's configuration file".to_owned()
            }
            Some(near) => format!("did you mean `{near}`?"),
            None => format!("use {}", known.join(", ")),
        };
        self.refuse(span, format!("unknown key `{name}`"))
            .cure(&hint)
    }
}
