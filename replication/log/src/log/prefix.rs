//! Removes damage from the part of a closed log that the store has flushed, by dropping the log up to the damage.
//!
//! The result is a log that was trimmed early. No entry after the store's position is ever dropped.

use std::path::PathBuf;

use replicamq_quorum::{Position, Sequence};

use crate::error::{Context, RESERVE};
use crate::files::{self, PAGE_BYTES};
use crate::log::recover::{Floor, list};
use crate::log::scan::Scan;
use crate::log::segment::{self, Header, Segment};
use crate::log::{LogOptions, record};
use crate::{Damage, DiskError, OpenError};

/// The last damage in the flushed part of a log, and everything that goes with it.
pub(crate) struct DamagedPrefix {
    damage: Damage,
    /// Oldest first.
    segments: Vec<PathBuf>,
    /// Set if the damaged segment also has entries that must stay.
    remainder: Option<Remainder>,
}

struct Remainder {
    segment: Segment,
    header: Header,
    /// Where its first entry begins in the damaged segment.
    offset: u64,
}

impl DamagedPrefix {
    /// Reads the flushed part of the log. `None` if it is intact, or if the damage may reach beyond `stored`.
    pub(crate) fn find(options: &LogOptions, stored: &Floor) -> Result<Option<Self>, OpenError> {
        let disk = &*options.disk;
        let files = list(disk, &options.directory)?;
        let applied = stored.applied.sequence;
        let mut successor: Option<Segment> = None;
        for (index, (number, path)) in files.iter().enumerate().rev() {
            let prefix = |damage, remainder: Option<Remainder>| Self {
                damage,
                segments: files[..index + usize::from(remainder.is_none())]
                    .iter()
                    .map(|(_, path)| path.clone())
                    .collect(),
                remainder,
            };
            let end = successor.as_ref().map(|next| next.previous.sequence);
            let flushed_end = end.filter(|end| *end <= applied);
            if let Some(next) = successor.filter(|next| next.number != number + 1) {
                let path = segment::path(&options.directory, next.number - 1);
                return Ok(flushed_end.map(|_| prefix(Damage::LogSegmentMissing { path }, None)));
            }
            let segment::Found::Header(header, segment) = segment::open(disk, path, *number)?
            else {
                let path = path.clone();
                return Ok(flushed_end.map(|_| prefix(Damage::LogHeader { path }, None)));
            };
            let mut scan = Scan::new(&segment, segment.begin, segment.bytes);
            let until = flushed_end.unwrap_or(applied);
            if let Some(damage) = first_bad(&segment, &mut scan, segment.previous, until)? {
                if flushed_end.is_some() {
                    return Ok(Some(prefix(damage, None)));
                }
                let remainder = remainder(&segment, &mut scan, &header, stored)?;
                return Ok(remainder.map(|remainder| prefix(damage, Some(remainder))));
            }
            successor = Some(segment);
        }
        Ok(None)
    }

    /// Drops the prefix. After a crash in between, the next start finds the same damage again.
    pub(crate) fn remove(self, options: &LogOptions) -> Result<Damage, DiskError> {
        let disk = &*options.disk;
        for path in &self.segments {
            files::remove(disk, path)?;
            files::sync_directory(disk, &options.directory)?;
        }
        if let Some(remainder) = self.remainder {
            remainder.replace_segment(options)?;
        }
        Ok(self.damage)
    }
}

impl Remainder {
    /// The copy has the segment's number and secret, so the checksums of its entries stay valid.
    fn replace_segment(self, options: &LogOptions) -> Result<(), DiskError> {
        let (disk, old) = (&*options.disk, &self.segment);
        let begin = self.header.encode().len() as u64;
        let bytes = (begin + old.bytes - self.offset).next_multiple_of(PAGE_BYTES);
        // A start deletes this file if it is left over, because it never has a spare's size.
        let bytes = bytes + PAGE_BYTES * u64::from(bytes == options.segment_bytes);
        let path = options.directory.join("remainder.spare");
        let file = disk.create(&path).context("create", &path)?;
        file.reserve(bytes).context(RESERVE, &path)?;
        let mut chunk = Vec::new();
        for (at, length) in files::chunks(self.offset, old.bytes) {
            chunk.resize(length, 0);
            let read = old.file.read_exact_at(&mut chunk, at);
            read.context_at("read", &old.path, at)?;
            let to = begin + at - self.offset;
            file.write_all_at(&chunk, to)
                .context_at("write", &path, to)?;
        }
        segment::publish(disk, &options.directory, &self.header, (path, file)).map(drop)
    }
}

/// Reads the entries after `last` up to `until`, and stops at the first bad one.
fn first_bad(
    segment: &Segment,
    scan: &mut Scan<'_>,
    mut last: Position,
    until: Sequence,
) -> Result<Option<Damage>, DiskError> {
    while last.sequence < until {
        let Some((found, _)) = scan.next(last)? else {
            return Ok(Some(Damage::LogEntry {
                path: segment.path.clone(),
                offset: scan.offset(),
                sequence: last.sequence.next(),
            }));
        };
        last = found.position;
    }
    Ok(None)
}

/// The part of a segment after its last bad flushed entry. `scan` is at the first one. Only an intact entry proves
/// where the damage ends.
fn remainder(
    segment: &Segment,
    scan: &mut Scan<'_>,
    header: &Header,
    stored: &Floor,
) -> Result<Option<Remainder>, DiskError> {
    let applied = stored.applied.sequence;
    loop {
        let Some(found) = scan.seek(segment.previous.sequence, applied)? else {
            return Ok(None);
        };
        let sequence = Sequence(found.position.sequence.0 - 1);
        let epoch = stored.history.epoch_at(sequence);
        let Some(epoch) = epoch.filter(|_| sequence <= applied) else {
            return Ok(None);
        };
        if first_bad(segment, scan, found.position, applied)?.is_none() {
            let mut history = stored.history.clone();
            history.truncate(sequence);
            let previous = Position { epoch, sequence };
            return Ok(Some(Remainder {
                segment: segment.clone(),
                header: Header {
                    previous,
                    history,
                    ..*header
                },
                offset: found.end - record::record_bytes(found.batch_bytes),
            }));
        }
    }
}

/// Whether a start that verifies this log could remove damage from it without losing an entry after `stored`.
pub fn has_damaged_prefix(options: &LogOptions, stored: &Floor) -> bool {
    matches!(DamagedPrefix::find(options, stored), Ok(Some(_)))
}
