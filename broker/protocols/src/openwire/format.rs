//! What both sides agree upon before the first command: version, encoding, cache, and when silence means
//! that one of them has gone.

use bytes::{Buf, BufMut, BytesMut};

use super::WireFormatInfo;
use super::violation::{Fault, Violation};

const MAGIC: [u8; 8] = *b"ActiveMQ";

/// The newest version.
pub const VERSION: u8 = 12;

/// How large a cache is to which both sides gave no size.
const CACHE_SLOTS: u16 = 16_383;

/// How values become bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct WireFormat {
    pub(super) version: u8,
    pub(super) tight: bool,
    /// Exceptions have theirs.
    pub(super) stack_traces: bool,
    /// Names may stand for what was sent before.
    pub(super) cached: bool,
}

impl WireFormat {
    /// That of the first frames.
    pub(super) const PLAIN: Self = Self {
        version: VERSION,
        tight: false,
        stack_traces: false,
        cached: false,
    };
}

/// What one side offers, or what both have agreed upon.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Terms {
    /// From 1 to [`VERSION`].
    pub version: u8,
    /// Booleans are bits, and small numbers short.
    pub tight: bool,
    /// Exceptions tell where they were thrown.
    pub stack_traces: bool,
    /// Names are sent once, and so many are remembered in each direction.
    pub cache: Option<u16>,
    /// The longest frame.
    pub frame_bytes_max: usize,
    /// Who is silent for so long, or up to twice as long, has gone. 0: for ever.
    pub silence_ms: u64,
    /// When that begins to count.
    pub silence_after_ms: u64,
}

impl Terms {
    /// What a peer offers.
    pub fn of(info: &WireFormatInfo) -> Result<Self, Violation> {
        if info.magic != MAGIC {
            return Err(Fault::NotOpenWire.into());
        }
        let version = match u8::try_from(info.version) {
            // A peer of the future speaks ours, too.
            _ if info.version > VERSION.into() => VERSION,
            Ok(version @ 1..) => version,
            _ => {
                let version = info.version;
                return Err(Fault::UnknownVersion { version }.into());
            }
        };
        let mut terms = Self::silent(version);
        let mut slots = 0;
        let mut is_cached = false;
        let all = info.marshalled_properties.as_deref().unwrap_or(NONE);
        let known = each(all, |name, value, _| {
            let is = value == 1;
            match name {
                b"TightEncodingEnabled" => terms.tight = is,
                b"StackTraceEnabled" => terms.stack_traces = is,
                b"CacheEnabled" => is_cached = is,
                b"CacheSize" => slots = u16::try_from(value).unwrap_or(CACHE_SLOTS),
                b"MaxInactivityDuration" => terms.silence_ms = value,
                b"MaxInactivityDurationInitalDelay" => terms.silence_after_ms = value,
                b"MaxFrameSize" if value > 0 => {
                    terms.frame_bytes_max = usize::try_from(value).unwrap_or(usize::MAX);
                }
                _ => {}
            }
        });
        known.ok_or(Fault::NotProperties)?;
        terms.cache = is_cached.then_some(slots);
        Ok(terms)
    }

    /// Of a peer who says no more than its version.
    fn silent(version: u8) -> Self {
        Self {
            version,
            tight: false,
            stack_traces: false,
            cache: None,
            frame_bytes_max: usize::MAX,
            silence_ms: 0,
            silence_after_ms: 0,
        }
    }

    /// What holds between two who offer this; both come to the same.
    #[must_use]
    pub fn agree(self, other: Self) -> Self {
        let cache = self.cache.zip(other.cache);
        Self {
            version: self.version.min(other.version),
            tight: self.tight && other.tight,
            stack_traces: self.stack_traces && other.stack_traces,
            cache: cache.map(|(one, other)| match one.min(other) {
                0 => CACHE_SLOTS,
                slots => slots,
            }),
            frame_bytes_max: self.frame_bytes_max.min(other.frame_bytes_max),
            silence_ms: self.silence_ms.min(other.silence_ms),
            silence_after_ms: self.silence_after_ms.min(other.silence_after_ms),
        }
    }

    /// The frame that offers this.
    pub fn info(&self) -> WireFormatInfo {
        let flag = |value: bool| (BOOLEAN, u64::from(value));
        let long = |value: u64| (LONG, value.min(i64::MAX as u64));
        let all = [
            ("TightEncodingEnabled", flag(self.tight)),
            ("StackTraceEnabled", flag(self.stack_traces)),
            // Frames begin with their length, unless both sides say otherwise.
            ("SizePrefixDisabled", flag(false)),
            ("TcpNoDelayEnabled", flag(true)),
            ("CacheEnabled", flag(self.cache.is_some())),
            ("CacheSize", (INTEGER, self.cache.unwrap_or(0).into())),
            ("MaxFrameSizeEnabled", flag(true)),
            ("MaxFrameSize", long(self.frame_bytes_max as u64)),
            ("MaxInactivityDuration", long(self.silence_ms)),
            (
                "MaxInactivityDurationInitalDelay",
                long(self.silence_after_ms),
            ),
        ];
        let mut properties = BytesMut::new();
        properties.put_uint(all.len() as u64, 4);
        for (name, (kind, value)) in all {
            properties.put_uint(name.len() as u64, 2);
            properties.put_slice(name.as_bytes());
            properties.put_u8(kind);
            properties.put_uint(value, width(kind));
        }
        WireFormatInfo {
            magic: MAGIC,
            version: self.version.into(),
            marshalled_properties: Some(properties.freeze()),
        }
    }

    pub(super) fn format(&self) -> WireFormat {
        WireFormat {
            version: self.version,
            tight: self.tight,
            stack_traces: self.stack_traces,
            cached: self.cache.is_some(),
        }
    }
}

/// A map without entries.
const NONE: &[u8] = &[0; 4];

/// The types of simple values in a primitive map.
const BOOLEAN: u8 = 1;
const INTEGER: u8 = 5;
const LONG: u8 = 6;
const TEXT: u8 = 9;

/// How long a value of this type is.
fn width(kind: u8) -> usize {
    match kind {
        BOOLEAN | 2 => 1,
        3 | 4 => 2,
        INTEGER | 8 => 4,
        LONG | 7 => 8,
        _ => 0,
    }
}

/// The value of a text property of the peer's greeting.
pub(super) fn text_property(info: &WireFormatInfo, wanted: &str) -> Option<String> {
    let mut found = None;
    each(info.marshalled_properties.as_deref()?, |name, _, bytes| {
        if name == wanted.as_bytes() {
            found = Some(String::from_utf8_lossy(bytes).into_owned());
        }
    })?;
    found
}

/// Shows each entry of a map of simple values, as a number and as bytes. What is no number, or negative, is 0.
fn each(mut map: &[u8], mut show: impl FnMut(&[u8], u64, &[u8])) -> Option<()> {
    let count = map.try_get_i32().ok()?;
    for _ in 0..count {
        let length = map.try_get_u16().ok()?;
        let (name, rest) = map.split_at_checked(length.into())?;
        map = rest;
        let kind = map.try_get_u8().ok()?;
        let (length, is_number) = match kind {
            TEXT => (map.try_get_u16().ok()?.into(), false),
            0..=8 => (width(kind), !matches!(kind, 7 | 8)),
            _ => return None,
        };
        let (value, rest) = map.split_at_checked(length)?;
        map = rest;
        let number = value
            .iter()
            .fold(0, |number, byte| number << 8 | u64::from(*byte));
        let is_negative = value.first().is_some_and(|first| *first >= 0x80);
        let number = if is_number && !is_negative { number } else { 0 };
        show(name, number, value);
    }
    Some(())
}
