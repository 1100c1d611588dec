//! OpenWire, versions 1 to 12: what ActiveMQ's clients speak.

#[macro_use]
mod structure;

mod advisory;
mod chunked;
pub mod client;
mod codec;
mod destination;
mod dispatch;
mod fields;
mod format;
mod frame;
mod ids;
mod native;
mod part;
mod read;
mod received;
mod refusal;
mod sent;
mod session;
mod shortened;
mod store;
#[cfg(test)]
mod tests;
pub(crate) mod text;
mod violation;
mod write;

pub use crate::amqp::message::activemq::NotUnderstood;
pub(crate) use advisory::subject as advisory_subject;
pub use codec::{Decoder, Encoder, TooLarge};
pub(crate) use destination::destination_of;
pub use dispatch::Dispatch;
pub(crate) use dispatch::put_utf8_property;
pub use format::{Terms, VERSION};
pub use frame::*;
pub(crate) use ids::is_generated_id;
pub use part::{BaseCommand, Call, DestinationType, MessageType, Name, Throwable};
pub use refusal::Refusal;
pub use session::{BridgeState, Dial, Session};
pub use shortened::Missing;
pub use store::Unfit;
pub(crate) use store::{joined, schedule as take_schedule, without};
pub use structure::Encode;
pub use violation::{Fault, Violation};
pub(crate) use write::TEXT_BYTES_MAX;
