//! Queries and operations that the master answers.
//!
//! The node's thread only copies bounded pages. Filtering, sorting, decoding and formatting happen here, on the
//! caller's thread.

mod archive;
mod browse;
mod causes;
mod clients;
mod dead_letters;
mod destinations;
mod durable;
mod effective;
mod explain;
mod history;
mod management;
mod message;
mod mqtt;
mod network;
mod property;
mod scheduled;
mod send;
mod stalls;
mod waiting_groups;

use std::time::Duration;

use replicamq_core::admin::{Destination, Failure, Request, Response};
use replicamq_core::{Broker, DestinationKind, Refusal};
use replicamq_proto::admin::v1 as wire;
use replicamq_proto::steps::new_operation_number;
use tokio::sync::oneshot;

pub(super) use self::archive::{export_audit, import_audit};
pub(super) use self::durable::purge_target;
pub(super) use self::history::history_audit;
pub(super) use self::message::BodyStream;
pub(super) use self::mqtt::retained_name;
pub(super) use super::query::paging::page_size;
use super::query::paging::{PAGE_DEFAULT, TURN_ENTRIES_MAX};
use super::{AdminError, AdminHandle};

/// The page size of lists that are read from the store.
const STORED_PAGE_MAX: usize = 1_000;

/// Shorter than the timeout of a forwarded call, so that the caller learns the reason.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(8);

impl AdminHandle {
    /// Runs a short query on the master's broker.
    pub(super) async fn query<T: Send + 'static>(
        &self,
        query: impl FnOnce(&Broker) -> Result<T, AdminError> + Send + 'static,
    ) -> Result<T, AdminError> {
        self.on_master(|engine| query(engine.node().broker().ok_or_else(AdminError::no_master)?))
            .await
    }

    pub(super) async fn request(&self, request: Request) -> Result<Response, AdminError> {
        answer(self.on_master(|engine| Ok(engine.request(request))).await?).await
    }

    /// Like [`Self::request`], but waits for as long as this node is master.
    pub(super) async fn request_without_timeout(
        &self,
        request: Request,
    ) -> Result<Response, AdminError> {
        let pending = self.on_master(|engine| Ok(engine.request(request))).await?;
        pending.await.unwrap_or_else(|_| Err(unconfirmed()))
    }

    async fn commit(&self, request: Request) -> Result<wire::Affected, AdminError> {
        self.commit_in(new_operation_number(), request).await
    }

    /// Commits one step of a deletion.
    async fn commit_in(
        &self,
        operation: u64,
        request: Request,
    ) -> Result<wire::Affected, AdminError> {
        let request = Request::As(self.operator(operation), request.into());
        affected(&self.request(request).await?)
    }
}

async fn answer(
    pending: oneshot::Receiver<Result<Response, AdminError>>,
) -> Result<Response, AdminError> {
    let answer = tokio::time::timeout(ANSWER_TIMEOUT, pending).await;
    answer
        .ok()
        .and_then(Result::ok)
        .unwrap_or_else(|| Err(unconfirmed()))
}

fn affected(response: &Response) -> Result<wire::Affected, AdminError> {
    match response {
        Response::Count(count) => Ok(wire::Affected { count: *count }),
        _ => Err(mismatched()),
    }
}

pub(super) fn unconfirmed() -> AdminError {
    let reason = "the master timed out or stepped down before it answered; a change may still take effect: check the result before you try again";
    AdminError::Unavailable(reason.to_owned())
}

pub(super) fn mismatched() -> AdminError {
    AdminError::Refused(
        "the broker answered another request; this is a defect: report it".to_owned(),
    )
}

impl From<Failure> for AdminError {
    fn from(failure: Failure) -> Self {
        let text = failure.to_string();
        match failure {
            Failure::NotFound(_) => Self::NotFound(text),
            Failure::Outdated(_) => Self::Conflict(text),
            Failure::Busy => Self::Unavailable(text),
            Failure::Refused(Refusal::InvalidDestination { .. } | Refusal::InvalidSelector(_)) => {
                Self::Invalid(text)
            }
            Failure::Conflict(_) | Failure::Refused(_) => Self::Refused(text),
        }
    }
}

pub(super) fn kind(text: &str) -> Result<DestinationKind, AdminError> {
    match text {
        "queue" => Ok(DestinationKind::Queue),
        "topic" => Ok(DestinationKind::Topic),
        other => Err(AdminError::Invalid(format!(
            "unknown kind of destination {other:?}: use queue or topic"
        ))),
    }
}

fn destination(kind_name: &str, name: &str) -> Result<Destination, AdminError> {
    let (kind, name) = (kind(kind_name)?, required("name", name)?);
    Ok(Destination { kind, name })
}

fn required(field: &str, value: &str) -> Result<String, AdminError> {
    if value.is_empty() {
        return Err(AdminError::Invalid(format!("{field} is required")));
    }
    Ok(value.to_owned())
}

/// Reads a cursor of up to `N` numbers that are joined by hyphens. Missing numbers are 0.
fn parse_cursor<const N: usize>(text: &str) -> Result<[u64; N], AdminError> {
    let mut numbers = [0; N];
    for (number, digits) in numbers
        .iter_mut()
        .zip(text.splitn(N, '-'))
        .filter(|_| !text.is_empty())
    {
        *number = digits.parse().map_err(|_| {
            let reason = "invalid position: pass one from a list, or `next` of the previous page";
            AdminError::Invalid(reason.to_owned())
        })?;
    }
    Ok(numbers)
}

/// Tests whether one of some texts contains `search`, ignoring case.
pub(super) fn searcher(search: &str) -> impl Fn(&[&String]) -> bool + use<> {
    let search = search.to_lowercase();
    move |texts| search.is_empty() || texts.iter().any(|one| one.to_lowercase().contains(&search))
}

fn count(number: usize) -> u32 {
    number.try_into().unwrap_or(u32::MAX)
}
