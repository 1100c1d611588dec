//! Transfers the master role, and waits to see who has it.

use std::time::Duration;

use replicamq_proto::admin::v1 as wire;
use replicamq_transport::clock;

use super::Context;
use super::outcome::Outcome;
use crate::error::HttpError;

/// Longer than a handover from a master whose disk is slow.
const ELECTION_TIME: Duration = Duration::from_secs(15);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

pub(super) async fn run(cx: &Context) -> Result<Outcome, HttpError> {
    let request = wire::HandOverRequest {
        to: cx.here.get("to").to_owned(),
        ..Default::default()
    };
    let begun = cx.admin.hand_over(request).await?.transfer;
    let wire::TransferResponse { from, to, epoch } = begun.unwrap_or_default();
    let line = match next_master(cx, epoch).await {
        Some(master) if master == to => {
            return Ok(Outcome::new(
                true,
                format!("Transferred the master role from {from} to {to}."),
            ));
        }
        Some(master) => format!(
            "The transfer failed: {master} became master instead of {to}. See the log of {to}."
        ),
        None => format!(
            "The transfer failed: {to} has not taken over from {from}. See the log of {to}."
        ),
    };
    Ok(Outcome::new(false, line))
}

/// The first master after `epoch` that serves clients.
async fn next_master(cx: &Context, epoch: u64) -> Option<String> {
    let request = wire::StatusRequest {
        local: true,
        without_destinations: true,
        ..Default::default()
    };
    let deadline = clock::now() + ELECTION_TIME;
    while clock::now() < deadline {
        let status = cx.admin.status(request).await.unwrap_or_default();
        if let Some(master) = status.master_after(epoch)
            && cx
                .admin
                .totals(wire::TotalsRequest {})
                .await
                .is_ok_and(|it| it.epoch == status.epoch)
        {
            return Some(master.to_owned());
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    None
}
