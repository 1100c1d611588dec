//! The users, roles, permission rules and policies that a cluster keeps in its store.
//!
//! Every kind of entry has the same form here, so merging, comparing and printing do not depend on the kind.

mod diff;
mod edit;
mod effective;
mod entry;
mod kinds;
mod parse;
#[cfg(test)]
mod tests;
mod unknown;

use std::collections::{BTreeMap, BTreeSet};

pub use diff::Difference;
pub use edit::{EditError, with_disabled_user};
pub use entry::Entry;
pub use kinds::{DEFINITION_KINDS, DefinitionKind};

use crate::{ListedPassword, Secret};
use entry::Fields;

/// The limit for the TOML text. 10,000 users with their hashes take 1.7 MB.
pub const DEFINITIONS_BYTES_MAX: usize = 8 << 20;

/// A validated set of definitions in canonical form.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Definitions {
    settings: Entry,
    /// Sorted by kind, and then by target unless the kind is ordered.
    tables: Vec<Entry>,
}

/// The kinds of entries that describe a user. Each has its own names.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum UserKind {
    Client,
    /// May log in only on the admin port.
    Console,
    /// The groups of a user who logs in with a certificate.
    Certificate,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DefinedUser {
    pub name: String,
    /// `None`: the entry only gives groups to a user of another source.
    pub password: Option<ListedPassword>,
    pub groups: BTreeSet<String>,
}

impl Default for Definitions {
    fn default() -> Self {
        Self::new(Fields::new(), Vec::new())
    }
}

impl Definitions {
    fn new(settings: Fields, tables: Vec<Entry>) -> Self {
        let mut definitions = Self {
            settings: Entry::new(&kinds::SETTINGS, settings),
            tables,
        };
        definitions.normalize();
        definitions
    }

    /// Sorts the tables, and numbers those with the same target.
    fn normalize(&mut self) {
        self.tables.sort_by_cached_key(|entry| {
            let kind = DEFINITION_KINDS.iter().position(|kind| *kind == entry.kind);
            (kind, (!entry.kind.is_ordered).then(|| entry.target.clone()))
        });
        let mut counts = BTreeMap::new();
        for entry in &mut self.tables {
            let count = counts
                .entry((entry.kind.name, &entry.target))
                .or_insert(0_usize);
            *count += 1;
            entry.name = match *count {
                1 => entry.target.clone(),
                count => format!("{} ({count})", entry.target),
            };
        }
    }

    /// The settings, and then the tables by kind.
    pub fn entries(&self) -> impl Iterator<Item = &Entry> {
        std::iter::once(&self.settings).chain(&self.tables)
    }

    /// A key of these definitions that the previous release cannot parse. Storing one needs a newer keyspace format.
    pub fn newer_key(&self) -> Option<&'static str> {
        ["group_dispatch", "team_groups", "total_bytes_max"]
            .into_iter()
            .find(|key| self.entries().any(|entry| entry.fields.contains_key(*key)))
    }

    fn of_kind(&self, kind: &'static DefinitionKind) -> impl Iterator<Item = &Entry> {
        self.tables.iter().filter(move |entry| entry.kind == kind)
    }

    /// The entries by [`Entry::id`].
    pub fn index(&self) -> BTreeMap<(&str, &str), &Entry> {
        self.entries().map(|entry| (entry.id(), entry)).collect()
    }

    /// The canonical file. It never contains a plain password.
    pub fn to_toml(&self, with_hashes: bool) -> String {
        let texts = self.entries().map(|entry| entry.to_toml(with_hashes));
        let texts: Vec<String> = texts.filter(|text| !text.is_empty()).collect();
        texts.join("\n")
    }

    pub fn users(&self, kind: UserKind) -> impl Iterator<Item = DefinedUser> {
        self.of_kind(kind.table()).map(|entry| DefinedUser {
            name: entry.name.clone(),
            password: entry.password.clone(),
            groups: entry.list("groups").collect(),
        })
    }

    /// Adds users, replacing those with the same names.
    pub fn add_users(&mut self, kind: UserKind, users: impl IntoIterator<Item = DefinedUser>) {
        let entries = users
            .into_iter()
            .map(|user| (user.name.clone(), Entry::of_user(kind.table(), user)));
        let entries: BTreeMap<String, Entry> = entries.collect();
        self.tables
            .retain(|entry| entry.kind != kind.table() || !entries.contains_key(&entry.name));
        self.tables.extend(entries.into_values());
        self.normalize();
    }

    /// Replaces each plain password with the result of `hash`, in the order of [`Self::entries`].
    pub fn hash_passwords(&mut self, mut hash: impl FnMut(&Entry, &Secret) -> String) {
        for entry in &mut self.tables {
            if let Some(ListedPassword::Plain(password)) = &entry.password {
                entry.password = hash(entry, password)
                    .parse()
                    .ok()
                    .map(ListedPassword::Hashed);
            }
        }
    }
}
