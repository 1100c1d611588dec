//! The message type of the in-process client.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use replicamq_core::{Address, Compatibility, IdKind, Send};
use replicamq_protocols::local::{self, Body, Parts, Value};
use replicamq_transport::clock;

use crate::Error;

/// The property by which ActiveMQ's clients delay a message, in milliseconds.
const DELAY: &str = "AMQ_SCHEDULED_DELAY";

/// A message with JMS header fields, typed properties and a body. It is persistent and has priority 4 by default.
///
/// JMS consumers receive it as a `TextMessage`, `BytesMessage` or `MapMessage`. STOMP consumers get a map's entries only
/// if they subscribe with a `transformation`.
///
/// ```
/// use replicamq::{Message, Value};
///
/// let message = Message::text("two pizzas").with_property("table", 7).with_priority(9);
/// assert_eq!(message.as_text(), Some("two pizzas"));
/// assert_eq!(message.property("table"), Some(&Value::Int(7)));
/// ```
#[derive(Debug, Clone, Default, PartialEq)]
#[must_use]
pub struct Message {
    parts: Parts,
    time_to_live: Duration,
}

impl Message {
    /// A message with any kind of body.
    pub fn new(body: Body) -> Self {
        let mut message = Self::default();
        message.parts.body = body;
        message
    }

    /// A text message.
    pub fn text(text: impl Into<String>) -> Self {
        Self::new(Body::Text(text.into()))
    }

    /// A bytes message.
    pub fn bytes(bytes: impl Into<Bytes>) -> Self {
        Self::new(Body::Bytes(bytes.into()))
    }

    /// A map message.
    pub fn map(entries: impl IntoIterator<Item = (impl Into<String>, impl Into<Value>)>) -> Self {
        let entries = entries
            .into_iter()
            .map(|(name, value)| (name.into(), value.into()));
        Self::new(Body::Map(entries.collect()))
    }

    pub(super) fn received(mut parts: Parts) -> Self {
        parts.destination = canonical(parts.destination);
        parts.original_destination = parts.original_destination.map(canonical);
        Self {
            parts,
            time_to_live: Duration::ZERO,
        }
    }

    /// Sets a property, which selectors can test.
    pub fn with_property(mut self, name: impl Into<String>, value: impl Into<Value>) -> Self {
        self.parts.properties.insert(name.into(), value.into());
        self
    }

    /// Sets whether the message must be stored before its send is confirmed.
    pub fn with_persistence(mut self, is_persistent: bool) -> Self {
        self.parts.persistent = is_persistent;
        self.parts.implicitly_persistent = false;
        self
    }

    /// Marks a message whose sender chose no delivery mode.
    pub(crate) fn with_implicit_persistence(mut self, is_implicit: bool) -> Self {
        self.parts.implicitly_persistent = is_implicit;
        self
    }

    /// Sets the priority, from 0 to 9; a higher number counts as 9. It affects the order in queues whose policy enables priorities.
    pub fn with_priority(mut self, priority: u8) -> Self {
        self.parts.priority = priority;
        self
    }

    /// Lets the message expire this long after it is sent. As in JMS, zero means that it never expires.
    pub fn with_time_to_live(mut self, time_to_live: Duration) -> Self {
        self.time_to_live = time_to_live;
        self
    }

    /// Delivers the message no earlier than this long after it is sent.
    pub fn with_delay(self, delay: Duration) -> Self {
        self.with_property(DELAY, i64::try_from(delay.as_millis()).unwrap_or(i64::MAX))
    }

    /// Sets the message id, which the broker assigns otherwise.
    ///
    /// If a persistent message with the same id and content is sent to the same destination again, outside a
    /// transaction, the broker stores it once. This makes it safe to repeat a send that failed with [`Error::Closed`].
    pub fn with_id(mut self, id: impl Into<String>) -> Self {
        self.parts.id = Some(id.into());
        self
    }

    /// Sets `JMSCorrelationID`.
    pub fn with_correlation_id(mut self, id: impl Into<String>) -> Self {
        self.parts.correlation_id = Some(id.into());
        self
    }

    /// Sets `JMSReplyTo`.
    pub fn with_reply_to(mut self, destination: impl Into<String>) -> Self {
        self.parts.reply_to = Some(destination.into());
        self
    }

    /// Sets `JMSType`.
    pub fn with_jms_type(mut self, jms_type: impl Into<String>) -> Self {
        self.parts.jms_type = Some(jms_type.into());
        self
    }

    /// Sets `JMSXGroupID`. All messages of a group go to the same consumer of a queue.
    pub fn with_group(mut self, group: impl Into<String>) -> Self {
        self.parts.group_id = Some(group.into());
        self
    }

    /// The body.
    pub fn body(&self) -> &Body {
        &self.parts.body
    }

    /// A text body, or a bytes body that is valid UTF-8. STOMP clients often send text as bytes.
    pub fn as_text(&self) -> Option<&str> {
        match &self.parts.body {
            Body::Text(text) => Some(text),
            _ => str::from_utf8(self.as_bytes()?).ok(),
        }
    }

    /// A bytes body, or the UTF-8 of a text body.
    pub fn as_bytes(&self) -> Option<&[u8]> {
        match &self.parts.body {
            Body::Text(text) => Some(text.as_bytes()),
            Body::Bytes(bytes) => Some(bytes),
            _ => None,
        }
    }

    /// One property. The headers of a STOMP producer are string properties.
    pub fn property(&self, name: &str) -> Option<&Value> {
        self.parts.properties.get(name)
    }

    /// All properties.
    pub fn properties(&self) -> &BTreeMap<String, Value> {
        &self.parts.properties
    }

    /// `JMSMessageID`. Every received message has one.
    pub fn id(&self) -> Option<&str> {
        self.parts.id.as_deref()
    }

    /// The address from which a message was received, such as `/queue/orders`.
    pub fn destination(&self) -> &str {
        &self.parts.destination
    }

    /// The address to which a moved message, such as a dead letter, was first sent.
    pub fn original_destination(&self) -> Option<&str> {
        self.parts.original_destination.as_deref()
    }

    /// `JMSCorrelationID`.
    pub fn correlation_id(&self) -> Option<&str> {
        self.parts.correlation_id.as_deref()
    }

    /// `JMSReplyTo`.
    pub fn reply_to(&self) -> Option<&str> {
        self.parts.reply_to.as_deref()
    }

    /// `JMSType`.
    pub fn jms_type(&self) -> Option<&str> {
        self.parts.jms_type.as_deref()
    }

    /// `JMSXGroupID`.
    pub fn group(&self) -> Option<&str> {
        self.parts.group_id.as_deref()
    }

    /// Whether the message was sent as persistent. A message whose sender chose no delivery mode is stored too.
    pub fn is_persistent(&self) -> bool {
        self.parts.persistent && !self.parts.implicitly_persistent
    }

    /// The priority, from 0 to 9.
    pub fn priority(&self) -> u8 {
        self.parts.priority
    }

    /// The time at which a received message was sent, in milliseconds since the Unix epoch.
    pub fn timestamp_ms(&self) -> u64 {
        self.parts.timestamp_ms
    }

    /// The time at which a received message expires, in milliseconds since the Unix epoch.
    pub fn expires_ms(&self) -> Option<u64> {
        Some(self.parts.expires_ms).filter(|at_ms| *at_ms > 0)
    }

    /// Drops the id, so that forwarding a received message is never mistaken for repeating its send.
    pub(super) fn without_id(mut self) -> Self {
        self.parts.id = None;
        self
    }

    /// A send without a transaction or a receipt.
    pub(super) fn into_send(
        self,
        destination: &str,
        compatibility: Compatibility,
    ) -> Result<Send, Error> {
        if destination.is_empty() {
            return Err(Error::Refused(
                "the destination is empty: use /queue/NAME or /topic/NAME".to_owned(),
            ));
        }
        let mut parts = self.parts;
        parts.destination = canonical(replicamq_core::trim_address(destination).into_owned());
        parts.timestamp_ms = clock::unix_ms();
        if !self.time_to_live.is_zero() {
            parts.expires_ms = parts
                .timestamp_ms
                .saturating_add(milliseconds(self.time_to_live));
        }
        let duplicate_key = parts.id.clone().filter(|_| parts.persistent);
        let id_kind = match (&parts.id, &duplicate_key) {
            (None, _) => IdKind::Assigned,
            (Some(_), Some(_)) => IdKind::Key,
            (Some(_), None) => IdKind::Label,
        };
        let (message, schedule) = local::build_in(parts, compatibility)
            .map_err(|error| Error::Refused(error.to_string()))?;
        Ok(Send {
            message,
            duplicate_key,
            id_kind,
            schedule,
            transaction: None,
            receipt: None,
        })
    }
}

/// Rewrites the address of a single queue or topic as `/queue/NAME` or `/topic/NAME`. Others are returned unchanged.
fn canonical(address: String) -> String {
    if address.starts_with('/') {
        return address;
    }
    let parsed = Address::parse(&address, usize::MAX).map(|parsed| parsed.to_string());
    parsed.unwrap_or(address)
}

/// Rounds up, and stays within the range of a Java `long` when it is added to the present time.
pub(super) fn milliseconds(duration: Duration) -> u64 {
    let rounded = duration.as_nanos().div_ceil(1_000_000).min(1 << 62);
    u64::try_from(rounded).expect("it has at most 63 bits")
}

impl From<&str> for Message {
    fn from(text: &str) -> Self {
        Self::text(text)
    }
}

impl From<String> for Message {
    fn from(text: String) -> Self {
        Self::text(text)
    }
}

impl From<Vec<u8>> for Message {
    fn from(bytes: Vec<u8>) -> Self {
        Self::bytes(bytes)
    }
}
