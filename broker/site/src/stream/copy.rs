//! The standby site's copy record, and the store operations that advance it.
//!
//! | State | Keys below the cursor | Other keys |
//! |---|---|---|
//! | First snapshot | Live | Not copied yet |
//! | Later snapshot | Staged, beside the last consistent state | Not copied yet |
//! | Install | Live | Staged |
//! | Consistent | Live | Live |

use bytes::Bytes;
use prost::Message as _;
use replicamq_proto::site::v1::{CopyRecord, SnapshotPage, SnapshotProgress, StreamData};
use replicamq_proto::store::v1::{Batch, Op};
use thiserror::Error;

use super::keys::{self, Area, Route};
use super::{DamagedRecord, Phase, Status};

/// The state of a store's copy of another site's data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum StoredCopy {
    /// A primary site, or a standby site that has received nothing.
    Absent,
    /// Part of a first snapshot, which is unusable.
    Incomplete,
    Consistent,
    /// Consistent, beside an incomplete staged snapshot.
    Staging,
    /// Consistent once every staged key is moved to its place.
    Installing,
}

impl StoredCopy {
    pub(super) fn of(record: &CopyRecord) -> Self {
        match (record.position, &record.snapshot, &record.install_cursor) {
            (None, None, _) => Self::Absent,
            (None, Some(_), _) => Self::Incomplete,
            (Some(_), Some(_), _) => Self::Staging,
            (Some(_), None, Some(_)) => Self::Installing,
            (Some(_), None, None) => Self::Consistent,
        }
    }
}

/// Interprets the value of [`super::COPY_KEY`].
pub(crate) fn stored_copy(value: Option<&[u8]>) -> Result<StoredCopy, DamagedRecord> {
    Ok(StoredCopy::of(&decode(value.unwrap_or_default())?))
}

pub(super) fn decode(value: &[u8]) -> Result<CopyRecord, DamagedRecord> {
    let record = CopyRecord::decode(value).ok().filter(|record| {
        record.install_cursor.is_none() || StoredCopy::of(record) == StoredCopy::Installing
    });
    record.ok_or(DamagedRecord("copy"))
}

/// The status of a connected standby site with this record, without its lag.
pub(super) fn status(record: &CopyRecord) -> Status {
    Status {
        phase: match StoredCopy::of(record) {
            StoredCopy::Absent | StoredCopy::Incomplete | StoredCopy::Staging => Phase::Snapshot,
            StoredCopy::Installing => Phase::Installing,
            StoredCopy::Consistent => Phase::Streaming,
        },
        position: record.position,
        as_of_unix_ms: Some(record.as_of_unix_ms).filter(|unix_ms| *unix_ms > 0),
        snapshot_bytes: record.snapshot.as_ref().map_or(0, |it| it.copied_bytes),
        ..Status::default()
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub(super) enum InvalidData {
    #[error("its entries do not continue the copy")]
    Gap,
    #[error("a log entry cannot be decoded")]
    Entry,
    #[error("a snapshot page is out of order")]
    Page,
    #[error("it does not fit into one log entry")]
    TooLarge,
}

/// Applies one message. A snapshot must not start during an install. After an error, discard `record` and `ops`.
pub(super) fn apply(
    record: &mut CopyRecord,
    data: StreamData,
    ops: &mut Vec<Op>,
) -> Result<(), InvalidData> {
    let position = data.position.ok_or(InvalidData::Gap)?;
    let area = record.position.map_or(Area::Live, |_| Area::Staged);
    if data.starts_snapshot {
        match area {
            Area::Live => ops.extend(keys::delete_live()),
            Area::Staged => ops.push(keys::delete_staged(keys::FIRST, None)),
        }
        record.snapshot = Some(SnapshotProgress {
            position: Some(position),
            cursor: Some(Bytes::from_static(keys::FIRST)),
            ..SnapshotProgress::default()
        });
    }
    let previous = record
        .snapshot
        .as_ref()
        .map_or(record.position, |it| it.position);
    let expected = previous.and_then(|it| it.sequence.checked_add(data.batches.len() as u64));
    if expected != Some(position.sequence) {
        return Err(InvalidData::Gap);
    }
    let route = route(record, area);
    for batch in data.batches {
        // A voter set decodes as a batch without operations.
        for op in Batch::decode(batch).map_err(|_| InvalidData::Entry)?.ops {
            route.push(op.kind.ok_or(InvalidData::Entry)?, ops);
        }
    }
    if let Some(page) = data.page {
        let snapshot = record.snapshot.as_mut().ok_or(InvalidData::Page)?;
        add_page(snapshot, page, area, ops)?;
    }
    if let Some(snapshot) = &mut record.snapshot {
        snapshot.position = Some(position);
        if snapshot.cursor.is_some() || position.sequence < snapshot.horizon {
            return Ok(());
        }
        record.snapshot = None;
        if area == Area::Staged {
            ops.extend(keys::delete_live());
            record.install_cursor = Some(Bytes::from_static(keys::FIRST));
        }
    }
    record.position = Some(position);
    if data.as_of_unix_ms > 0 {
        record.as_of_unix_ms = data.as_of_unix_ms;
    }
    Ok(())
}

fn route(record: &CopyRecord, snapshot_area: Area) -> Route<'_> {
    match &record.snapshot {
        Some(snapshot) => Route {
            cursor: snapshot.cursor.as_deref(),
            below: snapshot_area,
            above: None,
            is_exact: false,
        },
        None => Route {
            cursor: record.install_cursor.as_deref(),
            below: Area::Live,
            above: Some(Area::Staged),
            is_exact: true,
        },
    }
}

fn add_page(
    snapshot: &mut SnapshotProgress,
    page: SnapshotPage,
    area: Area,
    ops: &mut Vec<Op>,
) -> Result<(), InvalidData> {
    let is_before_next = |key: &Bytes| page.next.as_ref().is_none_or(|next| key < next);
    let cursor = snapshot.cursor.take().filter(is_before_next);
    let cursor = cursor.ok_or(InvalidData::Page)?;
    for pair in page.pairs {
        if pair.key < cursor || !is_before_next(&pair.key) || !keys::is_copied(&pair.key) {
            return Err(InvalidData::Page);
        }
        let bytes = (pair.key.len() + pair.value.len()) as u64;
        snapshot.copied_bytes = snapshot.copied_bytes.saturating_add(bytes);
        ops.push(keys::put(area.key(pair.key), pair.value));
    }
    // A slice would keep the whole message in memory.
    snapshot.cursor = page.next.as_deref().map(Bytes::copy_from_slice);
    snapshot.horizon = snapshot.horizon.max(page.horizon);
    Ok(())
}

/// Moves the staged page at the install cursor to its place.
pub(super) fn install(record: &mut CopyRecord, pairs: Vec<(Bytes, Bytes)>, more: bool) -> Vec<Op> {
    let from = record.install_cursor.take().unwrap_or_default();
    let last = pairs.last().filter(|_| more);
    record.install_cursor = last.map(|(key, _)| keys::successor(&keys::unstaged(key)));
    let mut ops = vec![keys::delete_staged(&from, record.install_cursor.as_deref())];
    for (key, value) in pairs {
        ops.push(keys::put(keys::unstaged(&key), value));
    }
    ops
}
