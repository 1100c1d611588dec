//! Turns changes into rows, with the columns that ActiveMQ's tables have.
//!
//! The broker reads only a row's key and value. The other columns are for operators' queries.

use std::collections::BTreeMap;

use bytes::Bytes;
use replicamq_core::summary::{self, DESTINATION_KINDS};

use super::changes::Changes;
use super::connection::Param;
use super::schema::{NAME_CHARACTERS_MAX, Table};

/// The rows to write to one table.
#[derive(Debug, Default)]
pub(super) struct TableChanges {
    /// The values of each row, in the order of [`Table::columns`].
    pub(super) puts: Vec<Vec<Param>>,
    /// Primary keys.
    pub(super) deletes: Vec<Param>,
}

pub(super) type Rows = BTreeMap<Table, TableChanges>;

/// ActiveMQ's name for each stored destination, such as `queue://orders`, by the key of its record.
#[derive(Debug)]
pub(super) struct Containers {
    names: BTreeMap<Box<[u8]>, String>,
    unit: NameUnit,
}

/// What the length of a column of names counts.
#[derive(Debug, Clone, Copy)]
pub(super) enum NameUnit {
    Characters,
    /// In PostgreSQL's encoding `SQL_ASCII`.
    Bytes,
}

impl NameUnit {
    /// Shortens a text that would not fit its column.
    pub(super) fn fit(self, text: Option<&str>) -> Param {
        let mut name = Param::from(text);
        if let Param::Text(Some(text)) = &mut name {
            let mut starts = text.char_indices().map(|(at, _)| at);
            let end = match self {
                _ if text.len() <= NAME_CHARACTERS_MAX => None,
                Self::Characters => starts.nth(NAME_CHARACTERS_MAX),
                Self::Bytes => starts.take_while(|at| *at <= NAME_CHARACTERS_MAX).last(),
            };
            text.truncate(end.unwrap_or(text.len()));
        }
        name
    }
}

impl Containers {
    pub(super) fn new(unit: NameUnit) -> Self {
        let names = BTreeMap::new();
        Self { names, unit }
    }

    /// Takes note of a record if it names a destination. `None` is a deletion.
    pub(super) fn update(&mut self, key: &[u8], value: Option<&Bytes>) {
        if !key
            .first()
            .is_some_and(|kind| DESTINATION_KINDS.contains(kind))
        {
            return;
        }
        match value.and_then(|value| summary::destination(key, value)) {
            Some(container) => self.names.insert(key.into(), container),
            None => self.names.remove(key),
        };
    }

    pub(super) fn rows(&mut self, changes: &Changes) -> Rows {
        // A message may precede the record of its destination.
        for (key, value) in changes.iter() {
            self.update(key, value);
        }
        let mut rows = Rows::new();
        for (key, value) in changes.iter() {
            let table = Table::of(key);
            let changed = rows.entry(table).or_default();
            let Some(value) = value else {
                changed.deletes.push(key.into());
                continue;
            };
            let mut row = vec![key.into(), value.into(), (value.len() as u64).into()];
            match table {
                Table::Messages => row.extend(self.message(key, value)),
                Table::Subscriptions => row.extend(self.subscription(key, value)),
                Table::State | Table::Brokers | Table::Lock => {}
            }
            changed.puts.push(row);
        }
        rows
    }

    fn container(&self, record: Option<&[u8; 5]>) -> Param {
        let found = record.and_then(|record| self.names.get(&record[..]));
        self.unit.fit(found.map(String::as_str))
    }

    fn message(&self, key: &[u8], value: &[u8]) -> [Param; 7] {
        let message = summary::message(key, value);
        let message = message.as_ref();
        let (producer, sequence) = message.map(|message| split_id(&message.id)).unzip();
        [
            number(message.map(|message| message.sequence)),
            self.container(message.map(|message| &message.destination)),
            self.unit.fit(producer),
            number(sequence),
            number(message.map(|message| message.expires_ms)),
            number(message.map(|message| message.priority.into())),
            Param::Text(None),
        ]
    }

    fn subscription(&self, key: &[u8], value: &[u8]) -> [Param; 8] {
        let durable = summary::durable(key, value);
        let durable = durable.as_ref();
        let topic = self.container(durable.map(|durable| &durable.topic));
        let selector = durable.map(|durable| durable.selector.as_str());
        let first_pending = durable.and_then(|durable| i64::try_from(durable.acknowledged).ok());
        [
            topic.clone(),
            topic,
            self.unit
                .fit(durable.map(|durable| durable.client_id.as_str())),
            self.unit.fit(durable.map(|durable| durable.name.as_str())),
            selector.filter(|selector| !selector.is_empty()).into(),
            Param::Int(first_pending.map(|first| first - 1)),
            0.into(),
            Param::Text(None),
        ]
    }
}

fn number(number: Option<u64>) -> Param {
    number.map_or(Param::Int(None), Param::from)
}

/// An OpenWire message id is its producer's id, a colon and a number. Any other id is all producer.
fn split_id(id: &str) -> (&str, u64) {
    let parts = id.rsplit_once(':');
    let parts = parts.and_then(|(producer, number)| Some((producer, number.parse().ok()?)));
    parts.unwrap_or((id, 0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_id_is_split_as_activemq_splits_it() {
        assert_eq!(split_id("ID:host-1:1:1:1:42"), ("ID:host-1:1:1:1", 42));
        assert_eq!(split_id("order:new"), ("order:new", 0));
    }

    #[test]
    fn a_name_is_shortened_in_the_unit_of_its_column_and_has_no_nul() {
        let long = format!("\0{}", "é".repeat(2_000));
        let fitted = [NameUnit::Characters, NameUnit::Bytes].map(|unit| unit.fit(Some(&long)));
        let [Param::Text(Some(characters)), Param::Text(Some(bytes))] = fitted else {
            panic!("a name is a text");
        };
        assert_eq!(characters.chars().count(), NAME_CHARACTERS_MAX);
        assert_eq!(bytes.len(), NAME_CHARACTERS_MAX - 1);
        assert!(bytes.starts_with("\u{fffd}é"));
    }
}
