//! STOMP 1.0, 1.1 and 1.2, for both ends of a connection.

pub mod client;
mod codec;
mod frame;
mod limits;
mod session;
mod settings;
mod version;
mod violation;
mod write;

pub use crate::session::HeartBeat;
pub use crate::transform::{BODY_TYPE_HEADER, DESCRIBE_HEADER};
pub use codec::Decoder;
pub(crate) use codec::blank_bytes;
pub use frame::{Frame, Verb};
pub use limits::Limits;
pub use session::{Fault, Session};
pub use settings::Settings;
pub use version::Version;
pub use violation::Violation;
pub use write::encode;
pub(crate) use write::write_error;
