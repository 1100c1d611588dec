//! The fuzzers' entry point for backup manifests.

use std::path::Path;

use super::Manifest;

/// An accepted manifest survives a round trip, and names only files directly inside its directory.
pub fn manifest(data: &[u8]) {
    let Ok(manifest) = Manifest::parse(data) else {
        return;
    };
    for file in &manifest.files {
        assert_eq!(Path::new(&file.name).file_name(), Some(file.name.as_ref()));
    }
    let again = Manifest::parse(manifest.to_json().as_bytes());
    assert_eq!(again.ok(), Some(manifest));
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_corpus_of_manifests_passes() {
        replicamq_fuzzing::replay("backup_manifest", super::manifest);
    }
}
