//! The inputs, outputs and status of a [`Site`](crate::Site).

use bytes::Bytes;
use replicamq_core::LoadRequest;
use replicamq_quorum::{Entry, Epoch, EpochHistory, Position, Sequence};
use thiserror::Error;

use crate::{Limits, Message, Promotion, Role};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Now {
    pub monotonic_ms: u64,
    pub unix_ms: u64,
}

#[derive(Debug, Clone, PartialEq)]
pub struct Config {
    pub name: String,
    /// Primary or standby. Applies only to a store without a role record.
    pub initial_role: Role,
    pub limits: Limits,
}

/// The beginning of a mastership.
#[derive(Debug, Clone, PartialEq)]
pub struct Start {
    /// Without a configuration, the site only decides whether its store may serve clients.
    pub config: Option<Config>,
    pub epoch: Epoch,
    /// The last entry of the log, which must be committed.
    pub committed: Position,
    pub history: EpochHistory,
    /// Random for each mastership.
    pub seed: u64,
    /// A primary site serves only after the other site or an operator has confirmed its role. `None`: if it has a
    /// standby site, and did not serve before this mastership.
    pub wait_for_peer: Option<bool>,
    pub origin: Origin,
}

/// The most that a new master has seen of its site since its process started.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Origin {
    #[default]
    FullStop,
    /// It has followed a master, which may not have served clients.
    Replica,
    /// It, or a master that it followed, has served clients.
    RunningSite,
}

/// The condition of this site's nodes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Local {
    /// The newest keyspace format that every node reads.
    pub readable_format: u32,
    /// The keyspace format of the broker's store; 0 while the broker is closed.
    pub used_format: u32,
    /// Addresses for clients, passed to the other site unchanged.
    pub addresses: Vec<String>,
    pub is_disk_full: bool,
    pub profile: Option<crate::Profile>,
}

#[derive(Debug, Clone, PartialEq)]
pub enum Event {
    Tick,
    /// Sent at the start and after each change.
    Local(Local),
    /// Whether the log has capacity for copied data. Initially true.
    Writable(bool),
    /// A link to the other site's master replaces any earlier one.
    LinkUp,
    LinkDown,
    Received(Message),
    /// Sent for every entry of this mastership, in order. `is_own` marks those from [`Effect::Propose`].
    Appended {
        entry: Entry,
        is_own: bool,
    },
    Committed(Sequence),
    Loaded {
        token: u64,
        pairs: Vec<(Bytes, Bytes)>,
        more: bool,
    },
    LogRead {
        after: Sequence,
        entries: Vec<Entry>,
    },
    /// The broker's last batch is in the log.
    Drained,
    Request {
        id: u64,
        request: Request,
    },
}

#[derive(Debug, Clone, PartialEq)]
pub enum Effect {
    /// Append a batch. Proposals must keep their order, and none may be dropped while the mastership lasts.
    Propose(Bytes),
    /// Read the store after applying everything that is committed.
    Load(LoadRequest),
    ReadLog {
        after: Sequence,
        bytes_max: usize,
    },
    Send(Message),
    /// Close the link. Messages are ignored until the next [`Event::LinkUp`].
    DropLink,
    /// Build a new broker with this epoch, and serve clients.
    Open {
        epoch: u64,
    },
    /// Stop taking commands, propose the broker's last batch and answer with [`Event::Drained`].
    /// Confirmations continue until [`Effect::Close`].
    Drain,
    /// Drop the broker and its clients.
    Close,
    /// Follows each [`Event::Request`] exactly once.
    Answer {
        id: u64,
        result: Result<Outcome, Refusal>,
    },
    Note {
        is_warning: bool,
        text: String,
    },
    /// The node must stop.
    Unreadable {
        reason: String,
    },
}

/// An operator's request. `generation` is the one that the caller saw, which makes a retry safe.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Request {
    /// Swap the roles, or wait for a switchover that has begun.
    Switchover { generation: Option<u64> },
    /// Cancel a switchover before the standby site is promoted.
    Undo,
    /// Become the primary site without the other site's consent.
    Promote,
    /// Stop waiting for the other site after a restart.
    Resume,
    /// Record that this site's data was exported.
    Exported { generation: Option<u64> },
    /// Delete this site's data and become the standby site.
    Rejoin { discard: bool },
    /// Remove a disconnected standby site from the primary site's record.
    Detach,
    /// Give up the primary role, and keep the data.
    Yield,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    Done,
    /// There was nothing to do.
    Unchanged,
}

#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("{reason}")]
pub struct Refusal {
    /// The request may still take effect, and can be repeated.
    pub is_temporary: bool,
    pub reason: String,
}

impl Refusal {
    pub(crate) fn permanent(reason: impl Into<String>) -> Self {
        Self {
            is_temporary: false,
            reason: reason.into(),
        }
    }

    pub(crate) fn temporary(reason: impl Into<String>) -> Self {
        Self {
            is_temporary: true,
            reason: reason.into(),
        }
    }
}

#[derive(Debug, Clone, Default, PartialEq)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "a report of independent facts"
)]
pub struct Status {
    pub name: String,
    pub role: Role,
    pub generation: u64,
    pub phase: Phase,
    pub is_serving: bool,
    pub is_linked: bool,
    /// This site has a consistent state to promote. On a primary site: its connected standby site has one.
    pub is_promotable: bool,
    pub is_exported: bool,
    /// This primary site has restarted, and serves without an answer from the other site.
    pub is_unconfirmed: bool,
    /// Empty if no site is paired or connected.
    pub peer_name: String,
    /// Unspecified without a link.
    pub peer_role: Role,
    pub peer_generation: u64,
    pub peer_is_serving: bool,
    /// The time since the last message in this mastership.
    pub last_contact_ms: Option<u64>,
    pub lag_ms: Option<u64>,
    pub lag_bytes: Option<u64>,
    /// The last sequence of the primary site's log that this site has committed.
    pub position: Option<u64>,
    /// On a primary site: the last sequence that the standby site has confirmed.
    pub peer_position: Option<u64>,
    /// The primary site's clock when the standby site's state was current.
    pub state_unix_ms: Option<u64>,
    /// The progress of a running snapshot.
    pub snapshot_bytes: Option<u64>,
    /// A condition that needs an operator, with its remedy.
    pub problem: Option<String>,
    /// The latest promotions, oldest first.
    pub history: Vec<Promotion>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Phase {
    #[default]
    Starting,
    WaitingForPeer,
    Disconnected,
    Snapshot,
    Streaming,
    SwitchingOver,
    /// See [`Status::problem`].
    Blocked,
}

impl Phase {
    pub fn name(self) -> &'static str {
        match self {
            Self::Starting => "starting",
            Self::WaitingForPeer => "waiting_for_peer",
            Self::Disconnected => "disconnected",
            Self::Snapshot => "snapshot",
            Self::Streaming => "streaming",
            Self::SwitchingOver => "switching_over",
            Self::Blocked => "blocked",
        }
    }
}

/// The name shown to operators; empty for an unknown role.
pub fn role_name(role: Role) -> &'static str {
    match role {
        Role::Unspecified => "",
        Role::Primary => "primary",
        Role::Demoted => "demoted",
        Role::Standby => "standby",
        Role::Superseded => "superseded",
    }
}
