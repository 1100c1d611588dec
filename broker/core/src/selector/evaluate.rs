//! A selector's value for one message, in the three-valued logic of SQL: only ActiveMQ's string
//! concatenation allocates.

use std::cell::Cell;
use std::collections::VecDeque;

use super::StringNumbers;
use super::expression::{Between, Comparison, Expression, In, Like};
use super::identifier::Identifier;
use super::limits::SELECTOR_SEARCHED_BYTES_MAX;
use super::number::{Number, Operator};
use super::value::Value;
use crate::compatibility::{Compatibility, Difference};
use crate::util::work;

/// A longer concatenation is unknown.
const JOINED_BYTES_MAX: usize = 64 << 10;

/// The value of an expression, which may be a string that exists nowhere else.
enum Operand<'v> {
    Value(Value<'v>),
    Joined(String),
}

impl Operand<'_> {
    fn value(&self) -> Value<'_> {
        match self {
            Self::Value(value) => *value,
            Self::Joined(text) => Value::Str(text),
        }
    }
}

/// One evaluation: how it reads texts, and where its identifiers have their values.
pub(super) struct Evaluation<'l, L> {
    strings: StringNumbers,
    dialect: Compatibility,
    lookup: &'l L,
    searched_bytes: Cell<u64>,
}

/// Two values, made comparable.
enum Pair<'v> {
    /// One is NULL.
    Unknown,
    Numbers(Number, Number),
    Texts(&'v str, &'v str),
    Bools(bool, bool),
    Unlike,
}

impl<'l, 'v, L: Fn(&'v Identifier) -> Value<'v>> Evaluation<'l, L> {
    pub(super) fn new(strings: StringNumbers, dialect: Compatibility, lookup: &'l L) -> Self {
        Self {
            strings,
            dialect,
            lookup,
            searched_bytes: Cell::new(0),
        }
    }

    /// `None` is unknown. A value that is no boolean is not true.
    pub(super) fn truth(&self, expression: &'v Expression) -> Option<bool> {
        match self.operand(expression).value() {
            Value::Null => None,
            Value::Bool(truth) => Some(truth),
            Value::Long(_) | Value::Double(_) | Value::Str(_) | Value::Other => Some(false),
        }
    }

    fn value(&self, expression: &'v Expression) -> Value<'v> {
        match expression {
            Expression::Literal(literal) => literal.value(),
            Expression::Identifier(identifier) => (self.lookup)(identifier),
            Expression::Not(condition) => self.truth(condition).map(|truth| !truth).into(),
            Expression::And(conditions) => self.all(conditions, true).into(),
            Expression::Or(conditions) => self.all(conditions, false).into(),
            Expression::Compare(left, comparison, right) => {
                let (left, right) = (self.operand(left), self.operand(right));
                self.compare(left.value(), *comparison, right.value())
                    .into()
            }
            Expression::Between(between) => self.between(between).into(),
            Expression::In(list) => self.is_in(list).into(),
            Expression::Like(like) => self.is_like(like).into(),
            Expression::IsNull { value, negated } => {
                Value::Bool((self.operand(value).value() == Value::Null) != *negated)
            }
            Expression::Sign { value, is_minus } => {
                let number = self.number(self.operand(value).value());
                let signed = number.map(|it| if *is_minus { it.negate() } else { it });
                signed.map_or(Value::Null, Value::from)
            }
            Expression::Arithmetic { .. } => match self.operand(expression) {
                Operand::Value(value) => value,
                Operand::Joined(_) => Value::Other,
            },
        }
    }

    fn operand(&self, expression: &'v Expression) -> Operand<'v> {
        let Expression::Arithmetic { first, rest } = expression else {
            return Operand::Value(self.value(expression));
        };
        let first = self.operand(first);
        if self.dialect.selects(Difference::Selectors)
            && let Value::Str(text) = first.value()
            && rest.iter().all(|(operator, _)| *operator == Operator::Add)
        {
            return self
                .join(text, rest)
                .map_or(Operand::Value(Value::Null), Operand::Joined);
        }
        let result = rest
            .iter()
            .fold(self.number(first.value()), |left, (operator, right)| {
                let right = self.number(self.operand(right).value());
                left?.apply(*operator, right?)
            });
        Operand::Value(result.map_or(Value::Null, Value::from))
    }

    /// `None` is unknown.
    fn join(&self, first: &str, rest: &'v [(Operator, Expression)]) -> Option<String> {
        let mut joined = String::new();
        let mut push = |text: &str| {
            (joined.len() + text.len() <= JOINED_BYTES_MAX).then(|| joined.push_str(text))
        };
        push(first)?;
        for (_, next) in rest {
            match self.operand(next).value() {
                Value::Str(text) => push(text),
                Value::Bool(truth) => push(&truth.to_string()),
                Value::Long(number) => push(&number.to_string()),
                Value::Double(number) => push(&format!("{number:?}")),
                Value::Null | Value::Other => None,
            }?;
        }
        Some(joined)
    }

    /// AND, whose neutral condition is true, or OR, whose is false: the other one decides, whatever
    /// else is unknown.
    fn all(&self, conditions: &'v VecDeque<Expression>, neutral: bool) -> Option<bool> {
        let mut result = Some(neutral);
        for condition in conditions {
            match self.truth(condition) {
                Some(truth) if truth == neutral => {}
                Some(truth) => return Some(truth),
                None => result = None,
            }
        }
        result
    }

    fn compare(&self, left: Value<'_>, comparison: Comparison, right: Value<'_>) -> Option<bool> {
        let is_activemq = self.dialect.selects(Difference::Selectors);
        match self.pair(left, right) {
            Pair::Unknown => None,
            Pair::Numbers(left, right) => Some(comparison.holds(left.compare(right))),
            Pair::Texts(left, right) if is_activemq && !comparison.is_equality() => {
                Some(comparison.holds(Some(left.encode_utf16().cmp(right.encode_utf16()))))
            }
            Pair::Texts(left, right) => {
                Some(comparison.is_equality() && comparison.holds(Some(left.cmp(right))))
            }
            Pair::Bools(left, right) => {
                Some(comparison.is_equality() && comparison.holds(Some(left.cmp(&right))))
            }
            Pair::Unlike => Some(is_activemq && comparison == Comparison::NotEqual),
        }
    }

    fn between(&self, between: &'v Between) -> Option<bool> {
        let operands = [&between.value, &between.low, &between.high].map(|one| self.operand(one));
        let [value, low, high] = operands.each_ref().map(Operand::value);
        if between.negated {
            let below = self.compare(value, Comparison::Less, low);
            let above = self.compare(value, Comparison::Greater, high);
            either(below, above)
        } else {
            let below = self.compare(value, Comparison::GreaterOrEqual, low);
            let above = self.compare(value, Comparison::LessOrEqual, high);
            either(below.map(|it| !it), above.map(|it| !it)).map(|outside| !outside)
        }
    }

    /// False, negated or not, if the list has nothing that is like the value; unknown in ActiveMQ's dialect.
    fn is_in(&self, list: &'v In) -> Option<bool> {
        let operand = self.operand(&list.value);
        let (value, set) = (operand.value(), &list.list);
        let of_texts = match value {
            Value::Null => return None,
            Value::Str(text) => set.has_text(text),
            Value::Bool(_) | Value::Long(_) | Value::Double(_) | Value::Other => {
                let converted = set.converted.as_ref();
                let converted = converted.filter(|_| self.strings == StringNumbers::Convert);
                converted.and_then(|it| it.has_number(self.number(value)?))
            }
        };
        let of_numbers = self.number(value).and_then(|it| set.has_number(it));
        match of_texts.max(of_numbers) {
            Some(is_found) => Some(is_found != list.negated),
            None => (!self.dialect.selects(Difference::Selectors)).then_some(false),
        }
    }

    /// False of what is no text. Only ActiveMQ's dialect negates that.
    fn is_like(&self, like: &'v Like) -> Option<bool> {
        match self.operand(&like.value).value() {
            Value::Null => None,
            Value::Str(text) => {
                let bytes = like.pattern.searched_bytes(text);
                self.searched_bytes.update(|it| it + bytes);
                (self.searched_bytes.get() <= SELECTOR_SEARCHED_BYTES_MAX).then(|| {
                    work::charge(bytes / 2);
                    like.pattern.matches(text) != like.negated
                })
            }
            Value::Bool(_) | Value::Long(_) | Value::Double(_) | Value::Other => {
                Some(like.negated && self.dialect.selects(Difference::Selectors))
            }
        }
    }

    fn pair<'a>(&self, left: Value<'a>, right: Value<'a>) -> Pair<'a> {
        match (left, right) {
            (Value::Null, _) | (_, Value::Null) => Pair::Unknown,
            (Value::Str(left), Value::Str(right)) => Pair::Texts(left, right),
            (Value::Bool(left), Value::Bool(right)) => Pair::Bools(left, right),
            (Value::Bool(truth), Value::Str(text)) | (Value::Str(text), Value::Bool(truth))
                if self.strings == StringNumbers::Convert =>
            {
                Pair::Bools(text.eq_ignore_ascii_case("true"), truth)
            }
            (left, right) => match (self.number(left), self.number(right)) {
                (Some(left), Some(right)) => Pair::Numbers(left, right),
                _ => Pair::Unlike,
            },
        }
    }

    /// `None`: it is no number.
    fn number(&self, value: Value<'_>) -> Option<Number> {
        match value {
            Value::Long(number) => Some(Number::Exact(number)),
            Value::Double(number) => Some(Number::Approximate(number)),
            Value::Str(text) if self.strings == StringNumbers::Convert => Number::read(text),
            Value::Null | Value::Bool(_) | Value::Str(_) | Value::Other => None,
        }
    }
}

/// OR.
fn either(left: Option<bool>, right: Option<bool>) -> Option<bool> {
    match (left, right) {
        (Some(true), _) | (_, Some(true)) => Some(true),
        (Some(false), Some(false)) => Some(false),
        _ => None,
    }
}
