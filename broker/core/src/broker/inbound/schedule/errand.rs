//! Waiting messages are listed and removed by messages to a topic or queue, as in ActiveMQ.

use std::borrow::Cow;
use std::ops::RangeInclusive;
use std::sync::Arc;

use bytes::Bytes;
use replicamq_proto::store::v1::{Header, Message};

use super::{JOB_ID, job_id, name_job, read};
use crate::api::admin::{Failure, JobPage, ScheduledJob};
use crate::api::audit::ClientAction;
use crate::api::command::Send;
use crate::api::effect::Effect;
use crate::api::refusal::Refusal;
use crate::broker::Broker;
use crate::broker::access::{denied, has_right_to_all};
use crate::broker::outbound::dead_letter::ORIGIN;
use crate::compatibility::Difference;
use crate::keyspace::schedule::{FOREVER, Job, Place, Record};
use crate::message::header::header;
use crate::message::primitive::PrimitiveMap;
use crate::policy::permission::Right;
use crate::policy::permission::Rights;
use crate::selector::{Value, property};
use crate::state::agenda::listing::Listing;
use crate::state::agenda::{Errand, ErrandKind, Requester};
use crate::state::body::external_bytes;
use crate::state::connection::{Connection, flow};
use crate::state::discard::{DiscardReason, Removal};
use crate::state::outbox::Safe;
use crate::util::slab::Key;

const PLACE: &str = "ActiveMQ.Scheduler.Management";
const ACTION: &str = "AMQ_SCHEDULER_ACTION";
/// ActiveMQ's name, and what its constant for it is called: who takes the one for the other must not remove
/// everything.
const START: [&str; 2] = ["ACTION_START_TIME", "AMQ_SCHEDULER_ACTION_START_TIME"];
const END: [&str; 2] = ["ACTION_END_TIME", "AMQ_SCHEDULER_ACTION_END_TIME"];

/// When a listed message is due next.
const TIME: &str = "scheduledTime";

const FULL_REMEDY: &str = "the list of scheduled messages is incomplete; consume it while it is sent, use an ordinary queue as reply-to, or ask for a shorter interval with ACTION_START_TIME and ACTION_END_TIME";

/// Whether a message is for the schedule itself.
pub(in crate::broker) fn is_errand(message: &Message) -> bool {
    is_errand_address(&message.destination)
}

pub(in crate::broker) fn is_errand_address(address: &str) -> bool {
    let kind = address.strip_suffix(PLACE);
    let kinds = ["/topic/", "topic://", "/queue/", "queue://", ""];
    kind.is_some_and(|kind| kinds.contains(&kind))
}

impl Broker {
    pub(in crate::broker) fn take_errand(
        &mut self,
        connection: Key<Connection>,
        send: &Send,
        effects: &mut Vec<Effect>,
    ) -> Result<Safe, Refusal> {
        self.check_errands()?;
        let message = &send.message;
        let is_lenient = self
            .limits
            .compatibility
            .selects(Difference::SchedulerInput);
        let kind = match kind(message) {
            // ActiveMQ ignores a request that names no action, reply destination or job that it knows.
            Err(_) if is_lenient => return Ok(Safe::Now),
            kind => kind?,
        };
        if let ErrandKind::Browse(reply_to) = &kind {
            self.check_address(reply_to)?;
        }
        let due_ms = time(message, START)?.unwrap_or(0)..=time(message, END)?.unwrap_or(u64::MAX);
        let requester = Requester::Client(self.actor(connection), send.receipt);
        let rights = self.clients.connections[connection].rights.clone();
        self.begin_errand(kind, due_ms, requester, rights);
        self.attend(effects);
        Ok(Safe::Later)
    }

    /// Removes one job or all for the administrative request with this token.
    pub(in crate::broker) fn delete_jobs(
        &mut self,
        token: u64,
        id: Option<&str>,
        effects: &mut Vec<Effect>,
    ) -> Result<(), Failure> {
        self.check_errands()?;
        let kind = id.map_or(Ok(ErrandKind::RemoveAll), |id| {
            let job = job_number(id).map(ErrandKind::Remove);
            job.ok_or_else(|| Failure::NotFound(format!("scheduled job {id:?}")))
        })?;
        self.outbox.urge();
        self.begin_errand(kind, 0..=u64::MAX, Requester::Admin(token), None);
        self.attend(effects);
        Ok(())
    }

    fn check_errands(&self) -> Result<(), Refusal> {
        if self.agenda.errands.len() >= self.limits.schedule_errands_max {
            return Err(Refusal::LimitReached {
                what: "the number of pending scheduler management requests",
                limit: self.limits.schedule_errands_max as u64,
                cure: "wait for the receipt of each request before sending the next",
            });
        }
        Ok(())
    }

    fn begin_errand(
        &mut self,
        kind: ErrandKind,
        due_ms: RangeInclusive<u64>,
        requester: Requester,
        rights: Option<Arc<Rights>>,
    ) {
        let after = last_batch(self.outbox.everything());
        self.agenda.errands.push_back(Errand {
            kind,
            from: Place {
                due_ms: *due_ms.start(),
                job: 0,
            },
            to_ms: *due_ms.end(),
            jobs_end: self.agenda.totals.next_job,
            after,
            requester,
            rights,
            count: 0,
            listing: Listing::default(),
        });
    }

    /// What is to be read for the first errand, and how many of it.
    pub(super) fn errand_range(&self) -> (Bytes, Bytes, usize) {
        let errand = self.agenda.errands.front();
        let errand = errand.expect("its errand is there as long as a read is");
        let end = Place {
            due_ms: errand.to_ms,
            job: u64::MAX,
        };
        let limits = &self.limits;
        let pairs_max = match errand.kind {
            ErrandKind::Browse(_) => limits.schedule_browse_messages,
            ErrandKind::RemoveAll => limits.schedule_page_messages,
            ErrandKind::RemoveChecked => {
                return (errand.from.key_bytes(), after(errand.from).key_bytes(), 1);
            }
            ErrandKind::Remove(job) => {
                let range = [job, job + 1].map(|job| Bytes::copy_from_slice(&Job::key(job)));
                let [from, to] = range;
                return (from, to, 1);
            }
        };
        (errand.from.key_bytes(), end.key_bytes(), pairs_max)
    }

    pub(super) fn errand_loaded(
        &mut self,
        pairs: Vec<(Bytes, Bytes)>,
        more: bool,
        effects: &mut Vec<Effect>,
    ) {
        let errand = self.agenda.errands.pop_front();
        let mut errand = errand.expect("its errand is there as long as a read is");
        let is_unfinished = match errand.kind.clone() {
            ErrandKind::Browse(reply_to) => {
                match self.list_jobs(&mut errand, &reply_to, (pairs, more), effects) {
                    Ok(is_unfinished) => is_unfinished,
                    Err(refusal) => {
                        if let Requester::Client(client, receipt) = &errand.requester {
                            self.refuse(client.connection, (*receipt, refusal), effects);
                        }
                        return;
                    }
                }
            }
            ErrandKind::Remove(job) => locate_job(&mut errand, job, &pairs),
            ErrandKind::RemoveChecked => {
                let (job, found) = (errand.from.job, !pairs.is_empty());
                self.remove_jobs(&mut errand, pairs);
                if let Some(rights) = &errand.rights
                    && let Requester::Client(client, receipt) = &errand.requester
                    && found
                    && errand.count == 0
                {
                    let refusal = denied(rights, ClientAction::DeleteScheduled, job_id(job));
                    return self.refuse(client.connection, (*receipt, refusal), effects);
                }
                false
            }
            ErrandKind::RemoveAll => {
                self.remove_jobs(&mut errand, pairs);
                more
            }
        };
        if is_unfinished {
            self.outbox.urge();
            self.agenda.errands.push_front(errand);
            return;
        }
        let (client, receipt) = match errand.requester {
            Requester::Client(client, receipt) => (client, receipt),
            Requester::Admin(token) => return self.answer_committed(token, errand.count, effects),
        };
        let connection = client.connection;
        if errand.count > 0 && !matches!(errand.kind, ErrandKind::Browse(_)) {
            let (action, target) = (ClientAction::DeleteScheduled, PLACE.to_owned());
            effects.push(client.deleted(action, target, errand.count));
        }
        let safe = self.outbox.everything();
        self.answer(connection, receipt, safe, effects);
    }

    /// Lists the jobs of one page whose destinations the client may read. True if another read must follow.
    fn list_jobs(
        &mut self,
        errand: &mut Errand,
        reply_to: &str,
        (pairs, more): (Vec<(Bytes, Bytes)>, bool),
        effects: &mut Vec<Effect>,
    ) -> Result<bool, Refusal> {
        if errand.listing.is_inconsistent() {
            let reason = "the list of scheduled messages is incomplete, because repeating jobs were rescheduled while it was sent: ask again, or for a shorter interval";
            return Err(Refusal::Unfit {
                reason: reason.to_owned(),
            });
        }
        if !pairs.is_empty() && self.find_route(reply_to)?.is_none() {
            // The requester has deleted its temporary destination, perhaps because it has found its job.
            return Ok(false);
        }
        errand.listing.begin_page(errand.from);
        let mut is_unfinished = more;
        for (place, _, record) in read(pairs) {
            if self.is_batch_full() {
                is_unfinished = true;
                break;
            }
            if place.job < errand.jobs_end
                && !errand.listing.is_repeat(place.job)
                && is_allowed(errand, Right::Read, &record)
            {
                if let Some(limit) = self.show(reply_to, place, record, effects)? {
                    if errand.listing.pause(self.now_ms) {
                        is_unfinished = true;
                        break;
                    }
                    let mut refusal = self.why_full(limit);
                    if let Refusal::Full { cure, .. } = &mut refusal {
                        *cure = FULL_REMEDY;
                    }
                    return Err(refusal);
                }
                errand.listing.note_progress();
            }
            errand.from = after(place);
        }
        // Copies can overflow into the store, and must not be read faster than they are committed.
        errand.after = last_batch(self.outbox.everything());
        Ok(is_unfinished)
    }

    /// Removes the jobs whose destinations the client may write to.
    fn remove_jobs(&mut self, errand: &mut Errand, pairs: Vec<(Bytes, Bytes)>) {
        for (place, bytes, record) in read(pairs) {
            errand.from = after(place);
            if place.job < errand.jobs_end && is_allowed(errand, Right::Write, &record) {
                let removal = Removal::new(DiscardReason::ScheduleRemoved);
                self.record_removal(removal, 1, None, &job_id(place.job));
                self.take_job(place, bytes, &record);
                errand.count += 1;
            }
        }
    }

    /// Sends a copy of a job to the requester. Returns the limit that prevents it, if any.
    fn show(
        &mut self,
        reply_to: &str,
        place: Place,
        record: Record,
        effects: &mut Vec<Effect>,
    ) -> Result<Option<flow::Place>, Refusal> {
        let mut plan = plan(&record, place);
        let mut message = record.message.unwrap_or_default();
        let typed = PrimitiveMap::new(&record.properties);
        plan.retain(|(name, _)| typed.get(name).is_none());
        message.properties = joined(&message.properties, &record.properties);
        message.id.clear();
        message.account = 0;
        message.persistent = false;
        message.expires_ms = 0;
        let origin = std::mem::replace(&mut message.destination, reply_to.to_owned());
        let shown = plan.into_iter().chain([(ORIGIN, origin)]);
        message.headers.extend(shown.map(|(name, value)| Header {
            name: name.to_owned(),
            value,
        }));
        name_job(&mut message, place.job);
        let Some(prepared) = self.direct(message)? else {
            return Ok(None);
        };
        let full = |(target, _)| self.full(target, &prepared.message);
        let limit = prepared.targets().find_map(full);
        if limit.is_none() {
            self.publish(prepared, effects);
        }
        Ok(limit)
    }
}

/// Points an errand at the job that it removes. True if the job exists, and has to be read next.
fn locate_job(errand: &mut Errand, job: u64, pairs: &[(Bytes, Bytes)]) -> bool {
    let Some((_, value)) = pairs.first() else {
        return false;
    };
    let due_ms = Job::parse(value).expect("a job is stored whole").due_ms;
    errand.kind = ErrandKind::RemoveChecked;
    errand.from = Place { due_ms, job };
    errand.jobs_end = u64::MAX;
    true
}

fn last_batch(everything: Safe) -> u64 {
    match everything {
        Safe::Committed(batch) => batch,
        Safe::Now | Safe::Later => 0,
    }
}

pub(super) fn after(place: Place) -> Place {
    Place {
        job: place.job + 1,
        ..place
    }
}

fn is_allowed(errand: &Errand, right: Right, record: &Record) -> bool {
    errand.rights.as_ref().is_none_or(|rights| {
        let message = record.message.as_ref();
        message.is_some_and(|message| has_right_to_all(rights, right, &message.destination))
    })
}

/// Describes the jobs that a read returned.
pub(in crate::broker) fn job_page(
    (pairs, more): (Vec<(Bytes, Bytes)>, bool),
    total: u64,
) -> JobPage {
    let mut next = None;
    let jobs = read(pairs).map(|(place, _, record)| {
        next = more.then_some((place.due_ms, place.job + 1));
        let message = record.message.unwrap_or_default();
        ScheduledJob {
            id: job_id(place.job),
            due_ms: place.due_ms,
            period_ms: record.period_ms,
            repeat: (record.left != FOREVER).then_some(record.left),
            cron: record.cron,
            body_bytes: (message.body.len() + external_bytes(&message)) as u64,
            destination: message.destination.clone(),
            number: place.job,
            message: message.into(),
        }
    });
    let jobs = jobs.collect();
    JobPage { jobs, next, total }
}

/// The entries of two primitive maps as one map.
fn joined(first: &Bytes, second: &Bytes) -> Bytes {
    match (first.split_first_chunk(), second.split_first_chunk()) {
        (Some((count, entries)), Some((more, others))) => {
            let [count, more] = [count, more].map(|bytes| i32::from_be_bytes(*bytes).max(0));
            // A map may have bytes after its last entry.
            let mut map = PrimitiveMap::new(first);
            map.by_ref().for_each(drop);
            let entries = &entries[..entries.len() - map.rest().len()];
            [&count.saturating_add(more).to_be_bytes(), entries, others]
                .concat()
                .into()
        }
        (None, _) => second.clone(),
        (_, None) => first.clone(),
    }
}

/// What is still to come, in the words in which it was asked for.
fn plan(record: &Record, place: Place) -> Vec<(&'static str, String)> {
    let repeat = match record.repeat {
        FOREVER => "-1".to_owned(),
        times => times.to_string(),
    };
    let numbers = [
        ("AMQ_SCHEDULED_DELAY", record.delay_ms.to_string()),
        ("AMQ_SCHEDULED_PERIOD", record.period_ms.to_string()),
        ("AMQ_SCHEDULED_REPEAT", repeat),
    ];
    let mut plan: Vec<_> = numbers
        .into_iter()
        .filter(|(_, value)| value != "0")
        .collect();
    plan.extend(record.cron.clone().map(|line| ("AMQ_SCHEDULED_CRON", line)));
    plan.push((TIME, place.due_ms.to_string()));
    plan
}

fn kind(message: &Message) -> Result<ErrandKind, Refusal> {
    let wrong = |reason| Err(Refusal::InvalidErrand { reason });
    match word(message, ACTION).as_deref() {
        Some("BROWSE") => match header(message, "reply-to") {
            Some(reply_to) => Ok(ErrandKind::Browse(reply_to.to_owned())),
            None => wrong("BROWSE needs a reply-to destination for the scheduled messages"),
        },
        Some("REMOVE") => {
            let job = word(message, JOB_ID);
            match job.as_deref().and_then(job_number) {
                Some(job) => Ok(ErrandKind::Remove(job)),
                None => wrong("REMOVE needs the scheduledJobId that BROWSE shows"),
            }
        }
        Some("REMOVEALL") => Ok(ErrandKind::RemoveAll),
        _ => wrong("AMQ_SCHEDULER_ACTION must be BROWSE, REMOVE or REMOVEALL"),
    }
}

/// Clients of JMS may give a number.
fn word<'m>(message: &'m Message, name: &str) -> Option<Cow<'m, str>> {
    match property(message, name) {
        Value::Str(text) => Some(text.into()),
        Value::Long(number) => Some(number.to_string().into()),
        Value::Null | Value::Bool(_) | Value::Double(_) | Value::Other => None,
    }
}

fn job_number(id: &str) -> Option<u64> {
    let (_, number) = id.rsplit_once('-')?;
    let number = number.parse().ok().filter(|number| *number < u64::MAX)?;
    (job_id(number) == id).then_some(number)
}

fn time(message: &Message, names: [&str; 2]) -> Result<Option<u64>, Refusal> {
    let given = names.map(|name| property(message, name));
    let time = match given.into_iter().find(|given| *given != Value::Null) {
        None => return Ok(None),
        Some(Value::Str(text)) => text.trim().parse().ok(),
        Some(Value::Long(number)) => u64::try_from(number).ok(),
        Some(Value::Null | Value::Bool(_) | Value::Double(_) | Value::Other) => None,
    };
    let reason = "ACTION_START_TIME and ACTION_END_TIME must be milliseconds since 1970";
    time.map(Some).ok_or(Refusal::InvalidErrand { reason })
}
