//! The interface between a broker and the `replicamq` binary, which owns signals, limits and the service manager.

use std::fmt::Debug;

pub use crate::run::moderation::Moderation;
pub use crate::run::{ALONE, keeper_access, serve};
pub use crate::users::check as check_users;

/// Receives a node's progress, on the node's thread. The methods must not block.
pub trait Observer: Debug + Send + Sync {
    /// The store is open, and a cluster node has registered with ZooKeeper.
    fn ready(&self);

    /// A line for operators that describes the node's state.
    fn status(&self, text: &str);
}
