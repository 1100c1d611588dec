//! The ReplicaMQ broker as a library.
#![warn(missing_docs)]
#![cfg_attr(
    not(feature = "rocksdb"),
    expect(dead_code, reason = "only the replicated store joins a cluster")
)]

mod admin;
mod broker;
mod builder;
mod connection;
mod error;
#[doc(hidden)]
pub mod host;
mod listener;
mod run;
mod users;

pub use admin::library::{Admin, ClusterStatus, DestinationStatus, DurableStatus, MemberStatus};
pub use broker::Broker;
pub use builder::Builder;
pub use error::Error;
