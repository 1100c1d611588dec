//! The pages of scheduled messages and prepared transactions.

use askama::Template;
use replicamq_proto::admin::v1 as wire;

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
    };
    let found = cx.admin.list_scheduled(request).await?;
    let summary = match found.total {
        0 => String::new(),
        total => format::counted(total, "scheduled message"),
    };
    let next = Some(found.next).filter(|next| !next.is_empty());
    let content = Scheduled {
        cx,
        pager: Pager::by_cursor(&cx.here, summary, next),
        rows: found.jobs,
    };
    let title = "Scheduled messages";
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
