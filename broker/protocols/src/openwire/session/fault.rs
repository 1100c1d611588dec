//! Why a session ends early, in words for the client and for the log.

use thiserror::Error;

use crate::openwire::{TooLarge, Violation};

/// What a client did that its connection cannot go on after.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum Fault {
    /// The bytes are not OpenWire as it should be.
    #[error(transparent)]
    Violation(#[from] Violation),
    /// Commands before the first frame of both sides.
    #[error("{command} before WireFormatInfo: a connection must start with WireFormatInfo")]
    NotGreeted {
        /// Its name.
        command: &'static str,
    },
    /// A second `WireFormatInfo`.
    #[error(
        "duplicate WireFormatInfo: open another connection to negotiate a different wire format"
    )]
    GreetedTwice,
    /// Commands that need a connection.
    #[error("{command} before ConnectionInfo: send ConnectionInfo first")]
    NotConnected {
        /// Its name.
        command: &'static str,
    },
    /// A second `ConnectionInfo`.
    #[error("duplicate ConnectionInfo: close the first connection, or open another socket")]
    ConnectedTwice,
    /// A `BrokerInfo` that does not open a network bridge.
    #[error(
        "broker {name:?} sent BrokerInfo outside the start of a network bridge: pure master/slave is not supported"
    )]
    Bridge {
        /// What it calls itself.
        name: String,
    },
    /// This broker does not allow a network bridge.
    #[error("this broker refused the bridge: {reason}")]
    BridgeRefused {
        /// The refusal.
        reason: String,
    },
    /// The broker at the other end of a network bridge reported an error.
    #[error("the remote broker refused the bridge: {reason}")]
    RemoteBroker {
        /// Its text.
        reason: String,
    },
    /// The handshake of a network bridge was not completed.
    #[error("the remote end did not complete the bridge's handshake within {limit_ms} ms")]
    BridgeTimeout {
        /// Since the connection was made.
        limit_ms: u64,
    },
    /// What only brokers say, or nobody over a stream.
    #[error("{command} is not a client command")]
    NotForBrokers {
        /// Its name.
        command: &'static str,
    },
    /// A command about something of another connection.
    #[error("{id} does not belong to this connection")]
    Foreign {
        /// The identifier.
        id: String,
    },
    /// An identifier that must be there is not.
    #[error("{field} is missing")]
    Missing {
        /// Command and field.
        field: &'static str,
    },
    /// The client would break off if it got the message.
    #[error(
        "a message cannot be delivered: {0}; raise wireFormat.maxFrameSize in the client's broker URL"
    )]
    TooLarge(#[from] TooLarge),
    /// The broker closed the socket so that the client reconnects.
    #[error(
        "a transacted consumer kept acknowledging stale copies of messages; the client drops them when it reconnects"
    )]
    StaleCopies,
    /// No `ConnectionInfo` came.
    #[error("no ConnectionInfo within {limit_ms} ms, the connect_timeout of this broker")]
    ConnectTimeout {
        /// [`SessionConfig::connect_ms_max`](crate::session::SessionConfig::connect_ms_max).
        limit_ms: u64,
    },
    /// Nothing came for too long.
    #[error(
        "no data or heartbeat received for {silence_ms} ms: check the network, or raise wireFormat.maxInactivityDuration"
    )]
    Silent {
        /// Since the last byte.
        silence_ms: u64,
    },
    /// A large frame took too long to come.
    #[error(
        "a frame of more than {bytes} bytes was not fully received within {limit_ms} ms: send smaller messages, or use a faster network"
    )]
    FrameTimeout {
        /// [`SessionConfig::large_frame_bytes`](crate::session::SessionConfig::large_frame_bytes).
        bytes: usize,
        /// [`SessionConfig::large_frame_ms_max`](crate::session::SessionConfig::large_frame_ms_max).
        limit_ms: u64,
    },
    /// Others' large frames took all the room for too long.
    #[error(
        "no buffer space for a frame of more than {bytes} bytes within {limit_ms} ms: large frames share {limit} bytes; try again, or send smaller messages"
    )]
    NoRoom {
        /// As in [`Fault::FrameTimeout`].
        bytes: usize,
        /// As in [`Fault::FrameTimeout`].
        limit_ms: u64,
        /// [`SessionConfig::large_frames_bytes_max`](crate::session::SessionConfig::large_frames_bytes_max).
        limit: usize,
    },
}
