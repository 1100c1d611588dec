//! The in-process client.
//!
//! The public handles run on the application's executor, and encode and decode messages there. They post requests to a
//! `Mailbox`. A `Driver` on the broker's thread submits those through a [`LocalConnection`](crate::local::LocalConnection)
//! and routes the results back.

mod accept;
mod connection;
mod consumer;
mod driver;
mod mailbox;
mod message;
mod reader;
mod subscription;
mod transaction;

pub(crate) use accept::{Connector, start};
pub use connection::Connection;
pub use consumer::{Consumer, Delivery, Pulled};
pub use message::Message;
pub use reader::{Reader, Stored};
pub use subscription::Subscription;
pub use transaction::Transaction;
