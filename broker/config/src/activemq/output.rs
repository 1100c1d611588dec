//! The output of the translators: TOML keys and tables, each with its source, and report entries.
//!
//! Every key that is set is reported as applied, without its value. Report texts must not contain secrets.

use std::collections::BTreeSet;
use std::path::Path;
use std::str::FromStr;

use toml::Value;

use super::report::{Effect, Entry, Outcome};
use super::tree::{Attribute, Element, Node, Source};
use crate::StoreKind;
use crate::value::{Bytes, Interval};

#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Setting {
    pub(crate) key: &'static str,
    pub(crate) value: Value,
    pub(crate) source: Source,
}

/// One `[[kind]]` table.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Table {
    pub(crate) kind: &'static str,
    pub(crate) source: Source,
    pub(crate) settings: Vec<Setting>,
}

impl Table {
    pub(crate) fn new(kind: &'static str, node: &impl Node) -> Self {
        Self {
            kind,
            source: node.source(),
            settings: Vec::new(),
        }
    }

    /// Replaces an earlier value of the key.
    pub(crate) fn set(&mut self, key: &'static str, value: impl Into<Value>, node: &impl Node) {
        set(&mut self.settings, key, value.into(), node.source());
    }

    /// Sets `key` to the boolean attribute `name`, if `element` has it.
    pub(crate) fn copy_flag(
        &mut self,
        key: &'static str,
        element: &Element,
        name: &str,
        out: &mut Output,
    ) {
        if let Some((is_on, attribute)) = out.flag(element, name) {
            self.set(key, is_on, attribute);
        }
    }

    pub(crate) fn get(&self, key: &str) -> Option<&Value> {
        get(&self.settings, key)
    }
}

fn set(settings: &mut Vec<Setting>, key: &'static str, value: Value, source: Source) {
    let setting = Setting { key, value, source };
    match settings.iter_mut().find(|it| it.key == key) {
        Some(earlier) => *earlier = setting,
        None => settings.push(setting),
    }
}

fn get<'s>(settings: &'s [Setting], key: &str) -> Option<&'s Value> {
    settings.iter().find(|it| it.key == key).map(|it| &it.value)
}

/// A value that still holds an undefined placeholder is written as a comment, so that it is never used literally.
#[derive(Debug, Default)]
pub(crate) struct Output {
    pub(super) settings: Vec<Setting>,
    pub(crate) tables: Vec<Table>,
    pub(super) entries: Vec<Entry>,
    /// Every placeholder and expression that could not be replaced.
    pub(super) unresolved: BTreeSet<String>,
}

impl Output {
    /// Sets a top-level key, replacing an earlier value.
    pub(crate) fn set(&mut self, key: &'static str, value: impl Into<Value>, node: &impl Node) {
        set(&mut self.settings, key, value.into(), node.source());
    }

    pub(crate) fn get(&self, key: &str) -> Option<&Value> {
        get(&self.settings, key)
    }

    /// Copies an attribute to a top-level key whose type is `T`. An invalid value is reported instead.
    pub(crate) fn text<T: FromStr<Err = String>>(
        &mut self,
        key: &'static str,
        element: &Element,
        name: &str,
    ) {
        let Some(attribute) = element.non_empty(name) else {
            return;
        };
        match attribute.value.parse::<T>() {
            Err(problem) if attribute.is_resolved() => self.invalid(attribute, &problem),
            _ => self.set(key, attribute.value.as_str(), attribute),
        }
    }

    pub(super) fn has_store(&self, kind: StoreKind) -> bool {
        let store = self.get("store").and_then(Value::as_str);
        store.is_some_and(|text| text.parse() == Ok(kind))
    }

    /// Reads a boolean that turns on a lacking feature which affects security or routing.
    pub(crate) fn must_be_off(&mut self, element: &Element, name: &str, reason: &str) {
        match self.flag(element, name) {
            Some((true, attribute)) => self.blocking(attribute, reason),
            Some((false, attribute)) => self.no_effect(attribute, "it is the default"),
            None => {}
        }
    }

    /// Reads a boolean, and reports it as unsupported unless it has the value `default`.
    pub(crate) fn only_default(
        &mut self,
        element: &Element,
        name: &str,
        default: bool,
        reason: &str,
    ) {
        match self.flag(element, name) {
            Some((value, attribute)) if value != default => self.unsupported(attribute, reason),
            Some((_, attribute)) => self.no_effect(attribute, "it is the default"),
            None => {}
        }
    }

    /// Tables of one kind keep their order.
    pub(crate) fn push(&mut self, table: Table) {
        self.tables.push(table);
    }

    fn report(&mut self, outcome: Outcome, effect: Effect, node: &impl Node, text: &str) {
        self.entries.push(Entry {
            outcome,
            source: node.source(),
            text: text.to_owned(),
            effect,
        });
    }

    /// Reports input that is honoured without a key of its own. Marks nothing.
    pub(crate) fn applied(&mut self, node: &impl Node, text: &str) {
        self.report(Outcome::Applied, Effect::Starts, node, text);
    }

    /// Reports a difference in behaviour, which `serve` also logs. Marks nothing.
    pub(crate) fn warning(&mut self, node: &impl Node, text: &str) {
        self.report(Outcome::Warning, Effect::Starts, node, text);
    }

    /// Dismisses input that is not needed here, such as JVM tuning.
    pub(crate) fn no_effect(&mut self, node: &impl Node, reason: &str) {
        node.dismiss();
        self.report(Outcome::NoEffect, Effect::Starts, node, reason);
    }

    /// `no_effect` for those of the space-separated attributes and children that `element` has.
    pub(crate) fn skip(&mut self, element: &Element, names: &str, reason: &str) {
        for name in names.split_whitespace() {
            if let Some(attribute) = element.peek(name) {
                self.no_effect(attribute, reason);
            }
            for child in element.all(name) {
                self.no_effect(child, reason);
            }
        }
    }

    /// Dismisses a feature that is lacking but affects neither security nor routing. `serve` logs it and starts.
    pub(crate) fn unsupported(&mut self, node: &impl Node, reason: &str) {
        node.dismiss();
        self.report(Outcome::Unsupported, Effect::Starts, node, reason);
    }

    /// Dismisses a lacking feature that affects security or routing. It stops `serve` unless its element is waived.
    pub(crate) fn blocking(&mut self, node: &impl Node, reason: &str) {
        node.dismiss();
        self.report(
            Outcome::Unsupported,
            Effect::StopsUnlessWaived,
            node,
            reason,
        );
    }

    /// Dismisses a wrong value. It stops `serve` and cannot be waived.
    pub(crate) fn invalid(&mut self, node: &impl Node, problem: &str) {
        node.dismiss();
        self.report(Outcome::Error, Effect::Stops, node, problem);
    }

    /// Names a file that is needed and unreadable. It stops `serve` unless its element is waived. Marks nothing.
    pub(crate) fn missing(&mut self, node: &impl Node, path: &Path, cause: &str) {
        let text = format!("{}: {cause}", path.display());
        self.report(Outcome::MissingFile, Effect::StopsUnlessWaived, node, &text);
    }

    /// Names an unreadable file without stopping `serve`. Marks nothing.
    pub(crate) fn missing_optional(&mut self, node: &impl Node, path: &Path, cause: &str) {
        let text = format!("{}: {cause}", path.display());
        self.report(Outcome::MissingFile, Effect::Starts, node, &text);
    }

    /// Makes the optional files that are missing at these elements stop `serve`.
    pub(super) fn require_missing_files(&mut self, is_element: fn(&str) -> bool) {
        for entry in &mut self.entries {
            if entry.outcome == Outcome::MissingFile && is_element(&entry.source.element) {
                entry.effect = Effect::StopsUnlessWaived;
            }
        }
    }

    /// Reports a `${…}` without a value or a `#{…}`. It stops `serve`.
    pub(crate) fn undefined(&mut self, node: &impl Node, placeholder: &str) {
        let name = placeholder
            .get(2..placeholder.len().saturating_sub(1))
            .unwrap_or_default();
        let (outcome, problem) = if placeholder.starts_with('#') {
            (
                Outcome::Unsupported,
                format!("the Spring expression #{{{name}}} is not evaluated"),
            )
        } else {
            (
                Outcome::Error,
                format!("${{{name}}} is undefined or refers to itself"),
            )
        };
        let text = format!("{problem}; give its value with --property {name}=VALUE");
        self.report(outcome, Effect::Stops, node, &text);
    }

    /// Reports what remains unresolved in an attribute.
    pub(crate) fn placeholders(&mut self, attribute: &Attribute) {
        for placeholder in &attribute.unresolved {
            self.undefined_in(attribute.text(), attribute, placeholder);
        }
    }

    /// Like `undefined`, but it does not quote a placeholder that is only a part of a password or token.
    pub(crate) fn undefined_in(&mut self, value: &str, node: &impl Node, placeholder: &str) {
        let name = node
            .source()
            .attribute
            .unwrap_or_default()
            .to_ascii_lowercase();
        if (name.contains("password") || name.contains("token")) && value != placeholder {
            self.invalid(node, "the password contains an undefined ${…} or a #{…}");
        } else {
            self.undefined(node, placeholder);
        }
    }

    /// Reads and parses an attribute. `None` if it is absent, empty, unresolved, or invalid, which is reported.
    pub(crate) fn parsed<'e, T>(
        &mut self,
        element: &'e Element,
        name: &str,
        parse: impl FnOnce(&str) -> Result<T, String>,
    ) -> Option<(T, &'e Attribute)> {
        let attribute = element.non_empty(name).filter(|it| it.is_resolved())?;
        match parse(attribute.text()) {
            Ok(value) => Some((value, attribute)),
            Err(problem) => {
                self.invalid(attribute, &problem);
                None
            }
        }
    }

    /// A boolean in one of Spring's spellings.
    pub(crate) fn flag<'e>(
        &mut self,
        element: &'e Element,
        name: &str,
    ) -> Option<(bool, &'e Attribute)> {
        self.parsed(element, name, |text| {
            boolean(text).ok_or_else(|| format!("`{text}` is not a boolean: write true or false"))
        })
    }

    pub(crate) fn number<'e>(
        &mut self,
        element: &'e Element,
        name: &str,
    ) -> Option<(i64, &'e Attribute)> {
        self.parsed(element, name, |text| {
            text.parse()
                .map_err(|_| format!("`{text}` is not an integer"))
        })
    }

    /// A number of milliseconds, as a TOML duration such as `30s`. A negative number becomes `0ms`.
    pub(crate) fn duration<'e>(
        &mut self,
        element: &'e Element,
        name: &str,
    ) -> Option<(String, &'e Attribute)> {
        let (ms, attribute) = self.number(element, name)?;
        Some((duration(ms), attribute))
    }

    /// A size such as `64 mb`.
    pub(crate) fn size<'e>(
        &mut self,
        element: &'e Element,
        name: &str,
    ) -> Option<(Bytes, &'e Attribute)> {
        self.parsed(element, name, str::parse)
    }
}

pub(super) fn boolean(text: &str) -> Option<bool> {
    match text.to_ascii_lowercase().as_str() {
        "true" | "on" | "yes" | "1" => Some(true),
        "false" | "off" | "no" | "0" => Some(false),
        _ => None,
    }
}

/// Milliseconds as a TOML duration. A negative number becomes `0ms`.
pub(crate) fn duration(ms: i64) -> String {
    Interval::from_ms(u64::try_from(ms).unwrap_or(0)).to_string()
}
