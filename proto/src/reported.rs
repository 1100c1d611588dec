//! The store kind, member role and ZooKeeper state that a node reports in its status.
//!
//! They are strings on the wire, and their spelling must never change. Parsing cannot fail, because a node of another
//! release may report a value that this one does not know.

use std::fmt;

/// Defines an enum together with the wire name of each variant.
macro_rules! reported {
    ($(#[$doc:meta])* $name:ident { $($(#[$variant_doc:meta])* $variant:ident = $text:literal,)+ }) => {
        $(#[$doc])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        #[non_exhaustive]
        pub enum $name<'a> {
            $($(#[$variant_doc])* $variant,)+
            /// A value of another release. It is empty if that release lacks the field.
            Unknown(&'a str),
        }

        impl<'a> $name<'a> {
            /// Matches the wire name exactly, and keeps any other text.
            pub fn parse(text: &'a str) -> Self {
                match text {
                    $($text => Self::$variant,)+
                    other => Self::Unknown(other),
                }
            }

            /// The wire name.
            pub fn as_str(self) -> &'a str {
                match self {
                    $(Self::$variant => $text,)+
                    Self::Unknown(text) => text,
                }
            }
        }

        impl fmt::Display for $name<'_> {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.pad(self.as_str())
            }
        }
    };
}

reported! {
    /// A node's kind of store, with the journaled SQL store as a separate case.
    ReportedStore {
        Replicated = "replicated",
        Memory = "memory",
        Shared = "shared",
        Sql = "sql",
        SqlJournal = "sql_journal",
    }
}

reported! {
    /// The role of a node in its cluster, or among the brokers that share a store.
    MemberRole {
        Master = "master",
        Replica = "replica",
        /// Waits for the lock of a shared directory or a database.
        Standby = "standby",
        /// Collects votes, or has won and is preparing to serve.
        Candidate = "candidate",
        /// Follows no master.
        Electing = "electing",
        /// Needs the master's data before it can vote.
        Resynchronizing = "unfilled",
        /// Is down or unreachable.
        Absent = "absent",
    }
}

reported! {
    /// The state of a node's ZooKeeper session.
    ZooKeeperState {
        Connected = "connected",
        Disconnected = "disconnected",
        /// The broker has no cluster.
        Standalone = "standalone",
        /// A lock in the store selects the master.
        Unused = "unused",
    }
}

reported! {
    /// The role of a site in its pair.
    ReportedSiteRole {
        Primary = "primary",
        /// Has stopped serving for a switchover.
        Demoted = "demoted",
        Standby = "standby",
        /// Has lost the primary role to a forced promotion, and keeps its data.
        Superseded = "superseded",
    }
}

reported! {
    /// The state of replication between two sites.
    SiteState {
        /// The site's master did not answer.
        Unreported = "unknown",
        Starting = "starting",
        WaitingForPeer = "waiting_for_peer",
        Disconnected = "disconnected",
        Snapshot = "snapshot",
        Streaming = "streaming",
        SwitchingOver = "switching_over",
        Blocked = "blocked",
    }
}

impl ReportedStore<'_> {
    /// Whether a lock in the store selects the master.
    pub fn is_locked(self) -> bool {
        matches!(self, Self::Shared | Self::Sql | Self::SqlJournal)
    }

    /// Whether several brokers can use the store, one at a time.
    pub fn has_standbys(self) -> bool {
        matches!(self, Self::Shared | Self::Sql)
    }

    /// Whether the store is a database, with or without a journal.
    pub fn is_sql(self) -> bool {
        matches!(self, Self::Sql | Self::SqlJournal)
    }
}

impl<'a> MemberRole<'a> {
    /// The name in terminal tables and metric labels.
    pub fn label(self) -> &'a str {
        match self {
            Self::Resynchronizing => "resyncing",
            role => role.as_str(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stores_keep_their_released_names() {
        for (text, value) in [
            ("replicated", ReportedStore::Replicated),
            ("memory", ReportedStore::Memory),
            ("shared", ReportedStore::Shared),
            ("sql", ReportedStore::Sql),
            ("sql_journal", ReportedStore::SqlJournal),
        ] {
            assert_eq!(ReportedStore::parse(text), value);
            assert_eq!(value.as_str(), text);
        }
    }

    #[test]
    fn roles_keep_their_released_names() {
        for (text, value) in [
            ("master", MemberRole::Master),
            ("replica", MemberRole::Replica),
            ("standby", MemberRole::Standby),
            ("candidate", MemberRole::Candidate),
            ("electing", MemberRole::Electing),
            ("unfilled", MemberRole::Resynchronizing),
            ("absent", MemberRole::Absent),
        ] {
            assert_eq!(MemberRole::parse(text), value);
            assert_eq!(value.as_str(), text);
        }
    }

    #[test]
    fn zookeeper_states_keep_their_released_names() {
        for (text, value) in [
            ("connected", ZooKeeperState::Connected),
            ("disconnected", ZooKeeperState::Disconnected),
            ("standalone", ZooKeeperState::Standalone),
            ("unused", ZooKeeperState::Unused),
        ] {
            assert_eq!(ZooKeeperState::parse(text), value);
            assert_eq!(value.as_str(), text);
        }
    }

    #[test]
    fn a_value_of_another_release_is_kept() {
        for text in ["", "witness", "Master", "sql "] {
            let store = ReportedStore::parse(text);
            assert_eq!(store, ReportedStore::Unknown(text));
            assert_eq!(store.to_string(), text);
            assert!(!store.is_locked() && !store.has_standbys() && !store.is_sql());
            assert_eq!(MemberRole::parse(text).label(), text);
            assert_eq!(ZooKeeperState::parse(text).to_string(), text);
        }
    }
}
