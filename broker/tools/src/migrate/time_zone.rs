//! Finds the time zone in which ActiveMQ runs cron jobs. It does not report that zone, but it schedules by it.
//!
//! One marker for each month asks for noon on a Wednesday, a day on which no zone changes its offset. The markers'
//! due times give the zone's offset throughout a year, and those offsets select a rule.

use std::iter::once;

use replicamq_config::{LocalZone, known_time_zones};
use replicamq_core::TimeZone;

use super::report::Row;
use super::scheduler::{Census, Scheduler};
use super::sweep::Window;

const UNKNOWN: &str = "cron jobs cannot move, because this machine does not know ActiveMQ's time zone: install tzdata, or set TZ to that zone's POSIX rule";

const MINUTE_MS: u64 = 60_000;
const DAY_MINUTES: u64 = 24 * 60;
const WEEK_MINUTES: u64 = 7 * DAY_MINUTES;
const YEAR_MS: u64 = 365 * DAY_MINUTES * MINUTE_MS;
const MONTHS: usize = 12;

/// Delays the markers beyond any real job, and keeps them apart from the marker of the scheduler itself.
const DELAY_MS: u64 = 70 * YEAR_MS;

/// In minutes after the start of a week since 1970, which is a Thursday.
const WEDNESDAY_NOON: u64 = 6 * DAY_MINUTES + 12 * 60;

/// The source's zone, if a selected job needs it. If it stays unknown, that is the problem of the jobs' `row`.
pub(super) async fn for_jobs(
    scheduler: &mut Scheduler<'_>,
    census: &Census,
    row: &mut Row,
) -> anyhow::Result<Option<TimeZone>> {
    if !census.has_cron {
        return Ok(None);
    }
    let noons_ms = wednesday_noons(scheduler).await?;
    let candidates = LocalZone::find().zone.into_iter().chain(known_time_zones());
    let zone = matching(&noons_ms, candidates).filter(|_| noons_ms.len() == MONTHS);
    if zone.is_none() {
        row.problem = Some(UNKNOWN.to_owned());
    }
    Ok(zone)
}

async fn wednesday_noons(scheduler: &mut Scheduler<'_>) -> anyhow::Result<Vec<u64>> {
    let first_ms = scheduler.now_ms() / MINUTE_MS * MINUTE_MS + DELAY_MS - MINUTE_MS;
    // A power of two of minutes, about two years, so that halving ends at whole minutes.
    let last_ms = first_ms + (MINUTE_MS << 20) - 1;
    let window = Window { first_ms, last_ms };
    for month in 1..=MONTHS {
        let cron = format!("0 12 * {month} 3");
        scheduler.add_cron_marker(&cron, DELAY_MS).await?;
    }
    let due_ms = due_minutes(scheduler, window).await?;
    scheduler.remove_window(window).await?;
    Ok(due_ms.iter().map(|due_ms| due_ms - DELAY_MS).collect())
}

/// The minute in which each of our markers in `window` is due.
async fn due_minutes(scheduler: &mut Scheduler<'_>, window: Window) -> anyhow::Result<Vec<u64>> {
    let (mut windows, mut found) = (vec![window], Vec::new());
    while let Some(window) = windows.pop() {
        let count = scheduler.count_own(window).await?;
        match window.halves() {
            _ if count == 0 => {}
            Some(halves) if window.last_ms - window.first_ms >= MINUTE_MS => {
                windows.extend(<[Window; 2]>::from(halves));
            }
            _ => found.extend(std::iter::repeat_n(window.first_ms, count)),
        }
    }
    Ok(found)
}

/// Local time minus UTC at a time that is noon on a Wednesday locally.
fn offset_minutes(noon_ms: u64) -> i64 {
    let in_week = noon_ms / MINUTE_MS % WEEK_MINUTES;
    let shifted = (WEDNESDAY_NOON + WEEK_MINUTES * 3 / 2 - in_week) % WEEK_MINUTES;
    shifted.cast_signed() - (WEEK_MINUTES / 2).cast_signed()
}

/// The first candidate in which all these times are noon on a Wednesday, or else a zone without daylight saving.
fn matching(noons_ms: &[u64], candidates: impl Iterator<Item = TimeZone>) -> Option<TimeZone> {
    let fixed = TimeZone::fixed(offset_minutes(*noons_ms.first()?).try_into().ok()?)?;
    candidates.chain(once(fixed)).find(|zone| {
        noons_ms.iter().all(|noon_ms| {
            zone.offset_ms(*noon_ms) == Some(offset_minutes(*noon_ms) * MINUTE_MS.cast_signed())
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Noon UTC on Wednesday, 2027-01-06, and on 2027-07-07.
    const NOONS_MS: [u64; 2] = [1_799_236_800_000, 1_814_961_600_000];
    const OSLO: &str = "CET-1CEST,M3.5.0,M10.5.0/3";
    const SYDNEY: &str = "AEST-10AEDT,M10.1.0,M4.1.0/3";

    fn found(offsets_minutes: [i64; 2]) -> Option<String> {
        let noons_ms = NOONS_MS.iter().zip(offsets_minutes);
        let noons_ms = noons_ms.map(|(ms, minutes)| ms.saturating_add_signed(-minutes * 60_000));
        let candidates = [SYDNEY, OSLO].into_iter().filter_map(TimeZone::parse);
        let zone = matching(&noons_ms.collect::<Vec<_>>(), candidates)?;
        Some(zone.as_str().to_owned())
    }

    #[test]
    fn the_offsets_of_a_year_select_the_rule() {
        assert_eq!(found([60, 120]).as_deref(), Some(OSLO));
        assert_eq!(found([660, 600]).as_deref(), Some(SYDNEY));
        assert_eq!(found([60, 60]).as_deref(), Some("<+0100>-01:00"));
        assert_eq!(found([840, 840]).as_deref(), Some("<+1400>-14:00"));
        assert_eq!(found([-570, -570]).as_deref(), Some("<-0930>+09:30"));
        assert_eq!(found([-300, -240]), None);
    }
}
