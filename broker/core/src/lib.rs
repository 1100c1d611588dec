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

mod access;
mod api;
mod broker;
mod compatibility;
#[cfg(any(test, fuzzing))]
pub mod fuzz;
mod keyspace;
mod limits;
mod message;
mod pattern;
mod policy;
mod selector;
mod state;
mod util;

#[doc(hidden)]
pub use access::Principal;
pub use api::address::{Address, DestinationKind};
#[doc(hidden)]
pub use api::admin;
#[doc(hidden)]
pub use api::audit::{Actor, AuditEvent, AuditOutcome, ClientAction, Denial};
pub use api::command::{
    Absent, Acknowledge, AcknowledgeMode, Command, Credit, Decision, Disposition, IdKind, Peer,
    Seen, Send, Subscribe, Xa, XaStep,
};
#[doc(hidden)]
pub use api::command::{BodyStep, ClientKind};
#[doc(hidden)]
pub use api::connector::ConnectorRules;
pub use api::cron::{Cron, CronError};
pub use api::effect::{Delivery, Effect, LoadRequest, Note};
#[doc(hidden)]
pub use api::handover::{DrainStep, Unfinished};
#[doc(hidden)]
pub use api::history;
pub use api::ids::DeliveryId;
pub use api::ids::{ConnectionId, Receipt, SubscriptionId, TransactionId};
#[doc(hidden)]
pub use api::jms;
#[doc(hidden)]
pub use api::mqtt;
#[doc(hidden)]
pub use api::network;
pub use api::operation::{Action, Operated, Operation, Progress};
pub use api::refusal::BranchFault;
pub use api::refusal::Refusal;
pub use api::schedule::{Repeat, Schedule};
#[doc(hidden)]
pub use api::{command::DurableRequest, effect::DurableTerms};
pub use broker::{
    Boot, BootError, Broker, DEAD_LETTER_COPY, DEAD_LETTER_HEADERS, DestinationStatus,
    DurableStatus, WaitingStatus,
};
#[doc(hidden)]
pub use broker::{ManagedDestination, unreplicated};
pub use compatibility::{Compatibility, Difference};
#[doc(hidden)]
pub use keyspace::body::CHUNK_BYTES;
#[doc(hidden)]
pub use keyspace::format::FORMAT as KEYSPACE_FORMAT;
#[doc(hidden)]
pub use keyspace::format::RELEASE_0_2 as CHUNKS_FORMAT;
#[doc(hidden)]
pub use keyspace::restore::DISCARDED_ON_RESTORE;
#[doc(hidden)]
pub use keyspace::{site, summary};
#[doc(hidden)]
pub use limits::identity::AMQP_CONNECTION_PREFIX;
pub use limits::identity::Identity;
pub use limits::{Limits, MESSAGE_BYTES_MAX, TRANSACTION_BYTES_MAX};
#[doc(hidden)]
pub use message::header;
pub use message::primitive::{
    Malformed, Primitive, PrimitiveList, PrimitiveMap, PrimitiveWriter, Text,
};
#[doc(hidden)]
pub use message::provenance;
#[doc(hidden)]
pub use message::survey::Encoding;
#[doc(hidden)]
pub use message::text::{Conversion, Transcoder};
#[doc(hidden)]
pub use message::view::{BodyKind, Content, MessageView, StoredFormat};
pub use message::xid::{InvalidXid, Xid};
pub use pattern::{Pattern, RestInside};
#[doc(hidden)]
pub use policy::advisories::AdvisorySet;
#[doc(hidden)]
pub use policy::eviction::EvictionStrategy;
#[doc(hidden)]
pub use policy::explain;
#[doc(hidden)]
pub use policy::forward::{DeliveryMode, Forward};
pub use policy::letters::DeadLetterQueue;
#[doc(hidden)]
pub use policy::pending_max::SlowSubscriber;
#[doc(hidden)]
pub use policy::permission::{Permission, Permissions, Scope};
#[doc(hidden)]
pub use policy::quota;
#[doc(hidden)]
pub use policy::slow_consumer::SlowConsumer;
pub use policy::{Policies, Policy, Rule, Settings};
#[doc(hidden)]
pub use selector::dead_letter_keys;
pub use selector::limits::{SELECTOR_BYTES_MAX, SELECTOR_DEPTH_MAX, SELECTOR_RUN_CHARACTERS_MAX};
pub use selector::{
    Identifier, JmsHeader, Redelivery, Selector, SelectorError, SelectorFault, StringNumbers,
    Value, message_value,
};
#[doc(hidden)]
pub use state::body::{fingerprint as body_fingerprint, id as body_id};
#[doc(hidden)]
pub use state::connection::flow::DiskShortage;
#[doc(hidden)]
pub use state::discard::{DiscardReason, Discarded, RemovalReason};
#[doc(hidden)]
pub use state::spans::{Span, SpanStage};
pub use state::transaction::branch::BranchStatus;
#[doc(hidden)]
pub use util::surrogates::join_surrogates;
pub use util::time_zone::TimeZone;
