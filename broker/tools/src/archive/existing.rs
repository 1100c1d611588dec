//! Recognizes the entries of an export file that their target already holds.

use std::collections::{BTreeMap, BTreeSet};

use prost::Message as _;
use replicamq_core::body_fingerprint;
use replicamq_proto::archive::v1::{Entry, Job, Target, TargetKind};
use sha2::{Digest, Sha256};

use super::exporter::Exporter;

type Identity = [u8; 16];

/// The number of copies of each message in one target.
#[derive(Debug, Default)]
pub(super) struct Existing {
    kind: TargetKind,
    copies: BTreeMap<Identity, u32>,
}

impl Existing {
    /// Reads a target without its large bodies. A missing target is empty.
    pub(super) async fn read(exporter: &mut Exporter, target: &Target) -> anyhow::Result<Self> {
        let (kind, mut copies, mut jobs) = (target.kind(), BTreeMap::new(), BTreeSet::new());
        let count = |number, entry: &Entry| {
            // A repeating job that fires meanwhile is listed again.
            if kind != TargetKind::Scheduled || jobs.insert(number) {
                *copies.entry(identity(kind, entry)).or_default() += 1;
            }
            false
        };
        exporter.read(target, count, |_| Ok(())).await?;
        Ok(Self { kind, copies })
    }

    /// Whether the target has a copy of this entry that no earlier call has matched.
    pub(super) fn take(&mut self, entry: &Entry) -> bool {
        if self.copies.is_empty() {
            return false;
        }
        match self.copies.get_mut(&identity(self.kind, entry)) {
            None | Some(0) => false,
            Some(copies) => {
                *copies -= 1;
                true
            }
        }
    }
}

/// A hash of everything that deliveries and imports leave unchanged. The id alone is not enough, because clients and
/// restored brokers can reuse one.
fn identity(kind: TargetKind, entry: &Entry) -> Identity {
    let mut message = entry.message.clone().unwrap_or_default();
    let (length, checksum) = body_fingerprint(&message);
    message.body = [length.to_be_bytes(), checksum.to_be_bytes()]
        .concat()
        .into();
    message.external_body = None;
    message.was_delivered = false;
    if kind == TargetKind::Queue {
        message.destination.clear();
    }
    let stable = Entry {
        message: Some(message),
        job: entry.job.clone().map(|job| Job {
            due_ms: 0,
            left: 0,
            ..job
        }),
        ..Entry::default()
    };
    let hash = Sha256::digest(stable.encode_to_vec());
    std::array::from_fn(|index| hash[index])
}
