//! Topic names and filters in MQTT's syntax, for operators.

use replicamq_core::mqtt::Filter;

use crate::mqtt::topic;

/// The MQTT topic of an address such as `/topic/a.b`.
pub fn topic(address: &str) -> String {
    topic::name(address).into_owned()
}

/// The broker's name of an MQTT topic.
///
/// # Errors
/// The text is not the name of a topic.
pub fn broker_name(name: &str) -> Result<String, String> {
    let address = topic::destination(name).map_err(|invalid| invalid.to_string())?;
    let name = address.strip_prefix("/topic/").map(str::to_owned);
    name.ok_or_else(|| "this name stands for a queue or a temporary topic".to_owned())
}

/// The text with which a client subscribed.
pub fn filter(filter: &Filter) -> String {
    let levels = filter.pattern.split('.').map(|level| match level {
        "*" => "+".to_owned(),
        ">" => "#".to_owned(),
        _ => topic(&format!("/topic/{level}")),
    });
    let text = levels.collect::<Vec<_>>().join("/");
    match &filter.share {
        Some(share) => format!("$share/{share}/{text}"),
        None => text,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn filters_and_topics_are_shown_as_the_client_wrote_them() {
        for text in ["#", "a.b/+/*/>/#", "/a//b,c?/", "$share/workers/jobs/+"] {
            assert_eq!(filter(&topic::filter(text).unwrap()), text);
        }
        assert_eq!(broker_name("a/b.c").unwrap(), "a.b/c");
        assert!(broker_name("a/#").is_err() && broker_name("$queue/a").is_err());
    }
}
