//! The commands that talk to a running broker: the STOMP client, the admin client, the benchmark and the drill.
//!
//! This crate links neither the broker nor a store.

pub mod archive;
pub mod backup;
pub mod bench;
pub mod check;
pub mod client;
mod confirm;
pub mod definitions;
pub mod drill;
pub mod durable;
pub mod inspect;
pub mod migrate;
pub mod queue;
pub mod reload;
pub mod site;
pub mod status;
pub mod terminal;
pub mod transactions;
