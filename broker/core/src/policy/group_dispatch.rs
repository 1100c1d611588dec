//! How a queue delivers the messages of a group.

use crate::api::address::{Address, DestinationKind};
use crate::pattern::Pattern;
use crate::policy::Policies;

/// The values of the policy setting `group_dispatch`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum GroupDispatch {
    /// A group stays with one consumer, which may prefetch several of its messages.
    Sticky,
    /// A message is delivered only after all earlier messages of its group are finished, to any consumer.
    Ordered,
}

impl Policies {
    /// Whether the address is that of a queue with ordered groups, or a wildcard that can match one.
    pub(crate) fn may_order_groups(&self, address: Address<'_>) -> bool {
        let (DestinationKind::Queue, Ok(wanted)) = (address.kind, Pattern::parse(address.name))
        else {
            return false;
        };
        let mut overriding: Vec<&Pattern> = Vec::new();
        let stays_ordered =
            |names: &str, overriding: &[&Pattern]| !overriding.iter().any(|it| it.covers(names));
        for rule in self.rules.iter().rev() {
            match rule.settings.group_dispatch {
                Some(GroupDispatch::Sticky) => overriding.push(&rule.pattern),
                Some(GroupDispatch::Ordered) => {
                    let common = rule.pattern.intersection(&wanted);
                    if common.is_some_and(|it| stays_ordered(&it.to_string(), &overriding)) {
                        return true;
                    }
                }
                None => {}
            }
        }
        self.usual.group_dispatch == GroupDispatch::Ordered
            && stays_ordered(address.name, &overriding)
    }
}
