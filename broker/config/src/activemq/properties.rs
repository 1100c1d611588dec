//! The values of `${…}` placeholders, and their substitution. `#{…}` expressions are never evaluated.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use super::Context;
use super::security::Decryptor;
use super::syntax::Syntax;
use crate::paths::Variables;
use crate::text::{TextError, parse_properties};

/// Placeholders within the values of placeholders.
const NESTING_MAX: usize = 16;
/// Together with `VALUE_BYTES_MAX`, this stops properties that refer to each other many times.
const LOOKUPS_MAX: usize = 256;
const VALUE_BYTES_MAX: usize = 64 << 10;

/// The variables from which ActiveMQ's start script takes `-Dname=value` options.
const JAVA_OPTIONS: [&str; 2] = ["ACTIVEMQ_OPTS", "ACTIVEMQ_SSL_OPTS"];

/// Each syntax costs passes over every attribute.
pub(super) const SYNTAXES_MAX: usize = 16;

/// The properties of the placeholder configurers that share a syntax.
#[derive(Debug, Default)]
pub(super) struct Scope {
    syntax: Syntax,
    pub(super) files: BTreeMap<String, String>,
}

#[derive(Debug)]
pub(super) struct Properties {
    /// From `--property`. They override everything else.
    given: BTreeMap<String, String>,
    /// The first is that of `${…}`.
    pub(super) scopes: Vec<Scope>,
    /// Of the first Jasypt configurer. It decrypts the values that come from no file.
    pub(super) decryptor: Option<Decryptor>,
    /// Java's system properties.
    system: BTreeMap<String, String>,
    /// Whether system properties and the environment override `files`.
    pub(super) prefers_system: bool,
    /// Whether some `${name:default}` has taken its default.
    pub(super) used_default: Cell<bool>,
    variables: Variables,
}

/// A text after substitution.
#[derive(Debug, Default)]
pub(super) struct Substituted {
    pub(super) text: String,
    /// The placeholders and expressions that remain in it.
    pub(super) unresolved: Vec<String>,
    lookups: usize,
}

/// The system properties that ActiveMQ's start script would pass to Java.
pub(crate) fn java_options(variables: Variables) -> BTreeMap<String, String> {
    let options = JAVA_OPTIONS.map(|name| variables(name).unwrap_or_default());
    let words = options.iter().flat_map(|it| it.split_whitespace());
    let properties = words.filter_map(|word| {
        let (name, value) = word.strip_prefix("-D")?.split_once('=')?;
        Some((name.to_owned(), value.trim_matches(['"', '\'']).to_owned()))
    });
    properties.collect()
}

impl Properties {
    /// `file` is the absolute path of the main XML file.
    pub(super) fn new(context: &Context, file: &Path) -> Self {
        let variables = context.variables;
        let mut properties = Self {
            given: context.options.property.iter().cloned().collect(),
            scopes: vec![Scope::default()],
            decryptor: None,
            system: java_options(variables),
            prefers_system: false,
            used_default: Cell::new(false),
            variables,
        };
        // Shells set this variable without exporting it.
        if let (None, Some(machine)) = (properties.get("HOSTNAME"), &context.machine) {
            properties
                .system
                .insert("HOSTNAME".to_owned(), machine.trim().to_owned());
        }
        properties.locate_installation(file.parent().unwrap_or(file), context.directory.clone());
        properties
    }

    /// Defines the four directories that ActiveMQ's start script defines.
    fn locate_installation(&mut self, directory: &Path, default_data: Option<PathBuf>) {
        let [home, base, conf, data] = ["home", "base", "conf", "data"].map(|name| {
            let variable = || (self.variables)(&format!("ACTIVEMQ_{}", name.to_uppercase()));
            let path = self.get(&format!("activemq.{name}")).or_else(variable)?;
            Some(std::path::absolute(&path).unwrap_or_else(|_| PathBuf::from(path)))
        });
        let data = data.or(default_data.and_then(|path| std::path::absolute(path).ok()));
        let conf = conf.unwrap_or_else(|| directory.to_owned());
        let above = conf.parent().filter(|_| conf.ends_with("conf"));
        let base = base.or(home.clone());
        let base = base.unwrap_or_else(|| above.unwrap_or(&conf).to_owned());
        for (name, path) in [
            ("activemq.home", home.unwrap_or_else(|| base.clone())),
            ("activemq.data", data.unwrap_or_else(|| base.join("data"))),
            ("activemq.base", base),
            ("activemq.conf", conf),
        ] {
            self.given.remove(name);
            self.system
                .insert(name.to_owned(), path.display().to_string());
        }
        if let Some(home) = (self.variables)("HOME") {
            self.system.entry("user.home".to_owned()).or_insert(home);
        }
    }

    /// The index in `scopes` for a configurer with this syntax. `None` beyond `SYNTAXES_MAX`.
    pub(super) fn register(&mut self, syntax: Syntax) -> Option<usize> {
        if syntax.is_standard() {
            if syntax != Syntax::default() {
                self.scopes[0].syntax = syntax;
            }
            return Some(0);
        }
        let known = self.scopes.iter().position(|it| it.syntax == syntax);
        if known.is_some() || self.scopes.len() == SYNTAXES_MAX {
            return known;
        }
        self.scopes.push(Scope {
            syntax,
            files: BTreeMap::new(),
        });
        Some(self.scopes.len() - 1)
    }

    pub(super) fn get(&self, name: &str) -> Option<String> {
        self.get_in(&self.scopes[0], name)
    }

    fn get_in(&self, scope: &Scope, name: &str) -> Option<String> {
        let file = || scope.files.get(name).cloned();
        let system = || {
            let value = self.system.get(name).cloned();
            value.or_else(|| (self.variables)(name.strip_prefix("env.").unwrap_or(name)))
        };
        let given = self.given.get(name).cloned();
        if self.prefers_system {
            given.or_else(system).or_else(file)
        } else {
            given.or_else(file).or_else(system)
        }
    }

    pub(super) fn system_property(&self, name: &str) -> Option<String> {
        self.given.get(name).or(self.system.get(name)).cloned()
    }

    pub(super) fn substitute(&self, text: &str) -> Substituted {
        let mut result = Substituted::default();
        result.text = self.expand(&self.scopes[0], text, 0, &mut result);
        result
    }

    /// Replaces the placeholders of every syntax. It stops after a syntax that leaves one undefined.
    pub(super) fn substitute_attribute(&self, text: &str) -> Substituted {
        let mut result = Substituted::default();
        let mut text = text.to_owned();
        // Custom syntaxes go first because one may be `#{…}`, and last because the value of a `${…}` may use them.
        for scope in self.scopes[1..].iter().chain(&self.scopes) {
            text = self.expand(scope, &text, 0, &mut result);
            if !result.unresolved.is_empty() {
                break;
            }
        }
        Substituted { text, ..result }
    }

    fn expand(
        &self,
        scope: &Scope,
        mut rest: &str,
        depth: usize,
        result: &mut Substituted,
    ) -> String {
        let mut expanded = String::new();
        while let Some((before, whole)) = scope.syntax.find(rest) {
            expanded.push_str(before);
            rest = &rest[before.len() + whole.len()..];
            result.lookups += 1;
            let is_allowed = depth < NESTING_MAX && result.lookups <= LOOKUPS_MAX;
            let value = is_allowed.then(|| self.value_of(scope, whole, depth, result));
            match value.flatten() {
                Some(value) if expanded.len() + value.len() <= VALUE_BYTES_MAX => {
                    expanded.push_str(&value);
                }
                _ => {
                    let undefined = scope.syntax.standardize(whole);
                    expanded.push_str(&undefined);
                    result.unresolved.push(undefined);
                }
            }
        }
        expanded + rest
    }

    fn value_of(
        &self,
        scope: &Scope,
        whole: &str,
        depth: usize,
        result: &mut Substituted,
    ) -> Option<String> {
        let inner = scope.syntax.inner(whole);
        if scope.syntax.is_standard() && whole.starts_with('#') {
            // The operator can supply the result of an expression under its text.
            return self.given.get(inner.trim()).cloned();
        }
        let (name, default) = scope.syntax.split(inner);
        let name = self.expand(scope, name, depth + 1, result);
        let value = match (self.get_in(scope, &name), &self.decryptor) {
            (Some(value), Some(decryptor)) if scope.files.get(&name) != Some(&value) => {
                decryptor.plaintext(&name, &value)?
            }
            (Some(value), _) => value,
            (None, _) => {
                let default = default?;
                self.used_default.set(true);
                default.to_owned()
            }
        };
        Some(self.expand(scope, &value, depth + 1, result))
    }
}

/// The values in the text of a Java properties file, by name. The last entry for a name wins.
pub(crate) fn property_values(text: &str) -> Result<BTreeMap<String, String>, TextError> {
    let entries = parse_properties(text)?.into_iter();
    Ok(entries.map(|it| (it.name, it.value)).collect())
}
