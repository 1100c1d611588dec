//! Definitions files.

use crate::{DEFINITION_KINDS, Definitions, Entry};

/// Takes two files, separated by a line `---`. Each is refused with a place, or survives an export, and merging the
/// second into the first is idempotent.
pub fn definitions(data: &[u8]) {
    let text = String::from_utf8_lossy(data);
    let (first, second) = text.split_once("\n---\n").unwrap_or((&text, ""));
    let [stored, file] = [first, second].map(|text| {
        let mut parsed = Definitions::parse(text)
            .inspect_err(super::has_words)
            .unwrap_or_default();
        parsed.hash_passwords(|_, password| format!("${}", password.reveal()));
        parsed
    });
    let merged = stored.merged(&file);
    assert_eq!(merged.merged(&file), merged);
    assert_eq!(stored.diff(&merged).is_empty(), stored == merged);
    assert_eq!(merged.index().len(), merged.entries().count());
    assert_eq!(
        Definitions::parse(&merged.to_toml(true)).as_ref(),
        Ok(&merged)
    );
    let public = Definitions::parse(&merged.to_toml(false)).expect("an export is valid");
    assert!(public.entries().all(|entry| entry.password().is_none()));
    assert_eq!(merged.merged(&public), merged);
    for kind in DEFINITION_KINDS {
        if let Ok(entry) = Entry::parse(kind, second).or_else(|_| Entry::parse_json(kind, second)) {
            let again =
                Entry::parse_json(kind, &entry.to_json()).expect("an entry's JSON is valid");
            assert_eq!(again.to_toml(false), entry.to_toml(false));
        }
    }
}

#[test]
fn the_corpus_of_definitions_passes() {
    replicamq_fuzzing::replay("definitions", definitions);
}
