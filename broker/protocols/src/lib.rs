//! Wire protocols as pure code: bytes in, commands and bytes out.
//!
//! Every protocol has the same three parts: frames (types), a codec (bytes and
//! frames) and a session (frames and commands of the broker). No socket, clock
//! or task lives here: time and bytes are arguments. Nothing that a client
//! sends may panic, and whatever a client can make grow has a named limit.

#![warn(clippy::indexing_slicing)]

mod amqp;
pub mod detect;
mod duplicate_key;
#[cfg(any(test, fuzzing))]
pub mod fuzz;
pub mod local;
mod mqtt;
pub mod openwire;
mod plain;
mod schedule;
pub mod session;
pub mod stomp;
pub mod stranger;
mod transform;
pub mod websocket;
