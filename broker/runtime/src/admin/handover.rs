//! Transfers the master role. `Transfer` answers when the drain begins, and `HandOver` when it has ended.

use replicamq_node::DRAIN_MS;
use replicamq_proto::admin::v1 as wire;
use replicamq_quorum::NodeId;

use super::audit::{Audit, once};
use super::{AdminError, AdminHandle, NodeLoop};

const DRAIN_MS_MAX: u64 = 300_000;

pub(super) fn audit<A: 'static>(to: &str) -> Audit<A> {
    let to = if to.is_empty() { "any replica" } else { to };
    once("transfer master", to, |_| 1)
}

/// Without `drain_ms`, it only checks that the transfer is possible. A master that serves no clients can hand over too.
fn begin(
    engine: &mut dyn NodeLoop,
    to: &str,
    drain_ms: Option<u64>,
    force: bool,
) -> Result<wire::TransferResponse, AdminError> {
    if let Err(error @ AdminError::NotMaster(_)) = engine.require_master() {
        return Err(error);
    }
    engine.hand_over((!to.is_empty()).then(|| NodeId::new(to)), drain_ms, force)
}

impl AdminHandle {
    pub(super) async fn own_transfer(
        &self,
        request: &wire::TransferRequest,
    ) -> Result<wire::TransferResponse, AdminError> {
        let (to, force) = (request.to.clone(), request.force);
        let drain_ms = (!request.dry_run).then_some(DRAIN_MS);
        self.on_node(move |engine| begin(engine, &to, drain_ms, force))
            .await
    }

    pub(super) async fn own_hand_over(
        &self,
        request: &wire::HandOverRequest,
    ) -> Result<wire::HandOverResponse, AdminError> {
        let (drain_ms, force) = (request.drain_ms.unwrap_or(DRAIN_MS), request.force);
        if drain_ms > DRAIN_MS_MAX {
            return Err(AdminError::Invalid(format!(
                "a drain can last at most {} s",
                DRAIN_MS_MAX / 1_000
            )));
        }
        let to = request.to.clone();
        let begun = self.on_node(move |engine| {
            Ok((engine.drained(), begin(engine, &to, Some(drain_ms), force)?))
        });
        let (mut drained, transfer) = begun.await?;
        drained
            .changed()
            .await
            .map_err(|_| AdminError::no_master())?;
        let drained = *drained.borrow();
        Ok(wire::HandOverResponse {
            transfer: Some(transfer),
            drain_ms: drained.duration_ms,
            unacknowledged: drained.unfinished.deliveries,
            open_transactions: drained.unfinished.transactions,
        })
    }
}
