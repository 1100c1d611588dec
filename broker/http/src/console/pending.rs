//! The pages of scheduled messages and prepared transactions.

use askama::Template;
use replicamq_proto::admin::v1 as wire;

use super::link::Link;
use super::messages::or_refusal;
use super::page::{Page, Section};
use super::table::{self, Pager};
use super::{Context, format};
use crate::error::HttpError;

#[derive(Template)]
#[template(path = "scheduled.html")]
struct Scheduled<'a> {
    cx: &'a Context,
    pager: Pager,
    rows: Vec<wire::ScheduledJob>,
    /// Why the selector was refused.
    error: String,
    is_filtered: bool,
}

#[derive(Template)]
#[template(path = "transactions.html")]
struct Transactions<'a> {
    cx: &'a Context,
    pager: Pager,
    rows: Vec<wire::TransactionStatus>,
}

pub(super) async fn scheduled(cx: &Context) -> Result<Page, HttpError> {
    let request = wire::ListScheduledRequest {
        from: cx.here.get("from").to_owned(),
        limit: table::ROWS,
        search: cx.here.get("search").to_owned(),
        selector: cx.here.get("selector").to_owned(),
    };
    let is_filtered = !request.search.is_empty() || !request.selector.is_empty();
    let (found, error) = or_refusal(cx.admin.list_scheduled(request).await)?;
    let summary = match found.total {
        0 => String::new(),
        total if is_filtered => format!(
            "{} of {}",
            found.jobs.len(),
            format::counted(total, "scheduled message")
        ),
        total => format::counted(total, "scheduled message"),
    };
    let next = Some(found.next).filter(|next| !next.is_empty());
    let content = Scheduled {
        cx,
        pager: Pager::by_cursor(&cx.here, summary, next),
        rows: found.jobs,
        error,
        is_filtered,
    };
    let title = "Scheduled messages";
    // A search reads too much of the store to be repeated every few seconds.
    if is_filtered {
        return Ok(Page::new(Some(Section::Scheduled), title, &content));
    }
    Ok(Page::live(Section::Scheduled, title, &content))
}

pub(super) async fn transactions(cx: &Context) -> Result<Page, HttpError> {
    let request = wire::TransactionsRequest::default();
    let all = cx.admin.transactions(request).await?.transactions;
    let pager = Pager::numbered(&cx.here, all.len() as u64);
    let skipped = usize::try_from(table::offset(&cx.here)).unwrap_or(usize::MAX);
    let rows = all.into_iter().skip(skipped).take(table::ROWS as usize);
    let content = Transactions {
        cx,
        pager,
        rows: rows.collect(),
    };
    let title = "Prepared transactions";
    Ok(Page::live(Section::Transactions, title, &content))
}

fn repetition(job: &wire::ScheduledJob) -> String {
    let period = format::duration(job.period_ms);
    match job.repeat {
        0 if job.cron.is_empty() => "Once".to_owned(),
        0 => String::new(),
        ..0 => format!("Every {period}"),
        more => format!(
            "Every {period}, {} more",
            format::count(more.unsigned_abs())
        ),
    }
}
