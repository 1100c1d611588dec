//! Closes the client ports at the end of a drain, and reports the work that remained. They also stay closed on a
//! less secure node that was elected only because it had the latest log, and in a restored cluster that has too few nodes.

use replicamq_core::{Broker, Command};
use replicamq_node::Drained;
use replicamq_quorum::{NodeId, Role, majority};
use tokio::sync::watch;

use super::{Engine, now};
use crate::admin::drift;

#[derive(Debug, Default)]
pub(in crate::run) struct Handover {
    /// The outcome of the latest drain.
    pub(in crate::run) drained: watch::Sender<Drained>,
    /// The broker is open, but its ports are closed.
    pub(in crate::run) has_closed_ports: bool,
    is_draining: bool,
    /// The ports stay closed while a more secure member is present.
    pub(in crate::run) is_less_secure: bool,
}

impl Engine {
    /// A command that a client writes after the broker's last response stays unanswered. So the sockets close
    /// directly behind that response, instead of after the election.
    pub(super) async fn follow_handover(&mut self) -> anyhow::Result<()> {
        let is_draining = self.node.awaits_consumers();
        if !std::mem::replace(&mut self.handover.is_draining, is_draining) && is_draining {
            tracing::info!("waiting for clients to finish their work");
        }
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
            self.update_site_profile();
        }
        if !self.handover.has_closed_ports && self.node.has_answered_all() {
            self.handover.has_closed_ports = true;
            self.clients.await_responses().await;
            self.clients.close().await?;
        } else if self.handover.has_closed_ports
            && !self.handover.is_less_secure
            && self.missing_copies().is_none()
            && self.node.accepts_commands(now())
        {
            self.handover.has_closed_ports = false;
            let closed: Vec<_> = self
                .node
                .broker()
                .into_iter()
                .flat_map(Broker::connection_ids)
                .collect();
            for connection in closed {
                self.on_command(connection, Command::Disconnect, now());
            }
            self.clients.open()?;
        }
        Ok(())
    }

    pub(super) fn open_unless_less_secure(&mut self) -> anyhow::Result<()> {
        let is_chosen = self.is_standalone() || self.node.quorum().was_designated();
        let Some(node) = self.more_secure_members().next().filter(|_| !is_chosen) else {
            return self.open_unless_restored();
        };
        tracing::warn!(
            "this node lacks the logins or permission rules of {node}, so it hands over without serving clients"
        );
        (self.handover.has_closed_ports, self.handover.is_less_secure) = (true, true);
        Ok(())
    }

    fn open_unless_restored(&mut self) -> anyhow::Result<()> {
        let Some(reason) = self.missing_copies() else {
            return Ok(self.clients.open()?);
        };
        self.handover.has_closed_ports = true;
        self.progress.held_by_site(&reason);
        Ok(())
    }

    /// Why a restored cluster takes no clients yet.
    pub(in crate::run) fn missing_copies(&self) -> Option<String> {
        if !self.node.awaits_copies() {
            return None;
        }
        // The node's own settings have the intended size, whereas the quorum has the present one.
        let configured = self
            .reloads
            .effective
            .borrow()
            .own
            .cluster
            .as_ref()?
            .replicas;
        let copies = majority(configured as usize).max(2);
        // The fewest voters whose majority is that large.
        let (voters, needed) = (self.node.quorum().size(), 2 * (copies - 1));
        (voters < needed).then(|| {
            format!("the restored cluster takes no clients until it has {needed} nodes, and it has {voters}")
        })
    }

    /// Records that the wait has ended. [`Self::follow_handover`] opens the ports.
    pub(super) fn follow_restore(&mut self) {
        if self.node.awaits_copies() && self.missing_copies().is_none() {
            self.node.end_wait_for_copies(now(), &mut self.effects);
            if let Role::Master { epoch } = self.node.quorum().role() {
                self.progress.status(&format!("master in epoch {epoch}"));
            }
        }
    }

    pub(super) fn yield_if_less_secure(&mut self) {
        if !self.handover.is_less_secure {
            return;
        }
        let members: Vec<_> = self.more_secure_members().collect();
        self.handover.is_less_secure = !members.is_empty();
        for to in members {
            // A member that is not ready is tried again at the next tick.
            drop(self.node.transfer(Some(&to), now(), &mut self.effects));
        }
    }

    fn more_secure_members(&self) -> impl Iterator<Item = NodeId> {
        let own = self.reloads.effective.borrow().clone();
        let others = self
            .node
            .quorum()
            .voters()
            .filter(|node| *node != self.board.node());
        others
            .filter(move |node| {
                self.board
                    .access_of(node)
                    .is_some_and(|other| drift::must_yield(&own, other))
            })
            .cloned()
    }
}
