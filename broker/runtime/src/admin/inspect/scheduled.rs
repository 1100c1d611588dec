//! Lists and deletes scheduled messages.

use std::sync::Arc;

use prost::Message as _;
use replicamq_core::admin::{JobPage, QueuedMessage, Request, Response, ScheduledJob};
use replicamq_proto::admin::v1 as wire;

use super::browse::{SCAN_BYTES_MAX, SCAN_MESSAGES_MAX, canonical, is_selected};
use super::{STORED_PAGE_MAX, mismatched, page_size, parse_cursor, searcher};
use crate::admin::{AdminError, AdminHandle};

impl AdminHandle {
    pub(in crate::admin) async fn own_list_scheduled(
        &self,
        request: &wire::ListScheduledRequest,
    ) -> Result<wire::ListScheduledResponse, AdminError> {
        let mut response = self.scheduled_page(request).await?;
        if self.caller.team().is_some() {
            response.total = self.count_own_jobs().await?;
        }
        Ok(response)
    }

    /// The jobs that the caller may see, among as many of the earliest as one call may read.
    pub(in crate::admin) async fn count_own_jobs(&self) -> Result<u64, AdminError> {
        let (mut next, mut count, mut scanned, mut bytes) = (Some((0, 0)), 0, 0, 0);
        while let Some(from) = next.filter(|_| !is_scan_over(scanned, bytes)) {
            let page = self.jobs(from, STORED_PAGE_MAX).await?;
            scanned += page.jobs.len();
            for job in &page.jobs {
                bytes += job.message.encoded_len();
                count += u64::from(self.caller.sees_address(&job.destination));
            }
            next = page.next;
        }
        Ok(count)
    }

    async fn scheduled_page(
        &self,
        request: &wire::ListScheduledRequest,
    ) -> Result<wire::ListScheduledResponse, AdminError> {
        let mut from = parse_cursor::<2>(&request.from)?.into();
        let selector = self.parse_selector(&request.selector)?;
        let is_found = searcher(&request.search);
        let limit = page_size(request.limit, STORED_PAGE_MAX);
        let is_filtered =
            self.caller.team().is_some() || selector.is_some() || !request.search.is_empty();
        let jobs_max = if is_filtered { STORED_PAGE_MAX } else { limit };
        let mut response = wire::ListScheduledResponse::default();
        let (mut scanned, mut bytes) = (0, 0);
        loop {
            let page = self.jobs(from, jobs_max).await?;
            response.total = page.total;
            scanned += page.jobs.len();
            for stored in page.jobs {
                let (message, job) = (queued(&stored), job(stored));
                bytes += message.bytes;
                if !self.caller.sees_address(&job.destination)
                    || !is_found(&[&job.id, &job.destination, &message.message.id])
                    || !is_selected(selector.as_ref(), &message).await
                {
                    continue;
                }
                if response.jobs.len() == limit {
                    response.next = job.position;
                    return Ok(response);
                }
                response.jobs.push(job);
            }
            let is_over = response.jobs.len() == limit || is_scan_over(scanned, bytes);
            match page.next {
                Some(next) if !is_over => from = next,
                next => {
                    response.next = next.map(position).unwrap_or_default();
                    return Ok(response);
                }
            }
        }
    }

    /// Searches the schedule from a position on. A repeated job only moves toward the end.
    pub(in crate::admin) async fn scheduled_message(
        &self,
        id: &str,
        from: &str,
    ) -> Result<Option<QueuedMessage>, AdminError> {
        let mut next = Some(parse_cursor::<2>(from)?.into());
        while let Some(from) = next {
            let page = self.jobs(from, STORED_PAGE_MAX).await?;
            if let Some(job) = page.jobs.iter().find(|job| job.id == id) {
                return Ok(Some(queued(job)));
            }
            next = page.next;
        }
        Ok(None)
    }

    pub(super) async fn jobs(
        &self,
        from: (u64, u64),
        jobs_max: usize,
    ) -> Result<JobPage, AdminError> {
        match self.request(Request::Scheduled { from, jobs_max }).await? {
            Response::Scheduled(page) => Ok(page),
            _ => Err(mismatched()),
        }
    }

    pub(in crate::admin) async fn own_delete_scheduled(
        &self,
        request: &wire::DeleteScheduledRequest,
    ) -> Result<wire::Affected, AdminError> {
        if request.all != request.id.is_empty() {
            let reason = "give either the id of a scheduled job, or all";
            return Err(AdminError::Invalid(reason.to_owned()));
        }
        let id = (!request.all).then(|| request.id.clone());
        match self.commit(Request::DeleteScheduled(id)).await? {
            wire::Affected { count: 0 } if !request.all => Err(AdminError::NotFound(format!(
                "scheduled job {:?} does not exist: it may have been delivered",
                request.id
            ))),
            affected => Ok(affected),
        }
    }
}

fn is_scan_over(jobs: usize, bytes: usize) -> bool {
    jobs >= SCAN_MESSAGES_MAX || bytes >= SCAN_BYTES_MAX
}

pub(super) fn position((due_ms, number): (u64, u64)) -> String {
    format!("{due_ms}-{number}")
}

pub(super) fn queued(job: &ScheduledJob) -> QueuedMessage {
    QueuedMessage {
        position: job.number,
        message: Arc::clone(&job.message),
        bytes: job.message.encoded_len(),
        redeliveries: 0,
        is_in_flight: false,
    }
}

fn job(job: ScheduledJob) -> wire::ScheduledJob {
    wire::ScheduledJob {
        id: job.id,
        position: position((job.due_ms, job.number)),
        destination: canonical(&job.destination),
        due_ms: job.due_ms,
        period_ms: job.period_ms,
        repeat: job.repeat.map_or(-1, i64::from),
        cron: job.cron.unwrap_or_default(),
        body_bytes: job.body_bytes,
    }
}
