//! Reads AND, OR and the parentheses around their operands without recursion. A chain of one operator becomes one
//! list, however a generator has put it in parentheses.

use std::collections::VecDeque;

use super::{
    A_CONDITION, Expression, Keyword, Kind, Parsed, Parser, Place, SelectorFault, Symbol, Type,
    what_may_follow,
};
use crate::selector::limits::SELECTOR_HEIGHT_MAX;

/// The operands so far within one pair of parentheses, or outside of all.
#[derive(Default)]
struct Group {
    /// The position of the opening parenthesis.
    from: usize,
    any: Chain,
    /// The operands of AND since the last OR.
    all: Chain,
}

#[derive(Default)]
struct Chain {
    operands: VecDeque<Expression>,
    from: usize,
    height: usize,
}

impl Chain {
    fn push(&mut self, operator: Keyword, operand: Parsed) {
        if self.operands.is_empty() {
            self.from = operand.from;
        }
        match (operator, operand.expression) {
            (Keyword::And, Expression::And(mut inner))
            | (Keyword::Or, Expression::Or(mut inner)) => {
                self.height = self.height.max(operand.height);
                // Moving the shorter list keeps a long chain linear, on whichever side it is nested.
                if inner.len() > self.operands.len() {
                    while let Some(before) = self.operands.pop_back() {
                        inner.push_front(before);
                    }
                    self.operands = inner;
                } else {
                    self.operands.append(&mut inner);
                }
            }
            (_, other) => {
                self.height = self.height.max(operand.height + 1);
                self.operands.push_back(other);
            }
        }
    }
}

impl Parser<'_> {
    pub(super) fn condition(&mut self) -> Result<Parsed, Place> {
        let (mut group, mut outer) = (Group::default(), Vec::new());
        loop {
            while self.closed.is_none() && self.token.kind == Kind::Symbol(Symbol::Open) {
                outer.push(std::mem::take(&mut group));
                group.from = self.token.from;
                self.advance()?;
            }
            let term = self.negation()?;
            let Some(both) = self.link(&mut group.all, Keyword::And, term)? else {
                continue;
            };
            let Some(whole) = self.link(&mut group.any, Keyword::Or, both)? else {
                continue;
            };
            let from = group.from;
            if whole.height > SELECTOR_HEIGHT_MAX {
                let fault = SelectorFault::TooDeep;
                return Err(Place { at: from, fault });
            }
            let Some(enclosing) = outer.pop() else {
                return Ok(whole);
            };
            if !self.take(Kind::Symbol(Symbol::Close))? {
                return Err(self.unexpected(what_may_follow(whole.kind, true)));
            }
            group = enclosing;
            let to = self.end;
            self.closed = Some(Parsed { from, to, ..whole });
        }
    }

    /// Adds an operand to a chain. Returns the whole chain, unless the operator follows.
    fn link(
        &mut self,
        chain: &mut Chain,
        operator: Keyword,
        operand: Parsed,
    ) -> Result<Option<Parsed>, Place> {
        if chain.operands.is_empty() && self.token.kind != Kind::Keyword(operator) {
            return Ok(Some(operand));
        }
        self.check(&operand, &[Type::Condition], A_CONDITION)?;
        chain.push(operator, operand);
        if self.take(Kind::Keyword(operator))? {
            return Ok(None);
        }
        let Chain {
            operands,
            from,
            height,
        } = std::mem::take(chain);
        Ok(Some(Parsed {
            expression: if operator == Keyword::And {
                Expression::And(operands)
            } else {
                Expression::Or(operands)
            },
            kind: Type::Condition,
            from,
            to: self.end,
            height,
        }))
    }
}
