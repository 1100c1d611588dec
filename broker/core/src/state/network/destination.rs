//! Destinations as bridges name them, and the lists that select which of them a bridge carries.

use std::fmt;
use std::sync::Arc;

use crate::api::address::{ADVISORIES, Address, DestinationKind};
use crate::api::network::BridgeOptions;
use crate::pattern::{Pattern, is_wild};

/// A destination or a wildcard. It need not exist on this broker.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Destination {
    pub(crate) kind: DestinationKind,
    pub(crate) is_temporary: bool,
    pub(crate) name: Arc<str>,
}

impl Destination {
    pub(crate) fn new(address: Address<'_>, is_temporary: bool) -> Self {
        Self {
            kind: address.kind,
            is_temporary,
            name: address.name.into(),
        }
    }

    pub(crate) fn as_address(&self) -> Address<'_> {
        Address {
            kind: self.kind,
            name: &self.name,
        }
    }

    /// The address in its forwarded messages.
    pub(crate) fn canonical(&self) -> String {
        let prefix = if self.is_temporary {
            "remote-temp-"
        } else {
            ""
        };
        format!("/{prefix}{}/{}", self.kind.as_str(), self.name)
    }

    /// `None` unless it is a wildcard.
    pub(crate) fn pattern(&self) -> Option<Pattern> {
        let is_pattern = !self.is_temporary && is_wild(&self.name);
        is_pattern.then(|| Pattern::parse(&self.name).ok())?
    }

    /// Each broker has its own advisories.
    pub(crate) fn is_advisory(&self) -> bool {
        self.kind == DestinationKind::Topic && self.name.starts_with(ADVISORIES)
    }
}

/// As in `queue://orders`.
impl fmt::Display for Destination {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let prefix = if self.is_temporary { "temp-" } else { "" };
        write!(f, "{prefix}{}://{}", self.kind.as_str(), self.name)
    }
}

type Patterns = Vec<(DestinationKind, Pattern)>;

/// The destinations that a bridge carries.
#[derive(Debug)]
pub(crate) struct Filter {
    /// `None` includes all.
    included: Option<Patterns>,
    excluded: Patterns,
    has_temporaries: bool,
}

impl Filter {
    pub(crate) fn new(options: &BridgeOptions) -> Self {
        let mut included = patterns(&options.static_destinations);
        if !options.static_bridge {
            included.extend(patterns(&options.included_destinations));
        }
        let is_limited = options.static_bridge || !options.included_destinations.is_empty();
        Self {
            included: is_limited.then_some(included),
            excluded: patterns(&options.excluded_destinations),
            has_temporaries: options.temporary_destinations && !options.static_bridge,
        }
    }

    /// Whether it carries a destination. For a wildcard: whether it may carry some of its matches.
    pub(crate) fn permits(&self, destination: &Destination) -> bool {
        if destination.is_temporary {
            return self.has_temporaries;
        }
        let name = &*destination.name;
        let any = |patterns: &Patterns, test: &dyn Fn(&Pattern) -> bool| {
            let mut all = patterns.iter();
            all.any(|(kind, pattern)| *kind == destination.kind && test(pattern))
        };
        let may_match = |pattern: &Pattern| is_wild(name) || pattern.matches(name);
        !destination.is_advisory()
            && !any(&self.excluded, &|pattern| pattern.covers(name))
            && (self.included.as_ref()).is_none_or(|included| any(included, &may_match))
    }
}

/// An entry that is not an address matches nothing; the configuration rejects those of this broker.
fn patterns(entries: &[String]) -> Patterns {
    let addresses = entries
        .iter()
        .flat_map(|entry| Address::parse_all(entry, usize::MAX).unwrap_or_default());
    addresses
        .filter_map(|address| Some((address.kind, Pattern::parse(address.name).ok()?)))
        .collect()
}
