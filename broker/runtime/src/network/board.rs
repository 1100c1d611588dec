//! The state of each address that the network connectors dial, for operators.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use replicamq_config::NetworkConnector;
use replicamq_core::network::RemoteBroker;
use replicamq_transport::clock;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct DialStatus {
    /// The connector's name.
    pub(crate) connector: String,
    /// The connector's URI, which never holds secrets.
    pub(crate) uri: String,
    /// Empty while discovery has found nobody. A `masterslave:` list has one entry: with the address of its bridge, or
    /// with all its addresses, comma-separated, while it has none.
    pub(crate) address: String,
    pub(crate) state: DialState,
    pub(crate) remote: Option<RemoteBroker>,
    /// Why there is no bridge; may be empty.
    pub(crate) error: String,
    /// When the state last changed, as Unix time.
    pub(crate) since_ms: u64,
    /// Connection attempts since this node became master or discovered the address.
    pub(crate) attempts: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum DialState {
    /// Discovery has found no other broker.
    Searching,
    Connecting,
    Connected,
    /// The last attempt failed, and another will follow.
    Failed,
    /// The address leads to this broker and is skipped.
    OwnBroker,
    /// A discovered address that the connector must not dial.
    NotAllowed,
}

/// The entries of all connectors. Clones share them.
#[derive(Debug, Clone, Default)]
pub(crate) struct DialBoard(Arc<Mutex<Entries>>);

#[derive(Debug, Default)]
struct Entries {
    by_id: BTreeMap<u64, DialStatus>,
    last_id: u64,
}

/// One entry of a board, which is removed when this is dropped.
#[derive(Debug)]
pub(super) struct Entry {
    board: DialBoard,
    id: u64,
}

impl DialBoard {
    fn entries(&self) -> MutexGuard<'_, Entries> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// In the order in which the entries were added.
    pub(crate) fn snapshot(&self) -> Vec<DialStatus> {
        self.entries().by_id.values().cloned().collect()
    }

    pub(super) fn add(
        &self,
        connector: &NetworkConnector,
        address: String,
        state: DialState,
    ) -> Entry {
        let status = DialStatus {
            connector: connector.options.name.clone(),
            uri: connector.uri.to_string(),
            address,
            state,
            remote: None,
            error: String::new(),
            since_ms: clock::unix_ms(),
            attempts: 0,
        };
        let mut entries = self.entries();
        entries.last_id += 1;
        let id = entries.last_id;
        entries.by_id.insert(id, status);
        Entry {
            board: self.clone(),
            id,
        }
    }
}

impl Entry {
    /// Changes the entry, and its `since_ms` if its state changes.
    pub(super) fn update(&self, change: impl FnOnce(&mut DialStatus)) {
        if let Some(status) = self.board.entries().by_id.get_mut(&self.id) {
            let before = status.state;
            change(status);
            if status.state != before {
                status.since_ms = clock::unix_ms();
            }
        }
    }
}

impl Drop for Entry {
    fn drop(&mut self) {
        self.board.entries().by_id.remove(&self.id);
    }
}
