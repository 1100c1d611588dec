//! XMPP addresses, and the topics that they name.

use std::fmt;

use replicamq_core::Address;
use replicamq_core::xml::is_xml_char;

/// Each part of a JID (RFC 7622).
const PART_BYTES_MAX: usize = 1023;

/// `local@domain/resource`. The parts are taken as written, without case folding, because topic names are case-sensitive.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Jid {
    pub(super) local: Option<Name>,
    pub(super) domain: String,
    pub(super) resource: Option<String>,
}

/// A local part that names exactly one topic.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Name(String);

impl Name {
    pub(super) fn parse(text: &str) -> Result<Self, &'static str> {
        if !is_part(text) || text.contains(is_reserved) || text.contains(':') {
            return Err("a name has 1 to 1023 bytes, without spaces or any of \"&'/:<>@");
        }
        // In a JMS destination, `?` starts the options.
        if text.contains('?') || Address::parse(text, PART_BYTES_MAX).is_err() {
            return Err("a name must be one topic, without a wildcard, a comma or a question mark");
        }
        Ok(Self(text.to_owned()))
    }

    pub(super) fn as_str(&self) -> &str {
        &self.0
    }

    pub(super) fn topic(&self) -> String {
        format!("/topic/{}", self.0)
    }
}

impl Jid {
    pub(super) fn parse(text: &str) -> Result<Self, &'static str> {
        let (bare, resource) = match text.split_once('/') {
            Some((bare, resource)) => (bare, Some(resource)),
            None => (text, None),
        };
        let (local, domain) = match bare.split_once('@') {
            Some((local, domain)) => (Some(Name::parse(local)?), domain),
            None => (None, bare),
        };
        if !is_domain(domain) || !resource.is_none_or(is_part) {
            return Err("the address is not of the form name@domain/resource");
        }
        Ok(Self {
            local,
            domain: domain.to_owned(),
            resource: resource.map(str::to_owned),
        })
    }

    pub(super) fn bare(&self) -> Self {
        Self {
            local: self.local.clone(),
            domain: self.domain.clone(),
            resource: None,
        }
    }
}

impl fmt::Display for Jid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(local) = &self.local {
            write!(f, "{}@", local.as_str())?;
        }
        f.write_str(&self.domain)?;
        match &self.resource {
            Some(resource) => write!(f, "/{resource}"),
            None => Ok(()),
        }
    }
}

/// The address that the broker has bound to a stream.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Account {
    pub(super) user: Name,
    pub(super) domain: String,
    /// `user@domain/resource`.
    pub(super) full: String,
}

impl Account {
    pub(super) fn new(user: Name, domain: &str, resource: &str) -> Self {
        Self {
            full: format!("{}@{domain}/{resource}", user.as_str()),
            domain: domain.to_owned(),
            user,
        }
    }
}

/// Whether the text can be a part of a JID. A resource has no further restrictions.
pub(super) fn is_part(text: &str) -> bool {
    let is_allowed = |it: char| is_xml_char(it) && !it.is_control();
    (1..=PART_BYTES_MAX).contains(&text.len()) && text.chars().all(is_allowed)
}

pub(super) fn is_domain(text: &str) -> bool {
    is_part(text) && !text.contains(is_reserved)
}

fn is_reserved(character: char) -> bool {
    character.is_whitespace() || "\"&'/<>@".contains(character)
}
