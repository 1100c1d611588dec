//! The parent of a background broker. It copies the broker's standard error into the log file, so that panics and
//! native errors are rotated with the other lines, and it records how the broker ended.

use std::io::{BufRead, BufReader, Read};
use std::os::unix::fs::FileExt;
use std::process::{Command, Stdio};

use anyhow::Context;

use super::log_file::{LogFile, Rotation};
use super::paths::Paths;
use super::pid_file;
use crate::signals;

/// A longer line is copied in pieces.
const LINE_BYTES_MAX: u64 = 1 << 20;

/// Returns after the broker has exited. It needs a runtime only to register signal handlers.
pub(super) fn collect(
    paths: &Paths,
    rotation: Rotation,
    mut broker: Command,
) -> anyhow::Result<()> {
    let pid_file = pid_file::inherited(&paths.pid_file)?;
    rustix::process::setsid().context("detach from the terminal")?;
    // At system shutdown both processes get SIGTERM, and the broker's last lines must still be written.
    drop((signals::until_told_to_stop()?, signals::hangups()?));
    let mut log = LogFile::open(&paths.log_file, rotation)?;
    let broker = broker.stderr(Stdio::piped()).spawn();
    let mut broker = broker.context("start the broker")?;
    let recorded = pid_file.write_all_at(format!("{}\n", broker.id()).as_bytes(), 0);
    if recorded.is_err() {
        // `stop` could never find this broker.
        broker.kill().context("kill the broker")?;
    }
    let mut output = BufReader::new(broker.stderr.take().expect("it is piped"));
    let mut line = Vec::new();
    while let Ok(1..) = (&mut output)
        .take(LINE_BYTES_MAX)
        .read_until(b'\n', &mut line)
    {
        log.write(&line);
        line.clear();
    }
    let status = broker.wait().context("wait for the broker")?;
    if !status.success() {
        log.write(format!("the broker (pid {}) ended with {status}\n", broker.id()).as_bytes());
    }
    let removed = pid_file::remove(&pid_file, &paths.pid_file);
    recorded.with_context(|| format!("write {}", paths.pid_file.display()))?;
    removed.with_context(|| format!("delete {}", paths.pid_file.display()))
}
