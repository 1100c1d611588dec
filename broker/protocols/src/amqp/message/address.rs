//! AMQP addresses, as ActiveMQ writes them, and the addresses of the core.

use std::borrow::Cow;

use replicamq_core::trim_address;

/// The scheme and the core's prefix of each type of destination, in the order of the JMS mapping's type codes.
const TYPES: [(&str, &str); 4] = [
    ("queue://", "/queue/"),
    ("topic://", "/topic/"),
    ("temp-queue://", "/remote-temp-queue/"),
    ("temp-topic://", "/remote-temp-topic/"),
];

/// The names under which a connection's own temporary destinations appear in its deliveries.
const OWN: [(&str, u8); 2] = [("/temp-queue/", 2), ("/temp-topic/", 3)];

/// The core's address. A name without a prefix is a queue unless `is_topic`.
pub(crate) fn address(amqp: &str, is_topic: bool) -> String {
    typed_address(amqp, is_topic.into())
}

/// As [`address`], with the JMS mapping's type code for a name without a prefix.
pub(super) fn typed_address(amqp: &str, type_code: u8) -> String {
    let amqp = &*trim_address(amqp);
    let (type_code, name) = split(amqp).unwrap_or((type_code, amqp));
    let found = TYPES.get(usize::from(type_code));
    [found.map_or("/queue/", |(_, prefix)| prefix), name].concat()
}

/// The address that an AMQP client can send to.
pub(crate) fn amqp_address(core: &str) -> Cow<'_, str> {
    let (type_code, name) = split_core(core);
    match TYPES.get(usize::from(type_code)) {
        Some((scheme, _)) if !core.starts_with(scheme) => [scheme, name].concat().into(),
        _ => core.into(),
    }
}

/// The JMS mapping's code for the type of a destination.
pub(super) fn type_code(core: &str) -> u8 {
    split_core(core).0
}

fn split_core(core: &str) -> (u8, &str) {
    let own = || {
        OWN.iter()
            .find_map(|(prefix, code)| Some((*code, core.strip_prefix(prefix)?)))
    };
    split(core).or_else(own).unwrap_or((0, core))
}

fn split(address: &str) -> Option<(u8, &str)> {
    (0..).zip(TYPES).find_map(|(code, (scheme, prefix))| {
        let name = address.strip_prefix(scheme);
        Some((code, name.or_else(|| address.strip_prefix(prefix))?))
    })
}
