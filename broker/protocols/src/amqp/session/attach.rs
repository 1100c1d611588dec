//! Attaches links (OASIS AMQP 1.0, section 2.6.3). The answer waits until the core has accepted the link.

use bytes::{Bytes, BytesMut};
use replicamq_core::{Command, DurableTerms, SubscriptionId};

use super::open::DELAYED_DELIVERY;
use super::producer::{Producer, Route};
use super::{Answer, Failure, LinkId, Session};
use crate::amqp::descriptor;
use crate::amqp::error::{Error, condition};
use crate::amqp::frame::{self, Frame};
use crate::amqp::message::{address, amqp_address};
use crate::amqp::performative::{self, Attach};
use crate::amqp::terminus::{Node, Target};
use crate::amqp::types::Writer;

const TRANSACTION_CAPABILITIES: [&str; 3] = [
    "amqp:local-transactions",
    "amqp:multi-txns-per-ssn",
    "amqp:multi-ssns-per-txn",
];

/// The link whose `attach` has not been answered.
#[derive(Debug)]
pub(super) struct Attaching {
    pub(super) place: Place,
    pub(super) link: LinkId,
    /// The body of the client's frame.
    request: Bytes,
    /// The durable subscription that a link without a source resumes.
    pub(super) resumed: Option<DurableTerms>,
}

impl Attaching {
    pub(super) fn request(&self) -> Result<Attach<'_>, Error> {
        let (_, fields, _) = performative::decode(&self.request)?;
        Ok(Attach::decode(fields)?)
    }
}

/// The position of a link in its connection.
#[derive(Debug, Clone)]
pub(super) struct Place {
    pub(super) channel: u16,
    pub(super) handle: u32,
    /// The address of the temporary destination that was created for the link, and ends with it.
    pub(super) dynamic: Option<String>,
}

impl Session {
    pub(super) fn attach(
        &mut self,
        frame: &Frame,
        attach: &Attach<'_>,
        write: &mut BytesMut,
    ) -> Result<(), Failure> {
        let (source, target) = (attach.source()?, attach.target()?);
        let (link, handle) = (SubscriptionId(self.next_id()), attach.handle);
        // Refused links count too, until the client detaches them.
        let links_max = 2 * (self.config.subscriptions_max + self.config.openwire.producers_max);
        if self.handles >= links_max {
            let text =
                format!("this connection has {links_max} links: detach those that were refused");
            return Err(Failure::connection(
                condition::RESOURCE_LIMIT_EXCEEDED,
                text,
            ));
        }
        let channel = self.channel(frame.channel)?;
        if handle > channel.handle_max {
            let text = format!("handle {handle} exceeds handle-max");
            return Err(Failure::connection(condition::FRAMING_ERROR, text));
        }
        if channel.handles.contains_key(&handle) {
            let text = format!("handle {handle} is in use");
            return Err(Failure::Channel(Error::new(condition::HANDLE_IN_USE, text)));
        }
        channel.handles.insert(handle, link);
        self.handles += 1;
        let node = match (source, target) {
            (Some(source), _) if attach.is_receiver => Some(source.node),
            (_, Some(Target::Node(node))) if !attach.is_receiver => Some(node),
            _ => None,
        };
        let dynamic = node.filter(|node| node.is_dynamic).map(|node| {
            let kind = if node.is_topic() { "topic" } else { "queue" };
            format!("/remote-temp-{kind}/{}:{}", self.name, link.0)
        });
        self.attaching = Some(Box::new(Attaching {
            place: Place {
                channel: frame.channel,
                handle,
                dynamic: dynamic.clone(),
            },
            link,
            request: frame.body.clone(),
            resumed: None,
        }));
        match dynamic {
            Some(address) => self.commands.push(Command::Create {
                address,
                receipt: Some(self.owed.push(Answer::Created(link))),
            }),
            None => self.advance_attach(Self::register, write),
        }
        Ok(())
    }

    /// Runs a step of the pending attach, which returns whether the link is complete. An error refuses the link.
    pub(super) fn advance_attach(
        &mut self,
        step: impl FnOnce(&mut Self, &Attaching) -> Result<bool, Error>,
        write: &mut BytesMut,
    ) {
        let Some(attaching) = self.attaching.take() else {
            return;
        };
        let start = write.len();
        let result = match step(self, &attaching) {
            Ok(false) => {
                self.attaching = Some(attaching);
                return;
            }
            Ok(true) => self.put_attach(&attaching, true, write),
            Err(error) => Err(error),
        };
        let Err(error) = result else {
            self.grant_credit(attaching.link, write);
            return;
        };
        write.truncate(start);
        self.log(&error);
        if self.remove_link(attaching.link).is_none()
            && let Some(address) = attaching.place.dynamic.clone()
        {
            let receipt = None;
            self.commands.push(Command::Delete { address, receipt });
        }
        if let Err(error) = self.put_attach(&attaching, false, write) {
            write.truncate(start);
            self.fail(error, write);
            return;
        }
        self.put_detach(&attaching.place, true, Some(&error), write);
    }

    /// Makes the link, and asks the core for what it needs.
    pub(super) fn register(&mut self, attaching: &Attaching) -> Result<bool, Error> {
        let attach = attaching.request()?;
        if attach.is_receiver {
            self.subscribe(attaching, &attach)?;
            return Ok(false);
        }
        let limit = self.config.openwire.producers_max;
        if self.producers.len() >= limit {
            let text = format!(
                "this connection already has {limit} sending links: close some, or use one link without a target address"
            );
            return Err(Error::new(condition::RESOURCE_LIMIT_EXCEEDED, text));
        }
        let route = match attach.target()? {
            Some(Target::Coordinator) => Route::Coordinator,
            Some(Target::Node(node)) => match (&attaching.place.dynamic, node.address) {
                (Some(created), _) => Route::Fixed(created.clone()),
                (None, Some(text)) => Route::Fixed(address(without_options(text), node.is_topic())),
                (None, None) => Route::Relay,
            },
            None => {
                return Err(Error::new(
                    condition::INVALID_FIELD,
                    "a sending link needs a target",
                ));
            }
        };
        let is_coordinator = route == Route::Coordinator;
        if !is_coordinator {
            self.commands.push(Command::Produce {
                producer: self.link_name(attaching.link),
                destination: route.address().map(str::to_owned),
                receipt: Some(self.owed.push(Answer::Attached(attaching.link))),
            });
        }
        let producer = Producer::new(attaching.place.clone(), route, &attach)?;
        self.producers.insert(attaching.link, Box::new(producer));
        Ok(is_coordinator)
    }

    /// A name in the form of a JMS producer or consumer id, which advisories need.
    pub(super) fn link_name(&self, link: LinkId) -> String {
        format!("{}:1:{}", self.name, link.0)
    }

    /// The answer to an `attach`. A refusal has no terminus at the broker's end.
    fn put_attach(
        &self,
        attaching: &Attaching,
        is_accepted: bool,
        write: &mut BytesMut,
    ) -> Result<(), Error> {
        let (attach, start) = (attaching.request()?, write.len());
        let (source, target) = (attach.source()?, attach.target()?);
        let place = &attaching.place;
        let producer = self.producers.get(&attaching.link);
        let settles_second = producer.map_or(attach.settles_second, |it| it.settles_second);
        frame::put(write, place.channel, descriptor::ATTACH, |fields| {
            fields
                .string(attach.name)
                .uint(place.handle)
                .bool(!attach.is_receiver);
            fields.ubyte(attach.send_mode).ubyte(settles_second.into());
            if attach.is_receiver {
                match self.consumers.get(&attaching.link).filter(|_| is_accepted) {
                    Some(consumer) => consumer.put_source(source.as_ref(), attaching, fields),
                    None => _ = fields.null(),
                }
                fields.raw(attach.target).null().null().uint(0);
            } else {
                fields.raw(attach.source);
                put_target(target.as_ref().filter(|_| is_accepted), place, fields);
                fields.null().null().null();
                fields.ulong(self.config.amqp.message_bytes_max as u64);
                if is_accepted && attach.desired.contains(DELAYED_DELIVERY) {
                    fields.symbols(&[DELAYED_DELIVERY]);
                }
            }
        });
        if write.len() - start > self.client.frame_bytes_max() {
            let text = "the answer to attach does not fit into the client's max-frame-size";
            return Err(Error::new(condition::FRAME_SIZE_TOO_SMALL, text));
        }
        Ok(())
    }
}

fn put_target(target: Option<&Target<'_>>, place: &Place, writer: &mut Writer<'_>) {
    match target {
        None => writer.null(),
        Some(Target::Coordinator) => writer.composite(descriptor::COORDINATOR, |fields| {
            fields.symbols(&TRANSACTION_CAPABILITIES);
        }),
        Some(Target::Node(node)) => writer.composite(descriptor::TARGET, |fields| {
            put_node(node.address, 0, place, fields);
            put_capabilities(node, fields);
        }),
    };
}

/// The fields of a terminus up to the dynamic node properties.
pub(super) fn put_node(
    address: Option<&str>,
    durability: u32,
    place: &Place,
    fields: &mut Writer<'_>,
) {
    let created = place.dynamic.as_deref().map(amqp_address);
    fields.optional(created.as_deref().or(address), Writer::string);
    fields.uint(durability);
    fields.symbol(if durability > 0 {
        "never"
    } else {
        "link-detach"
    });
    fields.uint(0).bool(created.is_some());
    fields.optional(created, |fields, _| {
        fields.map(|properties| {
            properties.symbol("lifetime-policy");
            properties.composite(descriptor::DELETE_ON_CLOSE, |_| {});
        })
    });
}

pub(super) fn put_capabilities(node: &Node<'_>, fields: &mut Writer<'_>) {
    let honoured = node.honoured_capabilities();
    if !honoured.is_empty() {
        fields.symbols(&honoured);
    }
}

/// An address without ActiveMQ's destination options, such as `?consumer.exclusive=true`.
pub(super) fn without_options(address: &str) -> &str {
    address.split_once('?').map_or(address, |(name, _)| name)
}
