//! ReplicaMQ, a message broker for ActiveMQ clients, as a library.
//!
//! A [`Broker`] runs inside your program. Your code uses it through an in-process [`Connection`], and other programs
//! through its OpenWire (JMS), STOMP, AMQP and MQTT connectors.
//!
//! ```
//! use replicamq::Broker;
//!
//! #[tokio::main(flavor = "current_thread")]
//! async fn main() -> Result<(), replicamq::Error> {
//!     let broker = Broker::builder().memory().start().await?;
//!     let connection = broker.connect().await?;
//!     connection.send("/queue/orders", "two pizzas").await?;
//!
//!     let mut orders = connection.subscribe("/queue/orders").await?;
//!     let order = orders.receive().await?;
//!     assert_eq!(order.as_text(), Some("two pizzas"));
//!     order.ack().await?;
//!     broker.shutdown().await
//! }
//! ```
//!
//! # Stores
//!
//! | Builder call | Messages are kept | Cargo feature |
//! |---|---|---|
//! | [`Builder::memory`] | In memory, until the broker stops | None |
//! | [`Builder::directory`] | On disk | `rocksdb` |
//! | [`Builder::directory`] and [`Builder::cluster`] | On the disks of a quorum of nodes | `rocksdb` |
//! | [`Builder::set`] of `store` to `shared` | In a directory that several brokers share | `rocksdb` |
//! | [`Builder::set`] of `store` to `sql` | In PostgreSQL, MySQL or MariaDB | `sql` |
//!
//! Both are default features. With `default-features = false`, the crate builds without a C++ compiler.
//!
//! # The broker and its host
//!
//! Each broker has its own threads and async runtime, so one process can run several, and the futures of this crate work
//! with any executor. The library logs through `tracing`. It installs no subscriber, signal handler or panic hook,
//! changes no resource limit, and never exits the process.
//!
//! A storage failure, or a panic in a program that unwinds, stops only the affected broker and closes its ports.
//! [`Broker::stopped`] and [`Broker::shutdown`] return the cause.
#![warn(missing_docs)]
#![cfg_attr(
    not(feature = "rocksdb"),
    expect(dead_code, reason = "only the replicated store joins a cluster")
)]

mod admin;
mod auth;
mod base;
mod broker;
mod client;
mod config;
mod connection;
mod error;
#[doc(hidden)]
pub mod gateway;
#[doc(hidden)]
pub mod host;
#[doc(hidden)]
pub mod http;
mod listener;
mod local;
mod network;
mod progress;
mod run;
#[cfg(feature = "sql")]
#[doc(hidden)]
pub mod sql;

pub use admin::library::{Admin, ClusterStatus, DestinationStatus, DurableStatus, MemberStatus};
pub use broker::{Broker, Builder};
pub use client::{Connection, Consumer, Delivery, Message, Subscription, Transaction};
pub use error::Error;
pub use gateway::Gateways;
pub use replicamq_protocols::local::{Body, OpaqueKind, Value};
