//! `manifest.json`, which lists the files of a backup. A valid manifest never names a path outside its backup.

use std::time::{Duration, UNIX_EPOCH};

use replicamq_proto::admin::v1::BackupHeader;
use serde::{Deserialize, Serialize};
use thiserror::Error;

const FORMAT: &str = "replicamq-backup";
const VERSION: u64 = 1;

/// Enough for about 400,000 files, or several terabytes.
pub const MANIFEST_BYTES_MAX: u64 = 64 << 20;

const NAME_BYTES_MAX: usize = 255;

/// The end of the year 9999, the last time that RFC 3339 can express.
const TIME_MS_MAX: u64 = 253_402_300_799_999;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Manifest {
    format: String,
    version: u64,
    /// The release of the broker.
    pub release: String,
    pub broker_name: String,
    /// The node that was master.
    pub node: String,
    /// RFC 3339, by that node's clock.
    pub taken: String,
    /// With `sequence`, the last log entry that the backup includes.
    pub epoch: u64,
    pub sequence: u64,
    /// In ascending order of their names.
    pub files: Vec<StoreFile>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoreFile {
    pub name: String,
    pub bytes: u64,
    /// In lowercase hexadecimal.
    pub sha256: String,
}

/// The fields that every version has.
#[derive(Deserialize)]
struct Kind {
    format: String,
    version: u64,
}

#[derive(Debug, Error)]
pub enum ManifestError {
    #[error("the manifest is malformed: {0}")]
    Malformed(#[from] serde_json::Error),
    #[error("the manifest does not describe a ReplicaMQ backup")]
    Foreign,
    #[error(
        "the backup has format version {0}, but this release reads version {VERSION}: use the release that wrote it, or a later one"
    )]
    Version(u64),
    #[error("the list of files has an invalid, repeated or misplaced name: {0:?}")]
    Name(String),
}

impl Manifest {
    /// The manifest of a backup that is about to be downloaded. Its checksums are empty.
    pub fn announced(header: BackupHeader) -> Result<Self, ManifestError> {
        let taken = UNIX_EPOCH + Duration::from_millis(header.taken_ms.min(TIME_MS_MAX));
        let files = header.files.into_iter().map(|file| StoreFile {
            name: file.name,
            bytes: file.bytes,
            sha256: String::new(),
        });
        Self {
            format: FORMAT.to_owned(),
            version: VERSION,
            release: header.release,
            broker_name: header.broker_name,
            node: header.node,
            taken: humantime::format_rfc3339_seconds(taken).to_string(),
            epoch: header.epoch,
            sequence: header.sequence,
            files: files.collect(),
        }
        .checked()
    }

    pub fn parse(text: &[u8]) -> Result<Self, ManifestError> {
        let kind: Kind = serde_json::from_slice(text)?;
        if kind.format != FORMAT {
            return Err(ManifestError::Foreign);
        }
        if kind.version != VERSION {
            return Err(ManifestError::Version(kind.version));
        }
        serde_json::from_slice::<Self>(text)?.checked()
    }

    pub fn to_json(&self) -> String {
        serde_json::to_string_pretty(self).expect("a manifest has only text and numbers") + "\n"
    }

    /// The size of all files.
    pub fn bytes(&self) -> u64 {
        let sizes = self.files.iter().map(|file| file.bytes);
        sizes.fold(0, u64::saturating_add)
    }

    fn checked(self) -> Result<Self, ManifestError> {
        let mut previous = "";
        for StoreFile { name, .. } in &self.files {
            let is_plain = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '-' | '_');
            let is_valid = name.len() <= NAME_BYTES_MAX
                && !name.starts_with('.')
                && name.chars().all(is_plain);
            if !is_valid || name.as_str() <= previous {
                return Err(ManifestError::Name(name.clone()));
            }
            previous = name;
        }
        Ok(self)
    }
}

#[cfg(test)]
mod tests {
    use rand::rngs::StdRng;
    use rand::{RngExt, SeedableRng};
    use replicamq_proto::admin::v1::BackupFile;

    use super::*;

    fn listing(names: &[&str]) -> Result<Manifest, ManifestError> {
        let files = names.iter().map(|name| BackupFile {
            name: (*name).to_owned(),
            bytes: u64::MAX,
        });
        Manifest::announced(BackupHeader {
            files: files.collect(),
            taken_ms: u64::MAX,
            ..BackupHeader::default()
        })
    }

    #[test]
    fn only_distinct_plain_names_are_accepted() {
        assert!(listing(&["000009.sst", "CURRENT", "MANIFEST-000005"]).is_ok());
        let long = "a".repeat(NAME_BYTES_MAX + 1);
        for name in ["", "..", "../a", "/a", "a/b", "a\0", "a\n", &long] {
            assert!(matches!(listing(&[name]), Err(ManifestError::Name(_))));
        }
        assert!(listing(&["a", "a"]).is_err() && listing(&["b", "a"]).is_err());
    }

    #[test]
    fn a_later_version_is_recognized_without_the_other_fields() {
        let later = Manifest::parse(br#"{"format": "replicamq-backup", "version": 2}"#);
        assert!(matches!(later, Err(ManifestError::Version(2))));
        let foreign = Manifest::parse(br#"{"format": "other", "version": 1}"#);
        assert!(matches!(foreign, Err(ManifestError::Foreign)));
    }

    #[test]
    fn a_mutated_manifest_is_refused_or_safe() {
        let manifest = listing(&["000009.sst", "CURRENT"]).unwrap();
        let text = manifest.to_json().into_bytes();
        assert_eq!(Manifest::parse(&text).unwrap(), manifest);
        let mut random = StdRng::seed_from_u64(1);
        for _ in 0..2_000 {
            let mut mutated = text.clone();
            let bytes = b"/.\\\"0\0\xff";
            mutated[random.random_range(..text.len())] = bytes[random.random_range(..bytes.len())];
            crate::backup::fuzz::manifest(&mutated);
        }
    }
}
