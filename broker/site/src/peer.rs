//! The link to the other site, and the validated state that its master last sent.

use replicamq_core::KEYSPACE_FORMAT_MIN;
use replicamq_core::site::EPOCH_MAX;
use replicamq_proto::site::v1::{Peer, SourcePosition, State, SwitchoverRequest};

use crate::record::{is_valid, is_valid_peer};
use crate::{Record, Role};

/// Lower than the limit for stored records, so that counting on from a received number gives a valid record.
const COUNTER_MAX: u64 = EPOCH_MAX / 2;

/// Everything that is discarded when a link ends.
#[derive(Debug, Default)]
pub(crate) struct Link {
    pub(crate) peer: Option<PeerState>,
    /// This site's last announcement.
    pub(crate) sent: Option<State>,
    pub(crate) sent_ms: u64,
    /// A request from the standby site that is not handled yet.
    pub(crate) switchover_request: Option<SwitchoverRequest>,
}

/// A valid [`State`].
#[derive(Debug, Clone)]
pub(crate) struct PeerState {
    pub(crate) record: Record,
    pub(crate) sender: Peer,
    pub(crate) epoch: u64,
    pub(crate) used_format: u32,
    pub(crate) is_serving: bool,
    pub(crate) is_disk_full: bool,
    pub(crate) position: Option<SourcePosition>,
    pub(crate) requested_rejoin: Option<u64>,
    pub(crate) approved_rejoin: Option<u64>,
    pub(crate) profile: Option<crate::Profile>,
    /// Every master that reads [`KEYSPACE_FORMAT_MIN`] sends its time.
    has_clock: bool,
    /// How far its clock is ahead of this site's, and behind it.
    pub(crate) ahead_ms: u64,
    pub(crate) behind_ms: u64,
}

impl PeerState {
    pub(crate) fn validate(state: State, unix_ms: u64) -> Option<Self> {
        Some(Self {
            record: state
                .record
                .filter(|record| is_valid(record, COUNTER_MAX))?,
            sender: state.sender.filter(is_valid_peer)?,
            epoch: (state.epoch <= COUNTER_MAX).then_some(state.epoch)?,
            used_format: state.used_format,
            is_serving: state.is_serving,
            is_disk_full: state.is_disk_full,
            position: state.position,
            requested_rejoin: state.requested_rejoin,
            approved_rejoin: state.approved_rejoin,
            profile: state.profile.filter(crate::site::compare::is_valid),
            has_clock: state.unix_ms > 0,
            ahead_ms: state.unix_ms.saturating_sub(unix_ms),
            behind_ms: state.receiver_ahead_ms,
        })
    }

    /// Whether no data may be exchanged with this site, because it cannot read [`KEYSPACE_FORMAT_MIN`].
    ///
    /// A site of 0.5.0 also reports a lower format while one of its nodes is down. Its standby site must keep
    /// copying then, so a site that sends data is too old only if its master is.
    pub(crate) fn is_too_old(&self) -> bool {
        self.sender.readable_format < KEYSPACE_FORMAT_MIN
            && (self.record.role() == Role::Standby || !self.has_clock)
    }

    /// Adds what must be known about this peer while the link is down.
    pub(crate) fn noted_in(&self, record: Record) -> Record {
        Record {
            peer: Some(self.sender.clone()),
            peer_epoch: record.peer_epoch.max(self.epoch),
            peer_generation: record.peer_generation.max(self.record.generation),
            ..record
        }
    }

    /// Like [`Self::noted_in`], and takes over the peer's pair and history.
    pub(crate) fn followed_by(&self, record: Record) -> Record {
        Record {
            pair_id: self.record.pair_id,
            generation: self.record.generation,
            history: self.record.history.clone(),
            ..self.noted_in(record)
        }
    }
}
