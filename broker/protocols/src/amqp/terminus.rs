//! The source and target that a client asks for (OASIS AMQP 1.0, section 3.5), with Apache's JMS filters.

use super::descriptor;
use super::fields::{Fields, Map, Symbols};
use super::outcome::{Outcome, REJECTED, State};
use super::types::{DecodeError, Items, Reader, Value};

/// The capabilities of a terminus that the broker honours, and therefore echoes.
const CAPABILITIES: [&str; 6] = [
    "queue",
    "topic",
    "temporary-queue",
    "temporary-topic",
    "shared",
    "global",
];

/// The fields that sources and targets have in common.
#[derive(Debug, Clone, Copy)]
pub(super) struct Node<'a> {
    pub(super) address: Option<&'a str>,
    pub(super) durability: u32,
    pub(super) is_dynamic: bool,
    pub(super) capabilities: Symbols<'a>,
}

impl<'a> Node<'a> {
    /// Reads up to the dynamic node properties; the capabilities follow later.
    fn decode(fields: &mut Fields<'a>) -> Result<Self, DecodeError> {
        let node = Self {
            address: fields.text()?.filter(|address| !address.is_empty()),
            durability: fields.number()?.unwrap_or(0),
            is_dynamic: fields.skip(2)?.flag()?,
            capabilities: Symbols::NONE,
        };
        if let Value::Map(properties) = fields.0.field()?
            && let Some(policy) = Map(properties).get("lifetime-policy")
            && !matches!(policy, Value::Null | Value::Described(_) | Value::Symbol(_))
        {
            return Err(DecodeError::Expected(
                "a lifetime-policy such as delete-on-close",
            ));
        }
        Ok(node)
    }

    /// Whether an address without a prefix names a topic.
    pub(super) fn is_topic(&self) -> bool {
        let has = |capability| self.capabilities.contains(capability);
        has("topic") || has("temporary-topic") || (has("shared") && !has("queue"))
    }

    pub(super) fn honoured_capabilities(&self) -> Vec<&'static str> {
        let known = CAPABILITIES.into_iter();
        known.filter(|it| self.capabilities.contains(it)).collect()
    }
}

/// An entry of a filter set, as the client encoded it.
#[derive(Debug, Clone, Copy)]
pub(super) struct Filter<'a> {
    pub(super) key: &'a [u8],
    pub(super) value: &'a [u8],
}

#[derive(Debug)]
pub(super) struct Source<'a> {
    pub(super) node: Node<'a>,
    pub(super) is_copy: bool,
    pub(super) selector: Option<(&'a str, Filter<'a>)>,
    pub(super) no_local: Option<Filter<'a>>,
    pub(super) default_outcome: Option<Outcome>,
    /// False only if the source lists its outcomes and `rejected` is not among them.
    pub(super) supports_rejected: bool,
}

impl<'a> Source<'a> {
    pub(super) fn decode(value: Value<'a>) -> Result<Option<Self>, DecodeError> {
        let mut fields = match Fields::of(value)? {
            None => return Ok(None),
            Some((descriptor::SOURCE, fields)) => fields,
            Some(_) => return Err(DecodeError::Expected("a source")),
        };
        let mut node = Node::decode(&mut fields)?;
        let is_copy = fields.text()? == Some("copy");
        let Map(filters) = fields.map()?;
        let default_outcome = State::decode(fields.composite()?)?.outcome;
        let outcomes = fields.symbols()?;
        node.capabilities = fields.symbols()?;
        let mut source = Self {
            node,
            is_copy,
            selector: None,
            no_local: None,
            default_outcome,
            supports_rejected: outcomes.is_empty() || outcomes.contains(REJECTED),
        };
        source.read_filters(filters)?;
        Ok(Some(source))
    }

    /// Other filters are left out of the answer, which tells the client that they are not applied.
    fn read_filters(&mut self, mut entries: Items<'a>) -> Result<(), DecodeError> {
        while entries.remaining() > 0 {
            let filter = Filter {
                key: entries.raw_field()?,
                value: entries.raw_field()?,
            };
            let Value::Described(described) = Reader::new(filter.value).value()? else {
                continue;
            };
            match descriptor::code(described.descriptor) {
                Some(descriptor::SELECTOR_FILTER) => {
                    let text = described.value()?.text();
                    let text = text.ok_or(DecodeError::Expected("a string as the selector"))?;
                    self.selector = Some((text, filter));
                }
                Some(descriptor::NO_LOCAL_FILTER) => self.no_local = Some(filter),
                _ => {}
            }
        }
        Ok(())
    }
}

#[derive(Debug)]
pub(super) enum Target<'a> {
    Node(Node<'a>),
    Coordinator,
}

impl<'a> Target<'a> {
    pub(super) fn decode(value: Value<'a>) -> Result<Option<Self>, DecodeError> {
        match Fields::of(value)? {
            None => Ok(None),
            Some((descriptor::COORDINATOR, _)) => Ok(Some(Self::Coordinator)),
            Some((descriptor::TARGET, mut fields)) => {
                let mut node = Node::decode(&mut fields)?;
                node.capabilities = fields.symbols()?;
                Ok(Some(Self::Node(node)))
            }
            Some(_) => Err(DecodeError::Expected("a target or coordinator")),
        }
    }
}
