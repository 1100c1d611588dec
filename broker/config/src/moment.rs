//! Durations and points in time as operators type them, or paste them from a log.

use jiff::civil::DateTime;
use jiff::tz::Offset;
use jiff::{Timestamp, fmt};

use crate::Interval;

/// The forms with an offset that ISO 8601 does not cover: web servers' access logs, and the output of `date`.
const FORMATS: [&str; 2] = ["%d/%b/%Y:%H:%M:%S %z", "%a %b %e %H:%M:%S %z %Y"];

/// Reads a duration in a form or on the command line: as in a configuration file, or like `1h 30min` or `3 days`.
pub fn parse_duration(text: &str) -> Result<Interval, String> {
    text.parse()
        .or_else(|refusal| match humantime::parse_duration(text.trim()) {
            // `M` would be months, but is usually meant as minutes.
            Ok(_) if text.contains('M') => Err(format!(
                "`{}` is ambiguous: write min for minutes, or d for days",
                text.trim()
            )),
            parsed => parsed.map(Interval).map_err(|_| refusal),
        })
}

/// Reads a time, or an age such as `2h`, as milliseconds since the Unix epoch. A time without an offset is in UTC.
/// The result is never 0.
pub fn parse_moment(text: &str, now_ms: u64) -> Result<u64, String> {
    let bare = text.trim_matches(|it: char| it.is_whitespace() || "[]\"'".contains(it));
    let absolute = || Some(u64::try_from(timestamp(bare)?.as_millisecond()).unwrap_or(0));
    let ms = if bare.bytes().all(|it| it.is_ascii_digit()) {
        unix_ms(bare)
    } else {
        absolute().or_else(|| Some(now_ms.saturating_sub(age_ms(bare)?)))
    };
    ms.map(|ms| ms.max(1)).ok_or_else(|| {
        format!(
            "{text:?} is not a time: use an age such as 90min or 2h, or a time such as 2030-01-31 23:59 +02:00, which is in UTC without the offset"
        )
    })
}

/// Only these lengths cannot be mistaken for each other, or for a date without hyphens.
fn unix_ms(digits: &str) -> Option<u64> {
    let number: u64 = digits.parse().ok().filter(|_| digits.starts_with('1'))?;
    match digits.len() {
        10 => Some(number * 1_000),
        13 => Some(number),
        _ => None,
    }
}

fn age_ms(text: &str) -> Option<u64> {
    let age = text.strip_suffix(" ago").unwrap_or(text);
    parse_duration(age).ok().map(Interval::as_ms)
}

fn timestamp(text: &str) -> Option<Timestamp> {
    let is_offset = |word: &str| word.starts_with(['+', '-']);
    let mut words: Vec<&str> = text.split_whitespace().collect();
    // Go prints the zone's abbreviation after the offset. Alone, one is ambiguous.
    if let [.., offset, zone] = words[..]
        && is_offset(offset)
        && zone.bytes().all(|it| it.is_ascii_uppercase())
    {
        words.pop();
    }
    for word in &mut words {
        if matches!(*word, "UTC" | "utc" | "GMT" | "Z") {
            *word = "+0000";
        }
    }
    let spaced = words.join(" ");
    let iso = spaced.replace(" +", "+").replace(" -", "-");
    let iso = iso.replacen('/', "-", if iso.find('/') == Some(4) { 2 } else { 0 });
    // A civil time would ignore an offset or a zone, so it comes last and must have neither.
    let is_civil = !iso.contains(['+', '[']) && iso.matches('-').count() == 2;
    let civil = || Offset::UTC.to_timestamp(iso.parse::<DateTime>().ok()?).ok();
    let mut formatted = FORMATS.iter();
    (iso.parse().ok())
        .or_else(|| formatted.find_map(|format| Timestamp::strptime(format, &spaced).ok()))
        .or_else(|| {
            Some(
                fmt::rfc2822::parse(&spaced)
                    .ok()
                    .filter(|_| words.last().is_some_and(|it| is_offset(it)))?
                    .timestamp(),
            )
        })
        .or_else(|| civil().filter(|_| is_civil))
}

#[cfg(test)]
mod tests {
    use super::{parse_duration, parse_moment};

    /// 2027-01-03T06:00:00Z.
    const SIX_MS: u64 = 1_798_956_000_000;

    #[test]
    fn typed_and_logged_spellings_give_the_same_time() {
        for text in [
            "1h",
            " 60min ago",
            "2027-01-03 06:00",
            "2027-01-03T06:00:00Z\r",
            "2027-01-03 06:00 UTC",
            "2027-01-03T08:00:00.000+02:00",
            "2027-01-03T00:30-05:30",
            "2027-01-03 06:00:00,000",
            "2027-01-03 08:00:00+02",
            "2027-01-03 01:00:00 -0500",
            "2027-01-03 07:00:00.000 +0100 CET",
            "2027/01/03 06:00:00",
            "[03/Jan/2027:08:00:00 +0200]",
            "Sun, 03 Jan 2027 06:00:00 GMT",
            "Sun Jan  3 06:00:00 UTC 2027",
            "1798956000",
            "1798956000000",
        ] {
            assert_eq!(parse_moment(text, SIX_MS + 3_600_000), Ok(SIX_MS), "{text}");
        }
        assert_eq!(parse_moment("2027-01-03", 0), Ok(SIX_MS - 6 * 3_600_000));
        assert_eq!(parse_moment("100years", 5), Ok(1));
    }

    #[test]
    fn a_duration_needs_an_unambiguous_unit() {
        let ms = |text| parse_duration(text).map(crate::Interval::as_ms);
        for text in ["90m", " 90 min ", "1.5h", "1h 30min", "90 minutes", "5400s"] {
            assert_eq!(ms(text), Ok(5_400_000), "{text}");
        }
        for text in ["5M", "1h 5M", "5", "", "soon", "-5s"] {
            assert!(ms(text).is_err(), "{text}");
        }
    }

    #[test]
    fn empty_and_ambiguous_values_are_refused() {
        for text in [
            "",
            " ",
            "0",
            "30",
            "30M",
            "today",
            "06:00",
            "03/01/2027",
            "2027010306",
            "2027-01-03 06:00 CET",
            "2027-01-03T06:00[Europe/Berlin]",
            "Sun, 03 Jan 2027 06:00:00 IST",
            "2027-02-30",
        ] {
            assert!(parse_moment(text, SIX_MS).is_err(), "{text}");
        }
    }

    #[test]
    fn every_offset_is_applied() {
        for minutes in (-14 * 60_i64..=14 * 60).step_by(15) {
            let (sign, size) = (if minutes < 0 { '-' } else { '+' }, minutes.abs());
            let expected = (SIX_MS + 2).checked_add_signed(minutes * -60_000);
            for (separator, gap) in [("T", ""), (" ", " ")] {
                let offset = format!("{gap}{sign}{:02}:{:02}", size / 60, size % 60);
                let text = format!("2027-01-03{separator}06:00:00.002{offset}");
                assert_eq!(parse_moment(&text, 0).ok(), expected, "{text}");
            }
        }
    }
}
