//! The key by which STOMP and AMQP producers mark a repeated send.
//!
//! A worker that sends a received message on copies the key with the other properties. So a delivery repeats
//! its key in a second property, and a send in which the two are equal has no key.

pub(crate) use replicamq_core::header::DUPLICATE_KEY;

/// The key with which a message was delivered.
pub(crate) const RECEIVED_KEY: &str = "receivedDuplicateId";
