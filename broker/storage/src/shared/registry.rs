//! The list of the brokers that use a shared directory.
//!
//! Each broker keeps a file of its own locked. An unlocked file belongs to a broker that has ended, so no clocks are
//! compared.

use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::time::Duration;

use replicamq_log::Anchor;
use replicamq_transport::clock;
use rustix::fs::{FlockOperation, flock};

use super::GROUP;
use super::lock::{LockedFile, MASTER_LOCK};
use crate::Roster;

const EXTENSION: &str = "broker";
const FILE_BYTES_MAX: u64 = 64 << 10;

/// One broker's entry in the list. All methods block.
#[derive(Debug)]
pub struct Registry {
    directory: PathBuf,
    /// Keeps `directory` valid.
    _anchor: Option<Anchor>,
    process: String,
    /// The broker's file, and its content.
    own: Option<(LockedFile, String)>,
    lease_ms: u64,
    /// The content of the master's lock file, and when it was first read.
    renewal: (String, u64),
}

impl Registry {
    pub fn new(directory: &Path, process: &str, lease: Duration) -> Self {
        Self {
            directory: directory.join(GROUP),
            _anchor: Anchor::of(directory),
            process: process.to_owned(),
            own: None,
            lease_ms: crate::milliseconds(lease),
            renewal: (String::new(), 0),
        }
    }

    /// Publishes `text` for this broker, and reads what all have published.
    pub fn announce(&mut self, text: &str) -> io::Result<Roster> {
        self.publish(text)?;
        let renewal = File::open(self.directory.join(MASTER_LOCK)).and_then(read);
        let (renewal, now_ms) = (renewal.unwrap_or_default(), clock::monotonic_ms());
        if renewal != self.renewal.0 {
            self.renewal = (renewal, now_ms);
        }
        let mut roster = Roster {
            holder: self.renewal.0.split_whitespace().next().map(str::to_owned),
            is_holder_stalled: now_ms - self.renewal.1 > self.lease_ms,
            ..Roster::default()
        };
        for entry in fs::read_dir(&self.directory)? {
            let path = entry?.path();
            let name = path.file_name().and_then(|name| name.to_str());
            let parts = name.and_then(|name| name.rsplit_once('.'));
            if let Some((process, EXTENSION)) = parts
                && let Some(text) = read_if_running(&path)
            {
                roster.brokers.insert(process.to_owned(), text);
            }
        }
        Ok(roster)
    }

    /// Removes this broker from the list.
    pub fn leave(&mut self) -> io::Result<()> {
        let own = self.own.take();
        own.map_or(Ok(()), |(file, _)| fs::remove_file(file.path()))
    }

    fn publish(&mut self, text: &str) -> io::Result<()> {
        // Another broker removes a file that it finds between its creation and its locking.
        self.own.take_if(|(file, _)| file.verify().is_err());
        if self.own.is_none() {
            let path = self.directory.join(format!("{}.{EXTENSION}", self.process));
            self.own = LockedFile::try_lock(path)?.map(|file| (file, String::new()));
        }
        if let Some((file, published)) = &mut self.own
            && published != text
        {
            file.write(text)?;
            text.clone_into(published);
        }
        Ok(())
    }
}

/// Removes the file of a broker that has ended.
fn read_if_running(path: &Path) -> Option<String> {
    let file = File::open(path).ok()?;
    if flock(&file, FlockOperation::NonBlockingLockShared).is_ok() {
        drop(fs::remove_file(path));
        return None;
    }
    read(file).ok()
}

fn read(file: File) -> io::Result<String> {
    io::read_to_string(file.take(FILE_BYTES_MAX))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shared::MasterLock;

    #[test]
    fn the_roster_has_the_running_brokers_and_the_holder() {
        let directory = tempfile::tempdir().unwrap();
        let anchor = Anchor::open(directory.path()).unwrap();
        let _lock = MasterLock::try_take(&anchor, "b").unwrap();
        let [mut a, mut b] =
            ["a", "b"].map(|name| Registry::new(directory.path(), name, Duration::MAX));
        b.announce("a long text").unwrap();
        b.announce("short").unwrap();
        let roster = a.announce("first").unwrap();
        assert_eq!(roster.holder.as_deref(), Some("b"));
        assert!(roster.brokers.values().eq(["first", "short"]), "{roster:?}");
        drop(b);
        let roster = a.announce("first").unwrap();
        assert!(roster.brokers.keys().eq(["a"]), "{roster:?}");
    }
}
