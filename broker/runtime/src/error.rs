//! The error type of the library's public interface.

use std::any::Any;

use tokio::task::JoinError;

/// An error of an embedded broker or of its in-process client.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The configuration is invalid. The text names the setting and a remedy.
    #[error("{0}")]
    Config(String),
    /// The broker could not start, or stopped because it could not continue, for example after an I/O error.
    #[error("{0}")]
    Failed(String),
    /// The broker stopped because of a panic on one of its threads.
    #[error("the broker panicked: {0}")]
    Panicked(String),
    /// The broker has been shut down.
    #[error("the broker has stopped")]
    Stopped,
    /// This node does not serve clients, because it is a replica, an election is in progress or its volume is full.
    #[error(
        "this node is not the master: connect to the master, or wait for it with wait_until_master"
    )]
    NotMaster,
    /// The connection was closed, the broker stopped, or the node is no longer the master.
    ///
    /// An operation that was in progress may or may not have taken effect.
    #[error("the connection is closed")]
    Closed,
    /// The broker rejected the request, and nothing of it has taken effect.
    #[error("{0}")]
    Refused(String),
    /// The permission rules forbid the request, and nothing of it has taken effect.
    #[error("{0}")]
    Denied(String),
    /// A quota forbids the request. Only the connections of gateways and of the admin port have quotas.
    #[doc(hidden)]
    #[error("{0}")]
    QuotaExceeded(String),
    /// The message was not sent, because its temporary destination has been deleted.
    #[error("temporary destination {0} does not exist: its connection has closed or deleted it")]
    DestinationGone(String),
    /// An administrative request found no master. It may succeed later.
    #[error("{0}")]
    Unavailable(String),
    /// A received message has a body that cannot be decoded. It has been moved to the dead-letter queue.
    #[error("a message was moved to the dead-letter queue: {0}")]
    Unreadable(String),
    /// No reply arrived in time.
    #[error("no reply arrived before the timeout")]
    Timeout,
}

impl Error {
    /// The error that ended a node.
    pub(crate) fn of_node(error: anyhow::Error) -> Self {
        match error.downcast::<JoinError>().map(JoinError::try_into_panic) {
            Ok(Ok(panic)) => Self::of_panic(&*panic),
            Ok(Err(cancelled)) => Self::Failed(cancelled.to_string()),
            Err(error) => Self::Failed(format!("{error:#}")),
        }
    }

    pub(crate) fn of_panic(panic: &(dyn Any + Send)) -> Self {
        let owned = panic.downcast_ref::<String>().map(String::as_str);
        let message = owned.or_else(|| panic.downcast_ref::<&str>().copied());
        Self::Panicked(message.unwrap_or("no message").to_owned())
    }
}
