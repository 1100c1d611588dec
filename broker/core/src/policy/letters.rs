//! Which queue takes what no consumer could: one for all, one for each destination, or none.

use std::sync::Arc;

/// What stands for the name of the destination.
const ORIGIN: char = '*';

/// The name of a queue for dead letters.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeadLetterQueue(Option<Arc<str>>);

impl Default for DeadLetterQueue {
    /// Where users of ActiveMQ look.
    fn default() -> Self {
        Self::named("ActiveMQ.DLQ")
    }
}

impl DeadLetterQueue {
    /// They are dropped.
    pub const NONE: Self = Self(None);

    /// A `*` in it stands for the name of the destination from which a message comes.
    pub fn named(name: &str) -> Self {
        Self(Some(name.into()))
    }

    /// The queue for what comes from a destination of this name.
    pub(crate) fn of(&self, name: &str) -> Option<String> {
        self.0.as_ref().map(|own| own.replace(ORIGIN, name))
    }

    /// The inverse of [`Self::of`]. The name is empty if all destinations share the queue.
    pub(crate) fn origin_of<'a>(&self, queue: &'a str) -> Option<&'a str> {
        let own = self.0.as_deref()?;
        let Some((prefix, _)) = own.split_once(ORIGIN) else {
            return (own == queue).then_some("");
        };
        let rest = queue.strip_prefix(prefix)?;
        let stars = own.matches(ORIGIN).count();
        let name = rest.get(..(queue.len() + stars).checked_sub(own.len())? / stars)?;
        (!name.is_empty() && own.replace(ORIGIN, name) == queue).then_some(name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_star_stands_for_the_destination() {
        let of = |queue: DeadLetterQueue| queue.of("a.b");
        assert_eq!(of(DeadLetterQueue::NONE), None);
        assert_eq!(of(DeadLetterQueue::default()).unwrap(), "ActiveMQ.DLQ");
        assert_eq!(of(DeadLetterQueue::named("*.DLQ")).unwrap(), "a.b.DLQ");
    }
}
