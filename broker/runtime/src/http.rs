//! Parts that the admin port and the HTTP gateways share: the outcome of a response, and acknowledgements by id.

mod acks;
mod outgoing;
mod pace;
mod proxies;
mod responses;
mod socket;

pub use self::acks::{ACK_ID_HEADER, AckError, AckMode, PendingAcks};
pub use self::outgoing::Outgoing;
pub(crate) use self::pace::{Pace, TICK};
pub use self::proxies::is_forwarded;
pub use self::responses::{Responses, Settlement, Transfer};
pub use self::socket::{Socket, Stalled, Watched, watch};
