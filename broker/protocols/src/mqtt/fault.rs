//! The errors of a session, and their reason codes.

use replicamq_core::{CHUNK_BYTES, Refusal};
use thiserror::Error;

use super::message::USER_PROPERTIES_MAX;
use crate::session::Denied;

/// The reason codes of MQTT 5, section 2.4.
pub(super) mod reason {
    pub(crate) const SUCCESS: u8 = 0x00;
    pub(crate) const NO_SUBSCRIPTION_EXISTED: u8 = 0x11;
    /// Also the lowest code that reports a failure, and MQTT 3's only one in SUBACK.
    pub(crate) const UNSPECIFIED_ERROR: u8 = 0x80;
    pub(crate) const MALFORMED_PACKET: u8 = 0x81;
    pub(crate) const PROTOCOL_ERROR: u8 = 0x82;
    pub(crate) const IMPLEMENTATION_SPECIFIC: u8 = 0x83;
    pub(crate) const UNSUPPORTED_VERSION: u8 = 0x84;
    pub(crate) const CLIENT_ID_NOT_VALID: u8 = 0x85;
    pub(crate) const BAD_USER_NAME_OR_PASSWORD: u8 = 0x86;
    pub(crate) const NOT_AUTHORIZED: u8 = 0x87;
    pub(crate) const SERVER_UNAVAILABLE: u8 = 0x88;
    pub(crate) const BAD_AUTHENTICATION_METHOD: u8 = 0x8c;
    pub(crate) const KEEP_ALIVE_TIMEOUT: u8 = 0x8d;
    pub(crate) const SESSION_TAKEN_OVER: u8 = 0x8e;
    pub(crate) const TOPIC_FILTER_INVALID: u8 = 0x8f;
    pub(crate) const TOPIC_NAME_INVALID: u8 = 0x90;
    pub(crate) const PACKET_ID_NOT_FOUND: u8 = 0x92;
    pub(crate) const RECEIVE_MAXIMUM_EXCEEDED: u8 = 0x93;
    pub(crate) const TOPIC_ALIAS_INVALID: u8 = 0x94;
    pub(crate) const PACKET_TOO_LARGE: u8 = 0x95;
    pub(crate) const QUOTA_EXCEEDED: u8 = 0x97;
    pub(crate) const ADMINISTRATIVE_ACTION: u8 = 0x98;
    pub(crate) const CONNECTION_RATE_EXCEEDED: u8 = 0x9f;
}

/// A request that was not carried out.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("{text}")]
pub(super) struct Rejection {
    pub(super) code: u8,
    pub(super) text: String,
}

impl Rejection {
    pub(super) fn new(code: u8, text: &impl ToString) -> Self {
        let text = text.to_string();
        Self { code, text }
    }

    /// `invalid` is the packet's code for an unusable destination. The other codes are valid in CONNACK,
    /// PUBACK, PUBREC, SUBACK and DISCONNECT.
    pub(super) fn of(refusal: &Refusal, invalid: u8) -> Self {
        let code = match refusal {
            Refusal::Denied(_) | Refusal::Revoked { .. } => reason::NOT_AUTHORIZED,
            Refusal::InvalidDestination { .. }
            | Refusal::DestinationUnknown { .. }
            | Refusal::DestinationGone { .. }
            | Refusal::QueueUnknown { .. }
            | Refusal::WrongKind { .. } => invalid,
            Refusal::InvalidMqttClientId(_) | Refusal::ClientIdInUse { .. } => {
                reason::CLIENT_ID_NOT_VALID
            }
            Refusal::Full { .. }
            | Refusal::LimitReached { .. }
            | Refusal::QuotaExceeded { .. }
            | Refusal::TooSlow { .. }
            | Refusal::KeptTooLong { .. } => reason::QUOTA_EXCEEDED,
            _ => reason::IMPLEMENTATION_SPECIFIC,
        };
        Self::new(code, refusal)
    }
}

/// Why the server closes a connection.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub(super) enum Fault {
    #[error("malformed MQTT packet: {0}")]
    Malformed(&'static str),
    #[error("MQTT protocol error: {0}")]
    Protocol(&'static str),
    #[error("MQTT protocol level {0} is not supported: use MQTT 3.1, 3.1.1 or 5")]
    Version(u8),
    #[error("an empty client id needs MQTT 3.1.1 with a clean session, or MQTT 5")]
    ClientIdMissing,
    #[error("enhanced authentication is not supported: use a password or a client certificate")]
    AuthenticationMethod,
    #[error("an MQTT packet of {bytes} bytes exceeds the limit of {limit} bytes {source_name}")]
    TooLarge {
        bytes: usize,
        limit: usize,
        source_name: &'static str,
    },
    #[error("topic alias {alias} is not between 1 and {limit}")]
    TopicAlias { alias: u16, limit: u16 },
    #[error("more than {0} unacknowledged publications: respect the server's receive maximum")]
    ReceiveMaximum(u16),
    #[error("{what} exceeds the limit of {limit}")]
    Limit { what: &'static str, limit: usize },
    #[error(
        "the properties of a message exceed the limit of {USER_PROPERTIES_MAX} user properties or {CHUNK_BYTES} bytes: put the data into the payload"
    )]
    PropertiesTooLarge,
    #[error("no CONNECT within {0} ms, the connect_timeout of this broker")]
    ConnectTimeout(u64),
    #[error("the client sent nothing for {0} ms, one and a half times its keep-alive")]
    KeepAlive(u64),
    #[error("a large MQTT packet did not arrive within {0} ms")]
    PacketTimeout(u64),
    #[error("no memory for a large MQTT packet became free within {0} ms: try again later")]
    NoMemory(u64),
    #[error(transparent)]
    Denied(Box<Denied>),
    #[error(transparent)]
    Rejected(Rejection),
}

impl Fault {
    pub(super) fn code(&self) -> u8 {
        match self {
            Self::Malformed(_) => reason::MALFORMED_PACKET,
            Self::Protocol(_) => reason::PROTOCOL_ERROR,
            Self::Version(_) => reason::UNSUPPORTED_VERSION,
            Self::ClientIdMissing => reason::CLIENT_ID_NOT_VALID,
            Self::AuthenticationMethod => reason::BAD_AUTHENTICATION_METHOD,
            Self::TooLarge { .. } => reason::PACKET_TOO_LARGE,
            Self::TopicAlias { .. } => reason::TOPIC_ALIAS_INVALID,
            Self::ReceiveMaximum(_) => reason::RECEIVE_MAXIMUM_EXCEEDED,
            Self::Limit { .. } | Self::PropertiesTooLarge | Self::NoMemory(_) => {
                reason::QUOTA_EXCEEDED
            }
            Self::ConnectTimeout(_) | Self::PacketTimeout(_) => reason::UNSPECIFIED_ERROR,
            Self::KeepAlive(_) => reason::KEEP_ALIVE_TIMEOUT,
            Self::Denied(denied) => match **denied {
                Denied::Anonymous => reason::NOT_AUTHORIZED,
                Denied::Unknown { .. } | Denied::UnknownTo { .. } | Denied::Token(_) => {
                    reason::BAD_USER_NAME_OR_PASSWORD
                }
                Denied::Throttled(_) => reason::CONNECTION_RATE_EXCEEDED,
                Denied::Unavailable(_) => reason::SERVER_UNAVAILABLE,
            },
            Self::Rejected(rejection) => rejection.code,
        }
    }

    /// The return code in MQTT 3's CONNACK. Without one, the connection closes with no CONNACK.
    pub(super) fn return_code(&self) -> Option<u8> {
        match self.code() {
            reason::UNSUPPORTED_VERSION => Some(1),
            reason::CLIENT_ID_NOT_VALID => Some(2),
            reason::SERVER_UNAVAILABLE
            | reason::QUOTA_EXCEEDED
            | reason::CONNECTION_RATE_EXCEEDED
            | reason::IMPLEMENTATION_SPECIFIC => Some(3),
            reason::BAD_USER_NAME_OR_PASSWORD => Some(4),
            reason::NOT_AUTHORIZED => Some(5),
            _ => None,
        }
    }
}
