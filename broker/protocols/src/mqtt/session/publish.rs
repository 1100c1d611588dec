//! A client's publications: PUBLISH and PUBREL, and their acknowledgements in order.

use std::collections::{BTreeMap, BTreeSet};

use bytes::{Bytes, BytesMut};
use replicamq_core::mqtt::Step;
use replicamq_core::{Command, Difference, IdKind, Refusal, Send};

use super::replies::{Awaited, Outcome, Replies};
use super::{Session, request};
use crate::mqtt::decoder::Frame;
use crate::mqtt::fault::{Fault, Rejection, reason};
use crate::mqtt::message::{self, Invalid, Publication};
use crate::mqtt::packet::Publish;
use crate::mqtt::wire::{Reader, Version, kind};
use crate::mqtt::write::Writer;
use crate::session::Outputs;

/// The Topic Alias Maximum in CONNACK.
pub(super) const ALIASES_MAX: u16 = 1_024;

/// The total length of the topic names that a client's aliases stand for.
const ALIAS_BYTES_MAX: usize = 1 << 20;

/// A shorter payload is copied, because a slice would keep the read buffer alive while the message is queued.
const PAYLOAD_COPY_BYTES_MAX: usize = 4 << 10;

#[derive(Debug, Default)]
pub(super) struct Publications {
    /// The type and the packet id of each PUBACK or PUBREC that is owed.
    acks: Replies<(u8, u16)>,
    /// The packet id of each PUBCOMP that is owed. They are ordered so that the answer to a repeated PUBREL
    /// cannot precede the commit of the first.
    releases: Replies<u16>,
    /// These two count towards the receive maximum of MQTT 5.
    pubacks_owed: usize,
    unreleased: BTreeSet<u16>,
    aliases: Aliases,
}

#[derive(Debug, Default)]
struct Aliases {
    topics: BTreeMap<u16, Box<str>>,
    bytes: usize,
}

impl Aliases {
    /// Returns the topic of a PUBLISH, and records a new alias.
    fn resolve<'a>(&'a mut self, publish: &Publish<'a>) -> Result<&'a str, Fault> {
        let Some(alias) = publish.alias else {
            return Ok(publish.topic);
        };
        if !(1..=ALIASES_MAX).contains(&alias) {
            let limit = ALIASES_MAX;
            return Err(Fault::TopicAlias { alias, limit });
        }
        if publish.topic.is_empty() {
            let topic = self.topics.get(&alias).map(|topic| &**topic);
            return topic.ok_or(Fault::Protocol("the topic alias has not been set"));
        }
        let replaced = self.topics.insert(alias, publish.topic.into());
        self.bytes += publish.topic.len();
        self.bytes -= replaced.map_or(0, |topic| topic.len());
        if self.bytes > ALIAS_BYTES_MAX {
            let (what, limit) = ("the total length of the aliased topics", ALIAS_BYTES_MAX);
            return Err(Fault::Limit { what, limit });
        }
        Ok(publish.topic)
    }
}

impl Publications {
    pub(super) fn owed(&self) -> usize {
        self.acks.len() + self.releases.len()
    }
}

impl Session {
    /// Half of the receipts that may be owed, so that a client within this limit is always read.
    pub(super) fn receive_maximum(&self) -> u16 {
        let half = (self.config.receipts_max / 2).max(1);
        u16::try_from(half).unwrap_or(u16::MAX)
    }

    pub(super) fn publish(&mut self, frame: Frame, out: &mut Outputs) -> Result<(), Fault> {
        let mut reader = Reader(&frame.contents);
        let publish = Publish::parse(frame.first, &mut reader, self.writer.version)?;
        let (payload, chunked_bytes) = match frame.tail {
            Some(tail) => tail,
            None if reader.0.len() > PAYLOAD_COPY_BYTES_MAX => {
                (frame.contents.slice_ref(reader.0), 0)
            }
            None => (Bytes::copy_from_slice(reader.0), 0),
        };
        let position = self.admit(&publish)?;
        let publication = Publication {
            topic: self.publications.aliases.resolve(&publish)?,
            qos: publish.qos,
            retain: publish.retain,
            packet_id: publish.packet_id,
            properties: publish.properties,
            payload,
            chunked_bytes,
        };
        if self.config.mqtt.drops(publication.topic) {
            return self.drop_dollar_topic(position, &mut out.write);
        }
        let invalid = match message::store(publication, self.unix_ms) {
            Ok(mut message) => {
                if self.config.mqtt.virtual_topics {
                    message::make_virtual(&mut message);
                }
                out.commands.push(Command::Send(Box::new(Send {
                    message,
                    duplicate_key: None,
                    id_kind: IdKind::Assigned,
                    schedule: None,
                    transaction: None,
                    receipt: position.map(|position| Awaited::Publication(position).receipt()),
                })));
                return Ok(());
            }
            Err(invalid) => invalid,
        };
        let rejection = Rejection::new(invalid.reason_code(), &invalid);
        match (position, &invalid) {
            (Some(position), Invalid::PayloadFormat | Invalid::TooManyProperties) => {
                self.refusals.add(&invalid);
                self.acknowledge(position, Err(rejection), &mut out.write)
            }
            _ => Err(Fault::Rejected(rejection)),
        }
    }

    /// MQTT 3 has no negative acknowledgement, and a disconnected client would repeat the publication forever.
    fn drop_dollar_topic(
        &mut self,
        position: Option<u64>,
        write: &mut BytesMut,
    ) -> Result<(), Fault> {
        let text = "this connector drops publications to topics that start with $ (transport.publishDollarTopics)";
        self.refusals.add(&text);
        let outcome = if self.writer.version == Version::V5 {
            Err(Rejection::new(reason::TOPIC_NAME_INVALID, &text))
        } else {
            Ok(())
        };
        position.map_or(Ok(()), |position| {
            self.acknowledge(position, outcome, write)
        })
    }

    /// Returns the position of the publication's acknowledgement, if it has one.
    fn admit(&mut self, publish: &Publish<'_>) -> Result<Option<u64>, Fault> {
        let (limit, is_v5) = (self.receive_maximum(), self.writer.version == Version::V5);
        let publications = &mut self.publications;
        let kind = match publish.qos {
            0 => return Ok(None),
            1 => kind::PUBACK,
            _ => kind::PUBREC,
        };
        if kind == kind::PUBACK {
            publications.pubacks_owed += 1;
        } else if is_v5 {
            publications.unreleased.insert(publish.packet_id);
        }
        if is_v5 && publications.pubacks_owed + publications.unreleased.len() > limit.into() {
            return Err(Fault::ReceiveMaximum(limit));
        }
        Ok(Some(publications.acks.push((kind, publish.packet_id))))
    }

    /// Handles the core's answer to a send.
    pub(super) fn published(
        &mut self,
        position: u64,
        refusal: Option<&Refusal>,
        write: &mut BytesMut,
    ) -> Result<(), Fault> {
        let Some(refusal) = refusal else {
            return self.acknowledge(position, Ok(()), write);
        };
        if self.writer.version == Version::V5 {
            self.log(refusal);
        } else if matches!(refusal, Refusal::Denied(_))
            && self.config.compatibility.selects(Difference::MqttDenial)
        {
            // A disconnected client would repeat it forever. The core has counted and logged it.
            return self.acknowledge(position, Ok(()), write);
        }
        let rejection = Rejection::of(refusal, reason::TOPIC_NAME_INVALID);
        self.acknowledge(position, Err(rejection), write)
    }

    fn acknowledge(
        &mut self,
        position: u64,
        outcome: Outcome,
        write: &mut BytesMut,
    ) -> Result<(), Fault> {
        let publications = &mut self.publications;
        publications.acks.complete(position, outcome);
        while let Some(((kind, packet_id), outcome)) = publications.acks.pop() {
            publications.pubacks_owed -= usize::from(kind == kind::PUBACK);
            match outcome {
                Ok(()) => Writer::ack(kind, packet_id, write),
                Err(rejection) if self.writer.version == Version::V5 => {
                    publications.unreleased.remove(&packet_id);
                    self.writer.nack(kind, packet_id, &rejection, write);
                }
                Err(rejection) => return Err(Fault::Rejected(rejection)),
            }
        }
        Ok(())
    }

    pub(super) fn release(&mut self, packet_id: u16, commands: &mut Vec<Command>) {
        self.publications.unreleased.remove(&packet_id);
        let awaited = Awaited::Release(self.publications.releases.push(packet_id));
        commands.push(request(Step::Release(packet_id), Some(awaited)));
    }

    /// Handles the core's answer to a PUBREL. An unknown packet id is normal after a reconnect.
    pub(super) fn released(
        &mut self,
        position: u64,
        refusal: Option<&Refusal>,
        write: &mut BytesMut,
    ) -> Result<(), Fault> {
        let outcome = match refusal {
            None => Ok(()),
            // The first PUBCOMP was lost. MQTT.js would report the delivered publication as failed.
            Some(Refusal::DeliveryUnknown) if self.is_resumed => Ok(()),
            Some(Refusal::DeliveryUnknown) => Err(Rejection::new(reason::PACKET_ID_NOT_FOUND, &"")),
            Some(refusal) => {
                let code = reason::IMPLEMENTATION_SPECIFIC;
                return Err(Fault::Rejected(Rejection::of(refusal, code)));
            }
        };
        self.publications.releases.complete(position, outcome);
        while let Some((packet_id, outcome)) = self.publications.releases.pop() {
            match outcome {
                Err(rejection) if self.writer.version == Version::V5 => {
                    (self.writer).nack(kind::PUBCOMP, packet_id, &rejection, write);
                }
                Ok(()) | Err(_) => Writer::ack(kind::PUBCOMP, packet_id, write),
            }
        }
        Ok(())
    }
}
