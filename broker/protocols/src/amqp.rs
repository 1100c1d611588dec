//! AMQP 1.0.

pub(crate) mod message;
mod types;
