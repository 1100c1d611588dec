//! Browses and purges the pending messages of a durable subscription.

use std::time::Duration;

use prost::Message as _;
use replicamq_core::admin::{MessagePage, QueuedMessage, Request, Response, arrival_ms};
use replicamq_proto::admin::v1 as wire;
use replicamq_proto::archive::v1::{Cursor, ExportRequest, Target, TargetKind};
use replicamq_transport::clock;

use super::browse::{Scan, Scanned, is_selected};
use super::{mismatched, parse_cursor, required};
use crate::admin::{AdminError, AdminHandle};

/// How long one call of a purge works.
const STEP_TIME: Duration = Duration::from_secs(2);

/// Reads a durable subscription, which has one part for each topic. A page never spans two parts.
pub(super) struct Backlog {
    /// The client id and the name.
    name: (String, String),
    /// Follows the last page, in that page's part.
    cursor: Cursor,
    /// The positions of the messages that a browse has selected.
    pub(super) listed: Vec<String>,
}

impl Backlog {
    /// `from` is empty, `PART-NUMBER` or `PART-NUMBER-END`.
    pub(super) fn new(client_id: &str, name: &str, from: &str) -> Result<Self, AdminError> {
        let [part, position, end] = parse_cursor(from)?;
        let end = if end == 0 { u64::MAX } else { end };
        Ok(Self {
            name: (client_id.to_owned(), required("name", name)?),
            cursor: Cursor {
                part,
                position,
                end,
            },
            listed: Vec::new(),
        })
    }

    /// The position of a message of the last page.
    pub(super) fn position(&self, number: u64) -> String {
        format!("{}-{number}", self.cursor.part)
    }

    /// Fails if the subscription does not exist.
    pub(super) async fn page(&mut self, admin: &AdminHandle) -> Result<MessagePage, AdminError> {
        let request = Request::Export(self.request(self.cursor));
        let Response::Exported(read) = admin.request(request).await? else {
            return Err(mismatched());
        };
        self.cursor = read.next.unwrap_or(self.cursor);
        let (name, part) = (self.name.clone(), self.cursor.part);
        let numbers = read.entries.iter().map(|one| one.number).collect();
        let in_flight = admin
            .query(move |broker| Ok(broker.durable_in_flight(&name, part, numbers)?))
            .await?;
        let messages = read.entries.into_iter().filter_map(|exported| {
            let entry = exported.entry?;
            let message = entry.message?;
            let is_in_flight = in_flight.binary_search(&exported.number).is_ok();
            Some(QueuedMessage {
                position: exported.number,
                bytes: message.encoded_len(),
                message: message.into(),
                // An export counts the delivery that is in progress.
                redeliveries: entry.redeliveries.saturating_sub(is_in_flight.into()),
                is_in_flight,
            })
        });
        Ok(MessagePage {
            messages: messages.collect(),
            next: self.cursor.position,
            is_done: read.next.is_none(),
        })
    }

    /// Removes messages of the last page, given in ascending order, and returns how many were still pending.
    pub(super) async fn remove(
        &self,
        admin: &AdminHandle,
        numbers: Vec<u64>,
        operation: u64,
    ) -> Result<u64, AdminError> {
        let Some(&position) = numbers.first() else {
            return Ok(0);
        };
        let page = self.request(Cursor {
            position,
            end: self.cursor.position,
            ..self.cursor
        });
        Ok(admin
            .commit_in(operation, Request::RemoveDurableMessages { page, numbers })
            .await?
            .count)
    }

    fn request(&self, from: Cursor) -> Box<ExportRequest> {
        let (client_id, name) = self.name.clone();
        let target = Target {
            kind: TargetKind::Durable.into(),
            client_id,
            name,
            ..Target::default()
        };
        Box::new(ExportRequest {
            target: Some(target),
            from: Some(from),
        })
    }
}

impl AdminHandle {
    pub(in crate::admin) async fn own_browse_durable(
        &self,
        request: &wire::BrowseDurableRequest,
    ) -> Result<wire::BrowseDurableResponse, AdminError> {
        let backlog = Backlog::new(&request.client_id, &request.name, &request.from)?;
        let page = wire::BrowseRequest {
            selector: request.selector.clone(),
            limit: request.limit,
            body_bytes_max: request.body_bytes_max,
            ..Default::default()
        };
        let page = self.permitted_page(page).await;
        let mut scan = Scan::new(self, &request.name, 0)?;
        scan.source = Scanned::Durable(backlog);
        let found = self.browse_scan(&page, &mut scan).await?;
        let Scanned::Durable(backlog) = scan.source else {
            return Err(mismatched());
        };
        let next = (!found.is_done).then(|| backlog.position(found.next));
        let messages = backlog.listed.into_iter().zip(found.messages);
        let messages = messages.map(|(position, message)| wire::DurableMessage {
            position,
            message: Some(message),
        });
        Ok(wire::BrowseDurableResponse {
            messages: messages.collect(),
            next: next.unwrap_or_default(),
        })
    }

    pub(in crate::admin) async fn own_purge_durable(
        &self,
        request: &wire::PurgeDurableRequest,
    ) -> Result<wire::PurgeDurableResponse, AdminError> {
        let selector = self.parse_selector(&request.selector)?;
        let mut backlog = Backlog::new(&request.client_id, &request.name, &request.from)?;
        let mut response = wire::PurgeDurableResponse {
            began_ms: clock::unix_ms(),
            ..Default::default()
        };
        let is_late =
            |one: &QueuedMessage| (1..arrival_ms(&one.message)).contains(&request.arrived_by_ms);
        let deadline = clock::now() + STEP_TIME;
        loop {
            let mut page = backlog.page(self).await?;
            for one in std::mem::take(&mut page.messages) {
                if !is_late(&one) && is_selected(selector.as_ref(), &one).await {
                    page.messages.push(one);
                }
            }
            let matching = page.messages.len() as u64;
            let in_flight = page.messages.iter().filter(|one| one.is_in_flight).count() as u64;
            let count = if request.dry_run {
                matching - in_flight
            } else {
                let numbers = page.messages.iter().map(|one| one.position).collect();
                backlog.remove(self, numbers, request.operation).await?
            };
            response.count += count;
            response.in_flight += matching - count;
            if page.is_done {
                return Ok(response);
            }
            if clock::now() >= deadline {
                // The fixed end lets a purge finish while producers keep sending.
                response.next = format!("{}-{}", backlog.position(page.next), backlog.cursor.end);
                return Ok(response);
            }
        }
    }
}

/// The object of a purge's audit line.
pub(in crate::admin) fn purge_target(request: &wire::PurgeDurableRequest) -> String {
    let word = if request.selector.is_empty() {
        ""
    } else {
        " where "
    };
    format!(
        "{}:{}{word}{}",
        request.client_id, request.name, request.selector
    )
}
