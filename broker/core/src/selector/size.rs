//! The memory and the evaluation cost of a parsed selector.

use super::expression::{Between, Expression, In, Like, Literal};
use super::identifier::Identifier;

/// The memory that an allocation of this length takes.
pub(super) fn allocated(bytes: usize) -> usize {
    bytes.next_multiple_of(16)
}

#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Size {
    pub(super) bytes: usize,
    pub(super) nodes: u64,
    /// How often it names a header or a property.
    pub(super) lookups: u64,
    /// The levels of the tree.
    pub(super) height: usize,
}

impl Size {
    pub(super) fn of(expression: &Expression) -> Self {
        let mut size = Self::default();
        size.add(expression, 1);
        size
    }

    fn add(&mut self, expression: &Expression, level: usize) {
        self.nodes += 1;
        self.height = self.height.max(level);
        let mut below = |child: &Expression| self.add(child, level + 1);
        let own_bytes = match expression {
            Expression::Literal(Literal::Text(text))
            | Expression::Identifier(Identifier::Property(text)) => allocated(text.len()),
            Expression::Literal(_) | Expression::Identifier(_) => 0,
            Expression::Not(value)
            | Expression::IsNull { value, .. }
            | Expression::Sign { value, .. } => {
                below(value);
                0
            }
            Expression::And(all) | Expression::Or(all) => {
                all.iter().for_each(below);
                (all.capacity() - all.len()) * size_of::<Expression>()
            }
            Expression::Compare(left, _, right) => {
                below(left);
                below(right);
                0
            }
            Expression::Between(between) => {
                [&between.value, &between.low, &between.high]
                    .into_iter()
                    .for_each(below);
                size_of::<Between>() - 3 * size_of::<Expression>()
            }
            Expression::In(list) => {
                below(&list.value);
                size_of::<In>() - size_of::<Expression>() + list.list.heap_bytes()
            }
            Expression::Like(like) => {
                below(&like.value);
                size_of::<Like>() - size_of::<Expression>() + like.pattern.heap_bytes()
            }
            Expression::Arithmetic { first, rest } => {
                below(first);
                rest.iter().map(|(_, next)| next).for_each(below);
                rest.len() * align_of::<Expression>()
            }
        };
        self.bytes += size_of::<Expression>() + own_bytes;
        self.lookups += u64::from(matches!(expression, Expression::Identifier(_)));
    }
}
