//! Turns the `destination` header into an address for the core, reading it as ActiveMQ does.

use std::borrow::Cow;

use replicamq_core::trim_address;

/// Every prefix that names the type of a destination.
const PREFIXES: [&str; 10] = [
    "/queue/",
    "/topic/",
    "/temp-queue/",
    "/temp-topic/",
    "/remote-temp-queue/",
    "/remote-temp-topic/",
    "queue://",
    "topic://",
    "temp-queue://",
    "temp-topic://",
];

/// Removes options behind a `?`, which are for client libraries, and white space around a name. A name
/// with an unknown prefix, such as `/test`, is a queue.
pub(super) fn address(destination: &str) -> Cow<'_, str> {
    if !destination.contains(',') {
        return entry(destination);
    }
    let entries: Vec<Cow<'_, str>> = destination.split(',').map(entry).collect();
    entries.join(",").into()
}

fn entry(text: &str) -> Cow<'_, str> {
    let name = text.split_once('?').map_or(text, |(name, _)| name);
    let name = name.trim();
    if PREFIXES.iter().any(|prefix| name.starts_with(prefix)) {
        trim_address(name)
    } else if name.starts_with('/') || name.contains("://") {
        format!("/queue/{name}").into()
    } else {
        name.into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unknown_prefix_is_part_of_a_queue_name() {
        for (written, expected) in [
            ("/test", "/queue//test"),
            ("jms://a", "/queue/jms://a"),
            (" /topic/a?x=1", "/topic/a"),
            ("/topic/a,b,/c", "/topic/a,b,/queue//c"),
            ("/temp-queue/a", "/temp-queue/a"),
            ("a", "a"),
            ("/queue/ a\t?x=1", "/queue/a"),
            ("a ,/topic/ b", "a,/topic/b"),
        ] {
            assert_eq!(address(written), expected);
        }
    }
}
