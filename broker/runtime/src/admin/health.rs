//! Readiness and chart history.
#![expect(clippy::unused_async, reason = "no call is answered yet")]

use replicamq_proto::admin::v1 as wire;

use super::{AdminError, AdminHandle};

impl AdminHandle {
    pub(super) async fn own_health(&self) -> Result<wire::HealthResponse, AdminError> {
        Err(AdminError::Refused("this call is not available".to_owned()))
    }

    pub(super) async fn own_history(
        &self,
        _request: &wire::HistoryRequest,
    ) -> Result<wire::HistoryResponse, AdminError> {
        Err(AdminError::Refused("this call is not available".to_owned()))
    }
}
