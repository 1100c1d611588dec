//! A STOMP client that finds the master and does not lose what it was given.
//!
//! [`Connection`] is one socket. [`Session`] outlives it: it connects anew, sends again
//! what was not acknowledged and subscribes again. The commands `send`, `receive` and
//! `browse` stand beside it; `drill` uses it, too. `bench` uses bare connections.

mod browse_notes;
mod connection;
mod content;
mod lines;
mod locate;
mod options;
#[cfg(test)]
pub(crate) mod peer;
mod receive;
mod send;
mod session;
mod show;
mod unconfirmed;
mod uri;

pub(crate) use connection::connect;
pub use connection::{Connection, Opening};
pub(crate) use options::ClientOptions;
pub use options::destination;
pub use receive::{BrowseArgs, ReceiveArgs, browse, receive};
pub use send::{SendArgs, send};
pub use session::{Event, Session, Subscription};
pub use uri::{BrokerUri, Failover};
