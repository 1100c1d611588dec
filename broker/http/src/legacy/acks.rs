//! Acknowledges the messages of REST and Ajax responses.

use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use futures::future::try_join_all;
use replicamq::host::AdminHandle;
use replicamq::http::{ACK_ID_HEADER, AckError, AckMode, PendingAcks};

use super::clients::connect;
use super::feed::{Lease, Outcome};
use crate::error::HttpError;

#[derive(Debug, Default)]
pub(super) struct Acks(PendingAcks<Vec<Lease>>);

impl Acks {
    /// Makes the outcome of `response`, or the client, acknowledge its messages.
    pub(super) fn attach(
        &self,
        admin: &AdminHandle,
        mode: AckMode,
        leases: Vec<Lease>,
        mut response: Response,
    ) -> Result<Response, HttpError> {
        if leases.is_empty() {
            return Ok(response);
        }
        let user = &admin.caller().principal.name;
        let acknowledge = |leases: Vec<Lease>| leases.into_iter().for_each(Lease::ack_nowait);
        let fingerprint = leases[0].fingerprint();
        let (settlement, id) = self
            .0
            .hold(user, mode, (leases, fingerprint), acknowledge)?;
        response.extensions_mut().insert(settlement);
        if let Some(id) = id {
            let headers = response.headers_mut();
            headers.insert(ACK_ID_HEADER, id);
            headers.insert(header::ACCESS_CONTROL_EXPOSE_HEADERS, ACK_ID_HEADER.into());
        }
        Ok(response)
    }

    /// Answers `action=ack` or `action=nack` once the outcome is committed.
    pub(super) async fn acknowledge(
        &self,
        admin: &AdminHandle,
        (id, outcome): (&str, Outcome),
    ) -> Result<Response, HttpError> {
        let leases = self.0.take(&admin.caller().principal.name, id);
        if leases.is_err() {
            // A replica names the master instead.
            connect(admin).await?;
        }
        let acks: Vec<_> = leases?.into_iter().map(|it| it.settle(outcome)).collect();
        try_join_all(acks).await?;
        Ok(match outcome {
            Outcome::Ack => "Acknowledged".into_response(),
            Outcome::Nack(_) => "Rejected".into_response(),
        })
    }
}

impl From<AckError> for HttpError {
    fn from(error: AckError) -> Self {
        let status = match error {
            AckError::Full => StatusCode::TOO_MANY_REQUESTS,
            AckError::Unknown => StatusCode::NOT_FOUND,
            _ => StatusCode::BAD_REQUEST,
        };
        Self::new(status, error.to_string())
    }
}
