//! Producers, and what they send.

use replicamq_core::{BodyStep, Command, IdKind, Refusal, Schedule, Send};
use replicamq_proto::store::v1 as store;

use super::consumers::Local;
use super::exception::{Class, Exception};
use super::{Answer, Failure, Fault, Producer, Session, wanted};
use crate::openwire::{Destination, Message, ProducerInfo, Unfit};
use crate::session::{Outputs, WHOLE_FRAME_BYTES_MAX, marker};

impl Session {
    pub(super) fn produce(&mut self, info: ProducerInfo, out: &mut Outputs) -> Result<(), Failure> {
        let command = wanted(info.base);
        let field = "ProducerInfo.producerId";
        let id = info.producer_id.ok_or(Fault::Missing { field })?;
        self.check_own(&id.connection_id, &id)?;
        let local = (id.session_id, id.value);
        if self.producers.contains_key(&local) {
            // A client that connects again repeats what may have got through before.
            self.respond(command, &mut out.write);
            return Ok(());
        }
        let limit = self.config.openwire.producers_max;
        if self.producers.len() >= limit {
            let message = format!(
                "this connection already has {limit} producers: close some first, or use one anonymous producer for several destinations"
            );
            return Err(Exception::new(Class::ResourceAllocation, message).into());
        }
        out.commands.push(Command::Produce {
            producer: id.to_string(),
            destination: info.destination.as_ref().map(Destination::address),
            receipt: Some(self.owed.push(Answer::Producer(local, command))),
        });
        let has_window = info.window_size > 0;
        self.producers.insert(local, Producer { id, has_window });
        self.reopen_window(local, info.window_size, &mut out.write);
        Ok(())
    }

    pub(super) fn send(&mut self, sent: Message, out: &mut Outputs) -> Result<(), Failure> {
        let answer = match wanted(sent.base) {
            Some(command) => Some(Answer::Done(Some(command))),
            None => self.window_of(&sent),
        };
        let window = match answer {
            Some(Answer::Window(producer, size)) => Some((producer, size)),
            _ => None,
        };
        let passed_on = self.pass_on(sent, answer, &mut out.commands);
        if let (Err(_), Some((producer, size))) = (&passed_on, window) {
            // What came to nothing takes no room: its producer would wait for ever.
            self.confirm(producer, size, &mut out.write);
        }
        passed_on
    }

    fn pass_on(
        &mut self,
        sent: Message,
        answer: Option<Answer>,
        commands: &mut Vec<Command>,
    ) -> Result<(), Failure> {
        let transaction = sent.transaction_id.as_ref();
        let transaction = self.transaction_of(transaction)?;
        // A client that lost its connection sends again what was not answered: not what is in a
        // transaction, which ends with the connection.
        let may_come_again =
            transaction.is_none() && (sent.persistent || sent.base.response_required);
        let is_unawaited_result =
            transaction.is_none() && sent.persistent && !sent.base.response_required;
        self.redelivery.traits.sends_with_window |= is_unawaited_result && answer.is_some();
        let session = sent.producer_id.as_ref().map(|id| id.session_id);
        let stored = self.stored(sent);
        if let Some(session) = session.filter(|_| is_unawaited_result && stored.is_err()) {
            self.consumers.note_refused_send(session);
        }
        let (message, schedule) = match (stored, transaction) {
            (Ok(stored), _) => stored,
            (Err(unfit @ Unfit::NoDestination), None) => return Err(Exception::from(unfit).into()),
            (Err(unfit), None) => {
                // The core counts the message as discarded, because an asynchronous sender may miss the error.
                let reason = unfit.to_string();
                commands.push(Command::Body(BodyStep::Refuse {
                    refusal: Box::new(Refusal::Unfit { reason }),
                    transaction: None,
                    receipt: answer.map(|answer| self.owed.push(answer)),
                }));
                return Ok(());
            }
            (Err(unfit), Some(transaction)) => {
                commands.push(Command::Spoil {
                    transaction,
                    reason: unfit.to_string(),
                    receipt: answer.map(|answer| self.owed.push(answer)),
                });
                return Ok(());
            }
        };
        let has_id = !message.id.is_empty();
        commands.push(Command::Send(Box::new(Send {
            duplicate_key: (may_come_again && has_id).then(|| message.id.clone()),
            id_kind: IdKind::Assigned,
            message,
            schedule,
            transaction,
            receipt: answer.map(|answer| self.owed.push(answer)),
        })));
        Ok(())
    }

    /// The message that was just read, for the core.
    pub(super) fn stored(
        &self,
        sent: Message,
    ) -> Result<(store::Message, Option<Schedule>), Unfit> {
        let Some(missing) = self.decoder.missing() else {
            let (mut message, schedule) =
                sent.into_stored_in(self.config.keeps_user_id, self.config.compatibility)?;
            message.external_body = marker(self.decoder.chunked_bytes());
            return Ok((message, schedule));
        };
        let (bytes, limit) = (missing.frame_bytes, self.config.openwire.frame_bytes_max);
        Err(if bytes > limit {
            Unfit::TooLarge { bytes, limit }
        } else {
            let limit = WHOLE_FRAME_BYTES_MAX;
            Unfit::NotChunked { bytes, limit }
        })
    }

    /// What opens the producer's window again, if it has one.
    pub(super) fn window_of(&self, sent: &Message) -> Option<Answer> {
        let id = sent.producer_id.as_ref()?;
        let local: Local = (id.session_id, id.value);
        let producer = self.producers.get(&local)?;
        let missing = self.decoder.missing().map_or(0, |missing| missing.bytes);
        let missing = i32::try_from(missing + self.decoder.chunked_bytes()).unwrap_or(i32::MAX);
        let opened = || Answer::Window(local, sent.window_bytes().saturating_add(missing));
        producer.has_window.then(opened)
    }

    /// What a client makes has its connection in its name.
    pub(super) fn check_own(&self, connection: &str, id: &impl ToString) -> Result<(), Failure> {
        let own = self.client.as_ref().map(|client| &*client.connection.value);
        if own == Some(connection) {
            return Ok(());
        }
        let id = id.to_string();
        Err(Fault::Foreign { id }.into())
    }
}
