//! Lists and deletes scheduled messages.

use replicamq_core::admin::{Request, Response, ScheduledJob};
use replicamq_proto::admin::v1 as wire;

use super::browse::canonical;
use super::{STORED_PAGE_MAX, mismatched, page_size};
use crate::admin::{AdminError, AdminHandle};

impl AdminHandle {
    pub(in crate::admin) async fn own_list_scheduled(
        &self,
        request: &wire::ListScheduledRequest,
    ) -> Result<wire::ListScheduledResponse, AdminError> {
        let from = cursor(&request.from).ok_or_else(|| {
            let reason = "from is not a position in the schedule: pass `next` of the previous page, or leave it empty";
            AdminError::Invalid(reason.to_owned())
        })?;
        let jobs_max = page_size(request.limit, STORED_PAGE_MAX);
        let Response::Scheduled(page) = self.request(Request::Scheduled { from, jobs_max }).await?
        else {
            return Err(mismatched());
        };
        let next = page.next.map(|(due_ms, job)| format!("{due_ms}-{job}"));
        Ok(wire::ListScheduledResponse {
            jobs: page.jobs.into_iter().map(job).collect(),
            next: next.unwrap_or_default(),
            total: page.total,
        })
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

fn cursor(text: &str) -> Option<(u64, u64)> {
    if text.is_empty() {
        return Some((0, 0));
    }
    let (due_ms, job) = text.split_once('-')?;
    Some((due_ms.parse().ok()?, job.parse().ok()?))
}

fn job(job: ScheduledJob) -> wire::ScheduledJob {
    wire::ScheduledJob {
        id: job.id,
        destination: canonical(&job.destination),
        due_ms: job.due_ms,
        period_ms: job.period_ms,
        repeat: job.repeat.map_or(-1, i64::from),
        cron: job.cron.unwrap_or_default(),
        body_bytes: job.body_bytes,
    }
}
