//! Keeps the broker connection of an HTTP connection that sends in quick succession. Opening and closing one for each
//! request costs more than the send. A connection serves one request at a time, and only the same user.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use replicamq::Connection;
use replicamq::host::AdminHandle;
use replicamq_core::Principal;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep};

use super::clients::connect;
use crate::error::HttpError;

/// An idle connection closes after one to two of these. It takes a connection slot until then.
const LINGER: Duration = Duration::from_millis(100);

#[derive(Debug)]
struct Idle {
    /// `None` after the first send, because many clients open an HTTP connection for each request.
    connection: Option<Connection>,
    principal: Arc<Principal>,
    since: Instant,
}

/// The idle connections, by the address of their HTTP client.
#[derive(Debug, Default)]
pub(super) struct Senders {
    idle: Mutex<BTreeMap<SocketAddr, Idle>>,
    added: Notify,
}

/// A connection for one request. It closes unless it is given to [`Senders::keep`].
#[derive(Debug)]
pub(super) struct Sender {
    pub(super) connection: Connection,
    is_repeated: bool,
}

impl Senders {
    fn idle(&self) -> MutexGuard<'_, BTreeMap<SocketAddr, Idle>> {
        self.idle.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The connection of the caller's last send, or a new one.
    pub(super) async fn take(&self, admin: &AdminHandle) -> Result<Sender, HttpError> {
        let caller = admin.caller();
        let last = caller.address.and_then(|from| self.idle().remove(&from));
        let last = last.filter(|it| it.principal == caller.principal);
        let is_repeated = last.is_some();
        let connection = match last.and_then(|it| it.connection) {
            Some(kept) if !kept.is_closed() => kept,
            _ => connect(admin).await?,
        };
        Ok(Sender {
            connection,
            is_repeated,
        })
    }

    /// Keeps nothing if there are quotas, toward which an idle connection would count.
    pub(super) fn keep(&self, admin: &AdminHandle, sender: Sender) {
        let caller = admin.caller();
        if let Some(from) = caller.address
            && admin.current_config().quotas.is_empty()
        {
            let idle = Idle {
                connection: sender.is_repeated.then_some(sender.connection),
                principal: Arc::clone(&caller.principal),
                since: Instant::now(),
            };
            self.idle().insert(from, idle);
            self.added.notify_one();
        }
    }

    /// Closes idle connections. Never returns.
    pub(super) async fn expire(self: Arc<Self>) {
        loop {
            if self.idle().is_empty() {
                self.added.notified().await;
            }
            sleep(LINGER).await;
            self.idle().retain(|_, it| it.since.elapsed() < LINGER);
        }
    }
}
