//! Turns the source of a receiving link into a subscription, as the AMQP JMS mapping defines it.

use bytes::BytesMut;
use replicamq_core::{
    AcknowledgeMode, Command, Compatibility, Difference, DurableRequest, DurableTerms, Subscribe,
};

use super::attach::{Attaching, put_capabilities, put_node, without_options};
use super::consumer::{Consumer, Durable};
use super::{Answer, Session};
use crate::amqp::descriptor;
use crate::amqp::error::{Error, condition};
use crate::amqp::fields::Symbols;
use crate::amqp::message::{address, amqp_address};
use crate::amqp::outcome::OUTCOMES;
use crate::amqp::performative::{Attach, SENDS_SETTLED};
use crate::amqp::terminus::Source;
use crate::amqp::types::{Value, Writer};

/// The terminus durability `unsettled-state`, which JMS clients use.
const DURABLE: u32 = 2;

/// The `consumer.` options that ActiveMQ accepts and that have no effect here.
const IGNORED_OPTIONS: [&str; 13] = [
    "browser",
    "clientId",
    "currentPrefetchSize",
    "dispatchAsync",
    "lastDeliveredSequenceId",
    "maximumPendingMessageLimit",
    "networkSubscription",
    "noLocal",
    "noRangeAcks",
    "optimizedAcknowledge",
    "prefetchSize",
    "selector",
    "subscriptionName",
];

impl Session {
    /// Subscribes, or first looks for the durable subscription of a link without a source.
    pub(super) fn subscribe(
        &mut self,
        attaching: &Attaching,
        attach: &Attach<'_>,
    ) -> Result<(), Error> {
        let link = attaching.link;
        let source = attach.source()?;
        let capabilities = source
            .as_ref()
            .map_or(attach.desired, |it| it.node.capabilities);
        let is_shared = match &attaching.resumed {
            Some(terms) => terms.is_shared,
            None => capabilities.contains("shared"),
        };
        let (client_id, name) = self.subscription_name(attach.name, capabilities);
        let mut subscribe = match (&source, &attaching.resumed) {
            (Some(source), _) => from_source(attaching, source, name, self.config.compatibility)?,
            (None, Some(terms)) => Subscribe {
                durable: Some(name.to_owned()),
                selector: Some(terms.selector.clone()),
                no_local: terms.no_local,
                ..Subscribe::plain(link, &terms.destination)
            },
            (None, None) => {
                self.commands
                    .push(Command::Durable(Box::new(DurableRequest {
                        client_id,
                        name: name.to_owned(),
                        deletes: false,
                        receipt: self.owed.push(Answer::Attached(link)),
                    })));
                return Ok(());
            }
        };
        let is_named_topic = is_topic(&subscribe.destination) && attaching.place.dynamic.is_none();
        subscribe.shared = (is_shared && is_named_topic).then(|| name.to_owned());
        if attach.send_mode == SENDS_SETTLED {
            subscribe.mode = AcknowledgeMode::Auto;
        }
        if let Some(priority) = attach.properties.get("priority").and_then(Value::integer) {
            subscribe.priority = clamp_priority(priority);
        }
        let durable = subscribe.durable.clone().map(|name| Durable {
            client_id: client_id.clone(),
            name,
            may_be_in_use: is_shared && source.is_some(),
        });
        let default_outcome = source.and_then(|it| it.default_outcome);
        let mut consumer = Consumer::new(attaching.place.clone(), &subscribe, default_outcome);
        consumer.durable = durable;
        consumer.message_bytes_max = attach.message_bytes_max;
        self.consumers.insert(link, Box::new(consumer));
        self.commands.push(Command::Subscribe(Box::new(Subscribe {
            name: Some(self.link_name(link)),
            client_id: Some(client_id),
            credit: 0,
            // A rollback leaves unsettled deliveries with the client.
            keeps_aborted: true,
            receipt: Some(self.owed.push(Answer::Attached(link))),
            ..subscribe
        })));
        Ok(())
    }

    /// The links of a shared subscription differ in the text after a `|`. A global one has no client id.
    fn subscription_name<'a>(
        &self,
        link_name: &'a str,
        capabilities: Symbols<'_>,
    ) -> (String, &'a str) {
        if !capabilities.contains("shared") {
            return (self.client.container_id.clone(), link_name);
        }
        let name = link_name
            .split_once('|')
            .map_or(link_name, |(name, _)| name);
        if capabilities.contains("global") {
            (String::new(), name)
        } else {
            (self.client.container_id.clone(), name)
        }
    }

    pub(super) fn resume_durable(&mut self, terms: &DurableTerms, write: &mut BytesMut) {
        if let Some(attaching) = &mut self.attaching {
            attaching.resumed = Some(terms.clone());
        }
        self.advance_attach(Self::register, write);
    }
}

fn from_source(
    attaching: &Attaching,
    source: &Source<'_>,
    name: &str,
    compatibility: Compatibility,
) -> Result<Subscribe, Error> {
    let node = &source.node;
    let destination = match (&attaching.place.dynamic, node.address) {
        (Some(created), _) => created.clone(),
        (None, Some(text)) => address(without_options(text), node.is_topic()),
        (None, None) => {
            let text = "the source has no address and is not dynamic";
            return Err(Error::new(condition::INVALID_FIELD, text));
        }
    };
    // The core refuses this for a temporary topic. A dynamic node ends with its link, whatever durability was asked for.
    let is_durable =
        node.durability > 0 && is_topic(&destination) && attaching.place.dynamic.is_none();
    let mut subscribe = Subscribe {
        browse: source.is_copy && !is_topic(&destination),
        durable: is_durable.then(|| name.to_owned()),
        selector: source.selector.map(|(text, _)| text.to_owned()),
        no_local: source.no_local.is_some(),
        ..Subscribe::plain(attaching.link, &destination)
    };
    let options = node.address.and_then(|text| text.split_once('?'));
    for option in options.into_iter().flat_map(|(_, all)| all.split('&')) {
        match option.split_once('=') {
            Some(("consumer.exclusive", value)) => subscribe.exclusive = value == "true",
            Some(("consumer.retroactive", value)) => subscribe.retroactive = value == "true",
            Some(("consumer.priority", value)) => {
                let invalid = |_| {
                    Error::new(
                        condition::INVALID_FIELD,
                        "consumer.priority is not a number",
                    )
                };
                subscribe.priority = clamp_priority(value.parse().map_err(invalid)?);
            }
            Some((name, _)) if compatibility.selects(Difference::AmqpUnknownOption) => {
                check_ignored_option(name)?;
            }
            Some(_) | None => {}
        }
    }
    Ok(subscribe)
}

fn check_ignored_option(name: &str) -> Result<(), Error> {
    let option = name.strip_prefix("consumer.");
    if option.is_none_or(|it| IGNORED_OPTIONS.contains(&it)) {
        return Ok(());
    }
    let text = format!(
        "unknown option {name:?}: use consumer.exclusive, consumer.priority or consumer.retroactive"
    );
    Err(Error::new(condition::INVALID_FIELD, text))
}

pub(super) fn is_topic(destination: &str) -> bool {
    destination.starts_with("/topic/") || destination.starts_with("/remote-temp-topic/")
}

fn clamp_priority(priority: i64) -> i8 {
    i8::try_from(priority).unwrap_or(if priority < 0 { i8::MIN } else { i8::MAX })
}

impl Consumer {
    /// The source as the broker has established it.
    pub(super) fn put_source(
        &self,
        asked: Option<&Source<'_>>,
        attaching: &Attaching,
        writer: &mut Writer<'_>,
    ) {
        let resumed = attaching.resumed.as_ref();
        let found = resumed.map(|terms| amqp_address(&terms.destination));
        let address = found.as_deref().or(asked.and_then(|it| it.node.address));
        let durability = match self.durable {
            Some(_) => asked.map_or(DURABLE, |it| it.node.durability),
            None => 0,
        };
        let filters = asked.map(|it| [it.selector.map(|(_, filter)| filter), it.no_local]);
        let filters = filters.unwrap_or_default();
        let has_filter = filters.iter().any(Option::is_some)
            || resumed.is_some_and(|terms| terms.no_local || !terms.selector.is_empty());
        writer.composite(descriptor::SOURCE, |fields| {
            put_node(address, durability, &self.place, fields);
            fields.symbol(if self.is_browser || self.is_topic {
                "copy"
            } else {
                "move"
            });
            fields.optional(has_filter.then_some(()), |fields, ()| {
                fields.map(|entries| {
                    for filter in filters.iter().flatten() {
                        entries.raw(filter.key).raw(filter.value);
                    }
                    if let Some(terms) = resumed {
                        put_filters(terms, entries);
                    }
                })
            });
            self.default_outcome().put(fields);
            fields.symbols(&OUTCOMES);
            match (asked, resumed) {
                (Some(asked), _) => put_capabilities(&asked.node, fields),
                (_, Some(terms)) if terms.is_shared => _ = fields.symbols(&["topic", "shared"]),
                _ => _ = fields.symbols(&["topic"]),
            }
        });
    }
}

fn put_filters(terms: &DurableTerms, entries: &mut Writer<'_>) {
    if !terms.selector.is_empty() {
        entries
            .symbol("apache.org:selector-filter:string")
            .described(descriptor::SELECTOR_FILTER)
            .string(&terms.selector);
    }
    if terms.no_local {
        entries
            .symbol("apache.org:no-local-filter:list")
            .composite(descriptor::NO_LOCAL_FILTER, |_| {});
    }
}
