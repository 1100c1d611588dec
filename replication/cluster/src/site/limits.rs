//! The sizes and times of the link between sites.

use std::time::Duration;

/// The HTTP/2 windows. They exceed the site protocol's own credit, and allow 400 MB/s at a round trip of 80 ms.
pub(super) const WINDOW_BYTES: u32 = 32 << 20;

/// Each piece counts as a heartbeat. At 256 kbit/s, one takes 2 s.
pub(super) const PIECE_BYTES: usize = 64 << 10;

/// The limit of a gRPC message and of an HTTP/2 frame.
pub(super) const FRAME_BYTES_MAX: u32 = 128 << 10;

/// Unsent messages; more than the site protocol keeps in flight.
pub(super) const OUTBOUND_MAX: usize = 4096;

/// Unread messages. Beyond them, HTTP/2 slows the sender.
pub(super) const INBOUND_MAX: usize = 8;

/// The interval of heartbeats on an idle link. HTTP/2 pings are not used, because they would wait behind a full window.
pub(super) const HEARTBEAT: Duration = Duration::from_millis(500);

/// A link on which nothing arrives for this long is closed. It allows for several TCP retransmissions.
pub(super) const SILENCE_MAX: Duration = Duration::from_secs(5);

/// The time for TCP, TLS and the exchange of `Hello`.
pub(super) const DIAL_TIMEOUT: Duration = Duration::from_secs(5);

/// The mean pause between two attempts at one address.
pub(super) const REDIAL: Duration = Duration::from_millis(300);

/// The mean pause after a configuration error, and while a link is up.
pub(super) const REDIAL_SLOWLY: Duration = Duration::from_secs(3);

/// How long a failure is reported after it last occurred.
pub(super) const PROBLEM_AGE_MAX: Duration = Duration::from_secs(12);

/// The longest name of a site or a node.
pub(super) const NAME_BYTES_MAX: usize = 64;

/// The longest description of a failure, which may quote the peer.
pub(super) const PROBLEM_CHARS_MAX: usize = 400;
