//! JSON text whose long parts are produced while the response is written.
//!
//! The description or the attributes of all beans can be many times larger than the broker's own state.

use std::convert::Infallible;

use axum::body::Body;
use replicamq::host::budget::{SMALL_RESPONSE_BYTES, keep_reservation};
use serde_json::json;

/// About the memory that a bean takes until its entry is written.
const BEAN_BYTES: usize = 1 << 10;

const CHUNK_BYTES: usize = 64 << 10;

#[derive(Default)]
pub(super) struct Text {
    /// Each with the finished text before it.
    deferred: Vec<(String, Box<dyn Iterator<Item = String> + Send>)>,
    end: String,
    deferred_bytes: usize,
}

impl Text {
    /// An object with one entry for each of up to `beans` beans. The values are JSON text. Entries are finished at once
    /// for as long as that takes less memory than their beans.
    pub(super) fn object(
        beans: usize,
        entries: impl Iterator<Item = (String, String)> + Send + 'static,
    ) -> Self {
        let mut entries = entries.enumerate().map(|(index, (key, value))| {
            let comma = if index == 0 { "" } else { "," };
            format!("{comma}{}:{value}", json!(key))
        });
        let (mut text, mut finished) = (Self::from("{".to_owned()), 0);
        while let Some(entry) = entries.next() {
            text.push(&entry);
            finished += 1;
            if text.end.len() > SMALL_RESPONSE_BYTES.max(finished * BEAN_BYTES / 2) {
                let before = std::mem::take(&mut text.end);
                text.deferred_bytes = before.len() + beans * BEAN_BYTES;
                text.deferred.push((before, Box::new(entries)));
                break;
            }
        }
        text.push("}");
        text
    }

    pub(super) fn push(&mut self, text: &str) {
        self.end.push_str(text);
    }

    pub(super) fn append(&mut self, other: Self) {
        self.deferred_bytes += other.deferred_bytes;
        for (before, entries) in other.deferred {
            self.deferred_bytes += self.end.len();
            let before = std::mem::take(&mut self.end) + &before;
            self.deferred.push((before, entries));
        }
        self.push(&other.end);
    }

    pub(super) fn surrounded(mut self, before: &str, after: &str) -> Self {
        let start = self.deferred.first_mut().map(|(start, _)| start);
        start.unwrap_or(&mut self.end).insert_str(0, before);
        self.push(after);
        self
    }

    /// The memory that the text takes until it is written.
    pub(super) fn held_bytes(&self) -> usize {
        self.deferred_bytes + self.end.len()
    }

    pub(super) fn into_body(self) -> Body {
        if self.deferred.is_empty() {
            return self.end.into();
        }
        keep_reservation();
        Body::from_stream(futures::stream::iter(
            self.chunks().map(Ok::<_, Infallible>),
        ))
    }

    fn chunks(self) -> impl Iterator<Item = String> + Send {
        let parts = self.deferred.into_iter();
        let parts = parts.flat_map(|(before, entries)| [before].into_iter().chain(entries));
        let mut parts = parts.chain([self.end]);
        std::iter::from_fn(move || {
            let mut chunk = parts.next()?;
            while chunk.len() < CHUNK_BYTES
                && let Some(part) = parts.next()
            {
                chunk.push_str(&part);
            }
            Some(chunk)
        })
    }
}

impl From<String> for Text {
    fn from(end: String) -> Self {
        Self {
            end,
            ..Self::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;

    #[test]
    fn long_entries_are_deferred_and_the_text_is_the_same() {
        for (count, value_bytes) in [(0, 0), (3, 10_000), (20_000, 50), (500, 10_000)] {
            let value = "v".repeat(value_bytes);
            let entries = || (0..count).map(|number| (format!("\"{number}"), &value));
            let object = || {
                let entries: Vec<_> = entries().map(|(k, v)| (k, json!(v).to_string())).collect();
                Text::object(count, entries.into_iter())
            };
            assert_eq!(object().deferred.is_empty(), count != 500);
            let mut list = object().surrounded("[", ",");
            list.append(object().surrounded("{\"a\":", "}]"));
            assert!(list.held_bytes() < 4 << 20);
            let text: String = list.chunks().collect();
            let expected: Value = entries().map(|(k, v)| (k, v.as_str())).collect();
            let parsed: Value = serde_json::from_str(&text).unwrap();
            assert_eq!(parsed, json!([expected, {"a": expected}]));
        }
    }
}
