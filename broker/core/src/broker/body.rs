//! Stores large bodies as their chunks arrive, reads them for consumers, and deletes unused ones.

use std::collections::BTreeMap;

use bytes::Bytes;
use replicamq_proto::store::v1::Message;

use crate::api::admin::is_chunkable;
use crate::api::command::{BodyStep, Command};
use crate::api::effect::{Effect, LoadRequest};
use crate::api::ids::ConnectionId;
use crate::api::refusal::Refusal;
use crate::broker::{Broker, LoadFor};
use crate::keyspace::body::{CHUNK_BYTES, chunk_key, key};
use crate::limits::TRANSACTION_BYTES_MAX;
use crate::message::survey::{Encoding, Survey};
use crate::message::view::MessageView;
use crate::state::body::{self, Orphan};
use crate::state::outbox::Safe;

/// The copies of one send share its body if they would otherwise take more than this.
const COPIES_BYTES_MAX: usize = 4 << 20;
/// A shorter body is not worth a read of its own at each delivery.
const DETACHED_BYTES_MIN: usize = 4 << 10;
/// With thousands of copies, a body is shared once it is clearly longer than a reference to it.
const SHARED_BYTES_MIN: usize = 512;
/// More unreferenced bodies than this are not examined after every commit.
const EARLY_ORPHANS_MAX: usize = 64;

/// Bodies on their way in and out.
#[derive(Debug, Default)]
pub(super) struct Transfers {
    last_id: u64,
    /// The body that each connection is sending, or why it is not being stored.
    uploads: BTreeMap<ConnectionId, Result<Survey, Refusal>>,
    /// Reads that wait for the commit of a batch.
    reads: Vec<(u64, Read)>,
}

#[derive(Debug, Clone, Copy)]
struct Read {
    connection: ConnectionId,
    body: u64,
    index: u64,
}

impl Transfers {
    /// Body ids continue after `last_id`, and differ from those of other epochs where they can.
    pub(super) fn new(epoch: u64, last_id: u64) -> Self {
        Self {
            last_id: last_id.max((epoch % (1 << 29)) << 32),
            ..Self::default()
        }
    }
}

impl Broker {
    /// Performs the part of a command that concerns a large body, which never waits behind other commands.
    /// Returns the command if there is more to do.
    pub(super) fn transfer(
        &mut self,
        connection: ConnectionId,
        mut command: Command,
        effects: &mut Vec<Effect>,
    ) -> Option<Command> {
        if let Command::Body(step) = &command
            && !matches!(step, BodyStep::Refuse { .. })
        {
            self.body_step(connection, step, effects);
            return None;
        }
        if matches!(command, Command::Disconnect) {
            self.transfers.uploads.remove(&connection);
        }
        if let Command::Send(send) = &mut command
            && send.message.external_body.is_some()
            && let Err(refusal) = self.finish_upload(connection, &mut send.message)
        {
            return Some(Command::Body(BodyStep::Refuse {
                refusal: Box::new(refusal),
                transaction: send.transaction,
                receipt: send.receipt,
            }));
        }
        if let Command::Send(send) = &mut command {
            self.detach_encoded_body(&mut send.message);
        }
        Some(command)
    }

    fn body_step(&mut self, connection: ConnectionId, step: &BodyStep, effects: &mut Vec<Effect>) {
        match step {
            BodyStep::Begin(encoding) => {
                let survey = self.begin_body(*encoding);
                self.transfers.uploads.insert(connection, Ok(survey));
            }
            BodyStep::Append(chunk) => {
                let upload = self.take_upload(connection).and_then(|mut survey| {
                    self.check_overdraft()?;
                    if chunk.len() != CHUNK_BYTES {
                        return Err(out_of_order());
                    }
                    self.put_chunk(&mut survey, chunk, false);
                    Ok(survey)
                });
                self.transfers.uploads.insert(connection, upload);
            }
            &BodyStep::Read { body, index } => {
                let batch = self.outbox.encoder.bodies.get(body);
                let batch = batch.map_or(0, |body| body.batch);
                let read = Read {
                    connection,
                    body,
                    index,
                };
                self.transfers.reads.push((batch, read));
                self.read_chunks(effects);
            }
            BodyStep::Refuse { .. } => {}
        }
    }

    fn take_upload(&mut self, connection: ConnectionId) -> Result<Survey, Refusal> {
        let upload = self.transfers.uploads.remove(&connection);
        upload.unwrap_or_else(|| Err(out_of_order()))
    }

    /// Moves the end of the body out of the message, and points the message to the whole body.
    pub(super) fn finish_upload(
        &mut self,
        id: ConnectionId,
        message: &mut Message,
    ) -> Result<(), Refusal> {
        let survey = self.take_upload(id)?;
        self.finish_body(survey, message);
        Ok(())
    }

    pub(super) fn begin_body(&mut self, encoding: Encoding) -> Survey {
        self.transfers.last_id += 1;
        let id = self.transfers.last_id;
        self.outbox.encoder.insert(&key(id), &[]);
        Survey::new(self.outbox.encoder.bodies.create(id), encoding)
    }

    pub(super) fn put_chunk(&mut self, survey: &mut Survey, chunk: &[u8], is_last: bool) {
        let (id, batch) = (body::id(&survey.body), self.outbox.number());
        let index = survey.body.length / CHUNK_BYTES as u64;
        survey.add(chunk, is_last);
        let encoder = &mut self.outbox.encoder;
        if !chunk.is_empty() {
            encoder.insert(&chunk_key(id, index), chunk);
        }
        encoder.bodies.grow(id, chunk.len() as u64, batch);
        if is_last {
            self.outbox.urge();
        }
    }

    pub(super) fn finish_body(&mut self, mut survey: Survey, message: &mut Message) {
        let mut rest = std::mem::take(&mut message.body);
        while rest.len() > CHUNK_BYTES {
            self.put_chunk(&mut survey, &rest.split_to(CHUNK_BYTES), false);
        }
        self.put_chunk(&mut survey, &rest, true);
        message.external_body = Some(Box::new(survey.body));
    }

    /// Stores the body once, if a message is about to be copied to many destinations.
    pub(super) fn share_body(&mut self, message: &mut Message, copies: usize) {
        let total = message.body.len().saturating_mul(copies);
        // Sharing also moves a non-persistent message from memory to the store.
        let short_total_max = if message.persistent {
            4 * COPIES_BYTES_MAX
        } else {
            TRANSACTION_BYTES_MAX
        };
        if copies > 1 && total > short_total_max {
            self.detach_body_from(message, SHARED_BYTES_MIN);
        } else if copies > 1 && total > COPIES_BYTES_MAX {
            self.detach_body(message);
        }
    }

    /// Moves a body from memory to the store, if that is possible and worthwhile.
    pub(super) fn detach_body(&mut self, message: &mut Message) {
        self.detach_body_from(message, DETACHED_BYTES_MIN);
    }

    fn detach_body_from(&mut self, message: &mut Message, bytes_min: usize) {
        if message.body.len() >= bytes_min && is_chunkable(message) {
            let survey = self.begin_body(MessageView::new(message).chunk_encoding());
            self.finish_body(survey, message);
        }
    }

    /// Moves large AMQP body sections, such as a map, to the store. They arrive as a whole, because their type depends on
    /// all of them. Each consumer would otherwise hold a copy outside the memory budget.
    pub(super) fn detach_encoded_body(&mut self, message: &mut Message) {
        if message.encoded_body
            && (CHUNK_BYTES + 1..=self.limits.message_bytes_max).contains(&message.body.len())
            && self.check_overdraft().is_ok()
        {
            // From a bridge, these are slices of the same buffer as the body, and would keep it allocated.
            message.envelope = Bytes::copy_from_slice(&message.envelope);
            message.properties = Bytes::copy_from_slice(&message.properties);
            let survey = self.begin_body(Encoding::Plain);
            self.finish_body(survey, message);
        }
    }

    /// The bytes of all messages in queues, topics and the schedule, with each shared body counted once.
    pub(super) fn stored_bytes(&self) -> u64 {
        let shared = self.outbox.encoder.bodies.shared_bytes;
        self.flow.stored_bytes.saturating_sub(shared) + self.agenda.stored_bytes()
    }

    /// Uploads and staged transactions are written before flow control sees their messages. They may exceed the
    /// store's limit by as much as blocked sends may hold in memory; beyond that they are refused.
    pub(super) fn check_overdraft(&self) -> Result<(), Refusal> {
        self.check_disk()?;
        let limit = self.limits.store_bytes_max;
        let unplaced = self.outbox.encoder.bodies.orphan_bytes + self.staging.bytes;
        let most = limit.saturating_add(self.limits.overdraft_bytes_max);
        if limit == 0 || self.store_usage() + unplaced < most {
            return Ok(());
        }
        Err(Refusal::Full {
            place: "the store, with the large messages and transactions in progress,".to_owned(),
            limit,
            unit: "bytes",
            key: "store_bytes_max",
            cure: "consume or purge messages, or raise the limit",
        })
    }

    /// Starts the reads whose chunks are committed.
    pub(super) fn read_chunks(&mut self, effects: &mut Vec<Effect>) {
        let committed = self.outbox.committed();
        let reads = &mut self.transfers.reads;
        for (_, read) in reads.extract_if(.., |(batch, _)| *batch <= committed) {
            // The range of exactly one key, which the store can look up.
            let to = Bytes::from([&chunk_key(read.body, read.index)[..], &[0]].concat());
            self.loads.last_token += 1;
            self.loads
                .pending
                .insert(self.loads.last_token, LoadFor::Chunk(read.connection));
            effects.push(Effect::Load(LoadRequest {
                token: self.loads.last_token,
                from: to.slice(..to.len() - 1),
                to,
                pairs_max: 1,
                bytes_max: CHUNK_BYTES,
            }));
        }
    }

    /// Collects without waiting for the next tick, so that the store can drop the chunks before they reach RocksDB.
    pub(super) fn collect_bodies_early(&mut self) {
        if (1..=EARLY_ORPHANS_MAX).contains(&self.outbox.encoder.bodies.orphans.len()) {
            self.collect_bodies();
        }
    }

    /// Deletes the bodies that nothing refers to, in the store or in memory.
    pub(super) fn collect_bodies(&mut self) {
        let orphans = self.outbox.encoder.bodies.orphans.iter();
        let orphans: Vec<(u64, Orphan)> = orphans.map(|(id, state)| (*id, *state)).collect();
        let oldest_load = self
            .loads
            .pending
            .keys()
            .next()
            .copied()
            .unwrap_or(u64::MAX);
        for (id, mut state) in orphans {
            if let Orphan::New = state {
                state = Orphan::Committing(match self.outbox.everything() {
                    Safe::Committed(batch) => batch,
                    Safe::Now | Safe::Later => 0,
                });
            }
            if matches!(state, Orphan::Committing(batch) if batch <= self.outbox.committed()) {
                state = Orphan::Reading(self.loads.last_token);
            }
            let is_unread = matches!(state, Orphan::Reading(token) if token < oldest_load);
            if is_unread && !self.outbox.encoder.bodies.is_pinned(id) && !self.is_batch_full() {
                self.delete_body(id);
            } else {
                self.outbox.encoder.bodies.orphans.insert(id, state);
            }
        }
    }

    fn delete_body(&mut self, id: u64) {
        let encoder = &mut self.outbox.encoder;
        // Single deletes let the store drop chunks that have not reached RocksDB yet.
        match encoder.bodies.remove_orphan(id).chunks() {
            0 => encoder.delete_range(&chunk_key(id, 0), &chunk_key(id, u64::MAX)),
            chunks => (0..chunks).for_each(|index| encoder.delete(&chunk_key(id, index))),
        }
        encoder.delete(&key(id));
    }
}

fn out_of_order() -> Refusal {
    Refusal::Unfit {
        reason: "the chunks of the message body did not arrive in order".to_owned(),
    }
}
