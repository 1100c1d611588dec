//! A transfer of the master role that reports the outcome of its drain.

use replicamq_node::DRAIN_MS;
use replicamq_proto::admin::v1 as wire;
use replicamq_quorum::NodeId;

use super::{AdminError, AdminHandle, NodeLoop};

const DRAIN_MS_MAX: u64 = 300_000;

impl AdminHandle {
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
        let to = (!request.to.is_empty()).then(|| NodeId::new(&request.to));
        let begin = move |engine: &mut dyn NodeLoop| match engine.require_master() {
            Err(error @ AdminError::NotMaster(_)) => Err(error),
            _ => Ok((
                engine.drained(),
                engine.hand_over(to, Some(drain_ms), force)?,
            )),
        };
        let (mut drained, transfer) = self.on_node(begin).await?;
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
