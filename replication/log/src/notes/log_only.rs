//! Decides whether a node whose store is damaged may keep its vote, and recovers its log without that store.
//!
//! The decision precedes every repair of the log: a log that was cut first would look intact, and its vote could
//! elect a master that lacks confirmed entries.

use std::path::PathBuf;
use std::sync::atomic::Ordering;

use replicamq_quorum::{Epoch, NodeId, Position, Recovered, Sequence, VoterSet};

use super::{Fill, Notes};
use crate::log::{Examined, examine};
use crate::sealed::{self, Fields, Loaded};
use crate::{DiskError, Floor, Index, Log, LogError, LogOptions, OpenError, log_begins};

const VOTERS_KIND: &str = "voters";

/// The log is searched for voter sets in pieces of this size.
const READ_BYTES_MAX: usize = 4 << 20;

/// An intact log beside a damaged store.
#[derive(Debug)]
#[non_exhaustive]
pub struct LogOnly {
    pub log: Log,
    /// `applied` is the last entry that is known to be committed.
    pub recovered: Recovered,
}

/// What a start without the store needs, before anything is changed.
struct Qualified {
    promised: Epoch,
    copy: VoterCopy,
    begin: Floor,
    examined: Examined,
}

/// The content of `VOTERS`.
struct VoterCopy {
    /// `None` if the cluster was never resized.
    set: Option<VoterSet>,
}

impl Notes {
    /// Whether the store is recorded as damaged, and the log as intact.
    pub fn is_log_only(&self) -> bool {
        self.current().is_log_only
    }

    /// A damaged store is never copied: an old or empty one would pass the receiver's verification.
    pub fn may_serve_snapshot(&self) -> bool {
        !self.is_log_only()
    }

    /// Records damage that is confined to the store. A node that was not in sync has no vote to keep.
    pub fn record_store_damage(&self) {
        // One failed sync must not cost the vote. Each attempt writes a new file, so a second one can be trusted.
        let marked = self.mark_log_only().or_else(|_| self.mark_log_only());
        if marked.is_err() || !self.is_log_only() {
            self.record_damage();
        }
    }

    fn mark_log_only(&self) -> Result<(), DiskError> {
        self.change(|current| {
            if current.fill == Fill::Filled && !self.damaged.load(Ordering::Acquire) {
                (current.fill, current.is_log_only) = (Fill::Unfilled, true);
            }
        })
    }

    /// Records that a snapshot which the log continues has durably replaced the damaged store.
    pub fn record_store_replaced(&self) -> Result<(), DiskError> {
        self.change(|current| {
            if std::mem::take(&mut current.is_log_only) {
                current.fill = Fill::Filled;
            }
        })
    }

    /// Copies the last applied voter set. It must be durable before the log drops that set's entry.
    ///
    /// `joins` is the directory's join count when it was opened. The copy expires with the second join after that,
    /// because an earlier release may have run in between, and would not have updated it.
    pub fn store_voters(&self, set: Option<&VoterSet>, joins: u64) -> Result<(), DiskError> {
        let mut fields = Fields::default()
            .with("generation", &self.generation())
            .with("joins-max", &joins.saturating_add(1));
        if let Some(VoterSet { position, nodes }) = set {
            fields = fields
                .with("epoch", &position.epoch)
                .with("sequence", &position.sequence);
            for (number, node) in nodes.iter().enumerate() {
                fields = fields.with(&format!("node-{number}"), node);
            }
        }
        sealed::store(&*self.disk, &self.voters_path(), VOTERS_KIND, &fields)
    }

    fn voters_path(&self) -> PathBuf {
        self.directory.join("VOTERS")
    }

    /// `None` if the copy is missing, damaged or expired.
    fn voters(&self, joins: u64) -> Result<Option<VoterCopy>, DiskError> {
        let Loaded::Fields(fields) = sealed::load(&*self.disk, &self.voters_path(), VOTERS_KIND)?
        else {
            return Ok(None);
        };
        let is_current = fields.number("generation") == Some(self.generation())
            && fields.number("joins-max") >= Some(joins);
        let position = fields.number("epoch").zip(fields.number("sequence"));
        let set = position.map(|(epoch, sequence)| VoterSet {
            position: Position::new(epoch, sequence),
            nodes: (0_usize..)
                .map_while(|number| fields.text(&format!("node-{number}")))
                .map(NodeId::new)
                .collect(),
        });
        Ok(is_current.then_some(VoterCopy { set }))
    }

    /// Takes over the log of a node whose store is damaged, if nothing else is. Otherwise it repairs nothing, and
    /// records that the node must resynchronize. `promised` is the result of [`Notes::promised`].
    pub fn recover_log_only(
        &self,
        options: &LogOptions,
        promised: Option<Epoch>,
        joins: u64,
    ) -> Result<Option<LogOnly>, OpenError> {
        let found = self.find_log_only(options, promised, joins)?;
        if found.is_none() {
            self.set_fill(Fill::Unfilled)?;
        }
        Ok(found)
    }

    /// The first sequence and the end of the log, if it qualifies for a start without the store. Changes nothing.
    pub fn preview_log_only(
        &self,
        options: &LogOptions,
        joins: u64,
    ) -> Result<Option<(Sequence, Position)>, OpenError> {
        let found = self.qualify(options, self.promised()?, joins)?;
        Ok(found.map(|it| (it.begin.applied.sequence.next(), it.examined.last())))
    }

    fn qualify(
        &self,
        options: &LogOptions,
        promised: Option<Epoch>,
        joins: u64,
    ) -> Result<Option<Qualified>, OpenError> {
        if self.fill() != Fill::Filled && !self.is_log_only() {
            return Ok(None);
        }
        let begin = log_begins(options)?.into_iter().next();
        let (Some(promised), Some(copy), Some(begin)) = (promised, self.voters(joins)?, begin)
        else {
            return Ok(None);
        };
        let examined = examine(options, begin.clone())?;
        Ok(examined.damage.is_none().then_some(Qualified {
            promised,
            copy,
            begin,
            examined,
        }))
    }

    fn find_log_only(
        &self,
        options: &LogOptions,
        promised: Option<Epoch>,
        joins: u64,
    ) -> Result<Option<LogOnly>, OpenError> {
        let Some(Qualified {
            promised,
            copy,
            begin,
            examined,
        }) = self.qualify(options, promised, joins)?
        else {
            return Ok(None);
        };
        self.mark_log_only()?;
        let log = self.finish(examined)?;
        let copied = copy.set.as_ref().map(|set| set.position.sequence);
        let committed = begin.applied.sequence.max(copied.unwrap_or_default());
        let later = match log.index().voter_sets(committed) {
            Ok(later) if committed <= log.last().sequence => later,
            Err(LogError::Disk(error)) => return Err(error.into()),
            Ok(_) | Err(_) => return Ok(None),
        };
        self.store_voters(copy.set.as_ref(), joins)?;
        let recovered = Recovered {
            promised: promised.max(log.last().epoch),
            last: log.last(),
            applied: committed,
            history: log.history().clone(),
            log_first: log.first(),
            unfilled: false,
            filling: false,
            voter_sets: copy.set.into_iter().chain(later).collect(),
        };
        Ok(Some(LogOnly { log, recovered }))
    }
}

impl Index {
    /// The voter sets among the entries after `after`, oldest first.
    pub fn voter_sets(&self, mut after: Sequence) -> Result<Vec<VoterSet>, LogError> {
        let (mut sets, mut cursor) = (Vec::new(), None);
        loop {
            let (entries, next) = self.read(after, READ_BYTES_MAX, cursor)?;
            let Some(last) = entries.last() else {
                return Ok(sets);
            };
            (after, cursor) = (last.position.sequence, next);
            sets.extend(entries.iter().filter_map(VoterSet::of));
        }
    }
}
