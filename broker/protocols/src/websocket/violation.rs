//! How a client can break WebSocket after its handshake. The text goes to it, cut to what a close
//! may carry.

use thiserror::Error;
use tungstenite::protocol::frame::coding::CloseCode;

/// A broken rule; the connection cannot go on after one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum Violation {
    /// An opcode that there is none of.
    #[error("unknown WebSocket opcode")]
    UnknownFrame,
    /// Reserved bits are set.
    #[error("a reserved bit is set, but no WebSocket extension was negotiated")]
    Extension,
    /// Clients have to mask.
    #[error("a client must mask its WebSocket frames")]
    Unmasked,
    /// A ping, a pong or a close that is too long, or in several parts.
    #[error("a WebSocket control frame must be unfragmented and at most 125 bytes long")]
    ControlTooLong,
    /// A message begins within another.
    #[error("a WebSocket message started before the previous one ended")]
    MessageUnfinished,
    /// A part of nothing.
    #[error("a WebSocket continuation frame arrived with no message to continue")]
    NothingToContinue,
    /// Text that is no UTF-8.
    #[error("a WebSocket text message is not UTF-8: send such data in binary messages")]
    NotText,
    /// A goodbye that says nonsense.
    #[error("a WebSocket close frame has an invalid code or reason")]
    InvalidClose,
    /// A text message on an AMQP or MQTT connection.
    #[error("AMQP and MQTT need binary WebSocket messages, but a text message arrived")]
    NotBinary,
}

impl Violation {
    pub(super) fn code(self) -> CloseCode {
        match self {
            Self::NotText => CloseCode::Invalid,
            Self::NotBinary => CloseCode::Unsupported,
            Self::UnknownFrame
            | Self::Extension
            | Self::Unmasked
            | Self::ControlTooLong
            | Self::MessageUnfinished
            | Self::NothingToContinue
            | Self::InvalidClose => CloseCode::Protocol,
        }
    }
}
