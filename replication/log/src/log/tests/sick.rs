//! The real disk, with something the matter.

use std::io;

use super::*;
use crate::{Aside, DiskFile, Fill, Notes, Work};

#[derive(Debug, Default)]
pub(super) struct SickDisk {
    /// A file that can be opened, and not read beyond its first page.
    pub(super) unreadable: Option<PathBuf>,
    /// No segment can be made in advance.
    pub(super) is_full: bool,
    /// Lists names from the last to the first one: no order is promised.
    pub(super) is_reversed: bool,
    /// The next sync of a directory fails.
    pub(super) fails_one_sync: AtomicBool,
}

#[derive(Debug)]
struct BadFile(Arc<dyn DiskFile>);

impl Disk for SickDisk {
    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        let file = RealDisk.open(path)?;
        let is_bad = self.unreadable.as_deref() == Some(path);
        Ok(if is_bad {
            Arc::new(BadFile(file))
        } else {
            file
        })
    }

    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        RealDisk.create(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        RealDisk.rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        RealDisk.remove(path)
    }

    fn list(&self, directory: &Path) -> io::Result<Vec<String>> {
        let mut names = RealDisk.list(directory)?;
        names.sort();
        if self.is_reversed {
            names.reverse();
        }
        Ok(names)
    }

    fn sync_directory(&self, directory: &Path) -> io::Result<()> {
        if self.fails_one_sync.swap(false, Ordering::Relaxed) {
            return Err(rustix::io::Errno::IO.into());
        }
        RealDisk.sync_directory(directory)
    }

    fn aside(&self, work: Work) -> io::Result<Aside> {
        if !self.is_full {
            return RealDisk.aside(work);
        }
        let full = Err(io::ErrorKind::StorageFull.into());
        let made = full.context("reserve space for", Path::new("new.spare"));
        Ok(Aside::Done(made))
    }
}

impl DiskFile for BadFile {
    fn len(&self) -> io::Result<u64> {
        self.0.len()
    }

    /// Its first page is on another sector.
    fn read_exact_at(&self, bytes: &mut [u8], offset: u64) -> io::Result<()> {
        if offset + bytes.len() as u64 > PAGE_BYTES {
            return Err(rustix::io::Errno::IO.into());
        }
        self.0.read_exact_at(bytes, offset)
    }

    fn write_all_at(&self, _: &[u8], _: u64) -> io::Result<()> {
        panic!("what cannot be read is left as it is");
    }

    fn reserve(&self, _: u64) -> io::Result<()> {
        panic!("what cannot be read is left as it is");
    }

    fn sync_data(&self) -> io::Result<()> {
        panic!("what cannot be read is left as it is");
    }
}

/// The log ended when it needed the next segment, though there was room again.
#[test]
fn want_of_room_in_advance_costs_nothing() {
    let directory = tempfile::tempdir().unwrap();
    let disk = SickDisk {
        is_full: true,
        ..SickDisk::default()
    };
    let options = LogOptions {
        disk: Arc::new(disk),
        ..options(directory.path())
    };
    let mut log = Log::create(options, Position::default(), EpochHistory::default()).unwrap();
    fill(&mut log, 1, 1, 100);
    assert!(log.index.segments().len() > 2, "the test spans segments");
    assert_eq!(read_all(&log).len(), 100);
}

#[test]
fn spares_that_crashes_left_are_told_apart() {
    for is_reversed in [true, false] {
        let directory = tempfile::tempdir().unwrap();
        let mut log = create(directory.path());
        fill(&mut log, 1, 1, 3);
        drop(log);
        for name in ["kept-0", "new-1"] {
            let path = directory.path().join(name).with_extension("spare");
            let bytes = usize::try_from(SEGMENT_BYTES).unwrap();
            fs::write(path, vec![1; bytes]).unwrap();
        }
        let options = LogOptions {
            disk: Arc::new(SickDisk {
                is_reversed,
                ..SickDisk::default()
            }),
            ..options(directory.path())
        };
        let examined = examine(&options, Floor::default()).unwrap();
        assert_eq!(examined.damage, None);
        let mut log = examined.finish().unwrap();
        fill(&mut log, 1, 4, 100);
        assert_eq!(sequences(&log), (1..=100).collect::<Vec<_>>());
    }
}

#[test]
fn one_failed_sync_while_store_damage_is_recorded_keeps_the_vote() {
    let directory = tempfile::tempdir().unwrap();
    Notes::create(&RealDisk, directory.path(), Fill::Filled).unwrap();
    let open = |disk: Arc<dyn Disk>| Notes::open(disk, directory.path()).unwrap().unwrap();
    let disk = Arc::new(SickDisk::default());
    let notes = open(Arc::<SickDisk>::clone(&disk));
    disk.fails_one_sync.store(true, Ordering::Relaxed);
    notes.record_store_damage();
    assert!(open(Arc::new(RealDisk)).is_log_only());
}
