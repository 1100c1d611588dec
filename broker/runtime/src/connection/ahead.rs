//! What the node said while the client took nothing: it is written later.

use std::collections::VecDeque;

use replicamq_core::Effect;

/// What is taken from the node while something else is being written. Deliveries are bounded by the core, unless a
/// client subscribes again and again: it is heard no further before it has read some.
const BYTES_MAX: usize = 64 << 20;

/// Of an effect that is no delivery.
const EFFECT_BYTES: usize = 4_096;

/// In the order in which it was said.
#[derive(Debug, Default)]
pub(super) struct Ahead {
    groups: VecDeque<Vec<Effect>>,
    bytes: usize,
}

impl Ahead {
    pub(super) fn push(&mut self, group: Vec<Effect>) {
        self.bytes += bytes(&group);
        self.groups.push_back(group);
    }

    pub(super) fn pop(&mut self) -> Option<Vec<Effect>> {
        let group = self.groups.pop_front()?;
        self.bytes -= bytes(&group);
        Some(group)
    }

    pub(super) fn is_full(&self) -> bool {
        self.bytes >= BYTES_MAX
    }
}

fn bytes(group: &[Effect]) -> usize {
    let each = group.iter().map(|effect| match effect {
        Effect::Deliver(delivery) => {
            size_of::<Effect>() + delivery.message.body.len() + delivery.message.envelope.len()
        }
        _ => EFFECT_BYTES,
    });
    each.sum()
}

#[cfg(test)]
mod tests {
    use replicamq_core::ConnectionId;

    use super::*;

    #[test]
    fn who_asks_for_ever_more_is_heard_no_further() {
        let mut ahead = Ahead::default();
        let connection = ConnectionId(1);
        while !ahead.is_full() {
            ahead.push(vec![Effect::Replaced { connection }; 100]);
        }
        assert!(ahead.pop().is_some());
        assert!(!ahead.is_full());
        while ahead.pop().is_some() {}
        assert_eq!(ahead.bytes, 0);
    }
}
