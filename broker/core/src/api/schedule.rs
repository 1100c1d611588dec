//! When a message is delivered, if not at once: a plan, and how far it is carried out.

use bytes::Bytes;
use replicamq_proto::store::v1::Message;

use crate::api::cron::Cron;
use crate::keyspace::schedule::{FOREVER, Record};

/// What a producer wants. One delivery, or a series of them; with a [`Cron`] line, a series each
/// time that it names.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Schedule {
    /// Nothing happens before this time, in milliseconds since the Unix epoch.
    pub not_before_ms: u64,
    /// A series begins so long after the message was sent, or after a time of the line.
    pub delay_ms: u64,
    /// Between two deliveries of a series; before the first, too, if there is no delay.
    pub period_ms: u64,
    /// Deliveries of a series after the first.
    pub repeat: Repeat,
    /// Begins a series again and again. With a single delivery in it, that is at the time itself.
    pub cron: Option<Cron>,
    /// The JMS properties that asked for this schedule, as a primitive map. Browsing shows them with their types.
    pub properties: Bytes,
}

/// How often something happens again.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Repeat {
    /// So often.
    Times(u32),
    /// Until it is removed.
    Forever,
}

impl Default for Repeat {
    fn default() -> Self {
        Self::Times(0)
    }
}

/// A delivery to come.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Due {
    pub(crate) at_ms: u64,
    /// Deliveries of the series after this one.
    pub(crate) left: Repeat,
}

impl Schedule {
    /// The first delivery of the next series; none if the time of the line is too far away to be.
    pub(crate) fn begin(&self, now_ms: u64) -> Option<Due> {
        let now_ms = now_ms.max(self.not_before_ms);
        let delay_ms = match self.delay_ms {
            0 => self.period_ms,
            delay_ms => delay_ms,
        };
        let at_ms = match &self.cron {
            Some(cron) if self.repeat == Repeat::Times(0) => cron.after(now_ms)?,
            Some(cron) => cron.after(now_ms)?.checked_add(delay_ms)?,
            None => now_ms.checked_add(delay_ms)?,
        };
        let left = self.repeat;
        Some(Due { at_ms, left })
    }

    /// What follows a delivery. Those that were missed, say while no master was there, are left
    /// out and count for nothing.
    pub(crate) fn next(&self, due: Due, now_ms: u64) -> Option<Due> {
        let left = match due.left {
            Repeat::Times(0) => {
                self.cron.as_ref()?;
                return self.begin(now_ms);
            }
            Repeat::Times(left) => Repeat::Times(left - 1),
            Repeat::Forever => Repeat::Forever,
        };
        let late_ms = now_ms.saturating_sub(due.at_ms);
        let periods = late_ms.checked_div(self.period_ms).unwrap_or_default() + 1;
        let at_ms = due.at_ms.checked_add(periods * self.period_ms)?;
        Some(Due { at_ms, left })
    }

    /// Whether it means more than one delivery.
    pub(crate) fn is_repeated(&self) -> bool {
        self.cron.is_some() || self.repeat != Repeat::Times(0)
    }

    /// As it is stored.
    pub(crate) fn record(&self, message: Option<Message>, left: Repeat) -> Record {
        let zone = self.cron.as_ref().and_then(Cron::zone);
        Record {
            message,
            delay_ms: self.delay_ms,
            period_ms: self.period_ms,
            repeat: self.repeat.into(),
            left: left.into(),
            cron: self.cron.as_ref().map(|cron| cron.as_str().to_owned()),
            tries: 0,
            activemq_cron: self.cron.as_ref().is_some_and(Cron::is_activemq),
            time_zone: zone.map(|zone| zone.as_str().to_owned()),
            properties: self.properties.clone(),
        }
    }
}

impl From<Repeat> for u32 {
    fn from(repeat: Repeat) -> Self {
        match repeat {
            Repeat::Times(times) => times,
            Repeat::Forever => FOREVER,
        }
    }
}

impl From<u32> for Repeat {
    fn from(times: u32) -> Self {
        match times {
            FOREVER => Self::Forever,
            times => Self::Times(times),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTE_MS: u64 = 60_000;

    /// The times of the first deliveries, each of which is `late_ms` late.
    fn times(schedule: &Schedule, sent_ms: u64, late_ms: u64) -> Vec<u64> {
        let first = schedule.begin(sent_ms);
        let due = std::iter::successors(first, |due| schedule.next(*due, due.at_ms + late_ms));
        due.take(6).map(|due| due.at_ms).collect()
    }

    #[test]
    fn a_series_comes_to_its_end() {
        let mut schedule = Schedule {
            delay_ms: 500,
            ..Schedule::default()
        };
        assert_eq!(times(&schedule, 1_000, 0), [1_500]);
        schedule.period_ms = 100;
        schedule.repeat = Repeat::Times(2);
        assert_eq!(times(&schedule, 1_000, 3), [1_500, 1_600, 1_700]);
        assert_eq!(times(&schedule, 1_000, 250), [1_500, 1_800, 2_100]);
        schedule.delay_ms = 0;
        assert_eq!(times(&schedule, 1_000, 0), [1_100, 1_200, 1_300]);
        schedule.not_before_ms = 5_000;
        schedule.period_ms = 0;
        assert_eq!(times(&schedule, 1_000, 0), [5_000; 3]);
        schedule.repeat = Repeat::Forever;
        schedule.period_ms = 7;
        assert_eq!(times(&schedule, 5_000, 0).len(), 6);
    }

    #[test]
    fn a_line_begins_a_series_again_and_again() {
        let mut schedule = Schedule {
            delay_ms: 500,
            cron: Some(Cron::parse("* * * * *").unwrap()),
            ..Schedule::default()
        };
        let minutes = |of: &[u64]| of.iter().map(|at| at * MINUTE_MS).collect::<Vec<_>>();
        assert_eq!(times(&schedule, 1_000, 0), minutes(&[1, 2, 3, 4, 5, 6]));
        schedule.repeat = Repeat::Times(1);
        schedule.period_ms = 1_000;
        let expected = [1, 2, 3].map(|at| [at * MINUTE_MS + 500, at * MINUTE_MS + 1_500]);
        assert_eq!(times(&schedule, 1_000, 0), expected.concat());
        // A series that takes longer than a minute: what begins meanwhile is left out.
        schedule.period_ms = 2 * MINUTE_MS;
        let expected = [1, 4, 7].map(|at| [at * MINUTE_MS + 500, (at + 2) * MINUTE_MS + 500]);
        assert_eq!(times(&schedule, 1_000, 0), expected.concat());
    }
}
