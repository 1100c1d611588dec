//! Divides `connection_bytes_max` into shares. Inbound and outbound shares are separate, so consumers that do
//! not read cannot keep producers from their receipts.

/// The bytes that all connections together may hold, by purpose.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Shares {
    /// Inbound: large frames and chunks that have not arrived completely.
    pub(crate) frames: usize,
    /// Inbound: the same for clients that have not logged in.
    pub(crate) logins: usize,
    /// Inbound: commands that wait for the node loop.
    pub(crate) inbox: usize,
    /// Inbound: sends that are blocked by flow control.
    pub(crate) blocked: usize,
    /// Outbound: unacknowledged deliveries.
    pub(crate) deliveries: usize,
    /// Outbound: chunks that are being written.
    pub(crate) chunks: usize,
    /// Outbound: bodies that were decompressed or transformed for a STOMP consumer.
    pub(crate) converted: usize,
    /// Inbound, and as much outbound: messages that gateways translate.
    pub(crate) gateways: usize,
}

impl Shares {
    pub(crate) const DEFAULT_BYTES: u64 = 256 << 20;

    pub(crate) fn of(bytes: u64) -> Self {
        // A semaphore hands out at most 2^32 - 1 permits at once.
        let part = |divisor: u64| usize::try_from(bytes / divisor).unwrap_or(usize::MAX);
        let permits = |divisor| part(divisor).min(u32::MAX as usize);
        Self {
            frames: permits(8),
            logins: 0,
            inbox: permits(16),
            blocked: part(16),
            deliveries: part(2),
            chunks: permits(8),
            converted: permits(8),
            gateways: 0,
        }
    }

    /// Sets a part of the share for large frames aside, so that unfinished logins cannot occupy the rest.
    pub(crate) fn with_logins(self) -> Self {
        let logins = self.frames / 8;
        Self {
            frames: self.frames - logins,
            logins,
            ..self
        }
    }

    /// Gives gateways half of the shares for large frames and for converted bodies.
    pub(crate) fn with_gateways(self) -> Self {
        let half = self.frames.min(self.converted) / 2;
        Self {
            frames: self.frames - half,
            converted: self.converted - half,
            gateways: half,
            ..self
        }
    }
}

impl Default for Shares {
    fn default() -> Self {
        Self::of(Self::DEFAULT_BYTES)
    }
}
