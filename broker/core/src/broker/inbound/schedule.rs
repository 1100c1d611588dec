//! Messages that wait for their time, and go to their destinations when it has come.
//!
//! One batch takes a message out and puts it where it belongs. What no batch stores there is
//! delivered once it is committed that it is taken out: a new master does not do it again.

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::Message as _;
use replicamq_proto::store::v1::Message;

use crate::api::effect::{Effect, LoadRequest};
use crate::api::refusal::Refusal;
use crate::api::schedule::{Due, Repeat, Schedule};
use crate::broker::{Broker, LoadFor};
use crate::compatibility::Difference;
use crate::keyspace::kind_range;
use crate::keyspace::schedule::{self, Job, Place, Record, TOTALS_KIND};
use crate::state::agenda::overdue::Wait;
use crate::state::agenda::{Leaving, Reading};
use crate::state::body::external_bytes;
use crate::state::discard::DiscardReason;
use crate::state::entry::cost;
use crate::state::outbox::Safe;
use crate::state::reached;
use crate::state::space::ledger::Holder;
use crate::state::transaction::{Plan, Prepared, Target};
use crate::util::work::WorkBudget;

mod errand;
mod job;

pub(in crate::broker) use errand::{is_errand, is_errand_address, job_page};
use job::{FIRST_JOB_MIN, destination_of, first_job, job_id, name_job};
pub(in crate::broker) use job::{job_bytes, read, schedule_of};

/// What a message from the schedule carries, and by what name its job is removed.
pub(in crate::broker) const JOB_ID: &str = "scheduledJobId";

/// So often is the wait for room doubled.
const RETRY_DOUBLED_MAX: u32 = 4;

/// A destination with more jobs in one full page lets the others go first.
const BURST_JOBS: usize = 32;

impl Broker {
    /// Drops or refuses the schedule of a send, as the policy of its destination says.
    pub(in crate::broker) fn apply_schedule_policy(
        &self,
        target: Target,
        schedule: &mut Option<Schedule>,
    ) -> Result<(), Refusal> {
        let Some(repeat) = schedule.as_ref().map(|it| it.repeat) else {
            return Ok(());
        };
        let policy = self.policy_of(target);
        if !policy.scheduled_delivery {
            *schedule = None;
        } else if matches!(repeat, Repeat::Times(count) if count > policy.scheduled_repeats_max) {
            return Err(Refusal::LimitReached {
                what: "AMQ_SCHEDULED_REPEAT",
                limit: policy.scheduled_repeats_max.into(),
                cure: "lower it, or raise scheduled_repeats_max",
            });
        }
        Ok(())
    }

    /// When a message of so many bytes is due; none if that is now.
    pub(in crate::broker) fn plan(
        &self,
        mut schedule: Schedule,
        encoded_bytes: usize,
    ) -> Result<Option<Box<Plan>>, Refusal> {
        let limits = &self.limits;
        if limits.compatibility.selects(Difference::Cron) {
            let cron = schedule.cron.take();
            let cron = cron.map(|cron| cron.in_activemq(limits.time_zone.as_ref()));
            schedule.cron = cron.transpose().map_err(|error| Refusal::Unfit {
                reason: format!(
                    "AMQ_SCHEDULED_CRON matches no time if a step selects its multiples, as in ActiveMQ: it is {error}"
                ),
            })?;
        }
        let due = self.check_plan(&schedule, schedule.begin(self.now_ms), encoded_bytes)?;
        let waits = due.at_ms > self.now_ms || schedule.is_repeated();
        Ok(waits.then(|| Box::new(Plan { schedule, due })))
    }

    /// Checks a schedule and its next delivery against the limits on one job.
    pub(in crate::broker) fn check_plan(
        &self,
        schedule: &Schedule,
        due: Option<Due>,
        encoded_bytes: usize,
    ) -> Result<Due, Refusal> {
        let limits = &self.limits;
        if schedule.is_repeated() && encoded_bytes > limits.scheduled_repeated_bytes_max {
            return Err(Refusal::LimitReached {
                what: "the size of a message that is delivered repeatedly",
                limit: limits.scheduled_repeated_bytes_max as u64,
                cure: "split the message, or send each repetition separately",
            });
        }
        let end_ms = self.now_ms.saturating_add(limits.scheduled_ahead_ms_max);
        let due = due.filter(|due| due.at_ms <= end_ms && schedule.period_ms <= end_ms);
        due.ok_or(Refusal::LimitReached {
            what: "the time until a scheduled delivery, in milliseconds,",
            limit: limits.scheduled_ahead_ms_max,
            cure: "send it later",
        })
    }

    /// Whether it is put aside, and needs no room at its destination yet.
    pub(in crate::broker) fn is_for_later(&self, schedule: &Schedule) -> bool {
        let due = schedule.begin(self.now_ms);
        schedule.is_repeated() || due.is_none_or(|due| due.at_ms > self.now_ms)
    }

    /// Whether there is room for those of some sends that wait.
    pub(in crate::broker) fn check_planned(&self, sends: &[Prepared]) -> Result<(), Refusal> {
        let planned = sends.iter().filter(|prepared| prepared.plan.is_some());
        let (messages, bytes) = planned.fold((0, 0), |(messages, bytes), prepared| {
            (
                messages + 1,
                bytes + (prepared.encoded_bytes + external_bytes(&prepared.message)) as u64,
            )
        });
        self.check_schedule_capacity(messages, bytes)
    }

    /// Checks more jobs against the limits on all scheduled messages.
    pub(in crate::broker) fn check_schedule_capacity(
        &self,
        messages: u64,
        bytes: u64,
    ) -> Result<(), Refusal> {
        let (totals, limits) = (&self.agenda.totals, &self.limits);
        let (what, limit) = if messages == 0 {
            return Ok(());
        } else if totals.messages + messages > limits.scheduled_messages_max {
            (
                "the number of scheduled messages",
                limits.scheduled_messages_max,
            )
        } else if totals.bytes + bytes > limits.scheduled_bytes_max {
            (
                "the size of all scheduled messages",
                limits.scheduled_bytes_max,
            )
        } else {
            return Ok(());
        };
        Err(Refusal::LimitReached {
            what,
            limit,
            cure: "remove some, or retry after others have been delivered",
        })
    }

    /// A message begins to wait. There is room for it. It is charged to `target`, or else to its first address.
    pub(in crate::broker) fn put_off(
        &mut self,
        target: Option<Target>,
        mut message: Message,
        plan: &Plan,
    ) -> Safe {
        message.account = self.schedule_account(target, &message.destination);
        if self.agenda.totals.next_job < FIRST_JOB_MIN {
            self.agenda.totals.next_job += self.broker_id().map_or(0, first_job);
        }
        let job = self.agenda.totals.next_job;
        self.agenda.totals.next_job += 1;
        let record = plan.schedule.record(Some(message), plan.due.left);
        let due_ms = plan.due.at_ms;
        self.put_job(Place { due_ms, job }, &record);
        self.outbox.this_batch()
    }

    fn put_job(&mut self, place: Place, record: &Record) {
        if record.cron.is_some() || Repeat::from(record.repeat) != Repeat::Times(0) {
            self.agenda.totals.repeated_ms = self.agenda.totals.repeated_ms.max(self.now_ms);
        }
        let encoded_bytes = record.encoded_len();
        let job = Job {
            due_ms: place.due_ms,
            bytes: job_bytes(record, encoded_bytes),
        };
        let encoder = &mut self.outbox.encoder;
        encoder.put_encoded(&place.key(), record, encoded_bytes);
        if let Some(message) = &record.message {
            encoder.refer(&place.key(), message);
            let (ledger, bytes) = (&mut self.flow.ledger, job.bytes + cost(0) as u64);
            self.agenda.totals.charged_bytes +=
                ledger.charge(Holder::Schedule, message.account, bytes);
        }
        encoder.put(&Job::key(place.job), &job.value());
        let batch = self.outbox.number();
        self.agenda.put(place.due_ms, job.bytes, batch);
    }

    fn take_job(&mut self, place: Place, bytes: u64, record: &Record) {
        let account = record.message.as_ref().map_or(0, |it| it.account);
        let refunded = self
            .flow
            .ledger
            .refund(Holder::Schedule, account, bytes + cost(0) as u64);
        self.agenda.totals.charged_bytes -= refunded;
        let encoder = &mut self.outbox.encoder;
        encoder.delete(&place.key());
        encoder.delete(&Job::key(place.job));
        self.agenda.take(bytes, self.outbox.number());
    }

    /// The totals go with what changes them.
    pub(in crate::broker) fn put_totals(&mut self) {
        if std::mem::take(&mut self.agenda.dirty) {
            let totals = &self.agenda.totals;
            let encoder = &mut self.outbox.encoder;
            encoder.put_encoded(&[TOTALS_KIND], totals, totals.encoded_len());
        }
    }

    /// Whether a scheduled message may be due by this time.
    pub fn has_job_due(&self, unix_ms: u64) -> bool {
        self.agenda.has_due(unix_ms)
    }

    /// Does what has come due. Costs nothing when nothing has.
    pub(in crate::broker) fn attend(&mut self, effects: &mut Vec<Effect>) {
        let committed = self.outbox.committed();
        while let Some(Leaving { from, copy: left }) = self.agenda.pop_left(committed) {
            self.let_go(left.target);
            // What was temporary may have gone with its owner.
            if self.is_known(left.target) {
                self.publish_to(from, left, effects);
            } else {
                self.count_discard(DiscardReason::TemporaryGone, &left.message);
            }
        }
        self.hand_out_fresh(effects);
        if self.agenda.overdue.is_check_due(self.now_ms) && !self.agenda.is_reading() {
            let mut overdue = std::mem::take(&mut self.agenda.overdue);
            overdue.check(self.now_ms, |limit| !self.is_full(limit));
            self.agenda.overdue = overdue;
        }
        let Some(reading) = self.agenda.read(self.now_ms, committed) else {
            return;
        };
        let cursor = self.agenda.overdue.cursor();
        let (from, (_, end)) = (cursor.key_bytes(), kind_range(schedule::KIND));
        let until_now = Place {
            due_ms: self.now_ms + 1,
            job: 0,
        };
        let limits = &self.limits;
        let (messages, bytes) = (limits.schedule_page_messages, limits.schedule_page_bytes);
        let (from, to, pairs_max) = match reading {
            Reading::Due => (from, until_now.max(cursor).key_bytes(), messages),
            Reading::Overdue => {
                let (first, count) = self
                    .agenda
                    .overdue
                    .next_page()
                    .expect("it is why this read was chosen");
                (first.key_bytes(), from, count.min(messages))
            }
            Reading::Next => (from, end, 1),
            Reading::Rewind => (
                self.agenda.rewind.unwrap_or(cursor).key_bytes(),
                end,
                messages,
            ),
            Reading::Errand => self.errand_range(),
        };
        self.loads.last_token += 1;
        self.loads
            .pending
            .insert(self.loads.last_token, LoadFor::Schedule(reading));
        effects.push(Effect::Load(LoadRequest {
            token: self.loads.last_token,
            from,
            to,
            pairs_max,
            bytes_max: bytes,
        }));
    }

    /// The answer to a read of what waits.
    pub(in crate::broker) fn schedule_loaded(
        &mut self,
        reading: Reading,
        (pairs, more): (Vec<(Bytes, Bytes)>, bool),
        effects: &mut Vec<Effect>,
    ) {
        self.agenda.read_ends();
        match reading {
            Reading::Due | Reading::Overdue => self.due_loaded(reading, pairs, more, effects),
            Reading::Rewind => {
                self.rewind_jobs(pairs, more);
                self.attend(effects);
            }
            Reading::Next => {
                let first = read(pairs).next();
                self.agenda.found(first.map(|(place, ..)| place.due_ms));
                // No commit follows that would start the next page of a request.
                if !self.agenda.errands.is_empty() {
                    self.attend(effects);
                }
            }
            Reading::Errand => {
                self.errand_loaded(pairs, more, effects);
                self.attend(effects);
            }
        }
    }

    /// Delivers the jobs of a page whose destinations have no earlier job waiting.
    fn due_loaded(
        &mut self,
        reading: Reading,
        pairs: Vec<(Bytes, Bytes)>,
        more: bool,
        effects: &mut Vec<Effect>,
    ) {
        let is_scan = reading == Reading::Due;
        let mut jobs = read(pairs);
        let mut delivered = BTreeMap::new();
        let (mut end, budget) = (None, WorkBudget::default());
        while !(self.is_batch_full() || budget.is_used_up())
            && let Some((place, bytes, record)) = jobs.next()
        {
            end = Some(errand::after(place));
            let overdue = &mut self.agenda.overdue;
            let is_next = if is_scan {
                let destination = destination_of(&record);
                let mut is_burst = || {
                    let count: &mut usize = delivered.entry(destination.to_owned()).or_default();
                    *count += 1;
                    *count > BURST_JOBS
                };
                !(overdue.holds_back(destination, place)
                    || more && is_burst() && overdue.block(destination, place, None))
            } else {
                overdue.is_catching_up(destination_of(&record))
            };
            if is_next && !self.come_due(place, bytes, record, effects) {
                self.reached.note(reached::OVERDUE, self.now_ms);
                self.agenda.overdue.scanned(place);
                return self
                    .agenda
                    .found(Some(self.now_ms + self.limits.schedule_retry_ms));
            }
        }
        let is_complete = !more && jobs.next().is_none();
        let overdue = &mut self.agenda.overdue;
        match end {
            _ if is_complete && !is_scan => overdue.caught_up(overdue.cursor()),
            Some(end) if is_scan => overdue.scanned(end),
            Some(end) => overdue.caught_up(end),
            None => {}
        }
        if is_complete && is_scan {
            self.agenda.passed();
        } else if end.is_some() {
            // If every job stayed in place, no commit follows that would start the next read.
            self.attend(effects);
        }
    }

    /// Moves the next repetition of each job to one period from now, after the clock was set back.
    fn rewind_jobs(&mut self, pairs: Vec<(Bytes, Bytes)>, more: bool) {
        let planned_ms = self.agenda.totals.repeated_ms;
        for (place, bytes, record) in read(pairs) {
            self.agenda.rewind = Some(errand::after(place));
            let Some(schedule) = schedule_of(&record).ok().filter(Schedule::is_repeated) else {
                continue;
            };
            let begins_series = schedule.cron.is_some() && record.left == record.repeat;
            let next_after = |ms: u64| {
                if begins_series {
                    schedule.begin(ms).map(|due| due.at_ms)
                } else {
                    ms.checked_add(schedule.period_ms)
                }
            };
            // A later job still waits for its first delivery, at a time that its producer chose.
            if Some(place.due_ms) <= next_after(planned_ms)
                && let Some(due_ms) = next_after(self.now_ms).filter(|it| *it < place.due_ms)
            {
                self.take_job(place, bytes, &record);
                self.agenda.job_moved(place, Place { due_ms, ..place });
                self.put_job(Place { due_ms, ..place }, &record);
            }
        }
        if !more {
            (
                self.agenda.rewind,
                self.agenda.totals.repeated_ms,
                self.agenda.dirty,
            ) = (None, self.now_ms, true);
        }
    }

    /// A message goes to its destination, and waits for its next time if it has one. If the destination cannot take it,
    /// it stays in place. If the obstacle is the message itself, it is rescheduled, so that it holds up no others.
    /// Returns false if the scan must wait at this job.
    fn come_due(
        &mut self,
        place: Place,
        bytes: u64,
        mut record: Record,
        effects: &mut Vec<Effect>,
    ) -> bool {
        let due = Due {
            at_ms: place.due_ms,
            left: record.left.into(),
        };
        let schedule = schedule_of(&record).expect("only a line that was understood is stored");
        let message = self.delivery(&record, place.job, schedule.is_repeated());
        let routed = self.route_job(message, schedule.next(due, self.now_ms).is_none());
        if let Err(Some(wait)) = routed {
            return self
                .agenda
                .overdue
                .block(destination_of(&record), place, Some(wait));
        }
        self.take_job(place, bytes, &record);
        self.outbox.urge();
        let next = if let Ok(prepared) = routed {
            match prepared {
                Some(mut prepared) => {
                    let sent = record.message.as_ref();
                    prepared.from = sent.and_then(|it| self.clients.sender_of(it));
                    self.hand_over(prepared, effects);
                }
                None => self.count_unrouted(destination_of(&record)),
            }
            record.tries = 0;
            schedule.next(due, self.now_ms)
        } else {
            // Each time it is stored anew.
            let delay_ms = self.limits.schedule_retry_ms << record.tries.min(RETRY_DOUBLED_MAX);
            record.tries = record.tries.saturating_add(1);
            Some(Due {
                at_ms: self.now_ms + delay_ms,
                ..due
            })
        };
        if let Some(next) = next {
            record.left = next.left.into();
            let due_ms = next.at_ms;
            self.agenda.job_moved(place, Place { due_ms, ..place });
            self.put_job(Place { due_ms, ..place }, &record);
        }
        true
    }

    /// What is delivered now. Its time to live begins.
    fn delivery(&self, record: &Record, job: u64, is_repeated: bool) -> Message {
        let mut message = record.message.clone().unwrap_or_default();
        message.account = 0;
        let sent_ms = crate::admin::arrival_ms(&message);
        let origin = message.origin.get_or_insert_default();
        origin.scheduled_ms = sent_ms;
        if is_repeated {
            // Each is a message of its own.
            origin.scheduled_id = std::mem::take(&mut message.id);
        }
        if message.timestamp_ms != 0 {
            let waited_ms = self.now_ms.saturating_sub(message.timestamp_ms);
            message.timestamp_ms = self.now_ms;
            if message.expires_ms != 0 {
                message.expires_ms = message.expires_ms.saturating_add(waited_ms);
            }
        }
        name_job(&mut message, job);
        message
    }

    /// Like [`Self::direct`], and checks for capacity. The error has a wait if the obstacle is the destination's.
    fn route_job(
        &mut self,
        message: Message,
        is_last: bool,
    ) -> Result<Option<Prepared>, Option<Wait>> {
        let destination = message.destination.clone();
        let retry_ms = self.limits.schedule_retry_ms;
        let Ok(routed) = self.direct(message) else {
            let wait = Wait {
                limit: None,
                until_ms: self.now_ms + retry_ms,
            };
            return Err(self.find_route(&destination).is_err().then_some(wait));
        };
        let limit = routed
            .as_ref()
            .and_then(|it| self.full_for_job(it, is_last));
        if limit.is_some() {
            let until_ms = self.now_ms + (retry_ms << RETRY_DOUBLED_MAX);
            return Err(Some(Wait { limit, until_ms }));
        }
        Ok(routed)
    }

    /// To its destination, by the batch that takes it out or after it.
    fn hand_over(&mut self, mut prepared: Prepared, effects: &mut Vec<Effect>) {
        self.count_if_unheard(&prepared);
        self.stage_fan_out(&mut prepared);
        let from = prepared.from;
        for part in prepared.into_parts() {
            let is_stored = match part.target {
                Target::Queue(_) => !self.is_temporary(part.target),
                Target::Topic(topic) => !self.topics[topic].durables.is_empty(),
            };
            if part.message.persistent && is_stored {
                self.publish_to(from, part, effects);
            } else {
                self.hold_on(part.target);
                let leaving = Leaving { from, copy: part };
                self.agenda.leave(leaving, self.outbox.number());
            }
        }
    }

    /// A message that no client sends now. None if it is for nobody any more.
    pub(in crate::broker) fn direct(
        &mut self,
        mut message: Message,
    ) -> Result<Option<Prepared>, Refusal> {
        let Some(named) = self.find_route(&message.destination)? else {
            return Ok(None);
        };
        self.policy_of(named.target)
            .delivery_mode
            .apply(&mut message);
        self.complete(&mut message);
        let Some(mut route) = self.expand(named, Some(&message), None)? else {
            return Ok(None);
        };
        self.route_to_sessions(&mut route, &message, None);
        self.outbox.encoder.bodies.pin(&mut message);
        self.share_body(&mut message, route.copies());
        let prepared = self.spread(route, message);
        self.check_size(&prepared)?;
        Ok(Some(prepared))
    }
}
