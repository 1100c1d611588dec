//! Denials and destructive client requests, as the audit log records them.

use std::fmt;
use std::net::SocketAddr;

use crate::api::ids::ConnectionId;

/// An operation of a client that needs a right.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ClientAction {
    /// Consume or browse.
    Read,
    /// Send, or register a producer.
    Write,
    /// Create a destination, explicitly or by first use.
    Create,
    /// Delete a destination.
    Delete,
    /// Attach to or replace a durable or shared subscription.
    UseSubscription,
    /// Delete a durable subscription.
    DeleteSubscription,
    /// Remove scheduled messages.
    DeleteScheduled,
    /// Join or complete an XA branch.
    UseTransaction,
    /// Connect with the id of an open connection, which closes that one.
    ReplaceConnection,
}

impl ClientAction {
    /// The value of the audit log's `action` field.
    pub fn name(self) -> &'static str {
        match self {
            Self::Read => "read",
            Self::Write => "write",
            Self::Create => "create_destination",
            Self::Delete => "delete_destination",
            Self::UseSubscription => "use_subscription",
            Self::DeleteSubscription => "delete_subscription",
            Self::DeleteScheduled => "delete_scheduled",
            Self::UseTransaction => "use_transaction",
            Self::ReplaceConnection => "replace_connection",
        }
    }

    /// The first four are the words of ActiveMQ's errors.
    fn phrase(self) -> &'static str {
        match self {
            Self::Read => "read from",
            Self::Write => "write to",
            Self::Create => "create",
            Self::Delete => "remove",
            Self::UseSubscription => "use another user's subscription",
            Self::DeleteSubscription => "remove another user's subscription",
            Self::DeleteScheduled => "remove the scheduled message",
            Self::UseTransaction => "use another user's transaction",
            Self::ReplaceConnection => "replace another user's connection",
        }
    }
}

/// An operation that the permission rules forbid.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Denial {
    /// The user who asked.
    pub user: String,
    /// The operation.
    pub action: ClientAction,
    /// A destination such as `queue://orders`, a subscription, an xid or a connection id.
    pub target: String,
}

impl fmt::Display for Denial {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (user, phrase, target) = (&self.user, self.action.phrase(), &self.target);
        write!(f, "User {user} is not authorized to {phrase}: {target}")
    }
}

/// The client behind a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Actor {
    /// Its connection, which may have closed since.
    pub connection: ConnectionId,
    /// The verified user name, or `anonymous`.
    pub user: String,
    /// `None` for an in-process connection.
    pub from: Option<SocketAddr>,
}

/// How an audited request ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AuditOutcome {
    /// It had no effect.
    Denied,
    /// It was performed.
    Done {
        /// The number of messages that it deleted.
        messages: u64,
    },
}

/// One entry for the audit log. Its texts come from clients and are not escaped.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AuditEvent {
    /// The client.
    pub actor: Actor,
    /// The operation.
    pub action: ClientAction,
    /// As in [`Denial::target`].
    pub target: String,
    /// The result.
    pub outcome: AuditOutcome,
}
