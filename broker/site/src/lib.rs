//! Replication from a primary site to its standby site, and the changes of their roles.
//!
//! The crate is pure: events and the time go in, and effects come out. The master of each site runs one [`Site`].
//! `docs/site-replication.md` describes the protocol.

mod api;
#[cfg(any(test, fuzzing))]
pub mod fuzz;
mod peer;
mod record;
mod site;
pub mod stream;
#[cfg(test)]
mod tests;

pub use api::{
    Config, Effect, Event, Local, Now, Origin, Outcome, Phase, Refusal, Request, Start, Status,
    role_name,
};
pub use record::{RECORD_KEY, Stored, decode_record, inspect};
pub(crate) use replicamq_proto::site::v1::Promotion;
pub use replicamq_proto::site::v1::{Message, Profile, Record, Role};
pub use site::Site;
pub(crate) use stream::DamagedRecord;
pub use stream::Limits;
