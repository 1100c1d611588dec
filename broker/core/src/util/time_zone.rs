//! A time zone as a POSIX `TZ` rule, such as `CET-1CEST,M3.5.0,M10.5.0/3`.
//!
//! A rule is short and self-contained. A schedule stores it, so that every node computes the same times
//! without a time zone database.

/// A parsed rule.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TimeZone {
    rule: Box<str>,
    zone: tz::TimeZone,
}

impl TimeZone {
    /// `None` if the text is not a rule.
    pub fn parse(rule: &str) -> Option<Self> {
        // Rules such as Jerusalem's use an extension of POSIX that the library accepts only in the
        // footer of a version 3 TZif file (RFC 8536). This is the smallest such file: no
        // transitions, one local time type and its four-byte name.
        let counts = [0, 0, 0, 0, 1, 4_u32].map(u32::to_be_bytes).concat();
        let block = [b"TZif3", &[0; 15][..], &counts, &[0; 6], b"UTC\0"].concat();
        let file = [&block, &block, &b"\n"[..], rule.as_bytes(), b"\n"].concat();
        let zone = tz::TimeZone::from_tz_data(&file).ok()?;
        zone.as_ref().extra_rule().is_some().then(|| Self {
            rule: rule.into(),
            zone,
        })
    }

    /// A zone without daylight saving that is this far ahead of UTC. `None` beyond a day.
    pub fn fixed(offset_minutes: i32) -> Option<Self> {
        // A rule gives the time to add to local time, which has the opposite sign.
        let (sign, opposite) = if offset_minutes < 0 {
            ('-', '+')
        } else {
            ('+', '-')
        };
        let (hours, minutes) = (
            offset_minutes.unsigned_abs() / 60,
            offset_minutes.unsigned_abs() % 60,
        );
        Self::parse(&format!(
            "<{sign}{hours:02}{minutes:02}>{opposite}{hours:02}:{minutes:02}"
        ))
    }

    /// The rule as it was parsed.
    pub fn as_str(&self) -> &str {
        &self.rule
    }

    /// Whether local time is always UTC.
    pub(crate) fn is_utc(&self) -> bool {
        use tz::timezone::TransitionRule::Fixed;
        matches!(self.zone.as_ref().extra_rule(), Some(Fixed(time)) if time.ut_offset() == 0)
    }

    /// Local time minus UTC at this time; `None` if the time is out of range.
    pub fn offset_ms(&self, unix_ms: u64) -> Option<i64> {
        let time = self
            .zone
            .find_local_time_type((unix_ms / 1_000).try_into().ok()?);
        Some(i64::from(time.ok()?.ut_offset()) * 1_000)
    }
}
