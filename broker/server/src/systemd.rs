//! What the service manager is told: readiness, and the role in its status line.
//!
//! Without a service manager (no `NOTIFY_SOCKET`) nothing happens.

use replicamq::host::Observer;
use sd_notify::NotifyState;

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

pub(crate) fn stopping() {
    tell(&[NotifyState::Stopping]);
}

fn tell(states: &[NotifyState<'_>]) {
    if let Err(error) = sd_notify::notify(states) {
        tracing::warn!("cannot notify the service manager: {error}");
    }
}
