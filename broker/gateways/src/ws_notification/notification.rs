//! Converts between `Notify` documents and the bodies of broker messages.

use std::fmt::Write;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use replicamq_core::xml::Escaped;

use super::soap::{WSA, WSNT, address};
use super::topic::{SIMPLE, Topic};
use super::xml::{self, Element};

/// The namespace of the elements that carry a body that is not XML.
pub(super) const OWN: &str = "urn:replicamq:ws-notification";

/// A `Notify` document with more notifications that a JMS client has published is passed on like other XML.
const UNPACKED_MAX: usize = 1_000;

/// The tags of a `Notify` element. The start tag declares all namespaces that its notifications inherit.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Wrapper {
    pub(super) start: String,
    pub(super) end: String,
}

impl Wrapper {
    pub(super) fn of(notify: &Element<'_>) -> Self {
        Self {
            start: notify.declaring_start_tag(),
            end: format!("</{}>", notify.name),
        }
    }

    /// The document that is stored for one notification.
    pub(super) fn around(&self, notification: &str) -> String {
        [&self.start, notification, &self.end].concat()
    }
}

/// The parts of a `NotificationMessage`.
pub(super) struct Holder<'a> {
    pub(super) element: Element<'a>,
    pub(super) topic: Option<Element<'a>>,
    producer: Option<Element<'a>>,
    message: Element<'a>,
}

impl<'a> Holder<'a> {
    fn read(element: Element<'a>) -> Result<Self, &'static str> {
        let mut parts = element.children().peekable();
        let [_, topic, producer, message] = [
            "SubscriptionReference",
            "Topic",
            "ProducerReference",
            "Message",
        ]
        .map(|name| parts.next_if(|part| part.is(WSNT, name)));
        let message = message.filter(|_| parts.next().is_none()).ok_or(
            "a NotificationMessage must contain SubscriptionReference, Topic, ProducerReference and Message in this order, and only Message is required",
        )?;
        if message.children().take(2).count() != 1 {
            return Err("a Message must contain exactly one element");
        }
        Ok(Self {
            element,
            topic,
            producer,
            message,
        })
    }

    /// The notifications of a `Notify` element.
    pub(super) fn all(
        notify: &Element<'a>,
    ) -> impl Iterator<Item = Result<Self, &'static str>> + use<'a> {
        let children = notify.children();
        children
            .filter(|it| it.is(WSNT, "NotificationMessage"))
            .map(Self::read)
    }

    fn stamped(&self, stamp: &Stamp) -> String {
        // A publisher must not pass its message off as one of another topic.
        let is_true = |topic: &&Element<'_>| {
            topic.text().as_ref() == Some(&stamp.topic_name)
                && topic.attribute("", "Dialect").as_deref() == Some(SIMPLE)
        };
        let topic = self.topic.as_ref().filter(is_true);
        [
            self.element.start_tag(),
            &stamp.reference,
            topic.map_or(&stamp.topic, |it| it.source),
            self.producer.as_ref().map_or("", |it| it.source),
            self.message.source,
            "</",
            self.element.name,
            ">",
        ]
        .concat()
    }
}

/// The elements that a subscription adds to its notifications.
#[derive(Debug)]
pub(super) struct Stamp {
    reference: String,
    topic: String,
    topic_name: String,
}

impl Stamp {
    pub(super) fn new(reference: &str, topic: &Topic) -> Self {
        Self {
            reference: format!(
                r#"<wsnt:SubscriptionReference xmlns:wsnt="{WSNT}" xmlns:wsa="{WSA}">{}</wsnt:SubscriptionReference>"#,
                address(reference)
            ),
            topic: topic.element(),
            topic_name: topic.name.clone(),
        }
    }
}

/// The content of a `Notify` element.
#[derive(Debug)]
pub(super) struct Notifications {
    pub(super) wrapper: Wrapper,
    pub(super) items: Vec<String>,
}

/// The notifications that a subscription makes of a message of its topic.
pub(super) fn for_subscription(body: &[u8], stamp: &Stamp) -> Notifications {
    let root = root(body);
    if let Some(root) = &root
        && let Some(holders) = unpack(root, UNPACKED_MAX)
    {
        return Notifications {
            wrapper: Wrapper::of(root),
            items: holders.iter().map(|it| it.stamped(stamp)).collect(),
        };
    }
    let mut item = String::new();
    wrap(
        &mut item,
        &[&*stamp.reference, &stamp.topic].concat(),
        body,
        root,
    );
    Notifications {
        wrapper: Wrapper {
            start: format!(r#"<wsnt:Notify xmlns:wsnt="{WSNT}">"#),
            end: "</wsnt:Notify>".to_owned(),
        },
        items: vec![item],
    }
}

/// Appends exactly one notification for a message of a pull point's queue, where the prefix `wsnt` is declared.
pub(super) fn append_pulled(output: &mut String, body: &[u8]) {
    let root = root(body);
    match root.as_ref().and_then(|root| unpack(root, 1)).as_deref() {
        Some([holder]) => holder.element.copy_to(output, ""),
        _ => wrap(output, "", body, root),
    }
}

fn root(body: &[u8]) -> Option<Element<'_>> {
    let text = str::from_utf8(body).ok()?;
    xml::parse(text.strip_prefix('\u{feff}').unwrap_or(text)).ok()
}

/// `None` unless the element is a valid `Notify` with at most so many notifications.
fn unpack<'a>(root: &Element<'a>, count_max: usize) -> Option<Vec<Holder<'a>>> {
    let holders = root.is(WSNT, "Notify").then(|| Holder::all(root))?;
    let holders: Vec<_> = holders.take(count_max + 1).collect::<Result<_, _>>().ok()?;
    (1..=count_max).contains(&holders.len()).then_some(holders)
}

/// Appends a notification whose payload is a body's XML, or else its text, or else its bytes.
fn wrap(output: &mut String, stamp: &str, body: &[u8], root: Option<Element<'_>>) {
    output.extend(["<wsnt:NotificationMessage>", stamp, "<wsnt:Message>"]);
    if let Some(root) = root {
        output.push_str(root.source);
    } else if let Some(text) = str::from_utf8(body).ok().filter(|it| xml::is_text(it)) {
        write!(
            output,
            r#"<Text xmlns="{OWN}">{}</Text>"#,
            Escaped::content(text)
        )
        .expect("a string grows");
    } else {
        output.extend([r#"<Binary xmlns=""#, OWN, r#"">"#]);
        STANDARD.encode_string(body, output);
        output.push_str("</Binary>");
    }
    output.push_str("</wsnt:Message></wsnt:NotificationMessage>");
}
