//! Starts the background processes, and waits until the broker is ready or has failed.

use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context, bail};
use replicamq_config::Interval;
use replicamq_tools::terminal::print;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::ChildStdout;
use tokio::time::timeout;

use super::paths::Paths;
use super::pid_file::{self, Claim};
use super::readiness::READY;

/// How much of the log a failure shows.
const TAIL_LINES_MAX: usize = 20;
const TAIL_BYTES_MAX: u64 = 64 << 10;

pub(super) async fn launch(
    paths: &Paths,
    log: File,
    mut collector: Command,
    limit: Interval,
) -> anyhow::Result<()> {
    let pid_path = paths.pid_file.display();
    let locked = match pid_file::claim(&paths.pid_file).await? {
        Claim::Locked(file) => file,
        Claim::Running(running) => {
            let pid = running.pid();
            return print(&[format!(
                "The broker is already running (pid {pid} in {pid_path}). To start another, give it its own --config or --pid-file."
            )]);
        }
    };
    let start = log.metadata()?.len();
    collector.stdin(locked).stdout(Stdio::piped());
    let spawned = collector.stderr(log.try_clone()?).spawn();
    // Closes this process's copy of the lock.
    drop(collector);
    let reports = spawned.context("start the log collector")?.stdout;
    let reports = ChildStdout::from_std(reports.expect("it is piped"))?;

    let mut state = "starting".to_owned();
    let outcome = timeout(limit.0, until_ready(reports, &mut state)).await;
    let is_late = outcome.is_err();
    let running = if outcome.unwrap_or(Ok(true))? {
        pid_file::find(&paths.pid_file).await?
    } else {
        None
    };
    let log_path = paths.log_file.display();
    let tail = || {
        let is_same_file = pid_file::is_at(&log, &paths.log_file);
        let tail = tail(&paths.log_file, if is_same_file { start } else { 0 });
        tail.unwrap_or_else(|error| format!("(it cannot be read: {error})"))
    };
    match running.map(|running| running.pid()) {
        None => bail!(
            "the broker failed to start. The end of {log_path}:\n{}",
            tail()
        ),
        Some(pid) if is_late => bail!(
            "the broker (pid {pid}) is not ready after {limit}: {state}. It keeps running until `replicamq stop`. The end of {log_path}:\n{}",
            tail()
        ),
        Some(pid) => print(&[
            format!("Started the broker (pid {pid})."),
            format!("Pid file: {pid_path}"),
            format!("Log file: {log_path}"),
        ]),
    }
}

/// Returns false if the broker and its collector exit first. `state` receives the latest report.
async fn until_ready(reports: ChildStdout, state: &mut String) -> io::Result<bool> {
    let mut lines = BufReader::new(reports).lines();
    while let Some(line) = lines.next_line().await? {
        if line == READY {
            return Ok(true);
        }
        *state = line;
    }
    Ok(false)
}

/// The last lines after the offset `start`, indented.
fn tail(path: &Path, start: u64) -> io::Result<String> {
    let length = path.metadata()?.len();
    let mut bytes = Vec::new();
    // Devices and pipes have no length, and reading them could block.
    if length > start {
        let mut file = File::open(path)?;
        file.seek(SeekFrom::Start(
            start.max(length.saturating_sub(TAIL_BYTES_MAX)),
        ))?;
        file.take(TAIL_BYTES_MAX).read_to_end(&mut bytes)?;
    }
    let text = String::from_utf8_lossy(&bytes);
    let lines: Vec<String> = text.lines().map(|line| format!("  {line}")).collect();
    Ok(lines[lines.len().saturating_sub(TAIL_LINES_MAX)..].join("\n"))
}
