//! SUBSCRIBE and UNSUBSCRIBE. Each topic filter is one request to the core, which keeps the subscriptions.

use std::collections::VecDeque;

use bytes::BytesMut;
use replicamq_core::mqtt::{Filter, Options, Step};
use replicamq_core::{Difference, Refusal};

use super::replies::{Awaited, Outcome, Replies, release_if_empty};
use super::{Session, request};
use crate::mqtt::fault::{Fault, Rejection, reason};
use crate::mqtt::packet::Filters;
use crate::mqtt::topic::{self, InvalidTopic};
use crate::mqtt::wire::{Reader, Version, kind};
use crate::session::Outputs;

/// One topic filter's part of a SUBACK or an UNSUBACK.
#[derive(Debug, Clone, Copy)]
struct Part {
    kind: u8,
    packet_id: u16,
    /// The reason code of a success.
    code: u8,
    is_last: bool,
}

#[derive(Debug, Default)]
pub(super) struct Subscriptions {
    pub(super) is_bridge: bool,
    /// The filters of the last packet that have not gone to the core yet.
    unsent: VecDeque<(Part, Result<Step, Rejection>)>,
    parts: Replies<Part>,
    /// The reason codes of the reply that is being collected, and the text of its first failure.
    codes: Vec<u8>,
    text: String,
}

impl Subscriptions {
    pub(super) fn owed(&self) -> usize {
        self.parts.len()
    }

    /// Marks the packets that have been read so far.
    pub(super) fn mark(&self) -> u64 {
        self.parts.requested() + self.unsent.len() as u64
    }

    /// Whether the replies to the marked packets have been written.
    pub(super) fn has_answered(&self, mark: u64) -> bool {
        mark <= self.parts.answered()
    }

    /// Returns the request and the reason code of its success.
    fn step(&self, filter: Filter, options: Option<Options>) -> (Step, u8) {
        let Some(mut options) = options else {
            return (Step::Unsubscribe(filter), reason::SUCCESS);
        };
        if self.is_bridge && filter.share.is_none() {
            options.no_local = true;
            options.retain_as_published = true;
        }
        (Step::Subscribe(filter, options), options.qos)
    }
}

impl Session {
    pub(super) fn read_filters(&mut self, kind: u8, reader: Reader<'_>) -> Result<(), Fault> {
        let (is_subscribe, limit) = (kind == kind::SUBSCRIBE, self.config.subscriptions_max);
        let packet = Filters::parse(reader, self.writer.version, is_subscribe, limit)?;
        let count = packet.filters.len();
        let closes = self.writer.version != Version::V5
            && self.config.compatibility.selects(Difference::MqttBadFilter);
        for (index, (text, options)) in packet.filters.into_iter().enumerate() {
            let (step, code) = match topic::filter(text) {
                Ok(mut filter) => {
                    if self.config.mqtt.virtual_topics {
                        filter.pattern = topic::virtual_name(&filter.pattern);
                    }
                    let (step, code) = self.subscriptions.step(filter, options);
                    (Ok(step), code)
                }
                Err(invalid @ (InvalidTopic::Empty | InvalidTopic::MisplacedWildcard))
                    if closes =>
                {
                    let code = reason::TOPIC_FILTER_INVALID;
                    return Err(Fault::Rejected(Rejection::new(code, &invalid)));
                }
                Err(invalid) => {
                    self.refusals.add(&invalid);
                    let code = reason::TOPIC_FILTER_INVALID;
                    (Err(Rejection::new(code, &invalid)), code)
                }
            };
            let part = Part {
                kind: if is_subscribe {
                    kind::SUBACK
                } else {
                    kind::UNSUBACK
                },
                packet_id: packet.packet_id,
                code,
                is_last: index + 1 == count,
            };
            self.subscriptions.unsent.push_back((part, step));
        }
        Ok(())
    }

    /// Passes one filter to the core. Returns `false` if there is none.
    pub(super) fn next_filter(&mut self, out: &mut Outputs) -> Result<bool, Fault> {
        let Some((part, step)) = self.subscriptions.unsent.pop_front() else {
            return Ok(false);
        };
        release_if_empty(&mut self.subscriptions.unsent);
        let position = self.subscriptions.parts.push(part);
        match step {
            Ok(step) => (out.commands).push(request(step, Some(Awaited::Filter(position)))),
            Err(rejection) => self.reply(position, Err(rejection), &mut out.write)?,
        }
        Ok(true)
    }

    /// Handles the core's answer for one filter.
    pub(super) fn filtered(
        &mut self,
        position: u64,
        refusal: Option<&Refusal>,
        write: &mut BytesMut,
    ) -> Result<(), Fault> {
        let outcome = match refusal {
            None => Ok(()),
            Some(Refusal::SubscriptionUnknown) => {
                Err(Rejection::new(reason::NO_SUBSCRIPTION_EXISTED, &""))
            }
            Some(refusal) => {
                self.log(refusal);
                Err(Rejection::of(refusal, reason::TOPIC_FILTER_INVALID))
            }
        };
        self.reply(position, outcome, write)
    }

    fn reply(
        &mut self,
        position: u64,
        outcome: Outcome,
        write: &mut BytesMut,
    ) -> Result<(), Fault> {
        let subscriptions = &mut self.subscriptions;
        subscriptions.parts.complete(position, outcome);
        while let Some((part, outcome)) = subscriptions.parts.pop() {
            let code = outcome.as_ref().map_or_else(|why| why.code, |()| part.code);
            subscriptions.codes.push(match (part.kind, code) {
                // UNSUBACK has no code for a quota, and SUBACK none for a missing subscription.
                (kind::UNSUBACK, reason::QUOTA_EXCEEDED)
                | (kind::SUBACK, reason::NO_SUBSCRIPTION_EXISTED) => reason::UNSPECIFIED_ERROR,
                _ => code,
            });
            if let Err(rejection) = outcome {
                // MQTT 3's UNSUBACK would claim that a subscription has ended.
                let is_absent = [
                    reason::NO_SUBSCRIPTION_EXISTED,
                    reason::TOPIC_FILTER_INVALID,
                ];
                let is_v3 = self.writer.version != Version::V5;
                if is_v3 && part.kind == kind::UNSUBACK && !is_absent.contains(&code) {
                    return Err(Fault::Rejected(rejection));
                }
                if subscriptions.text.is_empty() {
                    subscriptions.text = rejection.text;
                }
            }
            if part.is_last {
                let codes = std::mem::take(&mut subscriptions.codes);
                let text = std::mem::take(&mut subscriptions.text);
                (self.writer).filters((part.kind, part.packet_id), &codes, &text, write);
            }
        }
        Ok(())
    }
}
