//! Searches for the copies of a message. The caller keeps the cursor, so a search survives a failover.

use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD as BASE64;
use prost::Message as _;
use replicamq_core::admin::QueuedMessage;
use replicamq_core::history::{Request, Totals, ids};
use replicamq_proto::admin::v1 as wire;
use replicamq_proto::store::v1::Message;
use replicamq_transport::clock;
use serde::{Deserialize, Serialize};

use super::{RESPONSE_BYTES, STEP_TIME, ask, copy, entry_at, forms};
use crate::admin::inspect::browse::Scan;
use crate::admin::inspect::durable::Backlog;
use crate::admin::inspect::{STORED_PAGE_MAX, required, scheduled};
use crate::admin::{AdminError, AdminHandle};

/// The first call is short, so that the answer of history shows at once.
const FIRST_STEP_TIME: Duration = Duration::from_millis(30);

const UNRECORDED: &str = " History never records deleted scheduled messages, sends that were refused or rolled back, messages to a topic without durable subscriptions, or those of temporary queues and MQTT sessions.";

/// In the order of the search, which is the order in which messages move.
#[derive(Serialize, Deserialize)]
enum Stage {
    History(u64),
    Schedule((u64, u64)),
    /// The next queue with messages after this name.
    QueueAfter(String),
    Queue(String, u64),
    DurableAfter((String, String)),
    Durable((String, String), String),
    /// The messages that have finished during the search.
    RecentHistory(u64),
    Done,
}

#[derive(Serialize, Deserialize)]
struct Cursor {
    stage: Stage,
    began_ms: u64,
    examined: u64,
    /// The form of the id that history is being searched for.
    #[serde(default)]
    form: usize,
    #[serde(default)]
    has_found: bool,
}

struct Search<'a> {
    admin: &'a AdminHandle,
    forms: Vec<String>,
    form: usize,
    began_ms: u64,
    examined: u64,
    copies: Vec<wire::MessageCopy>,
    /// The size of `copies`.
    bytes: usize,
}

pub(super) async fn step(
    admin: &AdminHandle,
    request: &wire::FindMessageRequest,
) -> Result<wire::FindMessageResponse, AdminError> {
    let id = required("id", request.id.trim())?;
    let totals = admin.query(|broker| Ok(broker.history_totals())).await?;
    let (cursor, time) = if request.from.is_empty() {
        (
            Cursor {
                stage: Stage::History(0),
                began_ms: clock::unix_ms(),
                examined: 0,
                form: 0,
                has_found: false,
            },
            FIRST_STEP_TIME,
        )
    } else {
        let cursor = BASE64
            .decode(&request.from)
            .ok()
            .and_then(|it| serde_json::from_slice(&it).ok());
        let invalid = || AdminError::Invalid("from must be `next` of the last answer".to_owned());
        (cursor.ok_or_else(invalid)?, STEP_TIME)
    };
    let Cursor {
        mut stage,
        began_ms,
        examined,
        form,
        mut has_found,
    } = cursor;
    let deadline = clock::now() + time;
    let mut search = Search {
        admin,
        forms: forms::of(&id),
        form,
        began_ms,
        examined,
        copies: Vec::new(),
        bytes: 0,
    };
    let next = loop {
        stage = search.advance(stage).await?;
        has_found |= !search.copies.is_empty();
        if let Stage::Done = stage {
            break String::new();
        }
        // The cursor holds the name of the stage's queue or subscription.
        if (clock::now() >= deadline || search.is_full()) && search.sees(&stage).await? {
            let cursor = Cursor {
                stage,
                began_ms,
                examined: search.examined,
                form: search.form,
                has_found,
            };
            break BASE64.encode(serde_json::json!(cursor).to_string());
        }
    };
    // History orders its entries by destination. The copies that still wait come last.
    search
        .copies
        .sort_by_key(|it| (it.ended_ms == 0, it.ended_ms));
    let is_miss = next.is_empty() && !has_found;
    Ok(wire::FindMessageResponse {
        next,
        searched: summary(
            search.examined,
            admin.caller.team().is_none().then_some(&totals),
        ) + if is_miss { UNRECORDED } else { "" },
        copies: search.copies,
    })
}

/// A team's operator gets no `totals`, which cover all destinations.
fn summary(examined: u64, totals: Option<&Totals>) -> String {
    let searched = format!(
        "Searched {examined} message(s) in queues, durable subscriptions and the schedule."
    );
    let Some(totals) = totals else {
        return searched;
    };
    let age = Duration::from_secs(
        clock::unix_ms()
            .saturating_sub(totals.oldest_ms)
            .div_ceil(1_000),
    );
    let history = match totals.entries {
        0 => "History is empty: only destinations with the policy `history` record it".to_owned(),
        entries => format!(
            "History has {entries} finished message(s), and goes back {}",
            humantime::format_duration(age)
        ),
    };
    let shortfall = totals
        .shortfall
        .as_ref()
        .map(|it| format!(", but {it}"))
        .unwrap_or_default();
    format!("{searched} {history}{shortfall}.")
}

fn locator(kind: &str, name: &str, position: String) -> wire::MessageLocator {
    wire::MessageLocator {
        kind: kind.to_owned(),
        name: name.to_owned(),
        position,
        ..Default::default()
    }
}

/// A queue or subscription that was deleted during the search has no messages.
fn unless_deleted<T>(result: Result<T, AdminError>) -> Result<Option<T>, AdminError> {
    match result {
        Err(AdminError::NotFound(_)) => Ok(None),
        other => other.map(Some),
    }
}

impl Search<'_> {
    fn is_full(&self) -> bool {
        self.bytes >= RESPONSE_BYTES
    }

    fn add(&mut self, copy: wire::MessageCopy) {
        self.bytes += copy.encoded_len();
        self.copies.push(copy);
    }

    fn examine(&mut self, one: &QueuedMessage) -> bool {
        self.examined = self.examined.saturating_add(1);
        self.first_form_in(&one.message).is_some()
    }

    fn first_form_in(&self, message: &Message) -> Option<usize> {
        let forms = ids(message).filter_map(|id| self.forms.iter().position(|it| *it == id));
        forms.min()
    }

    /// False if the stage names a queue or subscription that the caller may not see.
    async fn sees(&self, stage: &Stage) -> Result<bool, AdminError> {
        match stage {
            Stage::QueueAfter(name) | Stage::Queue(name, _) => {
                // A name that does not exist is read as an address.
                let caller = &self.admin.caller;
                Ok(caller.sees("queue", name) && caller.sees_address(name))
            }
            Stage::DurableAfter(name) | Stage::Durable(name, _) => {
                self.admin.sees_durable(name.clone()).await
            }
            Stage::History(_) | Stage::Schedule(_) | Stage::RecentHistory(_) | Stage::Done => {
                Ok(true)
            }
        }
    }

    async fn advance(&mut self, stage: Stage) -> Result<Stage, AdminError> {
        let is_hidden =
            matches!(stage, Stage::Queue(..) | Stage::Durable(..)) && !self.sees(&stage).await?;
        Ok(match stage {
            Stage::Queue(name, _) if is_hidden => Stage::QueueAfter(name),
            Stage::Durable(name, _) if is_hidden => Stage::DurableAfter(name),
            Stage::History(from) => self
                .history(from, false)
                .await?
                .map_or(Stage::Schedule((0, 0)), Stage::History),
            Stage::Schedule(from) => self
                .schedule(from)
                .await?
                .map_or(Stage::QueueAfter(String::new()), Stage::Schedule),
            Stage::QueueAfter(last) => {
                let next = self
                    .admin
                    .query(move |it| Ok(it.next_queue_to_search(&last)))
                    .await?;
                next.map_or(Stage::DurableAfter(Default::default()), |name| {
                    Stage::Queue(name, 0)
                })
            }
            Stage::Queue(name, from) => self.queue(name, from).await?,
            Stage::DurableAfter(last) => {
                let next = self
                    .admin
                    .query(move |it| Ok(it.next_durable_to_search(last)))
                    .await?;
                next.map_or(Stage::RecentHistory(0), |name| {
                    Stage::Durable(name, String::new())
                })
            }
            Stage::Durable(name, from) => self.durable(name, &from).await?,
            Stage::RecentHistory(from) => self
                .history(from, true)
                .await?
                .map_or(Stage::Done, Stage::RecentHistory),
            Stage::Done => Stage::Done,
        })
    }

    async fn history(&mut self, from: u64, is_recent: bool) -> Result<Option<u64>, AdminError> {
        let Some(id) = self.forms.get(self.form).cloned() else {
            self.form = 0;
            return Ok(None);
        };
        let page = ask(self.admin, Request::LookUp { id, from }).await?;
        let deadline = clock::now() + STEP_TIME;
        for position in page.positions {
            if self.is_full() || clock::now() >= deadline {
                return Ok(Some(position));
            }
            if let Some(found) = entry_at(self.admin, position).await?
                && self.admin.caller.sees_address(&found.destination)
                && (found.entry.ending.time_ms >= self.began_ms) == is_recent
                && self.first_form_in(&found.entry.message) == Some(self.form)
            {
                self.add(copy::finished(&found));
            }
        }
        self.form += usize::from(page.next.is_none());
        Ok(page.next.or(Some(0)))
    }

    async fn schedule(&mut self, from: (u64, u64)) -> Result<Option<(u64, u64)>, AdminError> {
        let page = self.admin.jobs(from, STORED_PAGE_MAX).await?;
        for job in page.jobs {
            if self.is_full() {
                return Ok(Some((job.due_ms, job.number)));
            }
            let one = scheduled::queued(&job);
            if self.admin.caller.sees_address(&job.destination) && self.examine(&one) {
                let locator = locator(
                    "scheduled",
                    &job.id,
                    scheduled::position((job.due_ms, job.number)),
                );
                self.add(copy::scheduled(&one, locator, job.due_ms));
            }
        }
        Ok(page.next)
    }

    async fn queue(&mut self, name: String, from: u64) -> Result<Stage, AdminError> {
        let mut scan = Scan::new(self.admin, &name, from)?;
        let Some(page) = unless_deleted(scan.page(STORED_PAGE_MAX).await)?.flatten() else {
            return Ok(Stage::QueueAfter(name));
        };
        for one in page {
            if self.is_full() {
                return Ok(Stage::Queue(name, one.position));
            }
            if self.examine(&one) {
                let copy = copy::live(&one, locator("queue", &name, one.position.to_string()));
                self.add(wire::MessageCopy {
                    destination: format!("/queue/{name}"),
                    ..copy
                });
            }
        }
        Ok(if scan.is_done {
            Stage::QueueAfter(name)
        } else {
            Stage::Queue(name, scan.next)
        })
    }

    async fn durable(&mut self, name: (String, String), from: &str) -> Result<Stage, AdminError> {
        let mut backlog = Backlog::new(&name.0, &name.1, from)?;
        let Some(page) = unless_deleted(backlog.page(self.admin).await)? else {
            return Ok(Stage::DurableAfter(name));
        };
        for one in page.messages {
            if self.is_full() {
                return Ok(Stage::Durable(name, backlog.position(one.position)));
            }
            if self.examine(&one) {
                let mut locator = locator("durable", &name.1, backlog.position(one.position));
                locator.client_id.clone_from(&name.0);
                self.add(copy::live(&one, locator));
            }
        }
        Ok(if page.is_done {
            Stage::DurableAfter(name)
        } else {
            Stage::Durable(name, backlog.position(page.next))
        })
    }
}
