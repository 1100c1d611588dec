//! The literals of an `IN`, sorted for binary search.

use super::expression::Literal;
use super::number::Number;

#[derive(Debug, Clone)]
pub(super) struct List {
    texts: Box<[Box<str>]>,
    exact: Box<[i64]>,
    approximate: Box<[f64]>,
    /// The numbers that the texts can be read as.
    pub(super) converted: Option<Box<Self>>,
}

impl List {
    pub(super) fn new(literals: Vec<Literal>) -> Self {
        let (mut texts, mut exact, mut approximate) = (Vec::new(), Vec::new(), Vec::new());
        let mut converted = Vec::new();
        for literal in literals {
            match literal {
                Literal::Text(text) => {
                    converted.extend(Number::read(&text).map(Literal::Number));
                    texts.push(text);
                }
                Literal::Number(Number::Exact(number)) => exact.push(number),
                Literal::Number(Number::Approximate(number)) => approximate.push(number),
                Literal::Bool(_) => unreachable!("the parser accepts only texts and numbers"),
            }
        }
        texts.sort_unstable();
        exact.sort_unstable();
        approximate.sort_unstable_by(f64::total_cmp);
        Self {
            texts: texts.into(),
            exact: exact.into(),
            approximate: approximate.into(),
            converted: (!converted.is_empty()).then(|| Box::new(Self::new(converted))),
        }
    }

    /// `None` if the list has no text.
    pub(super) fn has_text(&self, text: &str) -> Option<bool> {
        let found = self.texts.binary_search_by(|it| (**it).cmp(text));
        (!self.texts.is_empty()).then_some(found.is_ok())
    }

    /// `None` if the list has no number.
    pub(super) fn has_number(&self, number: Number) -> Option<bool> {
        let order = |it: Number| it.compare(number).unwrap_or(std::cmp::Ordering::Less);
        let exact = self.exact.binary_search_by(|it| order(Number::Exact(*it)));
        let approximate = (self.approximate).binary_search_by(|it| order(Number::Approximate(*it)));
        let has_numbers = !(self.exact.is_empty() && self.approximate.is_empty());
        has_numbers.then_some(exact.is_ok() || approximate.is_ok())
    }

    pub(super) fn heap_bytes(&self) -> usize {
        let texts = self
            .texts
            .iter()
            .map(|it| size_of_val(it) + super::size::allocated(it.len()));
        let converted = self.converted.as_ref();
        texts.sum::<usize>()
            + size_of_val(&*self.exact)
            + size_of_val(&*self.approximate)
            + converted.map_or(0, |it| size_of::<Self>() + it.heap_bytes())
    }
}
