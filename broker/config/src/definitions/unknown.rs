//! Finds rules and quotas that apply to nobody, which usually have a misspelled name.

use std::collections::BTreeSet;

use super::Definitions;
use super::kinds::{PERMISSION, QUOTA};
use crate::Authentication;

const WARNINGS_MAX: usize = 10;

impl Definitions {
    /// Warns of the names that were known or unused in `old`. An external source of users can supply any name.
    #[must_use]
    pub fn unknown_name_warnings(&self, old: &Self, effective: &Authentication) -> Vec<String> {
        if effective.identity_sources().next().is_some() || !effective.is_required() {
            return Vec::new();
        }
        let [before, after] = [old, self].map(|it| it.unknown_names(effective));
        let new = after.difference(&before).take(WARNINGS_MAX);
        new.map(|name| format!("a rule or quota names {name:?}, which no user or group has"))
            .collect()
    }

    fn unknown_names(&self, effective: &Authentication) -> BTreeSet<String> {
        let mut names = BTreeSet::new();
        for entry in self.of_kind(&PERMISSION) {
            names.extend(
                entry
                    .fields
                    .keys()
                    .filter(|key| !PERMISSION.identity.contains(&key.as_str()))
                    .flat_map(|key| entry.list(key)),
            );
        }
        for entry in self.of_kind(&QUOTA) {
            names.extend(
                QUOTA
                    .identity
                    .iter()
                    .filter_map(|key| entry.fields.get(*key)?.as_str().map(str::to_owned)),
            );
        }
        let users = self.entries().filter(|it| it.kind.is_user());
        for known in users.flat_map(|it| it.list("groups").chain([it.target.clone()])) {
            names.remove(&known);
        }
        for known in ["*", &effective.anonymous_user, &effective.anonymous_group] {
            names.remove(known);
        }
        names
    }
}
