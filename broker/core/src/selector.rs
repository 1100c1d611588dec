//! The message selector of JMS: which messages a subscription wants.
//!
//! A selector is a condition in a part of SQL-92, over the headers of a message: sections 3.8.1.1
//! to 3.8.1.3 of the JMS specification (2.0; Jakarta Messaging 3.1 says the same). It is parsed
//! once, and is then a tree that is evaluated for each message without allocating.
//!
//! Where the specification leaves room, or where ActiveMQ, whose users we serve, goes beyond it:
//!
//! - A value that is not there is NULL, and what is compared or computed with it is unknown. A
//!   message matches if the whole is true, neither if it is false nor if it is unknown.
//! - Values of unlike types compare false, with `<>`, `NOT IN`, `NOT LIKE` and `NOT BETWEEN`, too.
//!   ActiveMQ calls `'x' <> 1` true; the specification says "the value of the operation is false".
//! - Texts and booleans are not ordered: `<` with a literal text is refused, between two headers
//!   that turn out to be texts it is false. ActiveMQ orders the latter by their characters, which
//!   puts 10 before 9.
//! - Exact numbers are Java's `long`: they wrap, and the remainder has the sign of the dividend. All numbers
//!   are divided as approximate ones, as in ActiveMQ (`7 / 2 = 3.5`); the specification wants Java's
//!   promotion (`7 / 2 = 3`). The exact remainder of a division by zero is unknown: Java would throw.
//!   Approximate numbers are Java's `double`, infinities included.
//! - `JMSDestination` and `JMSReplyTo` are written as in ActiveMQ, `queue://a`, whatever clients write.
//! - Arithmetic with a boolean or a text is unknown. ActiveMQ throws, or joins texts.
//! - `NOT` binds less than a comparison, as in SQL: `NOT a = 1` is `NOT (a = 1)`. In ActiveMQ it is
//!   `(NOT a) = 1`.
//! - Taken from ActiveMQ: the remainder `%`, comments (`-- to the end of the line`, `/* … */`),
//!   hexadecimal and octal numbers, any expression before `IS NULL`, `IN` and `LIKE`, a comparison
//!   of conditions in parentheses. `IN` takes numbers, too. Identifiers are Java's: hyphens and
//!   dots have no place in them, and ActiveMQ has no quotes for them either.
//! - Not there: ActiveMQ's XPATH, XQUERY and functions.
//! - With [`StringNumbers::Convert`], which is for STOMP, whose headers are all texts, a text that
//!   meets a number is read as one, and a text that meets a boolean in `=` or `<>` is true if it is
//!   `true` in any case, else false. ActiveMQ reads `5.5` only where the other number is
//!   approximate; here it is a number everywhere. A text alone is no condition, as in ActiveMQ:
//!   write `urgent = TRUE`, not `urgent`.
//!
//! [`Compatibility::ActiveMq`] selects ActiveMQ's side of `NOT`, unlike types, ordered strings and `+`. Only
//! that concatenation allocates.

mod crossing;
mod error;
mod evaluate;
mod expression;
mod identifier;
mod lexer;
mod like;
pub(crate) mod limits;
mod list;
mod message;
mod number;
mod parser;
mod size;
mod value;

#[cfg(test)]
mod tests;

use std::cell::Cell;
use std::fmt;
use std::sync::Arc;

use replicamq_proto::store::v1::Message;

use crate::compatibility::{Compatibility, Difference};
use crate::message::provenance::Provenance;
use crate::selector::limits::SELECTOR_BYTES_MAX;
use crate::util::work;
use evaluate::Evaluation;
use expression::Expression;
use parser::Parser;
use size::Size;

pub(crate) use crossing::{Crossing, LocalSelector, Replay};
pub(crate) use error::SelectorError;
#[cfg(any(test, fuzzing))]
pub(crate) use error::SelectorFault;
pub use identifier::Identifier;
pub(crate) use message::message_value;
pub(crate) use message::property;
pub use message::{Redelivery, dead_letter_keys};
pub use value::Value;

/// ActiveMQ and Artemis choose the reading of texts in front of the selector.
const PREFIXES: [(&str, StringNumbers); 2] = [
    ("convert_string_expressions:", StringNumbers::Convert),
    ("no_convert_string_expressions:", StringNumbers::Keep),
];

/// The work of parsing one byte, and of evaluating one node of the tree.
const BYTE_WORK: u64 = 20;
const NODE_WORK: u64 = 15;

/// The memory of a short condition, which the limit on subscriptions bounds.
const SHORT_TREE_BYTES: usize = 256;

/// A longer name and value are not indexed, because every destination of a wildcard subscription would hold a copy.
const INDEXED_BYTES_MAX: usize = 512;

/// What a text is where a number or a boolean is on the other side.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StringNumbers {
    /// A text, which is unlike a number: JMS.
    Keep,
    /// A number, if it is written like one: STOMP.
    Convert,
}

/// A condition on messages: parsed, checked, and ready to be evaluated.
#[derive(Debug, Clone)]
pub struct Selector {
    text: String,
    strings: StringNumbers,
    dialect: Compatibility,
    condition: Expression,
    size: Size,
    /// Messages with one of these marks in `client_id` never match.
    excluded_origins: Vec<String>,
    /// Only messages that may cross this bridge match.
    crossing: Option<Box<Crossing>>,
    /// The length of the text as it was written, without what distinguishes its view.
    written_bytes: usize,
}

impl Selector {
    /// Parses a selector. `None`: it is empty or blank, which is to say that there is none.
    ///
    /// A prefix in the text, `convert_string_expressions:` or `no_convert_string_expressions:`,
    /// overrules `strings`; of several, the last one does.
    pub fn parse(text: &str, strings: StringNumbers) -> Result<Option<Self>, SelectorError> {
        Self::parse_in(text, strings, Compatibility::Native)
    }

    /// The same in a dialect.
    pub fn parse_in(
        text: &str,
        strings: StringNumbers,
        dialect: Compatibility,
    ) -> Result<Option<Self>, SelectorError> {
        if text.len() > SELECTOR_BYTES_MAX {
            return Err(SelectorError::TooLong { bytes: text.len() });
        }
        let (start, strings) = after_prefixes(text, strings);
        if text[start..].trim().is_empty() {
            return Ok(None);
        }
        work::charge(text.len() as u64 * BYTE_WORK);
        let condition = Parser::parse(text, start, dialect)
            .map_err(|place| SelectorError::at(text, start, place))?;
        Ok(Some(Self {
            text: text.to_owned(),
            strings,
            dialect,
            size: Size::of(&condition),
            condition,
            excluded_origins: Vec::new(),
            crossing: None,
            written_bytes: text.len(),
        }))
    }

    /// Whether the condition is true of whatever `lookup` knows. Unknown is not true.
    pub(crate) fn matches<'v>(&'v self, lookup: &impl Fn(&'v Identifier) -> Value<'v>) -> bool {
        self.evaluate(lookup) == Some(true)
    }

    /// The same in three values; `None` is unknown.
    pub fn evaluate<'v>(&'v self, lookup: &impl Fn(&'v Identifier) -> Value<'v>) -> Option<bool> {
        Evaluation::new(self.strings, self.dialect, lookup).truth(&self.condition)
    }

    /// Whether the condition is true of a stored message, redelivered as is said beside it.
    pub fn matches_message(&self, message: &Message, redelivery: Redelivery) -> bool {
        if (self.excluded_origins.iter()).any(|it| it == Provenance::of(message).sender)
            || (self.crossing.as_ref()).is_some_and(|crossing| !crossing.permits(message))
        {
            return false;
        }
        let fields = 2 * message.headers.len() + message.properties.len() / 8;
        work::charge(self.work() + self.size.lookups * fields as u64);
        let has_other = Cell::new(false);
        let is_true = self.matches(&|identifier| {
            let value = message_value(message, redelivery, identifier);
            has_other.set(has_other.get() || value == Value::Other);
            value
        });
        if !has_other.get() {
            return is_true;
        }
        work::charge(self.work() + work::VISIT);
        let copies = message::Copies::of(message);
        self.matches(&|identifier| {
            let text = copies.get(identifier).map(Value::Str);
            text.unwrap_or_else(|| message_value(message, redelivery, identifier))
        })
    }

    /// A header or property, and the only text in it with which the condition can be true; none if
    /// there is no such one. Many selectors are quickly told apart by it.
    pub(crate) fn asked_text(&self) -> Option<(&Identifier, &str)> {
        self.condition.asked_text().filter(|(identifier, text)| {
            let name_bytes = match identifier {
                Identifier::Property(name) => name.len(),
                Identifier::Header(_) => 0,
            };
            name_bytes + text.len() <= INDEXED_BYTES_MAX
        })
    }

    /// The work of evaluating it for a message with a few short headers.
    pub(crate) fn work(&self) -> u64 {
        self.size.nodes * NODE_WORK
    }

    /// How many of `messages_max` messages one step can evaluate it for.
    pub(crate) fn page_size(selector: Option<&Self>, messages_max: usize) -> usize {
        let affordable = selector.and_then(|it| usize::try_from(work::STEP / it.work()).ok());
        affordable.map_or(messages_max, |it| messages_max.min(it.max(1)))
    }

    /// The same condition, for messages that are from none of these origins. The first one must be
    /// unique. Views are shared by selector text, so it is appended behind a character that the
    /// text of no other selector can end with.
    pub(crate) fn excluding(&self, origins: Vec<String>) -> Self {
        let unique = origins.first().map_or("", |origin| origin);
        Self {
            text: format!("{}\n{unique}\n\0", self.text),
            excluded_origins: origins,
            ..self.clone()
        }
    }

    /// The same condition, for messages that may cross a bridge. Its text is unique as in `excluding`.
    pub(crate) fn for_bridge(&self, crossing: Crossing) -> Self {
        Self {
            text: format!("{}\n{crossing:?}\n\0", self.text),
            crossing: Some(Box::new(crossing)),
            ..self.clone()
        }
    }

    /// The text without the suffix of `excluding` or `for_bridge`.
    pub(crate) fn condition_text(&self) -> &str {
        &self.text[..self.written_bytes]
    }

    /// The memory that counts towards the limit on all selectors: the text, and the tree unless it is short.
    pub(crate) fn bytes(selector: Option<&Arc<Self>>) -> usize {
        selector.map_or(0, |it| {
            it.text.len() + it.size.bytes.saturating_sub(SHORT_TREE_BYTES)
        })
    }

    pub(crate) fn is_activemq(&self) -> bool {
        self.dialect.selects(Difference::Selectors)
    }

    /// The selector as it was written, prefixes included.
    pub(crate) fn as_str(&self) -> &str {
        &self.text
    }
}

/// Whether a selector, if there is one, is true of a message that was not delivered yet.
pub(crate) fn wants(selector: Option<&Selector>, message: &Message) -> bool {
    selector.is_none_or(|selector| selector.matches_message(message, Redelivery::default()))
}

impl fmt::Display for Selector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

/// Two selectors are equal if they were written alike and read texts alike: one that only means
/// the same is another one, as for ActiveMQ's durable subscriptions. The dialect does not count, or
/// a change of the `compatibility` key would replace durable subscriptions and delete their messages.
impl PartialEq for Selector {
    fn eq(&self, other: &Self) -> bool {
        self.text == other.text && self.strings == other.strings
    }
}

impl Eq for Selector {}

/// A stored selector without the prefix that the STOMP session adds.
pub(crate) fn as_written(text: &str) -> &str {
    let [(added, _), _] = PREFIXES;
    text.strip_prefix(added).unwrap_or(text)
}

/// Where the condition begins, and how it reads texts.
fn after_prefixes(text: &str, mut strings: StringNumbers) -> (usize, StringNumbers) {
    let mut rest = text;
    while let Some((after, chosen)) = PREFIXES
        .iter()
        .find_map(|(prefix, chosen)| Some((rest.strip_prefix(prefix)?, *chosen)))
    {
        rest = after;
        strings = chosen;
    }
    (text.len() - rest.len(), strings)
}

/// Whether two subscribers ask for the same selector, whichever protocols they use.
pub(crate) fn is_same_text(one: Option<&Arc<Selector>>, other: Option<&Arc<Selector>>) -> bool {
    let [one, other] = [one, other].map(|it| it.map(|it| as_written(&it.text).trim()));
    one == other
}
