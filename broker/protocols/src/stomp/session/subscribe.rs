//! SUBSCRIBE and UNSUBSCRIBE, with the headers of ActiveMQ, Artemis and RabbitMQ.

use replicamq_core::{AcknowledgeMode, Address, Command, DestinationKind, Subscribe};

use super::subscriptions::{Name, Opening};
use super::{Fault, Session, boolean, check_name, invalid, required, without_options};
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
        let destination = &*without_options(required(frame, "destination", cure)?);
        let name = self.name(frame)?;
        let browse = flag(frame, "browser")?;
        let addresses = Address::parse_all(destination, usize::MAX).unwrap_or_default();
        let is_to = |kind| !addresses.is_empty() && addresses.iter().all(|one| one.kind == kind);
        // RabbitMQ's clients say so of queues, too, which are durable anyway.
        let is_to_queue = is_to(DestinationKind::Queue);
        let durable = match durable_name(frame)? {
            Some(Durable::ById(_)) if is_to_queue => None,
            named => named.map(Durable::name),
        };
        let shared = shared_name(frame).map(|name| durable.unwrap_or(name));
        let mode = match (frame.header("ack"), browse) {
            // A browser takes nothing, so there is nothing to acknowledge.
            (None | Some("auto" | "client" | "client-individual"), true)
            | (None | Some("auto"), false) => AcknowledgeMode::Auto,
            (Some("client"), false) => AcknowledgeMode::Cumulative,
            (Some("client-individual"), false) => AcknowledgeMode::Individual,
            (Some(other), _) => {
                let expected = "auto, client or client-individual";
                return Err(invalid(frame.verb, "ack", other, expected));
            }
        };
        let credit = self.credit(frame)?;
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
            wanted: wanted(frame)?,
            destination: destination.to_owned(),
            durable: durable.map(str::to_owned),
        };
        let subscription = self.subscriptions.open(opening, self.version)?;
        commands.push(Command::Subscribe(Box::new(Subscribe {
            mode,
            credit: credit.unwrap_or(usual),
            has_usual_credit: credit.is_none(),
            browse,
            must_exist: browse && frame.header("must-exist") == Some("true"),
            durable: durable.map(str::to_owned),
            shared: shared.map(str::to_owned),
            no_local: no_local(frame)?,
            retroactive: flag(frame, "activemq.retroactive")?,
            pending_max: pending_max(frame)?,
            selector: selector(frame),
            priority: priority(frame)?,
            exclusive: flag(frame, "activemq.exclusive")?,
            receipt: self.owed.receipt(frame.header("receipt")),
            ..Subscribe::plain(subscription, destination)
        })));
        Ok(())
    }

    /// With the name of a durable subscription this deletes it, after its
    /// consumer on this connection, if it has one.
    pub(super) fn unsubscribe(
        &mut self,
        frame: &Frame,
        commands: &mut Vec<Command>,
    ) -> Result<(), Fault> {
        let durable = durable_name(frame)?;
        let named = frame.header("id").is_some() || frame.header("destination").is_some();
        let found = if durable.is_some() && !named {
            None
        } else {
            let name = self.name(frame)?;
            let found = self.subscriptions.find(&name);
            let found = found.or_else(|| self.subscriptions.find_by_destination(&name));
            if found.is_none() && durable.is_none() {
                return Err(Fault::SubscriptionUnknown {
                    name: name.as_str().to_owned(),
                });
            }
            found
        };
        let is_durable = |id| {
            let subscription = self.subscriptions.get(id);
            subscription.is_some_and(|each| each.durable.is_some())
        };
        let durable = match durable {
            // One to a queue, which was not made durable either.
            Some(Durable::ById(_)) if found.is_some_and(|id| !is_durable(id)) => None,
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
        if let Some(subscription) = active {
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
            let destination = without_options(required(frame, "destination", cure)?);
            return Ok(Name::Destination(destination.into_owned()));
        }
        let cure = "choose an id for the subscription that is unique on this connection";
        let name = required(frame, "id", cure)?;
        check_name(frame.verb, "id", name)?;
        Ok(Name::Id(name.to_owned()))
    }

    fn credit(&self, frame: &Frame) -> Result<Option<u32>, Fault> {
        let found = PREFETCH_NAMES
            .into_iter()
            .find_map(|name| Some((name, frame.header(name)?)));
        let Some((name, value)) = found else {
            return Ok(None);
        };
        match value.trim().parse::<u32>() {
            Ok(credit) if credit > 0 => Ok(Some(credit.min(self.config.prefetch_max))),
            _ => {
                let expected = "a number of messages, at least 1";
                Err(invalid(frame.verb, name, value, expected))
            }
        }
    }
}

/// Before whom it comes, as ActiveMQ names it.
fn priority(frame: &Frame) -> Result<i8, Fault> {
    let name = "activemq.priority";
    let Some(value) = frame.header(name) else {
        return Ok(0);
    };
    let priority = value.trim().parse();
    priority.map_err(|_| invalid(frame.verb, name, value, "a number from -128 to 127"))
}

/// `ActiveMQ` reads what is not above 0 as no limit of the consumer's own.
fn pending_max(frame: &Frame) -> Result<Option<u32>, Fault> {
    let name = "activemq.maximumPendingMessageLimit";
    let Some(value) = frame.header(name) else {
        return Ok(None);
    };
    let limit = value.trim().parse::<i32>().map_err(|_| {
        let expected = "a number of messages, or 0 for the topic's own limit";
        invalid(frame.verb, name, value, expected)
    })?;
    Ok(u32::try_from(limit).ok().filter(|limit| *limit > 0))
}

fn wanted(frame: &Frame) -> Result<Wanted, Fault> {
    if flag(frame, transform::DESCRIBE_HEADER)? {
        return Ok(Wanted::Described);
    }
    let transformation = frame
        .header(transform::HEADER)
        .and_then(Transformation::named);
    Ok(transformation.map_or(Wanted::Unspecified, Wanted::Transformed))
}

fn selector(frame: &Frame) -> Option<String> {
    let text = frame.header("selector")?;
    (!text.trim().is_empty()).then(|| format!("{READING}{text}"))
}

fn no_local(frame: &Frame) -> Result<bool, Fault> {
    let mut is_set = false;
    for name in NO_LOCAL_NAMES {
        is_set |= flag(frame, name)?;
    }
    Ok(is_set)
}

fn flag(frame: &Frame, name: &'static str) -> Result<bool, Fault> {
    match frame.header(name) {
        Some(value) => boolean(frame.verb, name, value),
        None => Ok(false),
    }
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

fn durable_name(frame: &Frame) -> Result<Option<Durable<'_>>, Fault> {
    debug_assert!(matches!(frame.verb, Verb::Subscribe | Verb::Unsubscribe));
    let mut names = DURABLE_NAMES.into_iter();
    if let Some(name) = names.find_map(|name| frame.header(name)) {
        return Ok(Some(name)
            .filter(|name| !name.is_empty())
            .map(Durable::Named));
    }
    if flag(frame, "durable")? || flag(frame, "persistent")? {
        if let Some(name) = shared_name(frame) {
            return Ok(Some(Durable::Named(name)));
        }
        let cure = "durable:true uses the id as the name of the durable subscription";
        let name = required(frame, "id", cure)?;
        return Ok(Some(Durable::ById(name)));
    }
    Ok(None)
}
