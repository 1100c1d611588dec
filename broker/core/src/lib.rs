//! What a broker does: destinations, subscriptions, transactions, dispatch.
//!
//! Pure: commands and store answers go in, effects and store operations come
//! out. No clock, socket, disk, task or random number lives here, and nothing
//! here knows that the store is replicated.
//!
//! [`Broker`] is the way in. `Feed` is the heart: an ordered stream of
//! messages for consumers, kept in memory only as far as it is about to be
//! delivered.
#![warn(clippy::wildcard_enum_match_arm)]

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

pub use access::Principal;
pub use api::address::{Address, DestinationKind, split_address, trim_address, typed_name};
pub use api::audit::{Actor, AuditEvent, AuditOutcome, ClientAction, Denial};
pub use api::command::{
    Absent, Acknowledge, AcknowledgeMode, BodyStep, ClientKind, Command, Credit, Decision,
    Disposition, IdKind, Peer, Seen, Send, Subscribe, Xa, XaStep,
};
pub use api::connector::ConnectorRules;
pub use api::cron::Cron;
pub use api::effect::{Delivery, Effect, LoadRequest, Note};
pub use api::handover::{DrainStep, Unfinished};
pub use api::ids::{ConnectionId, DeliveryId, Receipt, SubscriptionId, TransactionId};
pub use api::operation::{Action, Operation, Progress, Unblocking};
pub use api::refusal::{BranchFault, Refusal};
pub use api::retry::RetryTime;
pub use api::schedule::{Repeat, Schedule};
pub use api::team::Team;
pub use api::{admin, command::DurableRequest, effect::DurableTerms, history, jms, mqtt, network};
pub use broker::{
    Boot, BootError, Broker, DEAD_LETTER_COPY, DEAD_LETTER_HEADERS, DestinationDetails,
    DestinationStatus, DurableStatus, Losses, Recount, RecountStep, unreplicated,
};
pub use compatibility::{Compatibility, Difference};
pub use keyspace::body::CHUNK_BYTES;
pub use keyspace::format::{FORMAT as KEYSPACE_FORMAT, MINIMUM as KEYSPACE_FORMAT_MIN};
pub use keyspace::restore::{AWAITS_COPIES_KEY, DISCARDED_ON_RESTORE};
pub use keyspace::{site, summary};
pub use limits::identity::{AMQP_CONNECTION_PREFIX, Identity};
pub use limits::{Limits, MESSAGE_BYTES_MAX, TRANSACTION_BYTES_MAX};
pub use message::primitive::{
    Malformed, Primitive, PrimitiveList, PrimitiveMap, PrimitiveWriter, Text,
};
pub use message::survey::Encoding;
pub use message::text::{Conversion, Transcoder};
pub use message::view::{BodyKind, Content, MessageView, StoredFormat};
pub use message::xid::{InvalidXid, Xid};
pub use message::{header, provenance};
pub use pattern::Pattern;
pub use policy::advisories::AdvisorySet;
pub use policy::eviction::EvictionStrategy;
pub use policy::forward::{DeliveryMode, Forward};
pub use policy::group_dispatch::GroupDispatch;
pub use policy::letters::DeadLetterQueue;
pub use policy::pending_max::SlowSubscriber;
pub use policy::permission::{Permission, Permissions, Scope};
pub use policy::slow_consumer::SlowConsumer;
pub use policy::{Policies, Policy, Rule, Settings, explain, quota};
pub use selector::limits::SELECTOR_BYTES_MAX;
pub use selector::{Identifier, Redelivery, Selector, StringNumbers, Value, dead_letter_keys};
pub use state::body::{fingerprint as body_fingerprint, id as body_id};
pub use state::connection::flow::DiskShortage;
pub use state::discard::{DiscardReason, Discarded, RemovalReason};
pub use state::spans::{Span, SpanStage};
pub use state::transaction::branch::BranchStatus;
pub use util::surrogates::join_surrogates;
pub use util::time_zone::TimeZone;
pub use util::work::{WorkAudit, WorkBudget};
pub use util::{modified_utf8, xml};
