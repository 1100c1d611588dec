//! The messages that pass a connection in one direction.

use replicamq_proto::store::v1::Message;

use crate::admin::Traffic;
use crate::state::body::external_bytes;

const WINDOW_MS: u64 = 5_000;

#[derive(Debug, Default)]
pub(crate) struct Throughput {
    messages: u64,
    bytes: u64,
    /// The number of the last message's window since the Unix epoch.
    window: u64,
    /// The value of `messages` when the previous window began, and when that window began.
    starts: [u64; 2],
}

impl Throughput {
    pub(crate) fn add(&mut self, message: &Message, now_ms: u64) {
        let window = now_ms / WINDOW_MS;
        if window != self.window {
            (self.starts, self.window) = (self.starts_at(window), window);
        }
        self.messages += 1;
        self.bytes += (message.body.len() + external_bytes(message)) as u64;
    }

    fn starts_at(&self, window: u64) -> [u64; 2] {
        match window.wrapping_sub(self.window) {
            0 => self.starts,
            1 => [self.starts[1], self.messages],
            _ => [self.messages; 2],
        }
    }

    /// The rate covers the previous window and the elapsed part of the current one, and is rounded up.
    pub(crate) fn at(&self, now_ms: u64) -> Traffic {
        let recent = self.messages - self.starts_at(now_ms / WINDOW_MS)[0];
        Traffic {
            messages: self.messages,
            bytes: self.bytes,
            per_second: (recent * 1_000).div_ceil(WINDOW_MS + now_ms % WINDOW_MS),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rate_follows_a_steady_stream_and_then_decays() {
        let mut throughput = Throughput::default();
        for now_ms in (0..20_000).step_by(10) {
            throughput.add(&Message::default(), now_ms);
        }
        let rates = [19_999, 20_000, 24_000, 25_000].map(|ms| throughput.at(ms).per_second);
        assert_eq!(rates, [101, 100, 56, 0]);
    }
}
