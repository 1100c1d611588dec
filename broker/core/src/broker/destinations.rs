//! Creates and deletes queues and topics.

pub(super) mod consumer_queue;
pub(super) mod delete;
pub(super) mod destination;
pub(super) mod evict;
pub(super) mod forget;
mod long_name;
pub(super) mod temporary;
pub(super) mod visible;
