//! A log file that is rotated by size. It also follows a rename or truncation by an outside tool such as logrotate.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use anyhow::Context;

use super::paths::create_parent;
use super::pid_file::is_at;

#[derive(Debug, Clone, Copy)]
pub(super) struct Rotation {
    pub(super) bytes_max: u64,
    /// At least 1.
    pub(super) files_kept: u16,
}

#[derive(Debug)]
pub(super) struct LogFile {
    path: PathBuf,
    file: File,
    rotation: Rotation,
}

/// Opens a log for appending. A new one is private, because it can contain the generated console password.
pub(super) fn open(path: &Path) -> anyhow::Result<File> {
    let mut options = File::options();
    options.create(true).append(true).mode(0o600);
    let opened = create_parent(path).and_then(|()| options.open(path));
    opened.with_context(|| format!("cannot use {} as the --log-file", path.display()))
}

impl LogFile {
    pub(super) fn open(path: &Path, rotation: Rotation) -> anyhow::Result<Self> {
        Ok(Self {
            path: path.to_owned(),
            file: open(path)?,
            rotation,
        })
    }

    /// Never splits a line between files. If rotation fails, the current file grows. If writing fails, as on a full
    /// disk, the line is dropped, so that the broker keeps running.
    pub(super) fn write(&mut self, line: &[u8]) {
        self.follow();
        let size = self.file.metadata().map_or(0, |file| file.len());
        if size > 0 && size + line.len() as u64 > self.rotation.bytes_max && self.rotate().is_ok() {
            self.follow();
        }
        drop(self.file.write_all(line));
    }

    fn follow(&mut self) {
        if !is_at(&self.file, &self.path)
            && let Ok(file) = open(&self.path)
        {
            self.file = file;
        }
    }

    /// Shifts files only up to the first unused number, so that a repeatedly failing rotation discards at most one.
    fn rotate(&self) -> io::Result<()> {
        if !is_at(&self.file, &self.path) {
            return Err(ErrorKind::NotFound.into());
        }
        let kept = self.rotation.files_kept;
        let free = (1..kept).find(|number| !self.numbered(*number).exists());
        for number in (1..free.unwrap_or(kept)).rev() {
            fs::rename(self.numbered(number), self.numbered(number + 1))?;
        }
        fs::rename(&self.path, self.numbered(1))
    }

    fn numbered(&self, number: u16) -> PathBuf {
        self.path.with_added_extension(number.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn log_in(folder: &Path) -> LogFile {
        let rotation = Rotation {
            bytes_max: 8,
            files_kept: 2,
        };
        LogFile::open(&folder.join("a.log"), rotation).unwrap()
    }

    fn contents(folder: &Path) -> Vec<String> {
        let entries = fs::read_dir(folder).unwrap();
        let mut paths: Vec<_> = entries.map(|entry| entry.unwrap().path()).collect();
        paths.sort();
        let texts = paths.iter().map(|path| fs::read_to_string(path).unwrap());
        texts.collect()
    }

    #[test]
    fn rotation_keeps_the_newest_files_and_complete_lines() {
        let folder = tempfile::tempdir().unwrap();
        let mut log = log_in(folder.path());
        for line in ["oldest\n", "longer than a file\n", "one\n", "two\n", "3\n"] {
            log.write(line.as_bytes());
        }
        let expected = ["3\n", "one\ntwo\n", "longer than a file\n"];
        assert_eq!(contents(folder.path()), expected);
    }

    #[test]
    fn a_file_that_is_moved_or_truncated_from_outside_is_followed() {
        let folder = tempfile::tempdir().unwrap();
        let mut log = log_in(folder.path());
        log.write(b"first\n");
        fs::rename(&log.path, folder.path().join("moved")).unwrap();
        log.write(b"second\n");
        fs::write(&log.path, "").unwrap();
        log.write(b"third\n");
        assert_eq!(contents(folder.path()), ["third\n", "first\n"]);
    }

    #[test]
    fn lines_are_kept_when_rotation_fails() {
        let folder = tempfile::tempdir().unwrap();
        let mut log = log_in(folder.path());
        for number in [1, 2] {
            fs::create_dir_all(log.numbered(number).join("obstacle")).unwrap();
        }
        log.write(b"first\n");
        log.write(b"second\n");
        assert_eq!(fs::read_to_string(&log.path).unwrap(), "first\nsecond\n");
    }
}
