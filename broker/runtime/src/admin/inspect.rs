//! Queries and operations that the master answers.
#![expect(clippy::unused_async, reason = "no call is answered yet")]

use replicamq_proto::admin::v1 as wire;

use super::{AdminError, AdminHandle};

impl AdminHandle {
    pub(super) async fn own_list_destinations(
        &self,
        _request: &wire::ListDestinationsRequest,
    ) -> Result<wire::ListDestinationsResponse, AdminError> {
        Err(AdminError::Refused("this call is not available".to_owned()))
    }

    pub(super) async fn own_get_destination(
        &self,
        _request: &wire::DestinationRequest,
    ) -> Result<wire::DestinationDetail, AdminError> {
        Err(AdminError::Refused("this call is not available".to_owned()))
    }

    pub(super) async fn own_totals(
        &self,
        _request: &wire::TotalsRequest,
    ) -> Result<wire::BrokerTotals, AdminError> {
        Err(AdminError::Refused("this call is not available".to_owned()))
    }

    pub(super) async fn own_list_connections(
        &self,
        _request: &wire::ListConnectionsRequest,
    ) -> Result<wire::ListConnectionsResponse, AdminError> {
        Err(AdminError::Refused("this call is not available".to_owned()))
    }

    pub(super) async fn own_list_consumers(
        &self,
        _request: &wire::ListConsumersRequest,
    ) -> Result<wire::ListConsumersResponse, AdminError> {
        Err(AdminError::Refused("this call is not available".to_owned()))
    }

    pub(super) async fn own_list_durables(
        &self,
        _request: &wire::ListDurablesRequest,
    ) -> Result<wire::ListDurablesResponse, AdminError> {
        Err(AdminError::Refused("this call is not available".to_owned()))
    }

    pub(super) async fn own_browse(
        &self,
        _request: &wire::BrowseRequest,
    ) -> Result<wire::BrowseResponse, AdminError> {
        Err(AdminError::Refused("this call is not available".to_owned()))
    }

    pub(super) async fn own_dead_letters(
        &self,
        _request: &wire::DeadLettersRequest,
    ) -> Result<wire::DeadLettersResponse, AdminError> {
        Err(AdminError::Refused("this call is not available".to_owned()))
    }

    pub(super) async fn own_list_scheduled(
        &self,
        _request: &wire::ListScheduledRequest,
    ) -> Result<wire::ListScheduledResponse, AdminError> {
        Err(AdminError::Refused("this call is not available".to_owned()))
    }

    pub(super) async fn own_send(
        &self,
        _request: &wire::SendRequest,
    ) -> Result<wire::SendResponse, AdminError> {
        Err(AdminError::Refused("this call is not available".to_owned()))
    }

    pub(super) async fn own_create_destination(
        &self,
        _request: &wire::DestinationRequest,
    ) -> Result<wire::Affected, AdminError> {
        Err(AdminError::Refused("this call is not available".to_owned()))
    }

    pub(super) async fn own_delete_destination(
        &self,
        _request: &wire::DestinationRequest,
    ) -> Result<wire::Affected, AdminError> {
        Err(AdminError::Refused("this call is not available".to_owned()))
    }

    pub(super) async fn own_close_connection(
        &self,
        _request: &wire::CloseConnectionRequest,
    ) -> Result<wire::Affected, AdminError> {
        Err(AdminError::Refused("this call is not available".to_owned()))
    }

    pub(super) async fn own_create_durable(
        &self,
        _request: &wire::CreateDurableRequest,
    ) -> Result<wire::Affected, AdminError> {
        Err(AdminError::Refused("this call is not available".to_owned()))
    }

    pub(super) async fn own_delete_scheduled(
        &self,
        _request: &wire::DeleteScheduledRequest,
    ) -> Result<wire::Affected, AdminError> {
        Err(AdminError::Refused("this call is not available".to_owned()))
    }
}
