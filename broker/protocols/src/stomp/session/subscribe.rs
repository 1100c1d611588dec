//! SUBSCRIBE and UNSUBSCRIBE, with the headers of ActiveMQ, Artemis and RabbitMQ.

use std::str::FromStr;

use replicamq_core::{AcknowledgeMode, Address, Command, DestinationKind, Difference, Subscribe};

use super::destination::address;
use super::owed::Request;
use super::subscriptions::{Name, Opening};
use super::{Fault, Session, boolean, check_name, invalid, present, required};
use crate::stomp::{Frame, Verb, Version};
use crate::transform::{self, Transformation, Wanted};

/// ActiveMQ's name (and its old misspelling, which it still accepts), then Artemis's.
const DURABLE_NAMES: [&str; 4] = [
    "activemq.subscriptionName",
    "activemq.subcriptionName",
    "durable-subscriber-name",
    "durable-subscription-name",
];

/// ActiveMQ's name, then RabbitMQ's.
const PREFETCH_NAMES: [&str; 2] = ["activemq.prefetchSize", "prefetch-count"];

/// For several consumers together, as in JMS 2.0. No other broker has a header for it.
const SHARED_NAME: &str = "shared-subscription-name";

/// ActiveMQ's name, then RabbitMQ's.
const NO_LOCAL_NAMES: [&str; 2] = ["activemq.noLocal", "no-local"];

/// STOMP's headers are texts, which a selector reads as numbers where it compares them with some:
/// ActiveMQ has it so with the same words.
const READING: &str = "convert_string_expressions:";

impl Session {
    pub(super) fn subscribe(
        &mut self,
        frame: &Frame,
        commands: &mut Vec<Command>,
    ) -> Result<(), Fault> {
        let cure = "write destination:/queue/NAME or destination:/topic/NAME";
        let destination = &*address(required(frame, "destination", cure)?);
        let name = self.name(frame)?;
        let browse =
            self.strict_flag(frame.verb, "browser", frame.header("browser"))? == Some(true);
        let addresses = Address::parse_all(destination, usize::MAX).unwrap_or_default();
        let is_to = |kind| !addresses.is_empty() && addresses.iter().all(|one| one.kind == kind);
        let durable = self.durable(frame, is_to(DestinationKind::Queue));
        let shared = shared_name(frame).map(|name| durable.unwrap_or(name));
        let asked = self.mode(frame)?;
        // A browser takes nothing, so there is nothing to acknowledge.
        let mode = if browse { AcknowledgeMode::Auto } else { asked };
        let credit = self.credit(frame);
        let loses = is_to(DestinationKind::Topic) && durable.is_none() && shared.is_none();
        let usual = if loses {
            self.config.stomp.topic_prefetch
        } else {
            self.config.stomp.prefetch
        };
        let limit = self.config.subscriptions_max;
        if self.subscriptions.len() >= limit {
            return Err(Fault::LimitReached {
                what: "subscriptions",
                limit,
                cure: "UNSUBSCRIBE some first, or use another connection",
            });
        }
        let opening = Opening {
            name,
            mode,
            wanted: wanted(frame),
            is_browser: browse,
            destination: destination.to_owned(),
            durable: durable.map(str::to_owned),
            acknowledges: asked != AcknowledgeMode::Auto,
        };
        let subscription = self.subscriptions.open(opening, self.version);
        commands.push(Command::Subscribe(Box::new(Subscribe {
            mode,
            credit: credit.unwrap_or(usual),
            has_usual_credit: credit.is_none(),
            browse,
            must_exist: browse && frame.header("must-exist") == Some("true"),
            durable: durable.map(str::to_owned),
            shared: shared.map(str::to_owned),
            no_local: self.no_local(frame),
            retroactive: flag(frame, "activemq.retroactive"),
            pending_max: pending_max(frame),
            selector: selector(frame),
            priority: number(frame, "activemq.priority").unwrap_or(0),
            exclusive: flag(frame, "activemq.exclusive"),
            keeps_aborted: self.selects(Difference::StompAbortedAck),
            receipt: self.owe(Request::Subscribe(subscription), frame.header("receipt")),
            ..Subscribe::plain(subscription, destination)
        })));
        Ok(())
    }

    /// The name of the durable subscription that a SUBSCRIBE asks for.
    fn durable<'a>(&self, frame: &'a Frame, is_to_queue: bool) -> Option<&'a str> {
        let has_owner = self.has_client_id || shared_name(frame).is_some();
        match durable_name(frame)? {
            // Clients carry these flags along, and ActiveMQ ignores them. Queues are durable anyway.
            Durable::ById(_) if is_to_queue || !has_owner || self.ignores_rabbitmq() => None,
            // ActiveMQ makes up a client id, so nobody can resume the subscription there either.
            Durable::Named(_)
                if !is_to_queue
                    && !has_owner
                    && self.selects(Difference::StompDurableWithoutClientId) =>
            {
                None
            }
            durable => Some(durable.name()),
        }
    }

    /// Portable clients send RabbitMQ's headers to every broker, and rely on ActiveMQ to ignore them.
    fn ignores_rabbitmq(&self) -> bool {
        self.selects(Difference::StompForeignHeaders)
    }

    fn no_local(&self, frame: &Frame) -> bool {
        let [activemq, rabbitmq] = NO_LOCAL_NAMES.map(|name| flag(frame, name));
        activemq || rabbitmq && !self.ignores_rabbitmq()
    }

    /// ActiveMQ reads an unknown mode as `auto`, which loses messages if the client meant another.
    fn mode(&self, frame: &Frame) -> Result<AcknowledgeMode, Fault> {
        match frame.header("ack") {
            Some("client") => Ok(AcknowledgeMode::Cumulative),
            Some("client-individual") => Ok(AcknowledgeMode::Individual),
            None | Some("auto" | "") => Ok(AcknowledgeMode::Auto),
            Some(_) if self.selects(Difference::StompUnknownValue) => Ok(AcknowledgeMode::Auto),
            Some(other) => {
                let expected = "auto, client or client-individual";
                Err(invalid(frame.verb, "ack", other, expected))
            }
        }
    }

    /// With the name of a durable subscription this deletes it, after its
    /// consumer on this connection, if it has one. With ActiveMQ compatibility
    /// that consumer stays, and the core refuses the deletion.
    pub(super) fn unsubscribe(
        &mut self,
        frame: &Frame,
        commands: &mut Vec<Command>,
    ) -> Result<(), Fault> {
        let durable = durable_name(frame);
        let named = frame.header("id").is_some() || frame.header("destination").is_some();
        let found = if durable.is_some() && !named {
            None
        } else {
            let name = self.name(frame)?;
            let found = self.subscriptions.find(&name);
            let found = found.or_else(|| self.subscriptions.find_by_destination(&name));
            if found.is_none() && durable.is_none() {
                self.ignore(frame, commands);
                return Ok(());
            }
            found
        };
        let is_durable = |id| {
            let subscription = self.subscriptions.get(id);
            subscription.is_some_and(|each| each.durable.is_some())
        };
        let is_refused = self.selects(Difference::StompActiveUnsubscribe)
            && matches!(durable, Some(Durable::Named(_)));
        let is_plain = found.is_some_and(|id| !is_durable(id));
        let durable = match durable {
            // SUBSCRIBE ignored the same headers.
            Some(Durable::ById(_)) if is_plain => None,
            Some(Durable::Named(_)) if is_plain && is_refused && !self.has_client_id => None,
            named => named.map(Durable::name),
        };
        let receipt = self.owed.receipt(frame.header("receipt"));
        let Some(name) = durable else {
            if let Some(subscription) = found {
                self.subscriptions.close(subscription, commands);
                commands.push(Command::Unsubscribe {
                    subscription,
                    seen: None,
                    receipt,
                });
            }
            return Ok(());
        };
        let active = found.filter(|id| {
            let subscription = self.subscriptions.get(*id);
            subscription.is_some_and(|each| each.durable.as_deref() == Some(name))
        });
        if let Some(subscription) = active.filter(|_| !is_refused) {
            self.subscriptions.close(subscription, commands);
            commands.push(Command::Unsubscribe {
                subscription,
                seen: None,
                receipt: None,
            });
        }
        commands.push(Command::DeleteDurable {
            name: name.to_owned(),
            receipt,
        });
        Ok(())
    }

    /// How the client names the subscription: only 1.0 may do without an id.
    fn name(&self, frame: &Frame) -> Result<Name, Fault> {
        if let (None, Version::V1_0) = (frame.header("id"), self.version) {
            let cure = "name the subscription by its id or its destination";
            let destination = address(required(frame, "destination", cure)?);
            return Ok(Name::Destination(destination.into_owned()));
        }
        let cure = "choose an id for the subscription that is unique on this connection";
        let name = present(frame, "id", cure)?;
        check_name(frame.verb, "id", name)?;
        Ok(Name::Id(name.to_owned()))
    }

    /// A STOMP client cannot pull messages, so a prefetch of 0 means 1. RabbitMQ's 0 means no wish.
    fn credit(&self, frame: &Frame) -> Option<u32> {
        let [activemq, rabbitmq] = PREFETCH_NAMES.map(|name| number::<u32>(frame, name));
        let credit = activemq.or(rabbitmq.filter(|count| *count > 0 && !self.ignores_rabbitmq()))?;
        Some(credit.clamp(1, self.config.prefetch_max))
    }
}

/// A numeric option. As in ActiveMQ, an unreadable value is ignored.
fn number<T: FromStr>(frame: &Frame, name: &str) -> Option<T> {
    frame.header(name)?.trim().parse().ok()
}

/// `ActiveMQ` reads what is not above 0 as no limit of the consumer's own.
fn pending_max(frame: &Frame) -> Option<u32> {
    number(frame, "activemq.maximumPendingMessageLimit").filter(|limit| *limit > 0)
}

fn wanted(frame: &Frame) -> Wanted {
    if flag(frame, transform::DESCRIBE_HEADER) {
        return Wanted::Described;
    }
    let transformation = frame
        .header(transform::HEADER)
        .and_then(Transformation::named);
    transformation.map_or(Wanted::Unspecified, Wanted::Transformed)
}

fn selector(frame: &Frame) -> Option<String> {
    let text = frame.header("selector")?;
    (!text.trim().is_empty()).then(|| format!("{READING}{text}"))
}

/// A boolean option. As in ActiveMQ, an unreadable value is `false`.
fn flag(frame: &Frame, name: &'static str) -> bool {
    let value = frame.header(name);
    value.is_some_and(|value| boolean(frame.verb, name, value).unwrap_or(false))
}

fn shared_name(frame: &Frame) -> Option<&str> {
    frame.header(SHARED_NAME).filter(|name| !name.is_empty())
}

/// The name of a durable subscription.
enum Durable<'a> {
    Named(&'a str),
    /// RabbitMQ makes the id the name: `durable:true` (or `persistent:true`) with `id`.
    ById(&'a str),
}

impl<'a> Durable<'a> {
    fn name(self) -> &'a str {
        match self {
            Self::Named(name) | Self::ById(name) => name,
        }
    }
}

fn durable_name(frame: &Frame) -> Option<Durable<'_>> {
    assert!(matches!(frame.verb, Verb::Subscribe | Verb::Unsubscribe));
    let mut names = DURABLE_NAMES.into_iter();
    if let Some(name) = names.find_map(|name| frame.header(name)) {
        return (!name.is_empty()).then_some(Durable::Named(name));
    }
    if !flag(frame, "durable") && !flag(frame, "persistent") {
        return None;
    }
    let id = frame.header("id").filter(|id| !id.is_empty());
    shared_name(frame)
        .map(Durable::Named)
        .or(id.map(Durable::ById))
}
