//! Destinations as OpenWire has them, and as they are written everywhere else: `/queue/orders`.

use std::borrow::Cow;
use std::fmt;

use super::structure::{Coded, Encode};
use super::write::Writer;
use super::{Destination, DestinationType};

/// What stands between the parts of a list.
const COMMA: char = ',';

const TYPES: [DestinationType; 4] = [
    DestinationType::Queue,
    DestinationType::Topic,
    DestinationType::TempQueue,
    DestinationType::TempTopic,
];

impl DestinationType {
    /// How a name begins that says of which type it is: within a list, and as STOMP has it.
    fn spellings(self) -> [&'static str; 2] {
        match self {
            Self::Queue => ["queue://", "/queue/"],
            Self::Topic => ["topic://", "/topic/"],
            Self::TempQueue => ["temp-queue://", "/remote-temp-queue/"],
            Self::TempTopic => ["temp-topic://", "/remote-temp-topic/"],
        }
    }

    fn scheme(self) -> &'static str {
        let [scheme, _] = self.spellings();
        scheme
    }
}

impl Destination {
    /// The address for the core. One destination may be a list of several, each with a type of its own
    /// or with that of the whole. Options behind a `?` are for the client's library.
    pub fn address(&self) -> String {
        let name = &*self.physical_name;
        self.address_of(name.split_once('?').map_or(name, |(name, _)| name).trim())
    }

    /// The address that another broker means: a name that it has stored is taken as it is.
    pub(super) fn exact_address(&self) -> String {
        self.address_of(&self.physical_name)
    }

    fn address_of(&self, name: &str) -> String {
        if !name.contains(COMMA) {
            let [_, prefix] = self.kind.spellings();
            return [prefix, name].concat();
        }
        let parts = name.split(COMMA).map(str::trim);
        let parts = parts.filter(|part| !part.is_empty()).map(|part| {
            let has_type = TYPES.iter().any(|kind| part.starts_with(kind.scheme()));
            let scheme = if has_type { "" } else { self.kind.scheme() };
            [scheme, part].concat()
        });
        parts.collect::<Vec<String>>().join(",")
    }
}

/// As in `queue://orders`.
impl fmt::Display for Destination {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}{}", self.kind.scheme(), self.physical_name)
    }
}

/// A stored address, on its way to a client.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Place<'a> {
    pub(super) kind: DestinationType,
    pub(super) name: Cow<'a, str>,
}

impl<'a> Place<'a> {
    /// None if it is no address: in `reply-to` a client writes what it likes.
    pub(super) fn parse(address: &'a str) -> Option<Self> {
        if address.contains(COMMA) {
            return Self::parse_list(address);
        }
        let spelled = TYPES.into_iter().find_map(|kind| {
            let mut spellings = kind.spellings().into_iter();
            let name = spellings.find_map(|spelling| address.strip_prefix(spelling));
            Some((kind, name?))
        });
        let (kind, name) = match spelled {
            Some(spelled) => spelled,
            None if address.starts_with('/') || address.contains("://") => return None,
            None => (DestinationType::Queue, address),
        };
        let name = Cow::Borrowed(name);
        (!name.is_empty()).then_some(Self { kind, name })
    }

    fn parse_list(address: &'a str) -> Option<Self> {
        let parts = address.split(COMMA).map(str::trim);
        let parts: Vec<Self> = parts.map(Place::parse).collect::<Option<_>>()?;
        let kind = parts.first()?.kind;
        // As in ActiveMQ's clients, only a part of another type has a scheme.
        let names = parts.iter().map(|part| {
            let scheme = if part.kind == kind {
                ""
            } else {
                part.kind.scheme()
            };
            [scheme, &part.name].concat()
        });
        Some(Self {
            kind,
            name: names.collect::<Vec<String>>().join(",").into(),
        })
    }
}

/// The destination at a stored address.
pub(crate) fn destination_of(address: &str) -> Option<Destination> {
    Place::parse(address).map(Destination::from)
}

impl Encode for Place<'_> {
    fn code(&self) -> u8 {
        Destination::CODE + self.kind as u8
    }

    fn write(&self, writer: &mut Writer<'_>) {
        writer.text(Some(&self.name));
    }
}

impl From<Place<'_>> for Destination {
    fn from(place: Place<'_>) -> Self {
        Self {
            kind: place.kind,
            physical_name: place.name.as_ref().into(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn destination(kind: DestinationType, name: &str) -> Destination {
        Destination {
            kind,
            physical_name: name.into(),
        }
    }

    #[test]
    fn each_type_has_its_address_and_comes_back() {
        for (kind, name, address) in [
            (DestinationType::Queue, "a.b", "/queue/a.b"),
            (DestinationType::Topic, "a/b", "/topic/a/b"),
            (
                DestinationType::TempQueue,
                "ID:h-1:2",
                "/remote-temp-queue/ID:h-1:2",
            ),
            (
                DestinationType::TempTopic,
                "ID:h-1:2",
                "/remote-temp-topic/ID:h-1:2",
            ),
            (DestinationType::Topic, "a,b", "topic://a,topic://b"),
        ] {
            let destination = destination(kind, name);
            assert_eq!(destination.address(), address);
            let back = Place::parse(address).unwrap();
            assert_eq!(back.kind, kind);
            if !name.contains(COMMA) {
                assert_eq!(back.name, name);
            }
        }
    }

    #[test]
    fn a_list_may_be_of_several_types() {
        let list = destination(DestinationType::Queue, "a, topic://b ,,queue://c");
        assert_eq!(list.address(), "queue://a,topic://b,queue://c");
        let back = Place::parse("/queue/a,/topic/b").unwrap();
        assert_eq!(back.name, "a,topic://b");
        assert_eq!(Place::parse("/queue/a,/x/b"), None);
    }

    #[test]
    fn options_are_not_part_of_the_name() {
        let optional = destination(DestinationType::Queue, " a?consumer.prefetchSize=1,2");
        assert_eq!(optional.address(), "/queue/a");
    }

    #[test]
    fn what_a_client_made_up_is_no_destination() {
        assert_eq!(Place::parse("plain").unwrap().name, "plain");
        for text in ["", "/queue/", "/exchange/x", "http://x"] {
            assert_eq!(Place::parse(text), None, "{text}");
        }
    }
}
