//! The time that a consumer chooses for the next delivery of a message that it returns.

const MILLISECONDS_BYTES: usize = 6;
const MILLISECONDS_MAX: u64 = (1 << (8 * MILLISECONDS_BYTES)) - 1;

/// A delay or a point in time, of up to 8,900 years. It has seven bytes, so that a
/// [`Disposition`](crate::Disposition) fits into a machine word.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RetryTime {
    milliseconds: [u8; MILLISECONDS_BYTES],
    is_absolute: bool,
}

impl RetryTime {
    /// This long after the acknowledgement takes effect, which in a transaction is at the commit.
    pub fn after(delay_ms: u64) -> Self {
        let [_, _, milliseconds @ ..] = delay_ms.min(MILLISECONDS_MAX).to_be_bytes();
        Self {
            milliseconds,
            is_absolute: false,
        }
    }

    /// At this time, in milliseconds since 1970.
    pub fn at(time_ms: u64) -> Self {
        Self {
            is_absolute: true,
            ..Self::after(time_ms)
        }
    }

    /// The delay from `now_ms`, which is 0 for a time in the past.
    pub fn delay_ms(self, now_ms: u64) -> u64 {
        let mut bytes = [0; size_of::<u64>()];
        bytes[size_of::<u64>() - MILLISECONDS_BYTES..].copy_from_slice(&self.milliseconds);
        let start_ms = if self.is_absolute { now_ms } else { 0 };
        u64::from_be_bytes(bytes).saturating_sub(start_ms)
    }
}

const _: () = assert!(size_of::<crate::Disposition>() <= size_of::<u64>());
