//! Compares two sets of definitions.

use std::collections::{BTreeMap, BTreeSet};

use super::{Definitions, Entry};
use crate::show::inline;

/// The change of one entry. It never contains a password or a hash.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Difference {
    /// `add`, `change`, `move` or `remove`.
    pub action: &'static str,
    pub kind: &'static str,
    pub name: String,
    /// One line for each setting that differs.
    pub details: Vec<String>,
}

impl Definitions {
    /// The changes that lead to `new`, with removals last. Empty if and only if both are equal.
    pub fn diff(&self, new: &Self) -> Vec<Difference> {
        let difference = |action, entry: &Entry, details| Difference {
            action,
            kind: entry.kind.name,
            name: entry.name.clone(),
            details,
        };
        let (mut unmatched, moves) = (self.index(), self.moves(new));
        let mut differences = Vec::new();
        for entry in new.entries() {
            let Some(old) = unmatched.remove(&entry.id()) else {
                differences.push(difference("add", entry, contents(entry)));
                continue;
            };
            let mut details = changes(old, entry);
            let action = if details.is_empty() { "move" } else { "change" };
            details.extend(moves.get(&entry.id()).cloned());
            if !details.is_empty() {
                differences.push(difference(action, entry, details));
            }
        }
        differences.extend(
            unmatched
                .values()
                .map(|old| difference("remove", old, contents(old))),
        );
        differences
    }

    fn positions(&self) -> impl Iterator<Item = ((&str, &str), usize)> {
        let ordered = self.tables.iter().filter(|entry| entry.kind.is_ordered);
        ordered.map(Entry::id).zip(1..)
    }

    /// Describes the fewest moves that explain the order of `new`.
    fn moves<'a>(&'a self, new: &'a Self) -> BTreeMap<(&'a str, &'a str), String> {
        let before: BTreeMap<_, _> = self.positions().collect();
        let common = || {
            new.positions()
                .filter_map(|(id, to)| Some((id, *before.get(&id)?, to)))
        };
        let unmoved = longest_increasing(common().map(|(_, from, _)| from));
        let moved = common().filter(|(_, from, _)| !unmoved.contains(from));
        moved
            .map(|(id, from, to)| (id, format!("position: {from} -> {to}")))
            .collect()
    }
}

/// A longest increasing subsequence of distinct numbers, by patience sorting.
fn longest_increasing(numbers: impl Iterator<Item = usize>) -> BTreeSet<usize> {
    let (mut tails, mut predecessors) = (Vec::<usize>::new(), BTreeMap::new());
    for number in numbers {
        let length = tails.partition_point(|tail| *tail < number);
        predecessors.insert(number, tails[..length].last().copied());
        match tails.get_mut(length) {
            Some(tail) => *tail = number,
            None => tails.push(number),
        }
    }
    std::iter::successors(tails.last().copied(), |number| predecessors[number]).collect()
}

fn contents(entry: &Entry) -> Vec<String> {
    let keys = entry
        .kind
        .settings
        .iter()
        .filter(|key| !entry.kind.identity.contains(key));
    let lines = keys.filter_map(|key| Some(format!("{key}: {}", inline(entry.fields.get(*key)?))));
    lines
        .chain(
            entry
                .password
                .as_ref()
                .map(|_| "with a password".to_owned()),
        )
        .collect()
}

fn changes(old: &Entry, new: &Entry) -> Vec<String> {
    let lines = new.kind.settings.iter().filter_map(|key| {
        let values = [old, new].map(|entry| entry.fields.get(*key));
        (values[0] != values[1]).then(|| {
            let [from, to] = values.map(|value| value.map_or_else(|| "unset".to_owned(), inline));
            format!("{key}: {from} -> {to}")
        })
    });
    let password = match (&old.password, &new.password) {
        (None, Some(_)) => Some("password set"),
        (Some(_), None) => Some("password removed"),
        (from, to) => (from != to).then_some("password changed"),
    };
    lines.chain(password.map(str::to_owned)).collect()
}
