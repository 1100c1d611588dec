//! Reads a site's records in a checkpoint, and turns such a checkpoint into the store of an ordinary broker.

use anyhow::ensure;
use bytes::Bytes;
use replicamq_core::site::{RECORD_KIND, RESTORED_KEY, STAGED_KIND, STAMP_KEY, stamped_epoch};
use replicamq_quorum::Epoch;
use replicamq_store::{Restore, VerifiedCheckpoint};

/// The default describes a broker that never had a standby site.
#[derive(Debug, Default)]
pub(super) struct SiteRecords {
    /// Empty unless the site is superseded and knows which of its messages the other site received.
    pub(super) fork_point: Bytes,
    /// The highest epoch in the stored messages, which can be far above that of the site's own log.
    epoch: Epoch,
    stamp: Option<Bytes>,
}

impl SiteRecords {
    /// Fails if the checkpoint holds only a part of a snapshot.
    pub(super) fn read(checkpoint: &VerifiedCheckpoint) -> anyhow::Result<Self> {
        let stored = replicamq_site::inspect(&pairs(checkpoint, RECORD_KIND)?)?;
        ensure!(
            stored.as_ref().is_none_or(|site| site.is_consistent),
            "it was taken while a standby site had no complete snapshot: take another when `replicamq site status` shows that the site is streaming"
        );
        let stamps = pairs(checkpoint, STAMP_KEY[0])?;
        let epoch = stamps.first().and_then(|(_, value)| stamped_epoch(value));
        Ok(Self {
            fork_point: stored.map(|site| site.fork_point).unwrap_or_default(),
            epoch: Epoch(epoch.unwrap_or_default()),
            stamp: stamps.first().map(|(_, value)| value.clone()),
        })
    }

    /// Completes a restore without the site's own keys, and without those that begin with one of `discarded`.
    pub(super) fn finish(&self, mut restore: Restore, discarded: &[u8]) -> anyhow::Result<()> {
        restore.continue_after(self.epoch);
        if let Some(stamp) = &self.stamp {
            restore.add(RESTORED_KEY, stamp);
        }
        let discarded = [discarded, &[RECORD_KIND, STAGED_KIND]].concat();
        Ok(restore.finish(replicamq::host::ALONE, &discarded)?)
    }
}

fn pairs(checkpoint: &VerifiedCheckpoint, kind: u8) -> anyhow::Result<Vec<(Bytes, Bytes)>> {
    let mut pairs = Vec::new();
    checkpoint.scan((&[kind], &[kind + 1]), |key, value| {
        pairs.push((Bytes::copy_from_slice(key), Bytes::copy_from_slice(value)));
        true
    })?;
    Ok(pairs)
}
