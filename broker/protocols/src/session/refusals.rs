//! Collects the errors that a session sent without closing its connection, for the log.

/// The texts that are kept between two calls of [`Session::take_refusals`](super::Session::take_refusals).
const TEXTS_MAX: usize = 16;

/// Requests that were refused.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Refusals {
    /// The errors of the first few.
    pub texts: Vec<String>,
    /// The number of the others.
    pub more: u64,
}

impl Refusals {
    pub(crate) fn add(&mut self, text: &impl ToString) {
        if self.texts.len() < TEXTS_MAX {
            self.texts.push(text.to_string());
        } else {
            self.more += 1;
        }
    }
}
