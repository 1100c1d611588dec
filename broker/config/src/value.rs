//! The values that keys may have, each with one way to read and one to write it,
//! the same for a flag, a variable and a file.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use serde::de::{self, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// Reads a value from TOML through `FromStr`, so that a file accepts what a flag does.
/// With `or number`, a bare integer is read like its digits. With `or list`, an array of strings is read like
/// its items with commas between them.
macro_rules! reads_like_a_flag {
    (@visit $type:ty, $expecting:literal, { $($number:tt)* }) => {
        impl<'de> Deserialize<'de> for $type {
            fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                struct Text;
                impl<'de> Visitor<'de> for Text {
                    type Value = $type;
                    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                        f.write_str($expecting)
                    }
                    fn visit_str<E: de::Error>(self, text: &str) -> Result<$type, E> {
                        text.parse().map_err(E::custom)
                    }
                    fn visit_borrowed_str<E: de::Error>(self, text: &'de str) -> Result<$type, E> {
                        self.visit_str(text)
                    }
                    $($number)*
                }
                deserializer.deserialize_any(Text)
            }
        }
        impl Serialize for $type {
            fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serializer.collect_str(self)
            }
        }
    };
    ($type:ty, $expecting:literal) => {
        reads_like_a_flag!(@visit $type, $expecting, {});
    };
    ($type:ty, $expecting:literal or number) => {
        reads_like_a_flag!(@visit $type, $expecting, {
            fn visit_i64<E: de::Error>(self, number: i64) -> Result<$type, E> {
                number.to_string().parse().map_err(E::custom)
            }
        });
    };
    ($type:ty, $expecting:literal or list) => {
        reads_like_a_flag!(@visit $type, $expecting, {
            fn visit_seq<A: de::SeqAccess<'de>>(self, mut array: A) -> Result<$type, A::Error> {
                let mut items: Vec<String> = Vec::new();
                while let Some(item) = array.next_element()? {
                    items.push(item);
                }
                if items.is_empty() {
                    return Err(de::Error::custom(concat!("the list is empty: write ", $expecting)));
                }
                items.join(",").parse().map_err(de::Error::custom)
            }
        });
    };
}
pub(crate) use reads_like_a_flag;

/// Splits a quantity such as `1.5 GiB` into its number and its unit.
fn split_quantity(text: &str) -> (&str, &str) {
    let is_unit = |c: char| !c.is_ascii_digit() && c != '.';
    let (number, unit) = text.split_at(text.find(is_unit).unwrap_or(text.len()));
    (number, unit.trim())
}

/// Multiplies a decimal number by a unit, rounding down.
///
/// Fails on overflow, on a fraction of the smallest unit (`1.000` may mean a thousand), and where a positive number would
/// become 0, which often means "no limit".
///
/// The usual crates cannot replace this: `humantime` rejects `.5s` and `0.001h`, `bytesize` reads `MB` as a power of 1000
/// and saturates on overflow, and `parse-size` rejects `.5G` and rounds to the nearest byte.
fn scale(number: &str, unit: u64) -> Option<u64> {
    let Some((whole, fraction)) = number.split_once('.') else {
        return number.parse::<u64>().ok()?.checked_mul(unit);
    };
    let digits: u128 = format!("{whole}{fraction}").parse().ok()?;
    let divisor = 10_u128.checked_pow(u32::try_from(fraction.len()).ok()?)?;
    let scaled = u64::try_from(digits.checked_mul(unit.into())? / divisor).ok()?;
    (unit > 1 && (scaled > 0 || digits == 0)).then_some(scaled)
}

/// A length of time: `50ms`, `2s`, `1m`, or `0`. A bare number could be meant as either.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Interval(pub Duration);

impl Interval {
    pub(crate) const fn from_ms(ms: u64) -> Self {
        Self(Duration::from_millis(ms))
    }

    pub fn as_ms(self) -> u64 {
        u64::try_from(self.0.as_millis()).unwrap_or(u64::MAX)
    }
}

impl FromStr for Interval {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let refused = || {
            format!(
                "`{text}` is not a duration: use a value such as \"500ms\", \"2s\", \"1m\" or \"7d\""
            )
        };
        let text = text.trim();
        let (number, unit) = split_quantity(text);
        let unit_ms = match unit {
            "" if number.contains(|c| matches!(c, '1'..='9')) => {
                return Err(format!(
                    "`{text}` has no unit: use \"{text}s\" or \"{text}ms\""
                ));
            }
            "" | "ms" => 1,
            "s" => 1_000,
            "m" | "min" => 60_000,
            "h" => 3_600_000,
            "d" => 86_400_000,
            _ => return Err(refused()),
        };
        let ms = scale(number, unit_ms).ok_or_else(refused)?;
        Ok(Self::from_ms(ms))
    }
}

impl fmt::Display for Interval {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.as_ms() {
            ms if ms >= 86_400_000 && ms % 86_400_000 == 0 => write!(f, "{}d", ms / 86_400_000),
            ms if ms >= 3_600_000 && ms % 3_600_000 == 0 => write!(f, "{}h", ms / 3_600_000),
            ms if ms >= 60_000 && ms % 60_000 == 0 => write!(f, "{}m", ms / 60_000),
            ms if ms >= 1_000 && ms % 1_000 == 0 => write!(f, "{}s", ms / 1_000),
            ms => write!(f, "{ms}ms"),
        }
    }
}

reads_like_a_flag!(Interval, "a duration such as \"500ms\" or \"2s\"" or number);

/// By how much something is longer than something else, in hundredths.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "f64", into = "f64")]
pub struct Factor(u32);

impl Factor {
    pub(crate) const TWICE: Self = Self(200);
}

impl TryFrom<f64> for Factor {
    type Error = String;

    fn try_from(factor: f64) -> Result<Self, String> {
        if !(1.0..=100.0).contains(&factor) {
            return Err(format!(
                "`{factor}` is out of range: use a factor from 1 to 100"
            ));
        }
        #[expect(
            clippy::cast_possible_truncation,
            clippy::cast_sign_loss,
            reason = "it is from 100 to 10,000"
        )]
        Ok(Self((factor * 100.0).round() as u32))
    }
}

impl FromStr for Factor {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let number: f64 = text
            .trim()
            .parse()
            .map_err(|_| format!("`{text}` is not a number: use a factor such as 2 or 1.5"))?;
        number.try_into()
    }
}

impl fmt::Display for Factor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", f64::from(*self))
    }
}

impl From<Factor> for f64 {
    fn from(factor: Factor) -> Self {
        Self::from(factor.0) / 100.0
    }
}

impl From<Factor> for u32 {
    fn from(factor: Factor) -> Self {
        factor.0
    }
}

/// A part of something that may vary: `15%`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Percent(u8);

impl FromStr for Percent {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let number = text.trim().strip_suffix('%').unwrap_or_default().trim();
        let percent = number.parse().ok().filter(|percent| *percent <= 100);
        percent
            .map(Self)
            .ok_or_else(|| format!("`{text}` is not a valid percentage: use \"0%\" to \"100%\""))
    }
}

impl fmt::Display for Percent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}%", self.0)
    }
}

reads_like_a_flag!(Percent, "a percentage such as \"15%\"");

impl From<Percent> for u32 {
    fn from(percent: Percent) -> Self {
        percent.0.into()
    }
}

/// A part of a disk or of the memory, `70%`, or a number of bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Share {
    Percent(u8),
    Bytes(Bytes),
}

impl Share {
    /// Asks for the whole, in bytes, only where a part of it is wanted.
    pub(crate) fn of<E>(self, whole_bytes: impl FnOnce() -> Result<u64, E>) -> Result<u64, E> {
        match self {
            Self::Percent(percent) => Ok(whole_bytes()? / 100 * u64::from(percent)),
            Self::Bytes(bytes) => Ok(bytes.0),
        }
    }
}

impl FromStr for Share {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let Some(percent) = text.trim().strip_suffix('%') else {
            return text.parse().map(Self::Bytes);
        };
        let percent = percent.trim().parse().ok();
        let percent = percent.filter(|percent| (1..=100).contains(percent));
        percent
            .map(Self::Percent)
            .ok_or_else(|| format!("`{text}` is not a valid percentage: use \"1%\" to \"100%\""))
    }
}

impl fmt::Display for Share {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Percent(percent) => write!(f, "{percent}%"),
            Self::Bytes(bytes) => bytes.fmt(f),
        }
    }
}

reads_like_a_flag!(Share, "a percentage such as \"70%\", or a size such as \"100GiB\"" or number);

/// A number of bytes: `64MiB`, `100k`, or a bare number. `k`, `M` and `G` are powers of 1024, as in ActiveMQ.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Bytes(pub u64);

const UNITS: [(&str, u64); 3] = [("GiB", 1 << 30), ("MiB", 1 << 20), ("KiB", 1 << 10)];

impl FromStr for Bytes {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let refused = || {
            format!(
                "`{text}` is not a number of bytes: use a value such as 65536, \"64KiB\" or \"1GiB\""
            )
        };
        let text = text.trim();
        let (number, unit) = split_quantity(text);
        let unit: u64 = match unit.to_ascii_lowercase().as_str() {
            "" | "b" => 1,
            "k" | "kb" | "kib" => 1 << 10,
            "m" | "mb" | "mib" => 1 << 20,
            "g" | "gb" | "gib" => 1 << 30,
            "t" | "tb" | "tib" => 1 << 40,
            _ => return Err(refused()),
        };
        scale(number, unit).map(Self).ok_or_else(refused)
    }
}

impl fmt::Display for Bytes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (name, unit) in UNITS {
            if self.0 >= unit && self.0.is_multiple_of(unit) {
                return write!(f, "{}{name}", self.0 / unit);
            }
        }
        write!(f, "{}", self.0)
    }
}

reads_like_a_flag!(Bytes, "a number of bytes such as 65536 or \"64KiB\"" or number);

/// How far a write must have come on one side before it counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Durability {
    /// It is not waited for.
    None,
    /// In the memory of the node (its log file, not yet synced).
    Mem,
    /// Synced to the disk.
    Disk,
}

/// When a send is safe: on the master itself, and on enough replicas to make a quorum.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SyncMode {
    pub local: Durability,
    pub remote: Durability,
}

const SYNC_MODES: [(&str, Durability, Durability); 6] = [
    ("quorum_disk", Durability::Disk, Durability::Disk),
    ("quorum_mem", Durability::Mem, Durability::Mem),
    ("local_disk", Durability::Disk, Durability::None),
    ("local_mem", Durability::Mem, Durability::None),
    ("remote_disk", Durability::None, Durability::Disk),
    ("remote_mem", Durability::None, Durability::Mem),
];

/// No guess at what was meant: it decides what a power cut takes.
const SYNC_WORDS: &str = "quorum_disk (on disk on a quorum; safe), quorum_mem (in memory on a quorum; messages can be lost if several nodes fail together), or a combination of local_disk, local_mem, remote_disk and remote_mem";

impl SyncMode {
    pub const QUORUM_DISK: Self = Self {
        local: Durability::Disk,
        remote: Durability::Disk,
    };
}

impl FromStr for SyncMode {
    type Err = String;

    /// Comma-separated as in the original; the strongest on each side wins.
    fn from_str(text: &str) -> Result<Self, String> {
        let mut mode = Self {
            local: Durability::None,
            remote: Durability::None,
        };
        for part in text.split(',').map(str::trim) {
            let Some((_, local, remote)) = SYNC_MODES
                .iter()
                .find(|(name, ..)| name.eq_ignore_ascii_case(part))
            else {
                return Err(format!("`{part}` is not a sync mode: use {SYNC_WORDS}"));
            };
            mode.local = mode.local.max(*local);
            mode.remote = mode.remote.max(*remote);
        }
        Ok(mode)
    }
}

impl fmt::Display for SyncMode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let whole = SYNC_MODES
            .iter()
            .find(|(_, local, remote)| (*local, *remote) == (self.local, self.remote));
        if let Some((name, ..)) = whole {
            return f.write_str(name);
        }
        let side = |durability| match durability {
            Durability::Disk => "disk",
            Durability::Mem | Durability::None => "mem",
        };
        write!(f, "local_{},remote_{}", side(self.local), side(self.remote))
    }
}

reads_like_a_flag!(SyncMode, "a sync mode such as \"quorum_disk\"" or list);

/// How log lines look.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LogFormat {
    Text,
    Json,
}

impl FromStr for LogFormat {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text.trim().to_ascii_lowercase().as_str() {
            "text" => Ok(Self::Text),
            "json" => Ok(Self::Json),
            _ => Err(format!("`{text}` is not a log format: use text or json")),
        }
    }
}

impl fmt::Display for LogFormat {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Text => "text",
            Self::Json => "json",
        })
    }
}

reads_like_a_flag!(LogFormat, "\"text\" or \"json\"");

/// Something that must not be printed: shown as `***` wherever it is formatted.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret(String);

impl Secret {
    /// The secret itself, for the one who checks it.
    pub fn reveal(&self) -> &str {
        &self.0
    }
}

const SECRET_EMPTY: &str = "the secret is empty: set a value, or leave the key out";
const SECRET_CONTROL: &str = "a secret must not contain control characters";

/// Whether this is an error of parsing a [`Secret`], which does not quote the secret.
pub(super) fn is_secret_problem(message: &str) -> bool {
    message == SECRET_EMPTY || message.starts_with(SECRET_CONTROL)
}

impl FromStr for Secret {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if text.is_empty() {
            return Err(SECRET_EMPTY.to_owned());
        }
        if let Some(control) = text.chars().find(|c| c.is_control()) {
            let name = match control {
                '\t' => "a tab",
                '\n' | '\r' => "a line break",
                _ => "one",
            };
            return Err(format!(
                "{SECRET_CONTROL}, but it has {name} (U+{:04X}); in a properties file or a quoted string, write a backslash as \\\\",
                u32::from(control)
            ));
        }
        Ok(Self(text.to_owned()))
    }
}

impl fmt::Display for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("***")
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret(***)")
    }
}

reads_like_a_flag!(Secret, "a secret in quotes");

/// The name that was most likely meant, if one is near: at most a third of its letters differ.
pub fn closest<'n>(written: &str, names: &[&'n str]) -> Option<&'n str> {
    names
        .iter()
        .map(|name| (strsim::levenshtein(written, name), *name))
        .filter(|(distance, name)| *distance <= name.len().div_ceil(3))
        .min_by_key(|(distance, _)| *distance)
        .map(|(_, name)| name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn intervals_are_read_with_their_unit() {
        for (text, ms) in [
            ("2s", 2_000),
            ("500ms", 500),
            ("0", 0),
            ("1m", 60_000),
            ("2 s", 2_000),
        ] {
            assert_eq!(text.parse::<Interval>().unwrap().as_ms(), ms, "{text}");
        }
        for text in [
            "",
            "s",
            "2 days",
            "-1s",
            "99999999999999999999s",
            "99999999999999999h",
        ] {
            assert!(text.parse::<Interval>().is_err(), "{text}");
        }
        assert_eq!(
            "2".parse::<Interval>().unwrap_err(),
            "`2` has no unit: use \"2s\" or \"2ms\""
        );
        assert_eq!(
            "soon".parse::<Interval>().unwrap_err(),
            "`soon` is not a duration: use a value such as \"500ms\", \"2s\", \"1m\" or \"7d\""
        );
    }

    #[test]
    fn unusual_quantities_keep_their_meaning() {
        for (text, ms) in [
            (".5s", 500),
            ("00", 0),
            ("0.001h", 3_600),
            ("2\u{a0}min", 120_000),
        ] {
            assert_eq!(text.parse(), Ok(Interval::from_ms(ms)), "{text}");
        }
        for (text, bytes) in [
            ("64MB", 64 << 20),
            ("100 kb", 100 << 10),
            (".5G", 1 << 29),
            ("13.82KB", 14_151),
            ("9007199254740993 B", (1 << 53) + 1),
        ] {
            assert_eq!(text.parse(), Ok(Bytes(bytes)), "{text}");
        }
        for text in ["1M", "1_000ms", "0.0001s"] {
            assert!(text.parse::<Interval>().is_err(), "{text}");
        }
        for text in ["1.000", "1_000", "16777216TiB"] {
            assert!(text.parse::<Bytes>().is_err(), "{text}");
        }
    }

    #[test]
    fn what_is_shown_is_read_back_as_the_same() {
        for ms in [1, 999, 1_000, 1_500, 60_000, 90_000, 3_600_000, 86_400_000] {
            let interval = Interval::from_ms(ms);
            assert_eq!(interval.to_string().parse(), Ok(interval));
        }
        for bytes in [0, 1, 1023, 1024, 1 << 20, 3 << 30, (1 << 20) + 1] {
            assert_eq!(Bytes(bytes).to_string().parse(), Ok(Bytes(bytes)));
        }
        for local in [Durability::None, Durability::Mem, Durability::Disk] {
            for remote in [Durability::Mem, Durability::Disk] {
                let mode = SyncMode { local, remote };
                assert_eq!(mode.to_string().parse(), Ok(mode));
            }
        }
    }

    #[test]
    fn the_strongest_sync_mode_of_each_side_wins() {
        let mode: SyncMode = "local_mem, remote_disk,quorum_mem".parse().unwrap();
        assert_eq!(mode.local, Durability::Mem);
        assert_eq!(mode.remote, Durability::Disk);
        assert_eq!("quorum_disk".parse(), Ok(SyncMode::QUORUM_DISK));
        for text in ["quorum", "quorum_disc", ""] {
            let refused = text.parse::<SyncMode>().unwrap_err();
            assert!(refused.starts_with(&format!("`{text}` is not a sync mode")));
            assert!(refused.contains("quorum_disk (on disk on a quorum"));
            assert!(refused.contains("quorum_mem (in memory on a quorum"));
        }
    }

    #[test]
    fn a_secret_is_never_shown() {
        let secret: Secret = "hunter2".parse().unwrap();
        assert_eq!(format!("{secret} {secret:?}"), "*** Secret(***)");
        assert_eq!(secret.reveal(), "hunter2");
        assert!("two\nlines".parse::<Secret>().is_err());
        assert!("".parse::<Secret>().is_err());
    }

    #[test]
    fn the_closest_name_is_found_if_it_is_near() {
        let names = ["weight", "replicas", "zk_address"];
        assert_eq!(closest("wieght", &names), Some("weight"));
        assert_eq!(closest("zkAddress", &names), Some("zk_address"));
        assert_eq!(closest("colour", &names), None);
        // The distance counts characters, not bytes.
        assert_eq!(closest("ｗｅight", &names), Some("weight"));
    }
}
