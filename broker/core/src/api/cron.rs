//! Times that come again and again, as a line of five fields says: minute, hour, day of the month,
//! month, day of the week.
//!
//! By default times are UTC and steps count from the start of their range. In ActiveMQ's dialect a step
//! selects its multiples, and the schedule has a time zone.

use thiserror::Error;

use crate::compatibility::{Compatibility, Difference};
use crate::util::time_zone::TimeZone;

/// A line may be so long: what is stored and looked at is bounded.
const TEXT_BYTES_MAX: usize = 256;

const DAY_MS: u64 = 86_400_000;
const MINUTE_MS: u64 = 60_000;

/// The 29th of February is away from the next by eight years at the most.
const DAYS_MAX: u64 = 8 * 366;

const ALL_WEEKDAYS: u64 = 0b111_1111;

/// What may stand in a field.
struct Field {
    first: u32,
    last: u32,
    /// ActiveMQ accepts values up to this one, as in `8-24`. Those above `last` never match.
    accepted: u32,
    expected: &'static str,
}

const MINUTE: Field = Field {
    first: 0,
    last: 59,
    accepted: 60,
    expected: "a cron expression whose first field is a minute: 0 to 59, lists (1,5), ranges (1-5), steps (*/5) or *",
};
const HOUR: Field = Field {
    first: 0,
    last: 23,
    accepted: 24,
    expected: "a cron expression whose second field is an hour: 0 to 23, lists (1,5), ranges (1-5), steps (*/5) or *",
};
const DAY: Field = Field {
    first: 1,
    last: 31,
    accepted: 32,
    expected: "a cron expression whose third field is a day of the month: 1 to 31, lists (1,5), ranges (1-5), steps (*/5) or *",
};
const MONTH: Field = Field {
    first: 1,
    last: 12,
    accepted: 12,
    expected: "a cron expression whose fourth field is a month: 1 to 12, lists (1,5), ranges (1-5), steps (*/5) or *",
};
/// Sunday is 0, and 7 as well.
const WEEKDAY: Field = Field {
    first: 0,
    last: 7,
    accepted: 7,
    expected: "a cron expression whose fifth field is a day of the week: 0 (Sunday) to 6, lists (1,5), ranges (1-5), steps (*/2) or *",
};

/// A line is none, or names no time that ever comes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
#[error("not {expected}")]
pub struct CronError {
    /// What would be right.
    pub expected: &'static str,
}

/// A line that was understood.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Cron {
    text: Box<str>,
    /// Bit 7 stands for minute 7, and so on.
    minutes: u64,
    hours: u64,
    days: u64,
    months: u64,
    weekdays: u64,
    /// Both day fields leave out some of their values, and a date that matches either is due.
    either_day: bool,
    dialect: Compatibility,
    /// `None` is UTC.
    zone: Option<Box<TimeZone>>,
}

impl Cron {
    /// Understands a line such as `0 8 * * 1-5`.
    pub fn parse(text: &str) -> Result<Self, CronError> {
        Self::parse_in(text, Compatibility::Native, None)
    }

    /// The same in a dialect and a time zone.
    fn parse_in(
        text: &str,
        dialect: Compatibility,
        zone: Option<&TimeZone>,
    ) -> Result<Self, CronError> {
        let cron = Self::stored(text, dialect, zone)?;
        if cron.after_local(0).is_none() {
            let expected = "a valid date: the month has no such day";
            return Err(CronError { expected });
        }
        Ok(cron)
    }

    /// Also accepts a line that matches no date, such as `0 0 30 2 0-6`, which release 0.5.0 could store.
    pub(crate) fn stored(
        text: &str,
        dialect: Compatibility,
        zone: Option<&TimeZone>,
    ) -> Result<Self, CronError> {
        let expected = "a cron expression of five fields: minute, hour, day of the month, month, day of the week, such as 0 8 * * 1-5";
        let mut fields = text.split_whitespace();
        let five = [(); 5].map(|()| fields.next());
        let (
            [
                Some(minute),
                Some(hour),
                Some(day),
                Some(month),
                Some(weekday),
            ],
            None,
        ) = (five, fields.next())
        else {
            return Err(CronError { expected });
        };
        if text.len() > TEXT_BYTES_MAX {
            let expected = "a cron expression of at most 256 bytes";
            return Err(CronError { expected });
        }
        let (minutes, hours) = (MINUTE.parse(minute, dialect)?, HOUR.parse(hour, dialect)?);
        let (days, months) = (DAY.parse(day, dialect)?, MONTH.parse(month, dialect)?);
        let weekdays = WEEKDAY.parse(weekday, dialect)?;
        let weekdays = (weekdays | weekdays >> 7) & ALL_WEEKDAYS;
        Ok(Self {
            text: text.into(),
            minutes,
            hours,
            days,
            months,
            weekdays,
            either_day: days.count_ones() < DAY.last && weekdays != ALL_WEEKDAYS,
            dialect,
            zone: zone.filter(|zone| !zone.is_utc()).cloned().map(Box::new),
        })
    }

    /// Whether the line restricts both the day of the month and the weekday. ActiveMQ runs such a line on other dates.
    pub fn restricts_both_days(&self) -> bool {
        self.either_day
    }

    /// The line as it was written.
    pub fn as_str(&self) -> &str {
        &self.text
    }

    /// The line in ActiveMQ's dialect.
    pub(crate) fn in_activemq(&self, zone: Option<&TimeZone>) -> Result<Self, CronError> {
        Self::parse_in(&self.text, Compatibility::ActiveMq, zone)
    }

    pub(crate) fn is_activemq(&self) -> bool {
        self.dialect.selects(Difference::Cron)
    }

    pub(crate) fn zone(&self) -> Option<&TimeZone> {
        self.zone.as_deref()
    }

    /// The first such time after this one, in milliseconds since the Unix epoch.
    ///
    /// A local time that daylight saving skips is due when the clock would have shown it. One that
    /// occurs twice is due once, unless the line matches every hour.
    pub(crate) fn after(&self, now_ms: u64) -> Option<u64> {
        let Some(zone) = &self.zone else {
            return self.after_local(now_ms);
        };
        let offset = zone.offset_ms(now_ms)?;
        let local_ms = self.after_local(now_ms.saturating_add_signed(offset))?;
        let unshifted = local_ms.checked_add_signed(-offset)?;
        let new_offset = zone.offset_ms(unshifted)?;
        let shifted = local_ms.checked_add_signed(-new_offset)?;
        if shifted <= now_ms || zone.offset_ms(shifted)? != new_offset {
            return Some(unshifted);
        }
        let shown_ms = unshifted.checked_add_signed(new_offset)?;
        let is_hourly = self.hours.count_ones() > HOUR.last
            && self.has_day(shown_ms / DAY_MS)
            && self.has_minute(shown_ms % DAY_MS / MINUTE_MS);
        Some(if is_hourly {
            shifted.min(unshifted)
        } else {
            shifted
        })
    }

    /// The same on a clock that never changes its offset.
    fn after_local(&self, now_ms: u64) -> Option<u64> {
        let from = now_ms / MINUTE_MS + 1;
        let first = from * MINUTE_MS / DAY_MS;
        let minutes_a_day = DAY_MS / MINUTE_MS;
        (first..=first + DAYS_MAX)
            .filter(|day| self.has_day(*day))
            .find_map(|day| {
                let midnight = day * minutes_a_day;
                let minutes = from.max(midnight)..midnight + minutes_a_day;
                let mut minutes = minutes.filter(|minute| self.has_minute(minute - midnight));
                minutes.next()
            })
            .map(|minute| minute * MINUTE_MS)
    }

    fn has_minute(&self, minute: u64) -> bool {
        self.hours >> (minute / 60) & 1 == 1 && self.minutes >> (minute % 60) & 1 == 1
    }

    /// `day`: since 1970-01-01, which was a Thursday.
    fn has_day(&self, day: u64) -> bool {
        let (month, day_of_month) = date(day);
        let by_month = self.days >> day_of_month & 1 == 1;
        let by_week = self.weekdays >> ((day + 4) % 7) & 1 == 1;
        let is_named = if self.either_day {
            by_month || by_week
        } else {
            by_month && by_week
        };
        self.months >> month & 1 == 1 && is_named
    }
}

impl Field {
    fn parse(&self, text: &str, dialect: Compatibility) -> Result<u64, CronError> {
        let bits = match text.split_once('/') {
            // The step applies to the whole list before it.
            Some((list, step)) if dialect.selects(Difference::Cron) && number(step).is_some() => {
                let step = number(step).filter(|step| *step > 0);
                let multiples = step.and_then(|step| bits(0, self.last, step));
                self.list(list, dialect)
                    .zip(multiples)
                    .map(|(all, kept)| all & kept)
            }
            _ => self.list(text, dialect),
        };
        let expected = self.expected;
        bits.filter(|bits| *bits != 0).ok_or(CronError { expected })
    }

    fn list(&self, text: &str, dialect: Compatibility) -> Option<u64> {
        text.split(',')
            .try_fold(0, |bits, item| Some(bits | self.item(item, dialect)?))
    }

    /// One number, a range, or everything; each perhaps in steps.
    fn item(&self, text: &str, dialect: Compatibility) -> Option<u64> {
        let (range, step) = match text.split_once('/') {
            Some((range, step)) => (range, number(step)?),
            None => (text, 1),
        };
        let (first, last) = match range.split_once('-') {
            _ if matches!(range, "*" | "?") => (self.first, self.last),
            Some((first, last)) => (number(first)?, number(last)?),
            None => (number(range)?, number(range)?),
        };
        if !(self.first <= first && first <= last && last <= self.accepted && step > 0) {
            return None;
        }
        let first = match dialect {
            Compatibility::Native => first,
            Compatibility::ActiveMq => first.checked_next_multiple_of(step)?,
        };
        bits(first, last.min(self.last), step)
    }
}

/// `last` is below 64, and `step` above 0.
fn bits(first: u32, last: u32, step: u32) -> Option<u64> {
    let numbers = (first..=last).step_by(usize::try_from(step).ok()?);
    Some(numbers.fold(0, |bits, number| bits | 1 << number))
}

/// Digits alone: no sign.
fn number(text: &str) -> Option<u32> {
    let is_number = text.bytes().all(|byte| byte.is_ascii_digit());
    text.parse().ok().filter(|_| is_number)
}

/// Month and day of the month. Years begin in March here, so that a leap day is their last, and
/// are counted in eras of 400, which all have as many days.
fn date(day_since_1970: u64) -> (u64, u64) {
    let day_of_era = (day_since_1970 + 719_468) % 146_097;
    let leap_days = day_of_era / 1_460 + day_of_era / 146_096 - day_of_era / 36_524;
    let year = (day_of_era - leap_days) / 365;
    let day_of_year = day_of_era - (365 * year + year / 4 - year / 100);
    let month = (5 * day_of_year + 2) / 153;
    let day = day_of_year - (153 * month + 2) / 5 + 1;
    (if month < 10 { month + 3 } else { month - 9 }, day)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Saturday, 2026-02-28, 12:34:56 UTC.
    const NOW_MS: u64 = 1_772_282_096_000;
    const HOUR_MS: u64 = 60 * MINUTE_MS;

    fn after(line: &str, now_ms: u64) -> u64 {
        Cron::parse(line).unwrap().after(now_ms).unwrap()
    }

    #[test]
    fn the_next_time_is_found() {
        let midnight = NOW_MS / DAY_MS * DAY_MS;
        for (line, expected) in [
            ("* * * * *", midnight + 12 * HOUR_MS + 35 * MINUTE_MS),
            ("*/20 * * * *", midnight + 12 * HOUR_MS + 40 * MINUTE_MS),
            ("0 * * * *", midnight + 13 * HOUR_MS),
            (
                "34 12 * * *",
                midnight + DAY_MS + 12 * HOUR_MS + 34 * MINUTE_MS,
            ),
            ("5,10 0-3 * * *", midnight + DAY_MS + 5 * MINUTE_MS),
            ("0 0 1 * *", midnight + DAY_MS),
            ("0 0 * * 1-5", midnight + 2 * DAY_MS),
            ("0 0 * * 7", midnight + DAY_MS),
            ("0 0 * 4 *", midnight + 32 * DAY_MS),
            // The third of March, or the first Monday before it.
            ("0 0 3 * 1", midnight + 2 * DAY_MS),
            ("0 0 29 2 *", midnight + 731 * DAY_MS),
        ] {
            assert_eq!(after(line, NOW_MS), expected, "{line}");
        }
        // 2100 is no leap year.
        let in_2096 = 3_981_312_000_000;
        assert_eq!(after("0 0 29 2 *", in_2096), in_2096 + 2_921 * DAY_MS);
    }

    #[test]
    fn a_day_field_with_all_its_values_restricts_nothing() {
        const YEAR_2027_MS: u64 = 1_798_761_600_000;
        for (line, expected) in [
            ("0 6 1 * 0-6", 12),
            ("0 6 1 * 1-7", 12),
            ("0 6 1 * */1", 12),
            ("0 6 */1 * 6", 52),
            ("0 6 1-31 * 1-5", 261),
            ("0 6 1-15,16-32 * 1-5", 261),
            ("0 6 15 * 5", 63),
        ] {
            let native = Cron::parse(line).unwrap();
            assert_eq!(native.restricts_both_days(), expected == 63, "{line}");
            for cron in [native.in_activemq(None).unwrap(), native] {
                let times = std::iter::successors(cron.after(YEAR_2027_MS), |ms| cron.after(*ms));
                let in_2027 = times.take_while(|ms| *ms < YEAR_2027_MS + 365 * DAY_MS);
                assert_eq!(in_2027.count(), expected, "{line}");
            }
        }
    }

    #[test]
    fn a_stored_line_without_a_date_is_never_due_again() {
        assert!(Cron::parse("0 0 30 2 0-6").is_err());
        let stored = Cron::stored("0 0 30 2 0-6", Compatibility::ActiveMq, None);
        assert_eq!(stored.unwrap().after(NOW_MS), None);
    }

    #[test]
    fn what_is_no_line_is_refused_in_words() {
        for (line, words) in [
            ("", "five fields: "),
            ("* * * *", "five fields: "),
            ("* * * * * *", "five fields: "),
            ("60 * * * *", "a minute"),
            ("+5 * * * *", "a minute"),
            ("* 24 * * *", "an hour"),
            ("* * 0 * *", "a day of the month"),
            ("* * * 5-3 *", "a month"),
            ("* * * * 1/0", "a day of the week"),
            ("* * * * mon", "a day of the week"),
            ("0 0 30 2 *", "no such day"),
            (&"*".repeat(300), "five fields: "),
        ] {
            let error = Cron::parse(line).unwrap_err().to_string();
            assert!(error.contains(words), "{line}: {error}");
        }
    }

    fn field(last: u32) -> impl Strategy<Value = String> {
        prop_oneof![
            Just("*".to_owned()),
            (1..=last).prop_map(|number| number.to_string()),
            (1..=last, 1..=last).prop_map(|(a, b)| format!("{}-{}", a.min(b), a.max(b))),
            (1..=last).prop_map(|step| format!("*/{step}")),
        ]
    }

    proptest! {
        #[test]
        fn no_time_is_passed_over(
            line in (field(59), field(23), field(28), field(12), field(6)),
            now_ms in 0..5_000_000_000_000_u64,
            later_ms: u64,
        ) {
            let (minute, hour, day, month, weekday) = line;
            let line = format!("{minute} {hour} {day} {month} {weekday}");
            let next = after(&line, now_ms);
            prop_assert!(next > now_ms && next.is_multiple_of(MINUTE_MS));
            // From any time before it, it is the next one.
            prop_assert_eq!(after(&line, now_ms + later_ms % (next - now_ms)), next);
        }

        #[test]
        fn any_text_is_a_line_or_refused(text in "[0-9*?/, -]{0,30}") {
            drop(Cron::parse(&text).map(|cron| cron.in_activemq(None)));
        }
    }
}
