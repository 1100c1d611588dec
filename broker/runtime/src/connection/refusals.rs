//! Logs the requests that a connection was refused while it stays open, and summarizes a flood of them.

use std::net::SocketAddr;

use replicamq_core::{Command, ConnectionId};
use replicamq_protocols::session::{Refusals, Unconverted};
use replicamq_transport::clock;

use crate::local::log_unconverted;

/// The refusals of one connection that get a line each in one interval.
const LINES_MAX: u32 = 10;
const INTERVAL_MS: u64 = 10_000;

#[derive(Debug)]
pub(super) struct RefusalLog {
    connection: ConnectionId,
    from: SocketAddr,
    user: Option<String>,
    client_id: Option<String>,
    interval_ends_ms: u64,
    lines: u32,
    unlogged: u64,
}

impl RefusalLog {
    pub(super) fn new(connection: ConnectionId, from: SocketAddr) -> Self {
        Self {
            connection,
            from,
            user: None,
            client_id: None,
            interval_ends_ms: 0,
            lines: 0,
            unlogged: 0,
        }
    }

    /// Takes the user name and client id from a `Connect`. Only the start of an MQTT session can follow it.
    pub(super) fn note_user(&mut self, commands: &[Command]) {
        if let [
            ..,
            Command::Connect {
                peer, client_id, ..
            },
        ]
        | [
            ..,
            Command::Connect {
                peer, client_id, ..
            },
            Command::Mqtt(_),
        ] = commands
        {
            self.client_id.clone_from(client_id);
            let verified = peer.principal.as_ref().map(|principal| &principal.name);
            self.user = verified.or(peer.user.as_ref()).cloned();
        }
    }

    pub(super) fn client_id(&self) -> Option<&str> {
        self.client_id.as_deref()
    }

    pub(super) fn write(&mut self, refusals: Refusals) {
        if refusals.texts.is_empty() && self.unlogged == 0 {
            return;
        }
        self.renew_interval();
        self.unlogged += refusals.more;
        let (connection, user) = (self.connection.0, self.user.as_deref());
        let client_id = self.client_id.as_deref();
        for error in refusals.texts {
            if self.lines < LINES_MAX {
                self.lines += 1;
                tracing::warn!(connection, from = %self.from, user, error, client_id, "refused a request");
            } else {
                self.unlogged += 1;
            }
        }
    }

    pub(super) fn write_unconverted(&mut self, one: &Unconverted) {
        self.renew_interval();
        if self.lines < LINES_MAX {
            self.lines += 1;
            log_unconverted(one.delivery(), &one.reason());
        } else {
            self.unlogged += 1;
        }
    }

    fn renew_interval(&mut self) {
        let now_ms = clock::monotonic_ms();
        if now_ms >= self.interval_ends_ms {
            self.summarize();
            (self.interval_ends_ms, self.lines) = (now_ms + INTERVAL_MS, 0);
        }
    }

    fn summarize(&mut self) {
        let count = std::mem::take(&mut self.unlogged);
        if count > 0 {
            let (connection, user) = (self.connection.0, self.user.as_deref());
            tracing::warn!(connection, from = %self.from, user, count, "refused further requests");
        }
    }
}

impl Drop for RefusalLog {
    fn drop(&mut self) {
        self.summarize();
    }
}
