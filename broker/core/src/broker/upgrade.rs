//! Keeps records of a newer keyspace format out of the store until every node can read them.

use crate::api::refusal::Refusal;
use crate::broker::Broker;
use crate::keyspace::format;
use crate::state::batch::BatchEncoder;

/// The keyspace formats of the store and the cluster.
#[derive(Debug)]
pub(super) struct Formats {
    /// The store's format, including the batch being built.
    stored: u32,
    /// The newest format that every member of the cluster and the standby site can read.
    cluster: u32,
}

impl Formats {
    /// Raises a store of an earlier format to [`format::MINIMUM`] in `first_batch`.
    pub(super) fn new(stored: u32, first_batch: &mut BatchEncoder) -> Self {
        let cluster = format::MINIMUM;
        let mut formats = Self { stored, cluster };
        formats
            .require_format(format::MINIMUM, "this release", first_batch)
            .expect("every member reads the minimum");
        formats
    }

    fn writable(&self) -> u32 {
        self.stored.max(self.cluster)
    }

    /// Whether [`Self::require_format`] would accept this format.
    pub(super) fn may_write(&self, format: u32) -> bool {
        format <= self.writable()
    }

    /// Must precede a record of a format above [`format::MINIMUM`]. Raises the store to that format in the same
    /// batch, or refuses `feature`, a phrase such as "a message of this size".
    pub(super) fn require_format(
        &mut self,
        format: u32,
        feature: &str,
        batch: &mut BatchEncoder,
    ) -> Result<(), Refusal> {
        if !self.may_write(format) {
            return Err(Refusal::Unfit {
                reason: format!(
                    "{feature} needs keyspace format {format}, which a node of this cluster or of its standby site is not known to read: upgrade and start every node"
                ),
            });
        }
        if format > self.stored {
            self.stored = format;
            batch.put(&[format::KIND], &format.to_be_bytes());
        }
        Ok(())
    }
}

impl Broker {
    /// Sets the newest keyspace format that every member of the cluster and the standby site can read. It can go
    /// down again; a format that the store already has stays writable.
    pub fn set_cluster_format(&mut self, format: u32) {
        self.formats.cluster = format;
    }

    /// The newest keyspace format whose records may be written.
    pub fn writable_format(&self) -> u32 {
        self.formats.writable()
    }

    /// The store's keyspace format, which a standby site must be able to read.
    pub fn stored_format(&self) -> u32 {
        self.formats.stored
    }
}
