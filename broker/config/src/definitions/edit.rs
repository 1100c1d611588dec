//! Merges a file into definitions, and changes single entries.

use std::collections::BTreeSet;

use super::Definitions;
use super::entry::{Entry, Fields};
use super::kinds::{DefinitionKind, SETTINGS};

/// Why an entry cannot be changed. Each variant holds a message.
#[derive(Debug, PartialEq, Eq)]
pub enum EditError {
    NotFound(String),
    Exists(String),
    Invalid(String),
}

impl Definitions {
    /// Applies `file` on top of these definitions. Its tables replace all tables with the same target.
    ///
    /// The file's tables take the positions of those that they replace, in the file's order. A new table goes before the
    /// next replacing table of the file, or else last.
    #[must_use]
    pub fn merged(&self, file: &Self) -> Self {
        let (stored, incoming) = (self.index(), file.index());
        let targets: BTreeSet<_> = file
            .tables
            .iter()
            .map(|it| (it.kind.name, &it.target))
            .collect();
        let (mut tables, mut remaining) = (Vec::new(), file.tables.iter());
        for entry in &self.tables {
            if incoming.contains_key(&entry.id()) {
                for next in remaining.by_ref() {
                    tables.push(next.clone());
                    if stored.contains_key(&next.id()) {
                        break;
                    }
                }
            } else if !targets.contains(&(entry.kind.name, &entry.target)) {
                tables.push(entry.clone());
            }
        }
        tables.extend(remaining.cloned());
        let mut settings = self.settings.fields.clone();
        settings.extend(file.settings.fields.clone());
        Self::new(settings, tables).with_passwords_of(self)
    }

    /// Gives each user without a password the one that it has in `previous`.
    #[must_use]
    pub fn with_passwords_of(mut self, previous: &Self) -> Self {
        let previous = previous.index();
        for entry in self.tables.iter_mut().filter(|it| it.password.is_none()) {
            entry.password = previous.get(&entry.id()).and_then(|it| it.password.clone());
        }
        self
    }

    /// Removes and returns an entry. The settings return to their defaults.
    pub fn remove(&mut self, kind: &DefinitionKind, name: &str) -> Result<Entry, EditError> {
        if self.settings.id() == (kind.name, name) {
            return Ok(std::mem::replace(
                &mut self.settings,
                Entry::new(&SETTINGS, Fields::new()),
            ));
        }
        let entry = self.tables.remove(self.find(kind, name)?);
        self.normalize();
        Ok(entry)
    }

    /// Adds `entry`, or puts it in the place of the entry named `replaced`, whose password it keeps unless it has one.
    /// `position` counts the entries of the kind from 0.
    pub fn put(
        &mut self,
        mut entry: Entry,
        replaced: Option<&str>,
        position: Option<usize>,
    ) -> Result<(), EditError> {
        let kind = entry.kind;
        if position.is_some() && !kind.is_ordered {
            return Err(EditError::Invalid(format!(
                "{} entries have no order: leave the position out",
                kind.name
            )));
        }
        if *kind == SETTINGS {
            self.settings = entry;
            return Ok(());
        }
        let old = replaced.map(|name| self.find(kind, name)).transpose()?;
        if kind.is_unique() && replaced != Some(&entry.name) && self.find(kind, &entry.name).is_ok()
        {
            return Err(EditError::Exists(format!(
                "the {} {:?} already exists",
                kind.name, entry.name
            )));
        }
        let password = old.and_then(|index| self.tables.remove(index).password);
        entry.password = entry.password.or(password);
        let mut peers = (0..self.tables.len()).filter(|index| self.tables[*index].kind == kind);
        let index = position.map_or(old, |position| peers.nth(position));
        self.tables
            .insert(index.unwrap_or(self.tables.len()), entry);
        self.normalize();
        Ok(())
    }

    fn find(&self, kind: &DefinitionKind, name: &str) -> Result<usize, EditError> {
        let index = self
            .tables
            .iter()
            .position(|it| it.id() == (kind.name, name));
        index.ok_or_else(|| EditError::NotFound(format!("there is no {} {name:?}", kind.name)))
    }
}

/// Adds a name to `disabled_users` in the JSON form of the settings, or removes it.
pub fn with_disabled_user(settings: &str, name: &str, is_disabled: bool) -> Result<String, String> {
    const KEY: &str = "disabled_users";
    let invalid = |error: serde_json::Error| error.to_string();
    let mut settings: serde_json::Map<_, _> = serde_json::from_str(settings).map_err(invalid)?;
    let listed = settings.remove(KEY).map(serde_json::from_value).transpose();
    let mut names: BTreeSet<String> = listed.map_err(invalid)?.unwrap_or_default();
    if is_disabled {
        names.insert(name.to_owned());
    } else if !names.remove(name) {
        return Err(format!("the user {name} is not disabled"));
    }
    if !names.is_empty() {
        settings.insert(KEY.to_owned(), Vec::from_iter(names).into());
    }
    Ok(serde_json::Value::Object(settings).to_string())
}
