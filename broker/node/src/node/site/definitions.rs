//! Reads the stored definitions on a master without a broker, whose admin port needs them for logins.
//!
//! The store changes between reads, so the revisions are read before and after the document and must be equal.

use bytes::Bytes;
use replicamq_core::admin::StoredDefinitions;
use replicamq_core::{Boot, Limits, LoadRequest};

use super::POLL_MS;

/// Above the tokens of the site's state machine.
pub(super) const TOKEN: u64 = 1 << 39;

/// Kinds of keys in the core's keyspace. The core bounds the size of both ranges.
const REVISION_KIND: u8 = Boot::DEFINITIONS_KINDS[0];
const DOCUMENT_KIND: u8 = Boot::DEFINITIONS_KINDS[1];

type Pairs = Vec<(Bytes, Bytes)>;

#[derive(Debug, Default)]
pub(super) struct DefinitionsReader {
    /// The last result, after the revisions that identify it.
    current: Option<(Pairs, StoredDefinitions)>,
    reading: Option<Reading>,
    due_ms: u64,
}

#[derive(Debug)]
enum Reading {
    Revisions,
    Document { revisions: Pairs },
    RevisionsAgain { revisions: Pairs, document: Pairs },
}

impl DefinitionsReader {
    pub(super) fn current(&self) -> Option<&StoredDefinitions> {
        self.current.as_ref().map(|(_, definitions)| definitions)
    }

    pub(super) fn invalidate(&mut self) {
        self.current = None;
    }

    pub(super) fn poll(&mut self, now_ms: u64) -> Option<LoadRequest> {
        (self.reading.is_none() && now_ms >= self.due_ms).then(|| {
            self.due_ms = now_ms + POLL_MS;
            self.read(REVISION_KIND, Reading::Revisions)
        })
    }

    /// Takes a whole range, or `None` to abandon this attempt. Returns the next read.
    pub(super) fn loaded(&mut self, pairs: Option<Pairs>) -> Option<LoadRequest> {
        match (self.reading.take()?, pairs?) {
            (Reading::Revisions, revisions) => {
                let has_changed = self.current.as_ref().is_none_or(|it| it.0 != revisions);
                has_changed.then(|| self.read(DOCUMENT_KIND, Reading::Document { revisions }))
            }
            (Reading::Document { revisions }, document) => Some(self.read(
                REVISION_KIND,
                Reading::RevisionsAgain {
                    revisions,
                    document,
                },
            )),
            (
                Reading::RevisionsAgain {
                    revisions,
                    document,
                },
                again,
            ) if again == revisions => {
                let mut boot = Boot::new(Limits::default());
                boot.add([again, document].concat()).ok()?;
                self.current = Some((revisions, boot.definitions()?.clone()));
                None
            }
            (Reading::RevisionsAgain { .. }, _) => None,
        }
    }

    fn read(&mut self, kind: u8, reading: Reading) -> LoadRequest {
        self.reading = Some(reading);
        LoadRequest {
            token: TOKEN,
            from: Bytes::copy_from_slice(&[kind]),
            to: Bytes::copy_from_slice(&[kind + 1]),
            pairs_max: usize::MAX,
            bytes_max: usize::MAX,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn range(kind: u8, number: u64, value: &'static [u8]) -> Pairs {
        let key = [&[kind][..], &number.to_be_bytes()].concat();
        vec![(key.into(), Bytes::from_static(value))]
    }

    #[test]
    fn a_document_is_taken_only_if_it_is_complete_and_did_not_change_while_it_was_read() {
        let (mut reader, mut now_ms) = (DefinitionsReader::default(), 0);
        let mut attempt = |before, text, after| {
            // A revision whose document has three bytes.
            let revision = |version| Some(range(REVISION_KIND, version, b"\x20\x03"));
            now_ms += POLL_MS;
            reader.poll(now_ms).unwrap();
            reader.loaded(revision(before)).unwrap();
            reader.loaded(Some(range(DOCUMENT_KIND, 0, text))).unwrap();
            assert_eq!(reader.loaded(revision(after)), None);
            reader.current().map(|it| (it.version, it.document.clone()))
        };
        assert_eq!(attempt(1, b"two", 2), None);
        assert_eq!(attempt(2, b"two", 2), Some((2, "two".into())));
        assert_eq!(attempt(3, b"ne", 3), Some((2, "two".into())));
        assert_eq!(attempt(3, b"new", 3), Some((3, "new".into())));
    }
}
