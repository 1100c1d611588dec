//! The ReplicaMQ broker as a library.

mod admin;
mod connection;
#[doc(hidden)]
pub mod host;
mod listener;
mod run;
mod users;
