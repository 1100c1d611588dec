//! Reads the requests of WS-BaseNotification.

use std::ops::Range;

use url::Url;

use super::fault::{Fault, Kind, QualifiedName};
use super::notification::{Holder, Wrapper};
use super::operation::Operation;
use super::record::Resource;
use super::soap::{Exchange, Version, WSA, WSNT, XSI};
use super::time;
use super::topic::Topic;
use super::xml::{self, Element, excerpt};

const NOTIFICATIONS_MAX: usize = 10_000;

/// The children of an operation's element, which are searched once for each parameter. Extensions may follow the
/// notifications.
const CHILDREN_MAX: usize = 2 * NOTIFICATIONS_MAX;

/// Each notification of a request is stored with the namespace declarations that it inherits. This bounds their sum.
const INHERITED_BYTES_MAX: usize = 64 << 20;

const ADDRESS_BYTES_MAX: usize = 2_048;
const PARAMETERS_BYTES_MAX: usize = 6 << 10;

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Request {
    Notify(Notify),
    Subscribe(Box<Subscribe>),
    /// With the new termination time.
    Renew(Option<u64>),
    Unsubscribe,
    Pause,
    Resume,
    CreatePullPoint,
    /// With the maximum number.
    GetMessages(usize),
    DestroyPullPoint,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Notify {
    pub(super) wrapper: Wrapper,
    /// The topic of each notification, which is empty for a pull point, and its position in the request.
    pub(super) items: Vec<(String, Range<usize>)>,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Subscribe {
    pub(super) consumer: Url,
    /// The consumer's reference parameters as header blocks.
    pub(super) headers: String,
    pub(super) topic: Topic,
    pub(super) ends_ms: Option<u64>,
}

/// Reads a request that was sent to `resource`, and notes in `exchange` what its response needs.
pub(super) fn read(
    text: &str,
    resource: Option<Resource>,
    exchange: &mut Exchange,
    now_ms: u64,
) -> Result<(Operation, Request), Fault> {
    let envelope = xml::parse_request(text)
        .map_err(|problem| Fault::sender(format!("invalid XML: {problem}")))?;
    let body = exchange.open(&envelope)?;
    let operation = Operation::named(body.local_name()).filter(|_| body.namespace() == WSNT);
    let operation = operation.ok_or_else(|| unsupported(&body))?;
    if body.children().nth(CHILDREN_MAX).is_some() {
        let reason = format!(
            "the operation has more than {NOTIFICATIONS_MAX} notifications or other elements: split it"
        );
        return Err(Fault::sender(reason).or_kind(operation.general_fault()));
    }
    let request = match operation {
        Operation::Notify => notify(&body, resource.is_none()).map(Request::Notify),
        Operation::Subscribe => subscribe(&body, now_ms).map(|it| Request::Subscribe(it.into())),
        Operation::Renew => renew(&body, now_ms).map(Request::Renew),
        Operation::Unsubscribe => Ok(Request::Unsubscribe),
        Operation::PauseSubscription => Ok(Request::Pause),
        Operation::ResumeSubscription => Ok(Request::Resume),
        Operation::CreatePullPoint => Ok(Request::CreatePullPoint),
        Operation::GetMessages => maximum_number(&body).map(Request::GetMessages),
        Operation::DestroyPullPoint => Ok(Request::DestroyPullPoint),
    };
    let request = request.map_err(|fault| fault.or_kind(operation.general_fault()))?;
    Ok((operation, request))
}

fn unsupported(body: &Element<'_>) -> Fault {
    if body.is(WSNT, "GetCurrentMessage") {
        return Fault::sender("the broker keeps no current message of a topic")
            .or_kind(Kind::NoCurrentMessageOnTopic);
    }
    let (namespace, name) = (body.namespace(), excerpt(body.local_name()));
    Fault::sender(format!(
        "the operation {{{}}}{name} is not supported: the WSDL at /?wsdl lists the operations",
        excerpt(&namespace)
    ))
}

fn notify(body: &Element<'_>, needs_topics: bool) -> Result<Notify, Fault> {
    let (wrapper, mut items) = (Wrapper::of(body), Vec::new());
    let count_max = NOTIFICATIONS_MAX.min(INHERITED_BYTES_MAX / wrapper.start.len());
    for holder in Holder::all(body) {
        if items.len() == count_max {
            return Err(Fault::sender(format!(
                "the request has more than {count_max} notifications: split it"
            )));
        }
        let holder = holder.map_err(Fault::sender)?;
        let topic = match &holder.topic {
            _ if !needs_topics => String::new(),
            Some(expression) => Topic::read(expression)?.name,
            None => {
                let fault = Fault::sender("a NotificationMessage has no Topic");
                return Err(fault.or_kind(Kind::InvalidTopicExpression));
            }
        };
        items.push((topic, holder.element.range()));
    }
    if items.is_empty() {
        return Err(Fault::sender("the request has no NotificationMessage"));
    }
    Ok(Notify { wrapper, items })
}

fn subscribe(body: &Element<'_>, now_ms: u64) -> Result<Subscribe, Fault> {
    let topic = filter(body)?;
    if let Some(policy) = body
        .child(WSNT, "SubscriptionPolicy")
        .and_then(|it| it.children().next())
    {
        let (kind, element) = if policy.is(WSNT, "UseRaw") {
            (Kind::UnsupportedPolicyRequest, "UnsupportedPolicy")
        } else {
            (Kind::UnrecognizedPolicyRequest, "UnrecognizedPolicy")
        };
        let reason = format!(
            "the subscription policy {} is not supported",
            excerpt(policy.local_name())
        );
        let name = QualifiedName::of(&policy).within(element);
        return Err(Fault::sender(reason).or_kind(kind).with_extension(name));
    }
    let ends_ms = match body.child(WSNT, "InitialTerminationTime") {
        Some(time) => termination(&time, now_ms, Kind::UnacceptableInitialTerminationTime)?,
        None => None,
    };
    let reference = body.child(WSNT, "ConsumerReference");
    let reference =
        reference.ok_or_else(|| Fault::sender("the request has no ConsumerReference"))?;
    let address = reference.child(WSA, "Address").and_then(|it| it.text());
    let address = address.filter(|it| it.len() <= ADDRESS_BYTES_MAX);
    let consumer = address.and_then(|it| Url::parse(&it).ok()).ok_or_else(|| {
        Fault::sender(format!(
            "the ConsumerReference needs a wsa:Address with an http:// or https:// URL of up to {ADDRESS_BYTES_MAX} bytes"
        ))
    })?;
    Ok(Subscribe {
        consumer,
        headers: header_blocks(&reference)?,
        topic,
        ends_ms,
    })
}

fn filter(body: &Element<'_>) -> Result<Topic, Fault> {
    let mut topic = None;
    for filter in body
        .child(WSNT, "Filter")
        .iter()
        .flat_map(Element::children)
    {
        if !filter.is(WSNT, "TopicExpression") {
            let reason = format!(
                "the filter {} is not supported: use only TopicExpression",
                excerpt(filter.local_name())
            );
            let name = QualifiedName::of(&filter).within("UnknownFilter");
            return Err(Fault::sender(reason)
                .or_kind(Kind::InvalidFilter)
                .with_extension(name));
        }
        if topic.replace(Topic::read(&filter)?).is_some() {
            let reason =
                "the Filter has more than one TopicExpression: subscribe once for each topic";
            return Err(Fault::sender(reason).or_kind(Kind::InvalidTopicExpression));
        }
    }
    topic.ok_or_else(|| Fault::sender("a subscription needs a Filter with a TopicExpression"))
}

/// The reference parameters of an endpoint, marked as WS-Addressing requires.
fn header_blocks(reference: &Element<'_>) -> Result<String, Fault> {
    let mut blocks = String::new();
    for parameter in reference
        .child(WSA, "ReferenceParameters")
        .iter()
        .flat_map(Element::children)
    {
        let namespace = parameter.namespace();
        if namespace == WSA || Version::ALL.iter().any(|it| it.namespace() == namespace) {
            return Err(Fault::sender(
                "a reference parameter must not be an element of SOAP or WS-Addressing",
            ));
        }
        let mut mark = String::new();
        if parameter.attribute(WSA, "IsReferenceParameter").is_none() {
            let mut prefix = "wsa0".to_owned();
            while parameter.resolve(&prefix).is_some() {
                prefix.push('0');
            }
            mark = format!(r#" xmlns:{prefix}="{WSA}" {prefix}:IsReferenceParameter="true""#);
        }
        parameter.copy_to(&mut blocks, &mark);
        if blocks.len() > PARAMETERS_BYTES_MAX {
            return Err(Fault::sender(format!(
                "the reference parameters have more than {PARAMETERS_BYTES_MAX} bytes with their namespace declarations"
            )));
        }
    }
    Ok(blocks)
}

fn renew(body: &Element<'_>, now_ms: u64) -> Result<Option<u64>, Fault> {
    let time = body.child(WSNT, "TerminationTime");
    let time = time.ok_or_else(|| Fault::sender("the request has no TerminationTime"))?;
    termination(&time, now_ms, Kind::UnacceptableTerminationTime)
}

/// `None` for a subscription without an end.
fn termination(element: &Element<'_>, now_ms: u64, kind: Kind) -> Result<Option<u64>, Fault> {
    if element.has_flag(XSI, "nil") {
        return Ok(None);
    }
    let text = element.text().unwrap_or_default();
    let ends_ms = time::parse(&text, now_ms).filter(|it| *it > now_ms);
    ends_ms.map(Some).ok_or_else(|| {
        let reason = format!(
            "{:?} is not a time in the future: use a duration such as PT10M, a dateTime or xsi:nil",
            excerpt(&text)
        );
        let minimum = format!(
            "<wsnt:MinimumTime>{}</wsnt:MinimumTime>",
            time::date_time(now_ms)
        );
        Fault::sender(reason).or_kind(kind).with_extension(minimum)
    })
}

fn maximum_number(body: &Element<'_>) -> Result<usize, Fault> {
    let Some(element) = body.child(WSNT, "MaximumNumber") else {
        return Ok(usize::MAX);
    };
    match element.text().unwrap_or_default().parse() {
        Ok(number) => Ok(number),
        Err::<_, std::num::ParseIntError>(error)
            if *error.kind() == std::num::IntErrorKind::PosOverflow =>
        {
            Ok(usize::MAX)
        }
        Err(_) => Err(Fault::sender(
            "MaximumNumber must be a non-negative integer",
        )),
    }
}
