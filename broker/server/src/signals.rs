//! Turns SIGTERM and SIGINT into a request to stop and SIGHUP into one to reload, and keeps other signals from ending the process.

use anyhow::Context;
use tokio::signal::unix::{Signal, SignalKind, signal};

use crate::systemd;

/// A file would grow beyond `ulimit -f` or `LimitFSIZE=`; on Linux, but for MIPS and PA-RISC.
const SIGXFSZ: i32 = 25;

pub(crate) fn hangups() -> anyhow::Result<Signal> {
    signal(SignalKind::hangup()).context("listen for SIGHUP")
}

pub(crate) fn until_told_to_stop() -> anyhow::Result<impl Future<Output = ()> + Send> {
    let mut terminate = signal(SignalKind::terminate()).context("listen for SIGTERM")?;
    let mut interrupt = signal(SignalKind::interrupt()).context("listen for SIGINT")?;
    // Once somebody listens, a file over a limit is an error for the store to tell, and no
    // longer the silent death of the process.
    drop(signal(SignalKind::from_raw(SIGXFSZ)).context("listen for SIGXFSZ")?);
    Ok(async move {
        // Both arms only wait for a signal.
        let name = tokio::select! {
            _ = terminate.recv() => "SIGTERM",
            _ = interrupt.recv() => "SIGINT",
        };
        tracing::info!("stopping: {name}");
        systemd::stopping();
    })
}
