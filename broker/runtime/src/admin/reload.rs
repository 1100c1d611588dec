//! Reloads the configuration of every node.
#![expect(clippy::unused_async, reason = "no call is answered yet")]

use replicamq_proto::admin::v1 as wire;

use super::{AdminError, AdminHandle};

impl AdminHandle {
    pub(super) async fn own_reload(
        &self,
        _request: &wire::ReloadRequest,
    ) -> Result<wire::ReloadResponse, AdminError> {
        Err(AdminError::Refused("this call is not available".to_owned()))
    }
}
