//! What the service manager is told: readiness, and the role in its status line.
//!
//! Without a service manager (no `NOTIFY_SOCKET`) nothing happens.

pub(crate) mod accounts;
pub(crate) mod data_directory;
pub(crate) mod file_access;
mod unit;

use std::time::Duration;

use replicamq::Broker;
use replicamq::host::{self, Observer};
use replicamq_tools::reload::verdict::Responder;
use sd_notify::NotifyState;

/// Long enough that most errors at startup still fail `systemctl start`.
const STARTUP_MAX: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub(crate) struct Systemd;

impl Observer for Systemd {
    fn ready(&self) {
        tell(&[NotifyState::Ready]);
    }

    fn status(&self, text: &str) {
        tell(&[NotifyState::Status(text)]);
    }
}

/// Makes the unit active even if the node is still waiting, for ZooKeeper or for disk space, so that `systemctl` returns.
pub(crate) async fn end_startup_in_time() {
    tokio::time::sleep(STARTUP_MAX).await;
    tell(&[NotifyState::Ready]);
}

/// Reloads after SIGHUP, and passes the result to `systemctl reload`.
pub(crate) async fn reload(broker: &Broker, responder: Option<&Responder>) {
    let reload = host::reload(broker, "SIGHUP");
    let Some(responder) = responder else {
        return drop(reload.await);
    };
    if let Err(error) = responder.answer(reload).await {
        tracing::warn!("cannot report the result of the reload: {error:#}");
    }
}

pub(crate) fn stopping() {
    tell(&[NotifyState::Stopping]);
}

fn tell(states: &[NotifyState<'_>]) {
    if let Err(error) = sd_notify::notify(states) {
        tracing::warn!("cannot notify the service manager: {error}");
    }
}
