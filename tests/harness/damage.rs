//! What a disk may do to the files of a node that does not run.

use std::fs;
use std::ops::RangeInclusive;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use crate::process::Node;
use crate::wait;

/// The log message for the removal of corrupt log entries that are already applied to the store.
pub const DROPPED: &str = "the log was dropped up to there";

/// The files of a node whose name ends so, the oldest first.
fn files(directory: &Path, end: &str) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in fs::read_dir(directory).expect("the directory is ours to hurt") {
        let path = entry.expect("the directory is ours to hurt").path();
        if path.is_dir() {
            found.extend(files(&path, end));
        } else if path.to_str().is_some_and(|name| name.ends_with(end)) {
            found.push(path);
        }
    }
    found.sort();
    found
}

/// The largest file of a node whose name ends so.
pub fn largest(directory: &Path, end: &str) -> PathBuf {
    let files = files(directory, end);
    let size = |path: &PathBuf| {
        path.metadata()
            .expect("the directory is ours to hurt")
            .len()
    };
    files
        .into_iter()
        .max_by_key(size)
        .expect("the directory is ours to hurt")
}

/// Changes one bit in place, as a disk might.
pub fn rot(path: &Path, offset: u64) {
    let file = fs::File::options().read(true).write(true).open(path);
    let file = file.expect("the directory is ours to hurt");
    let mut byte = [0];
    file.read_exact_at(&mut byte, offset)
        .expect("the directory is ours to hurt");
    byte[0] ^= 0x10;
    file.write_all_at(&byte, offset)
        .expect("the directory is ours to hurt");
}

/// Half of it is gone; how much is left.
fn halve(path: &Path) -> u64 {
    let file = fs::File::options().write(true).open(path);
    let file = file.expect("the directory is ours to hurt");
    let size = file.metadata().expect("the directory is ours to hurt");
    let left = size.len() / 2;
    file.set_len(left).expect("the directory is ours to hurt");
    left
}

fn remove(path: PathBuf) -> Hurt {
    fs::remove_file(&path).expect("the directory is ours to hurt");
    Hurt { path, within: None }
}

/// What was hurt.
#[derive(Debug)]
pub struct Hurt {
    /// The file.
    pub path: PathBuf,
    /// Where the record or block begins of which a byte was hurt, if it is still there.
    pub within: Option<RangeInclusive<u64>>,
}

impl Hurt {
    /// Whether a line tells the file, and the place in it.
    pub fn is_told_by(&self, line: &str) -> bool {
        let path = self.path.to_str().expect("our paths are text");
        let Some((before, after)) = line.split_once(path) else {
            return false;
        };
        let Some(within) = &self.within else {
            return (before.contains("damaged") || after.contains("damaged"))
                && !line.contains("at byte");
        };
        let number = ["at byte ", "offset "].iter().find_map(|words| {
            let number = after.strip_prefix(' ')?.strip_prefix(words)?;
            number.split(|letter: char| !letter.is_ascii_digit()).next()
        });
        let number = number.and_then(|number| number.parse().ok());
        number.is_some_and(|number| within.contains(&number))
    }

    /// Waits until `node` logs this damage with its file and position, and returns that line.
    pub fn await_report(&self, node: &Node) -> String {
        let report = node.says(self.path.to_str().expect("the path is UTF-8"));
        assert!(self.is_told_by(&report), "{self:?}: {report}");
        report
    }

    /// Waits until `node` has reported and repaired this damage, and returns whether it needed a snapshot.
    ///
    /// A damaged segment needs none if its entries were flushed to the store, which depends on timing.
    pub fn await_repair(&self, node: &Node) -> bool {
        let report = self.await_report(node);
        let is_segment = self.path.extension().is_some_and(|it| it == "segment");
        wait::until(&format!("{} repairs {self:?}", node.name), || {
            let log = node.log();
            let since_report = &log[log.rfind(&report)?..];
            let has_snapshot = since_report.contains("snapshot installed");
            let is_dropped = is_segment && since_report.contains(DROPPED);
            (has_snapshot || is_dropped).then_some(has_snapshot)
        })
    }
}

/// Where the first record of a segment is: behind the header, which says how long it is. It grows
/// by a page with every 250 elections or so.
fn first_record(path: &Path) -> u64 {
    const LENGTH_AT: u64 = 16;
    let file = fs::File::open(path).expect("the directory is ours to hurt");
    let mut length = [0; 4];
    file.read_exact_at(&mut length, LENGTH_AT)
        .expect("the directory is ours to hurt");
    u32::from_le_bytes(length).into()
}

/// The small segment that follows a snapshot stays empty if the first entry does not fit.
fn has_record(path: &Path) -> bool {
    let file = fs::File::open(path).expect("the segment can be opened");
    let mut header = [0; 32];
    file.read_exact_at(&mut header, first_record(path))
        .expect("a segment has room for a record header");
    header.iter().any(|byte| *byte != 0)
}

fn rot_first_record(path: PathBuf) -> Hurt {
    let first = first_record(&path);
    rot(&path, first + 20);
    let within = Some(first..=first);
    Hurt { path, within }
}

/// Changes a bit of a record in the middle of what the newest segment holds.
pub fn rot_middle(directory: &Path, part: u64, parts: u64) -> Hurt {
    let path = segments(directory).pop();
    let path = path.expect("the directory is ours to hurt");
    let bytes = fs::read(&path).expect("the directory is ours to hurt");
    let end = bytes.iter().rposition(|byte| *byte != 0);
    let end = end.expect("the directory is ours to hurt") as u64;
    let first = first_record(&path);
    let offset = first + (end - first) * part / parts;
    // A zero may be padding, which holds no data and has no checksum.
    let after = bytes
        .iter()
        .zip(0..)
        .find(|&(byte, at)| at >= offset && *byte != 0);
    let (_, offset) = after.expect("the byte at `end` is not zero");
    rot(&path, offset);
    let within = Some(first..=offset);
    Hurt { path, within }
}

fn segments(directory: &Path) -> Vec<PathBuf> {
    files(directory, ".segment")
}

/// Damages something in the directory of a node that does not run.
pub type Harm = fn(&Path) -> Hurt;

/// All that may happen to the files of a node that does not run.
pub const HURTS: [(&str, Harm); 10] = [
    ("a flipped bit in the newest log segment", |directory| {
        rot_first_record(
            segments(directory)
                .pop()
                .expect("the directory is ours to hurt"),
        )
    }),
    ("a flipped bit in an old log segment", |directory| {
        let oldest = segments(directory).into_iter().find(|one| has_record(one));
        rot_first_record(oldest.expect("the log has a record"))
    }),
    ("a missing log segment", |directory| {
        remove(segments(directory).remove(1))
    }),
    ("half of a log segment", |directory| {
        let path = largest(directory, ".segment");
        let within = Some(first_record(&path)..=halve(&path));
        Hurt { path, within }
    }),
    ("a flipped bit in a table", |directory| {
        let path = largest(directory, ".sst");
        rot(&path, 1000);
        let within = Some(0..=1000);
        Hurt { path, within }
    }),
    ("half of a table", |directory| {
        let path = largest(directory, ".sst");
        halve(&path);
        Hurt { path, within: None }
    }),
    ("a missing table", |directory| {
        remove(largest(directory, ".sst"))
    }),
    ("a lost epoch", |directory| {
        remove(directory.join("PROMISE"))
    }),
    ("a lost note of what counts", |directory| {
        remove(directory.join("CURRENT"))
    }),
    ("a lost identity", |directory| {
        remove(directory.join("IDENTITY"))
    }),
];
