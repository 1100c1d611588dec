//! Turns a node's own users, rules and policies into definitions.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::anyhow;
use replicamq_config::{Config, DefinedUser, Definitions, ListedPassword, UserKind};

use super::{Account, Files};

/// Blocks while it reads the files. Plain passwords are not hashed.
pub(crate) fn definitions_of(config: &Config) -> anyhow::Result<Definitions> {
    let empty = Files {
        passwords: Some(BTreeMap::new()),
        ..Files::default()
    };
    let files = Files::read_into(empty, &config.authentication, &mut Vec::new())?;
    let mut definitions = Definitions::of_config(config);
    let members = files.accounts.keys().chain(files.groups.keys());
    definitions.add_users(UserKind::Client, files.users(members)?);
    if let Some(console) = &files.console {
        let mut users = console.users(console.accounts.keys())?;
        users.retain(|user| user.password.is_some());
        definitions.add_users(UserKind::Console, users);
    }
    let holders = match files.certificate_groups {
        // Without any certificate user, a certificate would get the groups of the user with its name.
        Some(listed) if listed.is_empty() => {
            let users = definitions.users(UserKind::Client);
            users.map(|user| (user.name, BTreeSet::new())).collect()
        }
        listed => listed.unwrap_or_default(),
    };
    let holders = holders.into_iter().map(|(name, groups)| DefinedUser {
        name,
        password: None,
        groups,
    });
    definitions.add_users(UserKind::Certificate, holders);
    Ok(definitions)
}

impl Files {
    fn users<'a>(
        &self,
        names: impl Iterator<Item = &'a String>,
    ) -> anyhow::Result<Vec<DefinedUser>> {
        let names: BTreeSet<_> = names.filter(|name| !name.is_empty()).collect();
        let user = |name: &String| {
            let password = self.password(name).transpose();
            let groups = self.groups.get(name).into_iter().flatten();
            Ok(DefinedUser {
                name: name.clone(),
                password: password
                    .map_err(|problem| anyhow!("the password of {name:?}: {problem}"))?,
                groups: groups.filter(|group| !group.is_empty()).cloned().collect(),
            })
        };
        names.into_iter().map(user).collect()
    }

    fn password(&self, name: &str) -> Option<Result<ListedPassword, String>> {
        Some(match self.accounts.get(name)? {
            Account::Hashed(hash) => hash.parse().map(ListedPassword::Hashed),
            Account::Md5(md5) => {
                let hash = format!("MD5:{:032x}", u128::from_be_bytes(*md5));
                hash.parse().map(ListedPassword::Hashed)
            }
            Account::Plain(_) => {
                let plain = self
                    .passwords
                    .as_ref()?
                    .get(name)
                    .filter(|it| !it.is_empty())?;
                plain.parse().map(ListedPassword::Plain)
            }
        })
    }
}
