//! The advisories that a policy can turn on or off.

use std::fmt;
use std::str::FromStr;

/// An optional advisory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Optional {
    Delivered,
    Dispatched,
    Consumed,
    Discarded,
    NoConsumer,
    SlowConsumer,
    FastProducer,
    Full,
}

/// The segment after `ActiveMQ.Advisory.`, in the order of [`Optional`].
const NAMES: [&str; 8] = [
    "MessageDelivered",
    "MessageDispatched",
    "MessageConsumed",
    "MessageDiscarded",
    "NoConsumer",
    "SlowConsumer",
    "FastProducer",
    "FULL",
];

/// The optional advisories of a destination. The default, `auto`, leaves the choice to the broker.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct AdvisorySet(Option<[bool; NAMES.len()]>);

impl AdvisorySet {
    /// Whether the policy asks for the advisory.
    pub(crate) fn lists(self, advisory: Optional) -> bool {
        self.0.is_some_and(|listed| listed[advisory as usize])
    }

    /// Whether the policy asks for the advisory or leaves the choice to the broker.
    pub(crate) fn allows(self, advisory: Optional) -> bool {
        self.0.is_none() || self.lists(advisory)
    }
}

impl FromStr for AdvisorySet {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if text == "auto" {
            return Ok(Self(None));
        }
        let mut listed = [false; NAMES.len()];
        for name in text.split(',').map(str::trim).filter(|it| !it.is_empty()) {
            let Some(index) = NAMES.iter().position(|known| *known == name) else {
                let known = NAMES.join(", ");
                return Err(format!(
                    "{name:?} is not an optional advisory: use \"auto\", or some of {known}"
                ));
            };
            listed[index] = true;
        }
        Ok(Self(Some(listed)))
    }
}

impl fmt::Display for AdvisorySet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some(listed) = self.0 else {
            return f.write_str("auto");
        };
        let names = NAMES.into_iter().zip(listed);
        let names: Vec<&str> = names
            .filter_map(|(name, is_on)| is_on.then_some(name))
            .collect();
        f.write_str(&names.join(","))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_set_round_trips_and_unknown_names_are_refused() {
        for bits in 0..=u8::MAX {
            let set = AdvisorySet(Some(std::array::from_fn(|index| (bits >> index) & 1 == 1)));
            assert_eq!(set.to_string().parse::<AdvisorySet>(), Ok(set));
        }
        assert!("FULL,auto".parse::<AdvisorySet>().is_err());
    }
}
