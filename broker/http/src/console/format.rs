//! Numbers, sizes and times as the pages show them.

use std::time::{Duration, UNIX_EPOCH};

use bytesize::ByteSize;
use replicamq_transport::clock;

/// The last millisecond of the year 9999. Clients can set any timestamp, and RFC 3339 ends there.
const TIME_MS_MAX: u64 = 253_402_300_799_999;

/// An unsigned integer or a reference to one, which is how templates pass their variables.
pub(super) trait Number: Copy {
    fn get(self) -> u64;
}

impl Number for u64 {
    fn get(self) -> u64 {
        self
    }
}

impl Number for u32 {
    fn get(self) -> u64 {
        self.into()
    }
}

impl<T: Number> Number for &T {
    fn get(self) -> u64 {
        (*self).get()
    }
}

/// With thousands separators.
pub(super) fn count(number: impl Number) -> String {
    let mut digits = number.get().to_string();
    for at in (1..digits.len()).rev().skip(2).step_by(3) {
        digits.insert(at, ',');
    }
    digits
}

/// As in `1 message` and `2 messages`.
pub(super) fn counted(number: impl Number, noun: &str) -> String {
    let ending = if number.get() == 1 { "" } else { "s" };
    format!("{} {noun}{ending}", count(number))
}

/// At most three significant digits, as in `12.5k`.
pub(super) fn compact(value: f64) -> String {
    let units = [(1e9, "G"), (1e6, "M"), (1e3, "k")];
    let unit = units.into_iter().find(|(size, _)| value >= *size);
    let (size, suffix) = unit.unwrap_or((1.0, ""));
    let scaled = value / size;
    let digits = format!("{scaled:.*}", usize::from(scaled < 100.0));
    format!("{}{suffix}", digits.trim_end_matches(".0"))
}

pub(super) fn bytes(number: impl Number) -> String {
    ByteSize(number.get()).to_string()
}

/// At most two units, as in `3 h 20 min`.
pub(super) fn duration(ms: impl Number) -> String {
    let (ms, seconds) = (ms.get(), ms.get() / 1000);
    let pair = |large: u64, unit, small: u64, small_unit| match small {
        0 => format!("{} {unit}", count(large)),
        _ => format!("{} {unit} {small} {small_unit}", count(large)),
    };
    match seconds {
        0 => format!("{ms} ms"),
        1..10 if ms % 1000 >= 100 => format!("{seconds}.{} s", ms % 1000 / 100),
        1..60 => format!("{seconds} s"),
        60..3600 => pair(seconds / 60, "min", seconds % 60, "s"),
        3600..86_400 => pair(seconds / 3600, "h", seconds / 60 % 60, "min"),
        _ => pair(seconds / 86_400, "d", seconds / 3600 % 24, "h"),
    }
}

/// As in `5 min ago` and `in 2 h`.
pub(super) fn relative(time_ms: impl Number) -> String {
    let (now, then) = (clock::unix_ms(), time_ms.get());
    let distance = now.abs_diff(then);
    let precision = if distance < 60_000 { 1000 } else { 60_000 };
    match distance / precision * precision {
        0 => "now".to_owned(),
        distance if then < now => format!("{} ago", duration(distance)),
        distance => format!("in {}", duration(distance)),
    }
}

/// In RFC 3339 form.
pub(super) fn instant(time_ms: impl Number) -> String {
    let time = UNIX_EPOCH + Duration::from_millis(time_ms.get().min(TIME_MS_MAX));
    humantime::format_rfc3339_millis(time).to_string()
}

/// From 0 to 100.
pub(super) fn percent(part: impl Number, whole: impl Number) -> u128 {
    (u128::from(part.get()) * 100 / u128::from(whole.get().max(1))).min(100)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_readable_at_every_size() {
        let counts = [0, 999, 1000, 123_456, 1_234_567_u64].map(count);
        assert_eq!(counts, ["0", "999", "1,000", "123,456", "1,234,567"]);
        let rates = [0.0, 0.54, 100.0, 12_540.0, 2e6].map(compact);
        assert_eq!(rates, ["0", "0.5", "100", "12.5k", "2M"]);
        let times = [999, 1000, 1250, 61_000, 7_200_000, 90_000_000_u64].map(duration);
        assert_eq!(
            times,
            ["999 ms", "1 s", "1.2 s", "1 min 1 s", "2 h", "1 d 1 h"]
        );
        assert_eq!(instant(u64::MAX), "9999-12-31T23:59:59.999Z");
        assert_eq!(percent(u64::MAX, 0_u64), 100);
    }
}
