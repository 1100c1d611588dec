//! MQTT 3.1, 3.1.1 and 5: the codec and the server's session.
//!
//! Subscriptions, retained messages, wills and the QoS 2 records are replicated state of the core
//! (`replicamq_core::mqtt`). A session holds only the state that ends with its connection.

mod decoder;
mod fault;
pub(crate) mod message;
mod packet;
mod properties;
mod session;
pub(crate) mod topic;
mod wire;
mod write;

pub(crate) use session::Session;
