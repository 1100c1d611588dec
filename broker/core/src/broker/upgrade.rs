//! Keeps records of a newer keyspace format out of the store until every node can read them.

use crate::api::refusal::Refusal;
use crate::broker::Broker;
use crate::keyspace::format;

/// The keyspace formats of the store and the cluster.
#[derive(Debug)]
pub(super) struct Formats {
    /// As it is noted in the store.
    pub(super) stored: u32,
    /// The newest format that every member of the cluster can read.
    pub(super) cluster: u32,
    /// Whether the store had no records when this broker was built.
    pub(super) was_empty: bool,
}

impl Broker {
    /// Sets the newest keyspace format that every member of the cluster can read. It can go down
    /// again; a format that the store already has stays writable.
    pub fn set_cluster_format(&mut self, format: u32) {
        self.formats.cluster = format;
    }

    /// The newest keyspace format whose records may be written.
    pub fn writable_format(&self) -> u32 {
        self.formats.stored.max(self.formats.cluster)
    }

    /// The format that a standby site must be able to read. Formats after 7 count only once the store has them.
    pub fn used_format(&self) -> u32 {
        self.formats
            .stored
            .max(self.formats.cluster.min(format::RELEASE_0_3))
    }

    /// Records format 7 in a store that started empty, once every member can read it.
    /// The format then stays writable while a member is absent.
    pub fn adopt_format_if_empty(&mut self) {
        if self.formats.was_empty && self.may_write(format::RELEASE_0_3) {
            self.note_format(format::RELEASE_0_3);
        }
    }

    /// Whether records of this format may be written. The writer must also call `note_format`.
    pub(super) fn may_write(&self, format: u32) -> bool {
        format <= self.writable_format()
    }

    /// Refuses `feature`, a phrase such as "a message of this size", unless its format may be written.
    pub(super) fn require_format(&self, format: u32, feature: &str) -> Result<(), Refusal> {
        if self.may_write(format) {
            return Ok(());
        }
        Err(Refusal::Unfit {
            reason: format!(
                "{feature} needs keyspace format {format}, and a node of this cluster is absent or too old to read it: upgrade and start every node"
            ),
        })
    }
}
