//! How a queue delivers the messages of a group.

/// The values of the policy setting `group_dispatch`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum GroupDispatch {
    /// A group stays with one consumer, which may prefetch several of its messages.
    Sticky,
    /// A message is delivered only after all earlier messages of its group are finished, to any consumer.
    Ordered,
}
