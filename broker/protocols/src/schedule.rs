//! The words that put a message off, with ActiveMQ's names and one of Artemis's: headers of STOMP,
//! properties of JMS.

use std::ops::Deref;

use replicamq_core::{Compatibility, Cron, Difference, Repeat, Schedule};
use thiserror::Error;

/// What begins so and is none of the words below is a slip that would change when a message comes.
pub(crate) const PREFIX: &str = "AMQ_SCHEDULED_";

/// What there is, for who wrote another.
pub(crate) const KNOWN: &str = "the AMQ_SCHEDULED_ properties are DELAY, PERIOD, REPEAT and CRON";

pub(crate) const DELAY: &str = "AMQ_SCHEDULED_DELAY";
const PERIOD: &str = "AMQ_SCHEDULED_PERIOD";
const REPEAT: &str = "AMQ_SCHEDULED_REPEAT";
const CRON: &str = "AMQ_SCHEDULED_CRON";

/// Artemis's: when, in milliseconds since 1970.
const DELIVERY: &str = "_AMQ_SCHED_DELIVERY";

/// Whether a name that is none of the [`Words`] is refused as a typing error. ActiveMQ passes it on.
pub(crate) fn is_refused(name: &str, compatibility: Compatibility) -> bool {
    name.starts_with(PREFIX) && !compatibility.selects(Difference::SchedulerInput)
}

/// A value that does not say when.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("{name}:{value} is not {expected}")]
pub struct Unclear {
    /// Of what.
    pub name: &'static str,
    /// As it was written.
    pub value: String,
    /// What may stand there.
    pub expected: &'static str,
}

/// As they were written.
#[derive(Debug, Default)]
pub(crate) struct Words<T> {
    delay: Option<T>,
    period: Option<T>,
    repeat: Option<T>,
    cron: Option<T>,
    delivery: Option<T>,
}

impl<T: Deref<Target = str>> Words<T> {
    /// Where the value of this name belongs, if it is one of them.
    pub(crate) fn place(&mut self, name: &str) -> Option<&mut Option<T>> {
        Some(match name {
            DELAY => &mut self.delay,
            PERIOD => &mut self.period,
            REPEAT => &mut self.repeat,
            CRON => &mut self.cron,
            DELIVERY => &mut self.delivery,
            _ => return None,
        })
    }

    /// What they mean; nothing if none is there.
    pub(crate) fn schedule(
        &self,
        compatibility: Compatibility,
    ) -> Result<Option<Schedule>, Unclear> {
        let [delay, period, repeat, cron, delivery] = [
            &self.delay,
            &self.period,
            &self.repeat,
            &self.cron,
            &self.delivery,
        ]
        .map(Option::as_deref);
        if [delay, period, repeat, cron, delivery] == [None; 5] {
            return Ok(None);
        }
        let period_ms = milliseconds(PERIOD, period)?;
        let repeat = match repeats(repeat, period_ms) {
            Err(unclear) if compatibility.selects(Difference::SchedulerInput) => {
                // ActiveMQ reads the count only of a scheduled message, and never exhausts a negative one.
                if [delay, period, cron, delivery] == [None; 4] {
                    return Ok(None);
                }
                let is_negative = unclear
                    .value
                    .trim()
                    .parse::<i32>()
                    .is_ok_and(i32::is_negative);
                (is_negative && period_ms > 0)
                    .then_some(Repeat::Forever)
                    .ok_or(unclear)
            }
            parsed => parsed,
        };
        // ActiveMQ's users leave it empty for none.
        let cron = cron.filter(|line| !line.trim().is_empty());
        let parse = |line| Cron::parse(line).map_err(|error| unclear(CRON, line, error.expected));
        Ok(Some(Schedule {
            not_before_ms: milliseconds(DELIVERY, delivery)?,
            delay_ms: milliseconds(DELAY, delay)?,
            period_ms,
            repeat: repeat?,
            cron: cron.map(parse).transpose()?,
            ..Schedule::default()
        }))
    }
}

/// A time that is over means now: who counts the milliseconds left may come below 0.
pub(crate) fn milliseconds(name: &'static str, value: Option<&str>) -> Result<u64, Unclear> {
    let Some(value) = value else {
        return Ok(0);
    };
    let number: Result<i64, _> = value.trim().parse();
    match number {
        Ok(number) => Ok(u64::try_from(number).unwrap_or(0)),
        Err(_) => Err(unclear(name, value, "a number of milliseconds")),
    }
}

fn repeats(value: Option<&str>, period_ms: u64) -> Result<Repeat, Unclear> {
    let Some(value) = value else {
        return Ok(Repeat::default());
    };
    match value.trim().parse::<i32>() {
        Ok(-1) if period_ms > 0 => Ok(Repeat::Forever),
        Ok(-1) => {
            let expected =
                "allowed without AMQ_SCHEDULED_PERIOD, the interval between repeated deliveries";
            Err(unclear(REPEAT, value, expected))
        }
        Ok(times) if times >= 0 => Ok(Repeat::Times(times.unsigned_abs())),
        _ => {
            let expected = "a number of deliveries after the first, or -1 to repeat forever";
            Err(unclear(REPEAT, value, expected))
        }
    }
}

fn unclear(name: &'static str, value: &str, expected: &'static str) -> Unclear {
    Unclear {
        name,
        value: value.to_owned(),
        expected,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_repeat_count_that_activemq_accepts_needs_the_compatibility_key() {
        for (period, repeat, expected) in [
            (None, "-1", Ok(None)),
            (Some("5"), "-2", Ok(Some(Repeat::Forever))),
            (Some("0"), "-2", Err(REPEAT)),
            (Some("5"), "often", Err(REPEAT)),
        ] {
            let words = Words {
                period,
                repeat: Some(repeat),
                ..Words::default()
            };
            assert!(words.schedule(Compatibility::Native).is_err());
            let schedule = words.schedule(Compatibility::ActiveMq);
            let repeat = schedule.map(|it| it.map(|it| it.repeat));
            assert_eq!(repeat.map_err(|error| error.name), expected);
        }
    }
}
