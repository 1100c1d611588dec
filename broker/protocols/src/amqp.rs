//! AMQP 1.0: the type system, the message format and the broker's end of a connection.

mod descriptor;
mod error;
mod fields;
mod frame;
pub(crate) mod message;
mod outcome;
mod performative;
#[cfg(any(test, fuzzing))]
pub(crate) mod rig;
mod session;
mod terminus;
mod types;

pub(crate) use session::Session;
