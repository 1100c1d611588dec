//! Tracks administrative requests while they wait for a commit or for the store.

mod change;
mod definitions;
pub(in crate::broker) mod export;
mod history;
mod import;
mod management;
mod prediction;
mod read;

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::api::admin::{Failure, Request, Response};
use crate::api::effect::{Effect, LoadRequest};
use crate::broker::{Broker, LoadFor};
use crate::history::{Operator, Request as HistoryRequest};
use crate::state::outbox::Safe;
use crate::state::reached;
use read::Read;

/// Requests that may be pending at a time.
const REQUESTS_MAX: usize = 1_000;

#[derive(Debug, Default)]
pub(in crate::broker) struct Requests {
    /// Each with its token and the batch that must be committed first.
    committing: Vec<(u64, u64, Step)>,
    /// By the token of the load.
    loading: BTreeMap<u64, (u64, Read)>,
}

/// The next step of a request.
#[derive(Debug)]
enum Step {
    Answer(Response),
    Load(LoadRequest, Read),
    /// An operation, the scheduler or the network answers.
    Errand,
}

impl Broker {
    /// Begins an administrative request. [`Effect::Answered`] with the same token follows exactly once.
    pub fn request(
        &mut self,
        token: u64,
        request: Request,
        now_ms: u64,
        effects: &mut Vec<Effect>,
    ) {
        self.begin_step(now_ms);
        // A read sees only committed batches. These do not depend on recent ones, and an operation waits by itself.
        let is_immediate = matches!(
            request,
            Request::Chunk { .. } | Request::Oldest(_) | Request::MarkUsed(_) | Request::Operate(_)
        );
        match self.begin_request(token, request, effects) {
            Ok(step) if is_immediate => self.take_step(token, step, effects),
            Ok(step) => self.after_commit(token, step, effects),
            Err(failure) => {
                if let Failure::Refused(refusal) = &failure {
                    self.reached.note_refusal(refusal, now_ms);
                }
                effects.push(answered(token, Err(failure)));
            }
        }
        self.evict_destinations();
        self.finish_step(effects);
    }

    fn begin_request(
        &mut self,
        token: u64,
        request: Request,
        effects: &mut Vec<Effect>,
    ) -> Result<Step, Failure> {
        if self.admin.requests.committing.len() + self.admin.requests.loading.len() >= REQUESTS_MAX
        {
            self.reached.note(reached::REQUESTS, self.now_ms);
            return Err(Failure::Busy);
        }
        let count = match request {
            Request::Browse {
                queue,
                from,
                messages_max,
            } => return self.read_messages(&queue, from, messages_max),
            Request::Chunk { body, index } => return Ok(self.read_chunk(body, index)),
            Request::Oldest(destination) => return self.read_oldest(&destination),
            Request::Scheduled { from, jobs_max } => return Ok(self.read_jobs(from, jobs_max)),
            Request::DeleteScheduled(id) => {
                self.delete_jobs(token, id.as_deref(), effects)?;
                return Ok(Step::Errand);
            }
            Request::ReleasePeer(broker) => {
                self.release_peer(token, &broker, effects)?;
                return Ok(Step::Errand);
            }
            Request::Operate(operation) => {
                self.operate(token, *operation, effects)?;
                return Ok(Step::Errand);
            }
            Request::Decide(xid, decision) => self.decide(&xid, decision, effects).map(|()| 1)?,
            Request::PutDefinitions(new) => self.put_definitions(*new)?,
            Request::DefinitionsChunk { version, index } => {
                return Ok(self.read_definitions(version, index));
            }
            Request::History(request) => return self.begin_history_request(request),
            Request::As(operator, request) => {
                self.history.operator = operator;
                let step = self.begin_request(token, *request, effects);
                self.history.operator = Operator::default();
                return step;
            }
            Request::Export(request) => return self.export(*request),
            Request::Import(request) => {
                return Ok(Step::Answer(Response::Imported(
                    self.import(*request, effects)?,
                )));
            }
            Request::ImportBody(part) => self.import_body(&part)?.into(),
            Request::BrowseTopic { topic, from } => return self.read_topic(&topic, from),
            Request::RemoveDurableMessages { page, numbers } => {
                return self.read_for_removal(*page, numbers);
            }
            Request::MarkUsed(name) => self.mark_used(&name)?,
            Request::ResetStatistics(of) => self.reset_statistics(of)?,
            Request::RemoveGroups { queue, group } => {
                self.remove_groups(&queue, group.as_deref(), effects)?
            }
            Request::Create(destination) => self.provision(&destination)?,
            Request::Delete(destination) => self.delete_destination(&destination)?,
            Request::Close(connection) => self.close_connection(connection, effects)?,
            Request::DeleteMqttSession(client_id) => self.delete_session(&client_id, effects)?,
            Request::DeleteMqttSubscription(client_id, filter) => {
                self.delete_mqtt_subscription(&client_id, &filter, effects)?
            }
            Request::DeleteRetained(topic) => self.delete_retained_of(&topic)?,
            Request::CreateDurable {
                client_id,
                name,
                topic,
                selector,
            } => self.create_durable((client_id, name), topic, selector)?,
        };
        Ok(Step::Answer(Response::Count(count)))
    }

    /// Answers a change when everything so far is committed.
    pub(in crate::broker) fn answer_committed(
        &mut self,
        token: u64,
        count: u64,
        effects: &mut Vec<Effect>,
    ) {
        self.after_commit(token, Step::Answer(Response::Count(count)), effects);
    }

    fn after_commit(&mut self, token: u64, step: Step, effects: &mut Vec<Effect>) {
        match self.outbox.everything() {
            Safe::Committed(batch) => {
                self.outbox.urge();
                self.admin.requests.committing.push((token, batch, step));
            }
            Safe::Now | Safe::Later => self.take_step(token, step, effects),
        }
    }

    /// Continues the requests whose batches are committed.
    pub(in crate::broker) fn requests_committed(&mut self, effects: &mut Vec<Effect>) {
        let committed = self.outbox.committed();
        let waiting = &mut self.admin.requests.committing;
        let ready = waiting.extract_if(.., |(_, batch, _)| *batch <= committed);
        for (token, _, step) in ready.collect::<Vec<_>>() {
            self.take_step(token, step, effects);
        }
    }

    fn take_step(&mut self, token: u64, step: Step, effects: &mut Vec<Effect>) {
        match step {
            Step::Answer(response) => effects.push(answered(token, Ok(response))),
            Step::Load(load, read) => {
                self.loads.pending.insert(load.token, LoadFor::Request);
                self.admin
                    .requests
                    .loading
                    .insert(load.token, (token, read));
                effects.push(Effect::Load(load));
            }
            Step::Errand => {}
        }
    }

    pub(in crate::broker) fn request_loaded(
        &mut self,
        load: u64,
        page: (Vec<(Bytes, Bytes)>, bool),
        effects: &mut Vec<Effect>,
    ) {
        if let Some((token, read)) = self.admin.requests.loading.remove(&load) {
            if let Read::History(request) = read {
                let answer = Step::Answer(Response::History(
                    self.finish_history_request(&request, page, effects),
                ));
                return match request {
                    HistoryRequest::Change(..) | HistoryRequest::Pin { .. } => {
                        self.after_commit(token, answer, effects);
                    }
                    HistoryRequest::LookUp { .. } | HistoryRequest::Read(_) => {
                        self.take_step(token, answer, effects);
                    }
                };
            }
            let changed = if let Read::Removal(key, ..) = read {
                Some(key)
            } else {
                None
            };
            let response = self.finish_read(load, read, page);
            if let (Some(key), Response::Count(count)) = (changed, &response) {
                if self.feeds.get(key).is_some() {
                    self.fit_history(key);
                    self.serve_all(key, effects);
                }
                self.answer_committed(token, *count, effects);
            } else {
                effects.push(answered(token, Ok(response)));
            }
        }
    }
}

pub(super) fn answered(token: u64, outcome: Result<Response, Failure>) -> Effect {
    let outcome = Box::new(outcome);
    Effect::Answered { token, outcome }
}
