//! Topic expressions. As in Apache CXF, the text of a Simple expression is the name of a broker topic.

use replicamq_core::Address;
use replicamq_core::xml::Escaped;
use serde::{Deserialize, Serialize};

use super::fault::{Fault, Kind};
use super::soap::WSNT;
use super::xml::{self, Declaration, Element, excerpt};

pub(super) const SIMPLE: &str = "http://docs.oasis-open.org/wsn/t-1/TopicExpression/Simple";

const NAME_BYTES_MAX: usize = 1_024;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Topic {
    /// With its prefix, if it has one.
    pub(super) name: String,
    /// The namespace of the name as a `QName`. It does not select the broker's topic.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(super) namespace: String,
}

impl Topic {
    /// Reads an element of `TopicExpressionType`.
    pub(super) fn read(expression: &Element<'_>) -> Result<Self, Fault> {
        if let Some(dialect) = expression
            .attribute("", "Dialect")
            .filter(|it| it != SIMPLE)
        {
            let reason = format!(
                "the topic dialect {} is not supported: use {SIMPLE}",
                excerpt(&dialect)
            );
            return Err(Fault::sender(reason).or_kind(Kind::TopicExpressionDialectUnknown));
        }
        let name = expression.text().unwrap_or_default();
        if !is_valid(&name) {
            let reason = format!(
                "{:?} is not the name of one topic: use up to {NAME_BYTES_MAX} bytes without white space, wildcards or lists",
                excerpt(&name)
            );
            return Err(Fault::sender(reason).or_kind(Kind::InvalidTopicExpression));
        }
        let namespace = expression
            .resolve(prefix(&name))
            .unwrap_or_default()
            .into_owned();
        Ok(Self { name, namespace })
    }

    /// A `Topic` element that needs no declarations of its ancestors.
    pub(super) fn element(&self) -> String {
        let prefix = prefix(&self.name);
        let own = if prefix == "wsnt" { "wsnt2" } else { "wsnt" };
        let declaration = match (prefix, &*self.namespace) {
            (prefix, "") if !prefix.is_empty() => String::new(),
            (prefix, namespace) => Declaration(prefix, namespace).to_string(),
        };
        let name = Escaped::content(&self.name);
        format!(
            r#"<{own}:Topic xmlns:{own}="{WSNT}"{declaration} Dialect="{SIMPLE}">{name}</{own}:Topic>"#
        )
    }
}

/// The broker's address of a topic.
pub(super) fn address(name: &str) -> String {
    format!("/topic/{name}")
}

fn prefix(name: &str) -> &str {
    let prefix = name.split_once(':').map(|(prefix, _)| prefix);
    prefix.filter(|it| xml::is_name(it)).unwrap_or_default()
}

/// Excludes the wildcards and lists of the broker, and those of the other topic dialects.
pub(super) fn is_valid(name: &str) -> bool {
    !name.contains(|it: char| it.is_whitespace() || ",*>|".contains(it))
        && !name.contains("//")
        && Address::parse(&address(name), NAME_BYTES_MAX).is_ok()
}
