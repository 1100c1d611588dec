//! Which keys are copied, and where the standby site writes them.

use bytes::Bytes;
use replicamq_core::site::{FORMAT_KEY, RECORD_KIND, STAGED_KIND};
use replicamq_proto::store::v1::op::Kind;
use replicamq_proto::store::v1::{DeleteRange, Op, Put};

pub const COPY_KEY: &[u8] = b"Yc";
pub(crate) const LINEAGE_KEY: &[u8] = b"Yl";

/// Every key is in `FIRST..END`.
pub(super) const FIRST: &[u8] = &[0];
const END: &[u8] = &[0xff];

/// The site's records and its staged keys are in `LOCAL..LOCAL_END`.
const LOCAL: &[u8] = &[RECORD_KIND];
const STAGED: &[u8] = &[STAGED_KIND];
const LOCAL_END: &[u8] = &[STAGED_KIND + 1];
const _: () = assert!(FORMAT_KEY[0] < RECORD_KIND && RECORD_KIND + 1 == STAGED_KIND);

/// The keyspace format is never deleted: it keeps older releases from serving a standby site's store.
const FORMAT_END: &[u8] = &[FORMAT_KEY[0] + 1];

const COPIED: [(&[u8], &[u8]); 2] = [(FIRST, LOCAL), (LOCAL_END, END)];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Area {
    Live,
    Staged,
}

impl Area {
    pub(super) fn key(self, key: Bytes) -> Bytes {
        match self {
            Self::Live => key,
            Self::Staged => [STAGED, &key].concat().into(),
        }
    }

    fn delete_range(self, from: &[u8], to: &[u8]) -> Op {
        let [from, to] = [from, to].map(|key| self.key(Bytes::copy_from_slice(key)));
        Op {
            kind: Some(Kind::DeleteRange(DeleteRange { from, to })),
        }
    }
}

/// Maps the primary's operations to the standby site's.
#[derive(Debug)]
pub(super) struct Route<'a> {
    /// Without a cursor, every key is below it.
    pub(super) cursor: Option<&'a [u8]>,
    pub(super) below: Area,
    /// `None` drops the operation, because a later page includes its result.
    pub(super) above: Option<Area>,
    /// The standby has exactly the primary's keys, so `Put::is_new` holds here too.
    pub(super) is_exact: bool,
}

impl Route<'_> {
    pub(super) fn push(&self, kind: Kind, ops: &mut Vec<Op>) {
        match kind {
            Kind::Put(Put { key, value, is_new }) => ops.extend(self.key(key).map(|key| {
                let is_new = is_new && self.is_exact;
                let kind = Some(Kind::Put(Put { key, value, is_new }));
                Op { kind }
            })),
            Kind::Delete(key) => ops.extend(self.key(key).map(delete)),
            Kind::DeleteRange(range) => {
                let cursor = self.cursor.unwrap_or(END);
                for (first, end) in COPIED {
                    let (from, to) = (first.max(&range.from), end.min(&range.to));
                    if from < to.min(cursor) {
                        ops.push(self.below.delete_range(from, to.min(cursor)));
                    }
                    if from.max(cursor) < to {
                        ops.extend(self.above.map(|it| it.delete_range(from.max(cursor), to)));
                    }
                }
            }
        }
    }

    fn key(&self, key: Bytes) -> Option<Bytes> {
        if !is_copied(&key) {
            None
        } else if self.cursor.is_none_or(|cursor| key < cursor) {
            Some(self.below.key(key))
        } else {
            self.above.map(|area| area.key(key))
        }
    }
}

pub(super) fn is_copied(key: &[u8]) -> bool {
    COPIED.iter().any(|&(from, to)| from <= key && key < to)
}

/// The range in which the page at `cursor` is read.
pub(super) fn page_range(cursor: &[u8]) -> (Bytes, Bytes) {
    let (from, to) = COPIED[usize::from(cursor >= LOCAL)];
    let from = Bytes::copy_from_slice(cursor.clamp(from, to));
    (from, Bytes::from_static(to))
}

/// The cursor that follows the whole of [`page_range`], if keys remain.
pub(super) fn next_range(cursor: &[u8]) -> Option<Bytes> {
    (cursor < LOCAL).then_some(Bytes::from_static(LOCAL_END))
}

/// The smallest key after `key`.
pub(super) fn successor(key: &[u8]) -> Bytes {
    [key, &[0]].concat().into()
}

pub(super) fn staged_range(cursor: Bytes) -> (Bytes, Bytes) {
    (Area::Staged.key(cursor), Bytes::from_static(LOCAL_END))
}

pub(super) fn unstaged(key: &Bytes) -> Bytes {
    key.slice(STAGED.len()..)
}

pub(super) fn put(key: Bytes, value: Bytes) -> Op {
    let is_new = false;
    let kind = Some(Kind::Put(Put { key, value, is_new }));
    Op { kind }
}

pub(super) fn put_record(key: &'static [u8], record: &impl prost::Message) -> Op {
    put(Bytes::from_static(key), record.encode_to_vec().into())
}

pub(super) fn delete(key: Bytes) -> Op {
    let kind = Some(Kind::Delete(key));
    Op { kind }
}

pub(super) fn delete_live() -> [Op; 3] {
    [(FIRST, FORMAT_KEY), (FORMAT_END, LOCAL), (LOCAL_END, END)]
        .map(|(from, to)| Area::Live.delete_range(from, to))
}

pub(super) fn delete_staged(from: &[u8], to: Option<&[u8]>) -> Op {
    Area::Staged.delete_range(from, to.unwrap_or(END))
}
