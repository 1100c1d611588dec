//! Lists the queues and durable subscriptions of the source, and selects those to move.

use std::collections::BTreeSet;
use std::fmt;

use anyhow::{Context, bail};
use replicamq_core::{Address, DestinationKind, Pattern};
use replicamq_protocols::openwire::client::survives_round_trip;
use replicamq_protocols::openwire::{ConsumerInfo, Destination, DestinationType, Structure};

use super::clients::advisory_consumer;
use super::connection::{Event, Source, unique_id};

/// ActiveMQ names the durable subscriptions of its bridges so.
pub(super) const BRIDGE_SUBSCRIPTION: &str = "NC-DS_";
const OF_BRIDGE: &str = "it belongs to a network bridge";

/// ActiveMQ names the durable subscriptions of MQTT sessions so.
const MQTT_SUBSCRIPTIONS: [&str; 3] = ["AT_MOST_ONCE:", "AT_LEAST_ONCE:", "EXACTLY_ONCE:"];

/// The JDBC store reads 400 rows per dispatch attempt, and stops if none matches the selector. This many attempts pass
/// a million such rows.
const SELECTIVE_READS: usize = 2_500;
const PLAIN_READS: usize = 2;

/// A value of `--destination` or `--exclude`.
#[derive(Debug, Clone)]
pub(super) struct Filter {
    kind: DestinationKind,
    name: String,
    pattern: Pattern,
}

impl Filter {
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let text = crate::client::destination(text)?;
        let addresses = Address::parse_all(&text, usize::MAX).map_err(|it| it.to_string())?;
        let [Address { kind, name }] = addresses[..] else {
            return Err("repeat the option instead of listing destinations".to_owned());
        };
        Ok(Self {
            kind,
            name: name.to_owned(),
            pattern: Pattern::parse(name).map_err(|it| it.to_string())?,
        })
    }
}

/// The destinations that the operator chose.
#[derive(Debug)]
pub(super) struct Selection<'a> {
    /// Empty for all.
    pub(super) included: &'a [Filter],
    pub(super) excluded: &'a [Filter],
    /// Other clients may be using the source.
    pub(super) allows_clients: bool,
}

impl Selection<'_> {
    pub(super) fn is_everything(&self) -> bool {
        self.included.is_empty() && self.excluded.is_empty()
    }

    pub(super) fn may_include_topics(&self) -> bool {
        let is_topic = |it: &Filter| it.kind == DestinationKind::Topic;
        (self.included.is_empty() || self.included.iter().any(is_topic))
            && !(self.excluded.iter()).any(|it| is_topic(it) && it.name == ">")
    }

    pub(super) fn includes(&self, destination: &Destination) -> bool {
        let kind = match destination.kind {
            DestinationType::Queue | DestinationType::TempQueue => DestinationKind::Queue,
            DestinationType::Topic | DestinationType::TempTopic => DestinationKind::Topic,
        };
        let matches =
            |it: &Filter| it.kind == kind && it.pattern.matches(&destination.physical_name);
        (self.included.is_empty() || self.included.iter().any(matches))
            && !self.excluded.iter().any(matches)
    }
}

/// A durable subscription, exactly as the source has it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Durable {
    pub(super) client_id: String,
    pub(super) name: String,
    pub(super) selector: Option<String>,
    pub(super) no_local: bool,
}

impl Durable {
    /// The number of dispatch attempts without a result after which the subscription counts as empty.
    pub(super) fn empty_reads(&self) -> usize {
        match self.selector.as_deref() {
            None | Some("") => PLAIN_READS,
            Some(_) => SELECTIVE_READS,
        }
    }
}

/// A queue, or one durable subscription of a topic.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Backlog {
    pub(super) destination: Destination,
    pub(super) durable: Option<Durable>,
}

impl Backlog {
    fn queue(name: &str) -> Self {
        Self {
            destination: Destination {
                kind: DestinationType::Queue,
                physical_name: name.into(),
            },
            durable: None,
        }
    }

    /// ActiveMQ deletes a subscription's messages if the topic, selector or no-local flag differ from its own.
    pub(super) fn consumer(&self, prefetch_size: i32) -> ConsumerInfo {
        let durable = self.durable.as_ref();
        ConsumerInfo {
            destination: Some(self.destination.clone()),
            prefetch_size,
            subscription_name: durable.map(|it| it.name.clone()),
            selector: durable.and_then(|it| it.selector.clone()),
            no_local: durable.is_some_and(|it| it.no_local),
            ..ConsumerInfo::default()
        }
    }

    pub(super) fn browser(&self, prefetch_size: i32) -> ConsumerInfo {
        ConsumerInfo {
            browser: true,
            ..self.consumer(prefetch_size)
        }
    }

    /// Why this cannot be moved, if it cannot.
    fn obstacle(&self) -> Option<&'static str> {
        let name = &*self.destination.physical_name;
        let Some(durable) = &self.durable else {
            let is_plain = !is_wild(name) && !name.contains(',') && survives_round_trip(name);
            return (!is_plain).then_some("its name is a wildcard, a list or not valid Unicode");
        };
        let selector = durable.selector.as_deref().unwrap_or_default();
        let texts = [name, &durable.client_id, &durable.name, selector];
        if durable.name.starts_with(BRIDGE_SUBSCRIPTION) {
            Some(OF_BRIDGE)
        } else if (MQTT_SUBSCRIPTIONS.iter()).any(|prefix| durable.name.starts_with(prefix)) {
            Some("it belongs to an MQTT session")
        } else if !texts.into_iter().all(survives_round_trip) {
            Some("its name or selector is too long or not valid Unicode")
        } else {
            None
        }
    }
}

impl fmt::Display for Backlog {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.destination.address())?;
        match &self.durable {
            Some(it) => write!(formatter, " (subscription {} of {})", it.name, it.client_id),
            None => Ok(()),
        }
    }
}

fn is_wild(name: &str) -> bool {
    name.split('.').any(|part| matches!(part, "*" | ">"))
}

#[derive(Debug, Default)]
pub(super) struct Inventory {
    /// Queues come first.
    pub(super) backlogs: BTreeSet<Backlog>,
    /// Selected backlogs that stay on the source, each with the reason.
    pub(super) skipped: Vec<(Backlog, &'static str)>,
    /// False if the source is too old to list its durable subscriptions.
    pub(super) knows_durables: bool,
    pub(super) has_advisories: bool,
    pub(super) prepared_transactions: usize,
}

impl Inventory {
    pub(super) async fn take(
        source: &Source,
        selection: &Selection<'_>,
        has_advisories: bool,
    ) -> anyhow::Result<Self> {
        let mut connection = source.greet().await?;
        connection.client.request_durable_subscriptions()?;
        source.log_in(&mut connection, &unique_id()).await?;
        let mut found = BTreeSet::new();
        let (_, request) = connection.client.subscribe(advisory_consumer("Queue"))?;
        while let Some(advisory) = (connection.dispatch_before(request).await)
            .context("cannot list the queues from ActiveMQ.Advisory.Queue")?
        {
            let subject = advisory.message.and_then(|it| it.data_structure);
            if let Some(Structure::DestinationInfo(info)) = subject.as_deref()
                && let Some(queue) = &info.destination
            {
                found.insert(Backlog::queue(&queue.physical_name));
            }
        }
        if !has_advisories {
            found.extend(named_queues(selection)?);
        }
        let request = connection.client.request_prepared_transactions()?;
        connection.confirm(request).await?;
        let mut inventory = Self {
            has_advisories,
            knows_durables: connection.durables.is_some(),
            prepared_transactions: connection.prepared_transactions,
            ..Self::default()
        };
        found.extend((connection.durables.take().into_iter().flatten()).filter_map(subscription));
        // Without conduit subscriptions, a bridge uses the remote subscribers' names under its own client id.
        let bridge_suffix = format!("_inbound_{}", connection.broker_name());
        connection.close().await;
        found.retain(|backlog| selection.includes(&backlog.destination));
        for backlog in found {
            let of_bridge =
                (backlog.durable.as_ref()).filter(|it| it.client_id.ends_with(&bridge_suffix));
            match backlog.obstacle().or(of_bridge.map(|_| OF_BRIDGE)) {
                Some(reason) => inventory.skipped.push((backlog, reason)),
                None => drop(inventory.backlogs.insert(backlog)),
            }
        }
        Ok(inventory)
    }
}

pub(super) async fn has_messages(source: &Source, queue: &Backlog) -> anyhow::Result<bool> {
    let mut connection = source.open(&unique_id()).await?;
    connection.client.subscribe(queue.browser(1))?;
    loop {
        if let Event::Dispatch(first) = connection.next().await? {
            connection.close().await;
            return Ok(first.message.is_some());
        }
    }
}

fn subscription(info: ConsumerInfo) -> Option<Backlog> {
    Some(Backlog {
        destination: info.destination?,
        durable: Some(Durable {
            client_id: info.client_id?,
            name: info.subscription_name?,
            selector: info.selector,
            no_local: info.no_local,
        }),
    })
}

/// The queues of a source that cannot list them.
fn named_queues(selection: &Selection<'_>) -> anyhow::Result<Vec<Backlog>> {
    let queues = (selection.included.iter()).filter(|it| it.kind == DestinationKind::Queue);
    if selection.included.is_empty() || queues.clone().any(|it| is_wild(&it.name)) {
        bail!(
            "ActiveMQ publishes no advisories, so its queues cannot be listed: set advisorySupport=\"true\", or name each queue with --destination"
        );
    }
    Ok(queues.map(|it| Backlog::queue(&it.name)).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn durable(name: &str, selector: &str) -> Backlog {
        Backlog {
            destination: Destination {
                kind: DestinationType::Topic,
                physical_name: "prices.>".into(),
            },
            durable: Some(Durable {
                client_id: "shop".to_owned(),
                name: name.to_owned(),
                selector: Some(selector.to_owned()),
                no_local: false,
            }),
        }
    }

    #[test]
    fn filters_select_by_kind_and_pattern() {
        let filters = ["orders.>", "topic://prices.>", "/queue/orders.test"];
        let filters = filters.map(|text| Filter::parse(text).unwrap());
        let selection = Selection {
            included: &filters[..2],
            excluded: &filters[2..],
            allows_clients: false,
        };
        let includes = |backlog: Backlog| selection.includes(&backlog.destination);
        assert!(includes(Backlog::queue("orders.eu")) && includes(durable("a", "")));
        assert!(!includes(Backlog::queue("orders.test")));
        assert!(!includes(Backlog::queue("prices.eu")));
        assert!(Filter::parse("a,b").unwrap_err().contains("repeat"));
    }

    #[test]
    fn backlogs_that_a_consumer_would_damage_are_skipped() {
        for backlog in [
            Backlog::queue("orders.>"),
            durable("NC-DS_east_prices", ""),
            durable("AT_LEAST_ONCE:prices/#", ""),
            durable("a", &"x".repeat(40_000)),
            durable("a", "sign = '\u{fffd}'"),
        ] {
            assert!(backlog.obstacle().is_some(), "{backlog}");
        }
        assert_eq!(Backlog::queue("a*b").obstacle(), None);
        assert_eq!(durable("a", "sign = '€'").obstacle(), None);
    }
}
