//! Closes the client ports at the end of a drain, and reports the work that remained.

use std::iter::once;

use replicamq_core::{Broker, Command};
use replicamq_node::Drained;
use tokio::sync::watch;

use super::{Engine, now};

#[derive(Debug, Default)]
pub(in crate::run) struct Handover {
    /// The outcome of the latest drain.
    pub(in crate::run) drained: watch::Sender<Drained>,
    /// The broker is open, but its ports are closed.
    pub(in crate::run) has_closed_ports: bool,
}

impl Engine {
    /// A command that a client writes after the broker's last response stays unanswered. So the sockets close
    /// directly behind that response, instead of after the election.
    pub(super) async fn follow_handover(&mut self) -> anyhow::Result<()> {
        if let Some(drained) = self.node.take_drained() {
            let Drained {
                duration_ms,
                unfinished,
            } = drained;
            if !unfinished.is_empty() {
                tracing::warn!(
                    "stopped waiting for clients after {duration_ms} ms, with {unfinished}"
                );
            } else if duration_ms > 0 {
                tracing::info!("the clients finished their work in {duration_ms} ms");
            }
            self.handover.drained.send_replace(drained);
        }
        if !self.handover.has_closed_ports && self.node.has_answered_all() {
            self.handover.has_closed_ports = true;
            self.clients.await_responses().await;
            self.clients.close().await?;
        } else if self.handover.has_closed_ports && self.node.accepts_commands(now()) {
            self.handover.has_closed_ports = false;
            let closed: Vec<_> = self
                .node
                .broker()
                .into_iter()
                .flat_map(Broker::connection_ids)
                .collect();
            for connection in closed {
                self.on_commands(connection, once(Command::Disconnect), now());
            }
            self.clients.open()?;
        }
        Ok(())
    }
}
