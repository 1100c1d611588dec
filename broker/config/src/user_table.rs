//! The `[[user]]` tables of a configuration file. Error messages never quote a password.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::definitions::DefinedUser;
use super::origin::Origin;
use super::permission::Groups;
use super::refusal::Refusal;
use super::value::Secret;

/// The name of the tables.
pub(super) const USER: &str = "user";

/// The settings of a table, in the order in which they are shown.
pub(super) const SETTINGS: &[&str] = &["name", "password", "password_hash", "groups"];

/// One `[[user]]`.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Table {
    name: Option<String>,
    password: Option<Secret>,
    password_hash: Option<Secret>,
    groups: Option<Groups>,
}

/// A user that the configuration file defines.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListedUser {
    pub name: String,
    pub password: ListedPassword,
    pub groups: BTreeSet<String>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ListedPassword {
    Plain(Secret),
    /// Not validated by this crate.
    Hashed(Secret),
}

impl ListedUser {
    /// `None` for a user without a password.
    pub(super) fn of(user: DefinedUser) -> Option<Self> {
        Some(Self {
            name: user.name,
            password: user.password?,
            groups: user.groups,
        })
    }
}

impl Table {
    pub(super) fn user(&self, origin: &Origin) -> Result<ListedUser, Refusal> {
        ListedUser::of(self.defined(origin, USER)?).ok_or_else(|| {
            Refusal::at(origin, "this [[user]] has no password".to_owned())
                .cure("add password or password_hash")
        })
    }

    /// Reads the table as a `[[kind]]` of the definitions, where the password is optional.
    pub(super) fn defined(&self, origin: &Origin, kind: &str) -> Result<DefinedUser, Refusal> {
        let refuse = |problem: &str, hint: &str| {
            Err(Refusal::at(origin, format!("this [[{kind}]] {problem}")).cure(hint))
        };
        let name = self.name.clone().unwrap_or_default();
        if name.is_empty() || name.contains(char::is_control) {
            let hint = "add name = \"NAME\", without control characters";
            return refuse("has no valid name", hint);
        }
        let password = match (self.password.clone(), self.password_hash.clone()) {
            (Some(password), None) => Some(ListedPassword::Plain(password)),
            (None, Some(hash)) => Some(ListedPassword::Hashed(hash)),
            (None, None) => None,
            (Some(_), Some(_)) => {
                let hint = "set only one of them";
                return refuse("has both password and password_hash", hint);
            }
        };
        Ok(DefinedUser {
            name,
            password,
            groups: self.groups.clone().unwrap_or_default().0,
        })
    }
}

#[cfg(test)]
mod tests {
    use crate::resolve::authentication::tests::load;

    const SHOP: &str = "[[user]]\nname = 'shop'\npassword = 'hunter2'\n";

    #[test]
    fn a_user_turns_authentication_on_and_a_new_password_is_reloaded() {
        let loaded = load(SHOP).unwrap();
        assert!(loaded.config.authentication.is_required());
        let shown = loaded.to_toml();
        assert!(shown.contains("name = \"shop\"") && !shown.contains("hunter2"));
        let changed = load(&SHOP.replace("hunter2", "other")).unwrap().config;
        assert_eq!(loaded.config.reloaded(changed).unwrap().applied, ["user"]);
    }

    #[test]
    fn an_invalid_table_is_refused_with_its_line_and_without_its_password() {
        for (table, line, problem) in [
            ("password = 'hunter2'", 5, "has no valid name"),
            ("name = 'a'", 5, "has no password"),
            ("name = 'shop'\npassword = 'hunter2'", 5, "repeats the user"),
            ("name = 'a'\npassword = 'x'\npassword_hash = 'y'", 5, "both"),
            ("name = 'a'\npassword = hunter2", 7, "invalid secret"),
            ("name = 'a'\npasword = 'hunter2'", 7, "mean `password`?"),
        ] {
            let error = load(&format!("{SHOP}[[user]]\n{table}")).unwrap_err();
            assert!(error.starts_with(&format!("TOML text:{line}: ")), "{error}");
            assert!(error.contains(problem), "{error}");
            assert!(!error.contains("hunter2"), "{error}");
        }
    }
}
