//! What a broker does: destinations, subscriptions, transactions, dispatch.
//!
//! Pure: commands and store answers go in, effects and store operations come
//! out. No clock, socket, disk, task or random number lives here, and nothing
//! here knows that the store is replicated.
//!
//! [`Broker`] is the way in. `Feed` is the heart: an ordered stream of
//! messages for consumers, kept in memory only as far as it is about to be
//! delivered.
#![warn(missing_docs, clippy::wildcard_enum_match_arm)]

mod address;
mod agenda;
mod backlog;
mod batch;
mod body;
mod branch;
mod broker;
mod bundle;
mod client;
mod collection;
mod command;
mod compatibility;
mod cron;
mod crowd;
mod discard;
mod duplicate;
mod durables;
mod effect;
mod entry;
mod feed;
mod flow;
#[cfg(any(test, fuzzing))]
pub mod fuzz;
mod gone;
mod groups;
mod header;
mod identity;
mod ids;
mod keyspace;
mod letters;
mod limits;
mod marks;
mod names;
mod operation;
mod origin;
mod outbox;
mod pattern;
mod pending;
mod pending_max;
mod policy;
mod primitive;
mod priority;
mod recovery;
mod redelivery;
mod refusal;
mod rest;
mod ring;
mod schedule;
mod selector;
mod slab;
mod statistics;
mod time_zone;
mod topic;
mod transaction;
mod view;
mod views;
mod virtual_topic;
mod xid;

pub use address::{Address, DestinationKind};
#[doc(hidden)]
pub use body::{Conversion, Encoding, Transcoder, id as body_id};
pub use branch::BranchStatus;
pub use broker::{
    Boot, BootError, Broker, DEAD_LETTER_COPY, DEAD_LETTER_HEADERS, DestinationStatus,
    DurableStatus, WaitingStatus,
};
#[doc(hidden)]
pub use command::BodyStep;
pub use command::{
    Absent, Acknowledge, AcknowledgeMode, Command, Credit, Decision, Disposition, IdKind, Peer,
    Seen, Send, Subscribe, Xa, XaStep,
};
pub use compatibility::Compatibility;
pub use cron::{Cron, CronError};
#[doc(hidden)]
pub use discard::{DiscardReason, Discarded};
pub use effect::{Delivery, Effect, LoadRequest, Note};
#[doc(hidden)]
pub use flow::DiskShortage;
pub use identity::Identity;
pub use ids::DeliveryId;
pub use ids::{ConnectionId, Receipt, SubscriptionId, TransactionId};
#[doc(hidden)]
pub use keyspace::body::CHUNK_BYTES;
#[doc(hidden)]
pub use keyspace::format::FORMAT as KEYSPACE_FORMAT;
#[doc(hidden)]
pub use keyspace::format::RELEASE_0_2 as CHUNKS_FORMAT;
pub use letters::DeadLetterQueue;
pub use limits::{Limits, MESSAGE_BYTES_MAX, TRANSACTION_BYTES_MAX};
pub use operation::{Action, Operated, Operation, Progress};
pub use pattern::{Pattern, RestInside};
pub use policy::{Policies, Policy, Rule, Settings};
pub use primitive::{Malformed, Primitive, PrimitiveList, PrimitiveMap, PrimitiveWriter, Text};
pub use refusal::BranchFault;
pub use refusal::Refusal;
pub use schedule::{Repeat, Schedule};
pub use selector::limits::{SELECTOR_BYTES_MAX, SELECTOR_DEPTH_MAX, SELECTOR_RUN_CHARACTERS_MAX};
pub use selector::{
    Identifier, JmsHeader, Redelivery, Selector, SelectorError, SelectorFault, StringNumbers,
    Value, message_value,
};
pub use time_zone::TimeZone;
pub use xid::{InvalidXid, Xid};
