//! One table of the definitions, or their top-level settings.

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::DefinedUser;
use super::kinds::{self, DefinitionKind};
use crate::ListedPassword;
use crate::show::{inline, quoted};

/// The settings that have a value.
pub(super) type Fields = serde_json::Map<String, Value>;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry {
    pub(super) kind: &'static DefinitionKind,
    /// The user or the destinations that the entry is for. Several rules may have the same target.
    pub(super) target: String,
    pub(super) name: String,
    /// Never holds a password or a hash.
    pub(super) fields: Fields,
    pub(super) password: Option<ListedPassword>,
}

pub(super) fn fields_of(table: &impl Serialize) -> Fields {
    let Ok(Value::Object(mut fields)) = serde_json::to_value(table) else {
        unreachable!("a table serializes as an object");
    };
    fields.retain(|_, value| !value.is_null());
    fields
}

fn target_of(kind: &DefinitionKind, fields: &Fields) -> String {
    let is_ambiguous = |c: char| c.is_whitespace() || c.is_control() || c == '"';
    let parts = kind
        .identity
        .iter()
        .filter_map(|key| match fields.get(*key)? {
            Value::String(text) if kind.is_user() => Some(text.clone()),
            Value::String(text) if !text.contains(is_ambiguous) => Some(format!("{key}:{text}")),
            Value::Bool(is_set) => is_set.then(|| (*key).to_owned()),
            value => Some(format!("{key}:{}", inline(value))),
        });
    match kind.identity {
        [] => kind.name.to_owned(),
        _ => parts.collect::<Vec<_>>().join(" "),
    }
}

impl Entry {
    pub(super) fn new(kind: &'static DefinitionKind, fields: Fields) -> Self {
        let target = target_of(kind, &fields);
        Self {
            kind,
            name: target.clone(),
            target,
            fields,
            password: None,
        }
    }

    pub(super) fn of_user(kind: &'static DefinitionKind, mut user: DefinedUser) -> Self {
        // No rule can name such a group, and the parser would trim it into another one.
        user.groups
            .retain(|it| !it.is_empty() && it.trim() == it && !it.contains(char::is_control));
        let mut fields = Fields::from_iter([("name".to_owned(), user.name.into())]);
        if !user.groups.is_empty() {
            fields.insert("groups".to_owned(), user.groups.into_iter().collect());
        }
        Self {
            password: user.password,
            ..Self::new(kind, fields)
        }
    }

    pub fn kind(&self) -> &'static str {
        self.kind.name
    }

    /// Unique within the kind: a user's name, or a rule's target such as `queue:orders.>`. The second rule with a target
    /// is `queue:orders.> (2)`.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The kind and the name.
    pub fn id(&self) -> (&str, &str) {
        (self.kind.name, &self.name)
    }

    pub fn password(&self) -> Option<&ListedPassword> {
        self.password.as_ref()
    }

    pub fn is_user_of(&self, kind: super::UserKind) -> bool {
        self.kind == kind.table()
    }

    pub(super) fn list(&self, key: &str) -> impl Iterator<Item = String> {
        let items = self.fields.get(key).and_then(Value::as_array);
        items
            .into_iter()
            .flatten()
            .filter_map(Value::as_str)
            .map(str::to_owned)
    }

    pub(super) fn typed<T: DeserializeOwned>(&self) -> Result<T, serde_json::Error> {
        T::deserialize(&self.fields)
    }

    /// The settings as a JSON object, without a password or a hash.
    pub fn to_json(&self) -> String {
        Value::Object(self.fields.clone()).to_string()
    }

    /// The table with its header. It never contains a plain password.
    pub fn to_toml(&self, with_hash: bool) -> String {
        let header = (*self.kind != kinds::SETTINGS).then(|| format!("[[{}]]\n", self.kind.name));
        let lines = self.kind.settings.iter().filter_map(|key| {
            let value = match (&self.password, *key) {
                (Some(ListedPassword::Hashed(hash)), "password_hash") if with_hash => {
                    quoted(hash.reveal())
                }
                _ => inline(self.fields.get(*key)?),
            };
            Some(format!("{key} = {value}\n"))
        });
        header.into_iter().chain(lines).collect()
    }
}
