//! The calls behind `replicamq user` for a running broker.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use anyhow::ensure;
use replicamq_config::users::User;
use replicamq_config::{Definitions, ListedPassword, with_disabled_user};
use replicamq_proto::admin::v1::{
    ConnectionStatus, DefinitionEntry, EditDefinitionRequest, GetDefinitionsRequest,
    ListConnectionsRequest, ListDefinitionsRequest, ListDefinitionsResponse,
    ListPreviousLoginsRequest,
};
use serde::Deserialize;
use serde_json::json;

use super::update::print_warnings;
use crate::inspect::{ALL, Client, time};
use crate::status::{Access, AskError, call};
use crate::terminal;

const PAGE_ENTRIES: u32 = 1_000;

/// What `user list` shows of a user.
#[derive(Debug)]
pub struct Summary {
    pub groups: BTreeSet<String>,
    pub has_previous_password: bool,
    pub is_disabled: bool,
}

/// By user name.
pub type Memberships = BTreeMap<String, Summary>;

/// The user's open connections that have logged in with its previous password.
pub async fn previous_password_connections(
    access: &Access,
    name: &str,
) -> Result<Vec<ConnectionStatus>, AskError> {
    let request = ListConnectionsRequest {
        search: name.to_owned(),
        offset: 0,
        limit: ALL,
    };
    let mut found = call(access, request, Client::list_connections)
        .await?
        .connections;
    found.retain(|one| one.user == name && one.uses_previous_password);
    Ok(found)
}

/// Lines that tell where the user has logged in on an admin port with its previous password.
pub async fn previous_password_logins(
    access: &Access,
    name: &str,
    is_console: bool,
) -> Result<Vec<String>, AskError> {
    let request = ListPreviousLoginsRequest {
        user: name.to_owned(),
        is_console,
        local: false,
    };
    let mut found = call(access, request, Client::list_previous_logins).await?;
    found.logins.sort_by_key(|it| Reverse(it.time_ms));
    let rows = found.logins.into_iter();
    let rows: Vec<_> = rows
        .map(|it| vec![it.address, it.node, time(it.time_ms)])
        .collect();
    let mut lines = Vec::new();
    if rows.is_empty() {
        lines.push("No login on an admin port has used the previous password.".to_owned());
    } else {
        lines.push("These logins on admin ports have used the previous password:".to_owned());
        lines.extend(terminal::table(&["ADDRESS", "NODE", "LAST USED"], &rows));
    }
    if !found.unknown_nodes.is_empty() {
        let nodes = found.unknown_nodes.join(", ");
        lines.push(format!(
            "The logins at {nodes} are unknown, for lack of a response."
        ));
    }
    Ok(lines)
}

/// The users or the console users in a broker's definitions.
#[derive(Debug)]
pub struct Users {
    access: Access,
    kind: &'static str,
}

impl Users {
    pub fn new(access: Access, is_console: bool) -> Self {
        let kind = if is_console { "console_user" } else { "user" };
        Self { access, kind }
    }

    /// Whether the master takes its users from its own files.
    pub async fn are_in_files(&self) -> Result<bool, AskError> {
        Ok(self.page("", 0, 1).await?.source == "files")
    }

    pub async fn list(&self) -> anyhow::Result<Memberships> {
        let (mut users, mut version) = (Memberships::new(), None);
        loop {
            let page = self.page("", users.len() as u64, PAGE_ENTRIES).await?;
            ensure!(
                *version.get_or_insert(page.version) == page.version,
                "the definitions changed while they were listed: run the command again"
            );
            let before = users.len();
            for entry in &page.entries {
                let summary = Summary {
                    groups: groups(entry)?,
                    has_previous_password: entry.has_previous_password,
                    is_disabled: entry.is_disabled,
                };
                users.insert(entry.name.clone(), summary);
            }
            if users.len() == before || users.len() as u64 >= page.total {
                return Ok(users);
            }
        }
    }

    /// `change` gets the present groups of the user, if it exists, and returns the new user. Returns the new version.
    pub async fn edit(
        &self,
        name: &str,
        change: impl FnOnce(Option<BTreeSet<String>>) -> anyhow::Result<Option<User>>,
    ) -> anyhow::Result<u64> {
        let page = self.page(name, 0, 1).await?;
        let old = page.entries.iter().find(|entry| entry.name == name);
        let new = change(old.map(groups).transpose()?)?;
        let json =
            |it: User| json!({"name": it.name, "password_hash": it.hash, "groups": it.groups});
        let request = EditDefinitionRequest {
            kind: self.kind.to_owned(),
            name: old.map(|entry| entry.name.clone()).unwrap_or_default(),
            delete: new.is_none(),
            // Only a replacement depends on what was read.
            expected_version: (old.is_some() && new.is_some()).then_some(page.version),
            json: new.map(|user| json(user).to_string()).unwrap_or_default(),
            ..EditDefinitionRequest::default()
        };
        let update = call(&self.access, request, Client::edit_definition).await?;
        print_warnings(&update);
        Ok(update.version)
    }

    /// Replaces the password hash of an existing user by one that depends on it. Returns the new version.
    pub async fn edit_hash(
        &self,
        name: &str,
        change: impl FnOnce(&str) -> anyhow::Result<String>,
    ) -> anyhow::Result<u64> {
        let request = GetDefinitionsRequest {
            with_hashes: true,
            ..GetDefinitionsRequest::default()
        };
        let current = call(&self.access, request, Client::get_definitions).await?;
        let definitions = Definitions::parse(&current.toml)?;
        let entry = definitions
            .entries()
            .find(|it| it.id() == (self.kind, name));
        let Some((entry, Some(ListedPassword::Hashed(hash)))) = entry.map(|it| (it, it.password()))
        else {
            anyhow::bail!("the broker has no user {name} with a password");
        };
        let mut json: serde_json::Value = entry.to_json().parse()?;
        json["password_hash"] = change(hash.reveal())?.into();
        let request = EditDefinitionRequest {
            kind: self.kind.to_owned(),
            name: name.to_owned(),
            expected_version: Some(current.version),
            json: json.to_string(),
            ..EditDefinitionRequest::default()
        };
        Ok(call(&self.access, request, Client::edit_definition)
            .await?
            .version)
    }

    /// Adds a name to the setting `disabled_users`, or removes it. Returns the version of the definitions.
    pub async fn set_disabled(&self, name: &str, is_disabled: bool) -> anyhow::Result<u64> {
        let request = ListDefinitionsRequest {
            kind: "settings".to_owned(),
            limit: 1,
            ..Default::default()
        };
        let page = call(&self.access, request, Client::list_definitions).await?;
        let settings = page.entries.first().map_or("{}", |it| &it.json);
        let request = EditDefinitionRequest {
            kind: "settings".to_owned(),
            expected_version: Some(page.version),
            json: with_disabled_user(settings, name, is_disabled).map_err(anyhow::Error::msg)?,
            ..Default::default()
        };
        let update = call(&self.access, request, Client::edit_definition).await?;
        print_warnings(&update);
        Ok(update.version)
    }

    async fn page(
        &self,
        name: &str,
        offset: u64,
        limit: u32,
    ) -> Result<ListDefinitionsResponse, AskError> {
        let request = ListDefinitionsRequest {
            kind: self.kind.to_owned(),
            name: name.to_owned(),
            offset,
            limit,
            ..ListDefinitionsRequest::default()
        };
        call(&self.access, request, Client::list_definitions).await
    }
}

fn groups(entry: &DefinitionEntry) -> serde_json::Result<BTreeSet<String>> {
    #[derive(Deserialize)]
    struct Settings {
        #[serde(default)]
        groups: BTreeSet<String>,
    }
    serde_json::from_str(&entry.json).map(|settings: Settings| settings.groups)
}
