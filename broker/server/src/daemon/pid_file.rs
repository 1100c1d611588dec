//! The pid file, which is locked for as long as its broker or log collector runs.
//!
//! The number in the file is never trusted alone. A process is the broker only if the file is locked and is that
//! process's standard input, so a stale file cannot direct a signal to a process that has reused the number.

use std::fs::{self, File, Metadata, TryLockError};
use std::io::{self, ErrorKind};
use std::os::fd::AsFd;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use rustix::fs::{Mode, OFlags};
use rustix::io::Errno;
use rustix::process::{Pid, Signal, geteuid, kill_process};
use tokio::time::{sleep, timeout};

use super::paths::create_parent;

const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// How long the file may be locked without naming a live broker, as it is while one starts or exits.
const TRANSITION_TIMEOUT: Duration = Duration::from_secs(10);

/// Longer than any pid with its line break.
const FILE_BYTES_MAX: usize = 16;

/// A broker that was running when its pid file was read.
#[derive(Debug)]
pub(super) struct Running {
    file: File,
    pid: Pid,
}

#[derive(Debug)]
pub(super) enum Claim {
    /// The file is blank, and locked until every copy of this handle is closed.
    Locked(File),
    Running(Running),
}

/// Creates and locks the pid file, unless its broker is running.
pub(super) async fn claim(path: &Path) -> anyhow::Result<Claim> {
    let claimed = async {
        create_parent(path)?;
        loop {
            let file = open(path, OFlags::RDWR | OFlags::CREATE)?;
            match inspect(file, File::try_lock).await? {
                // The last broker's collector deleted the file after it was opened here.
                Claim::Locked(file) if !is_at(&file, path) => {}
                Claim::Locked(file) => {
                    file.set_len(0)?;
                    // A full volume must show here: the collector could report it only to a log on that volume.
                    file.write_all_at(b"\n", 0)?;
                    return anyhow::Ok(Claim::Locked(file));
                }
                running @ Claim::Running(_) => return Ok(running),
            }
        }
    };
    claimed.await.with_context(|| cannot_use(path))
}

/// The running broker of a pid file, if there is one.
pub(super) async fn find(path: &Path) -> anyhow::Result<Option<Running>> {
    let file = match open(path, OFlags::RDONLY) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        file => file.with_context(|| cannot_use(path))?,
    };
    let state = inspect(file, File::try_lock_shared).await;
    Ok(match state.with_context(|| cannot_use(path))? {
        Claim::Locked(_) => None,
        Claim::Running(running) => Some(running),
    })
}

/// The locked pid file that the collector has inherited.
pub(super) fn inherited(path: &Path) -> anyhow::Result<File> {
    let file = File::from(io::stdin().as_fd().try_clone_to_owned()?);
    ensure!(is_at(&file, path), "standard input is not the pid file");
    Ok(file)
}

/// Deletes the locked file, unless the path now belongs to another broker.
pub(super) fn remove(file: &File, path: &Path) -> io::Result<()> {
    if is_at(file, path) {
        fs::remove_file(path)?;
    }
    Ok(())
}

pub(super) fn is_at(file: &File, path: &Path) -> bool {
    fs::metadata(path).is_ok_and(|found| is_same(file, &found))
}

fn is_same(file: &File, other: &Metadata) -> bool {
    let identity = |one: &Metadata| (one.dev(), one.ino());
    let own = file.metadata();
    own.is_ok_and(|own| identity(&own) == identity(other))
}

fn cannot_use(path: &Path) -> String {
    format!("cannot use {} as the --pid-file", path.display())
}

fn open(path: &Path, access: OFlags) -> io::Result<File> {
    let flags = access | OFlags::CLOEXEC | OFlags::NOFOLLOW | OFlags::NONBLOCK;
    match rustix::fs::open(path, flags, Mode::from_raw_mode(0o644)) {
        Err(Errno::LOOP) => Err(io::Error::other("it is a symbolic link")),
        opened => Ok(opened?.into()),
    }
}

/// `None` for an empty file. Other content is an error, so that a mistyped path destroys nothing.
fn read(file: &File) -> anyhow::Result<Option<Pid>> {
    ensure!(file.metadata()?.is_file(), "it is not a regular file");
    let mut bytes = [0; FILE_BYTES_MAX];
    let length = file.read_at(&mut bytes, 0)?;
    // A power failure can leave zeros in place of the content.
    let text = String::from_utf8_lossy(&bytes[..length]).replace('\0', "");
    let is_short = length < FILE_BYTES_MAX;
    if is_short && text.trim().is_empty() {
        return Ok(None);
    }
    let number = text.trim().parse().ok();
    let pid = number.filter(|number| is_short && *number > 0);
    let pid = pid.and_then(Pid::from_raw);
    pid.map(Some)
        .context("it contains something other than a process id")
}

async fn inspect(
    file: File,
    try_lock: fn(&File) -> Result<(), TryLockError>,
) -> anyhow::Result<Claim> {
    let settled = async {
        loop {
            let pid = read(&file)?;
            if is_acquired(try_lock(&file))? {
                return anyhow::Ok(None);
            }
            if let Some(pid) = pid
                && is_broker(pid, &file)?
            {
                return Ok(Some(pid));
            }
            sleep(POLL_INTERVAL).await;
        }
    };
    let Ok(pid) = timeout(TRANSITION_TIMEOUT, settled).await else {
        bail!(
            "it is locked, but names no broker here: the broker may run on another machine or in a container"
        );
    };
    Ok(match pid? {
        None => Claim::Locked(file),
        Some(pid) => Claim::Running(Running { file, pid }),
    })
}

fn is_acquired(attempt: Result<(), TryLockError>) -> io::Result<bool> {
    match attempt {
        Ok(()) => Ok(true),
        Err(TryLockError::WouldBlock) => Ok(false),
        Err(TryLockError::Error(error)) => Err(error),
    }
}

fn is_broker(pid: Pid, file: &File) -> anyhow::Result<bool> {
    let pid = pid.as_raw_nonzero();
    match fs::metadata(format!("/proc/{pid}/fd/0")) {
        Ok(input) => Ok(is_same(file, &input)),
        Err(error) if error.kind() == ErrorKind::PermissionDenied => {
            // A program with file capabilities cannot be inspected even by its own user, who can rely on the lock.
            ensure!(
                file.metadata()?.uid() == geteuid().as_raw(),
                "process {pid} belongs to another user: run this command as the user that started the broker"
            );
            Ok(true)
        }
        Err(_) => Ok(false),
    }
}

impl Running {
    pub(super) fn pid(&self) -> i32 {
        self.pid.as_raw_nonzero().get()
    }

    /// The broker's command line.
    pub(super) fn arguments(&self) -> anyhow::Result<Vec<String>> {
        let path = format!("/proc/{}/cmdline", self.pid());
        let line = fs::read(&path).with_context(|| format!("read {path}"))?;
        let line = String::from_utf8_lossy(&line);
        Ok(line.split('\0').map(str::to_owned).collect())
    }

    /// Does nothing if the broker has exited.
    pub(super) fn signal(&self, signal: Signal) -> anyhow::Result<()> {
        if !is_broker(self.pid, &self.file)? {
            return Ok(());
        }
        match kill_process(self.pid, signal) {
            Ok(()) | Err(Errno::SRCH) => Ok(()),
            Err(error) => Err(error).with_context(|| format!("signal process {}", self.pid())),
        }
    }

    /// Waits until the broker has exited and its log is complete.
    pub(super) async fn exited(&self) -> io::Result<()> {
        while !is_acquired(self.file.try_lock_shared())? {
            sleep(POLL_INTERVAL).await;
        }
        self.file.unlock()
    }
}
