//! The broker's in-memory entities. They refer to each other by typed keys, so these modules import
//! each other.

pub(crate) mod agenda;
pub(crate) mod batch;
pub(crate) mod body;
pub(crate) mod connection;
pub(crate) mod definitions;
pub(crate) mod discard;
pub(crate) mod duplicate;
pub(crate) mod entry;
pub(crate) mod history;
pub(crate) mod import;
pub(crate) mod mqtt;
pub(crate) mod network;
pub(crate) mod outbox;
pub(crate) mod queue;
pub(crate) mod reached;
pub(crate) mod selector_index;
pub(crate) mod space;
pub(crate) mod spans;
pub(crate) mod spill;
pub(crate) mod statistics;
pub(crate) mod temp_usage;
pub(crate) mod topic;
pub(crate) mod transaction;
pub(crate) mod usage;
