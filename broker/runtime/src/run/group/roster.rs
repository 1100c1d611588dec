//! The record that each broker publishes in its store's roster, and the group as these records show it.

use std::collections::{BTreeMap, BTreeSet};

use replicamq_cluster::{AccessDigest, MemberInfo, is_too_old};
use replicamq_config::{Config, MemberRole};
use replicamq_core::{KEYSPACE_FORMAT, KEYSPACE_FORMAT_MIN};
use replicamq_quorum::NodeId;
use replicamq_storage::Roster;
use serde::{Deserialize, Serialize};

// The cluster crate cannot import the format that every master writes.
const _: () =
    assert!(is_too_old(Some(KEYSPACE_FORMAT_MIN - 1)) && !is_too_old(Some(KEYSPACE_FORMAT_MIN)));

/// Stored as JSON. Unknown fields are ignored, so that releases can add some.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Record {
    pub(super) node: String,
    /// The epoch in which it is master; `None` for a standby.
    pub(super) epoch: Option<u64>,
    client_addresses: String,
    admin_address: String,
    keyspace_format: u32,
    pub(super) access: Option<AccessDigest>,
}

/// One broker's view of its group.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct GroupView {
    /// Includes this broker.
    pub(crate) members: BTreeMap<NodeId, MemberInfo>,
    /// The broker that holds the lock and has opened the store, with its epoch.
    pub(crate) master: Option<(NodeId, u64)>,
    /// Why this broker cannot try the lock; empty if it can.
    pub(crate) obstacle: String,
    pub(crate) has_lock: bool,
    /// Names a master that is frozen; empty if there is none.
    pub(super) stalled: String,
    /// Why the store that this broker has open is failing; empty if it is not.
    pub(crate) outage: String,
    /// The roster could be read, so `members` has the other brokers.
    pub(crate) is_complete: bool,
}

impl Record {
    pub(super) fn of(config: &Config) -> Self {
        let scheme = if config.admin_tls { "https://" } else { "" };
        let admin = config.admin.as_ref();
        let admin = admin.map(|admin| format!("{scheme}{}", admin.advertised.authority()));
        Self {
            node: config.node.clone(),
            epoch: None,
            client_addresses: config.client_addresses(),
            admin_address: admin.unwrap_or_default(),
            keyspace_format: KEYSPACE_FORMAT,
            access: None,
        }
    }

    pub(super) fn encode(&self) -> String {
        serde_json::to_string(self).expect("a record has only texts and numbers")
    }

    /// A record that is being rewritten may be incomplete.
    pub(super) fn decode(text: &str) -> Option<Self> {
        let record: Self = serde_json::from_str(text).ok()?;
        let texts = [
            &record.node,
            &record.client_addresses,
            &record.admin_address,
        ];
        let is_printable = !texts.iter().any(|text| text.contains(char::is_control));
        (is_printable && !record.node.is_empty()).then_some(record)
    }

    fn member(&self, is_master: bool) -> MemberInfo {
        let role = if is_master {
            MemberRole::Master
        } else {
            MemberRole::Standby
        };
        MemberInfo {
            role: role.to_string(),
            client_addresses: self.client_addresses.clone(),
            admin_address: self.admin_address.clone(),
            keyspace_format: Some(self.keyspace_format),
            access: self.access.clone(),
            weight: 1,
            ..MemberInfo::default()
        }
    }
}

/// The names of the listed brokers whose release is too old to share a store with this one.
pub(super) fn older_brokers(roster: &Roster) -> Vec<String> {
    let records = roster.brokers.values().filter_map(|it| Record::decode(it));
    let older = records.filter(|record| is_too_old(Some(record.keyspace_format)));
    let names: BTreeSet<String> = older.map(|record| record.node).collect();
    names.into_iter().collect()
}

impl GroupView {
    /// The group as seen by the process `own_process`, which knows its own record better than the roster does.
    pub(super) fn of(roster: &Roster, own_process: &str, own: &Record, has_lock: bool) -> Self {
        let own_node = NodeId::new(&own.node);
        let mut view = Self {
            master: own.epoch.map(|epoch| (own_node.clone(), epoch)),
            members: BTreeMap::from([(own_node, own.member(own.epoch.is_some()))]),
            has_lock,
            is_complete: roster.brokers.contains_key(own_process),
            ..Self::default()
        };
        for (process, text) in &roster.brokers {
            let Some(record) = Record::decode(text).filter(|_| process != own_process) else {
                continue;
            };
            let holds_lock = !has_lock && roster.holder.as_ref() == Some(process);
            // A master without the lock has ended or is cut off. It is listed again once it is a standby.
            if record.epoch.is_some() && !holds_lock {
                continue;
            }
            let mut node = NodeId::new(&record.node);
            if let Some(namesake) = view.members.get(&node) {
                // The same addresses belong to an earlier process of that broker.
                if namesake.client_addresses == record.client_addresses && !holds_lock {
                    continue;
                }
                node = NodeId::new(&format!("{node}#{}", view.members.len() + 1));
            }
            if record.epoch.is_some() && roster.is_holder_stalled {
                view.stalled = format!(
                    "{node} holds the lock and has stopped renewing it: end that process, or restore its access to the directory"
                );
            } else if let Some(epoch) = record.epoch {
                view.master = Some((node.clone(), epoch));
            }
            view.members
                .insert(node, record.member(record.epoch.is_some()));
        }
        view
    }

    /// Why no broker serves clients.
    pub(crate) fn no_master(&self) -> &str {
        match self.master {
            Some(_) => "",
            None if !self.obstacle.is_empty() => &self.obstacle,
            None if !self.stalled.is_empty() => &self.stalled,
            None if self.has_lock => "this broker has taken the lock and is preparing to serve",
            None => "the lock is held by a broker that is starting, or its lease has yet to expire",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(node: &str, port: u16, epoch: Option<u64>) -> Record {
        Record {
            node: node.to_owned(),
            client_addresses: format!("tcp://host:{port}"),
            epoch,
            ..Record::default()
        }
    }

    /// The members and their roles, as the standby `a` on port 1 sees them.
    fn roles(holder: &str, others: &[(&str, Record)]) -> Vec<String> {
        let brokers = others.iter();
        let brokers = brokers.map(|(process, record)| ((*process).to_owned(), record.encode()));
        let roster = Roster {
            brokers: brokers.collect(),
            holder: Some(holder.to_owned()),
            is_holder_stalled: false,
        };
        let view = GroupView::of(&roster, "own", &record("a", 1, None), false);
        let members = view.members.iter();
        members
            .map(|(node, info)| format!("{node} {}", info.role))
            .collect()
    }

    #[test]
    fn only_the_holder_of_the_lock_counts_as_master() {
        let others = [
            ("old", record("b", 2, Some(1))),
            ("new", record("c", 3, Some(2))),
        ];
        assert_eq!(roles("new", &others), ["a standby", "c master"]);
    }

    #[test]
    fn a_namesake_is_told_apart_and_an_earlier_process_is_left_out() {
        let others = [
            ("earlier", record("a", 1, None)),
            ("1234abcd", record("a", 2, Some(1))),
        ];
        assert_eq!(roles("1234abcd", &others), ["a standby", "a#2 master"]);
    }

    #[test]
    fn a_record_that_is_cut_short_or_has_control_characters_is_ignored() {
        let text = record("a", 1, None).encode();
        assert!(Record::decode(&text).is_some());
        assert_eq!(Record::decode(&text[..text.len() - 1]), None);
        assert_eq!(
            Record::decode(&record("a\u{1b}[2J", 1, None).encode()),
            None
        );
    }
}
