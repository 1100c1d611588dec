//! The options of an in-process consumer.

use replicamq_core::{Subscribe, SubscriptionId, trim_address};

/// A destination to consume from, with options. A plain `&str` converts to a subscription without options.
///
/// ```
/// use replicamq::Subscription;
///
/// let urgent = Subscription::new("/queue/orders").selector("JMSPriority > 6").prefetch(10);
/// let prices = Subscription::new("/topic/prices.>").durable("price-log");
/// ```
#[derive(Debug, Clone)]
#[must_use]
pub struct Subscription(pub(super) Subscribe);

/// ActiveMQ's default for queues.
const PREFETCH: u32 = 1_000;

impl Subscription {
    /// Consumes from a queue or topic. The name may be a wildcard pattern or a comma-separated list.
    pub fn new(destination: &str) -> Self {
        Self(Subscribe {
            credit: PREFETCH,
            has_usual_credit: true,
            ..Subscribe::plain(SubscriptionId(0), &trim_address(destination))
        })
    }

    /// Receives only the messages that match a JMS selector.
    pub fn selector(mut self, selector: impl Into<String>) -> Self {
        self.0.selector = Some(selector.into());
        self
    }

    /// Keeps a topic's messages while no consumer is connected. The connection needs a
    /// [client id](crate::Broker::connect_as), which together with `name` identifies the subscription.
    pub fn durable(mut self, name: impl Into<String>) -> Self {
        self.0.durable = Some(name.into());
        self
    }

    /// Limits the number of unacknowledged deliveries, to at least 1. The default is that of the destination's policy.
    pub fn prefetch(mut self, count: u16) -> Self {
        (self.0.credit, self.0.has_usual_credit) = (count.max(1).into(), false);
        self
    }

    /// Prefetches nothing. The consumer asks for each message.
    #[doc(hidden)]
    pub fn on_demand(mut self) -> Self {
        (self.0.credit, self.0.has_usual_credit) = (0, false);
        self
    }

    /// Skips the messages that this connection has published to the topic.
    #[doc(hidden)]
    pub fn no_local(mut self) -> Self {
        self.0.no_local = true;
        self
    }

    /// Makes this the only consumer that receives from the queue, if no earlier one is exclusive.
    pub fn exclusive(mut self) -> Self {
        self.0.exclusive = true;
        self
    }
}

impl From<&str> for Subscription {
    fn from(destination: &str) -> Self {
        Self::new(destination)
    }
}

impl From<&String> for Subscription {
    fn from(destination: &String) -> Self {
        Self::new(destination)
    }
}
