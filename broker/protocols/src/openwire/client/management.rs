//! Requests to ActiveMQ's scheduler and statistics plugin. Replies precede the response to the send.

use replicamq_core::{Primitive, PrimitiveMap, PrimitiveWriter};

use super::JOB_ID;
use super::convert::text_property;
use crate::openwire::{Destination, DestinationType, Message};

const SCHEDULER: &str = "ActiveMQ.Scheduler.Management";
const ACTION: &str = "AMQ_SCHEDULER_ACTION";

/// The plugin takes the text after its prefix as the destinations to report.
const QUEUE_STATISTICS: &str = "ActiveMQ.Statistics.Destinationqueue://>";

const MARKER: &str = "replicamqMigrationMarker";

/// A hundred years: a marker must never be delivered.
const MARKER_DELAY_MS: u64 = 100 * 365 * 24 * 3_600_000;

fn request(destination: Destination, properties: &[(&str, &str)]) -> Message {
    let mut map = PrimitiveWriter::new(properties.len());
    for (name, value) in properties {
        map.name(name).expect("the names are short").text(value);
    }
    Message {
        destination: Some(destination),
        marshalled_properties: Some(map.finish()),
        ..Message::default()
    }
}

fn scheduler() -> Destination {
    Destination {
        kind: DestinationType::Topic,
        physical_name: SCHEDULER.into(),
    }
}

fn for_interval(action: &str, first_ms: u64, last_ms: u64) -> Message {
    let properties = [
        (ACTION, action),
        ("ACTION_START_TIME", &*first_ms.to_string()),
        ("ACTION_END_TIME", &*last_ms.to_string()),
    ];
    request(scheduler(), &properties)
}

/// Asks for a copy of each job that is due from `first_ms` to `last_ms` inclusive, earliest first.
pub fn browse_jobs(reply_to: &Destination, first_ms: u64, last_ms: u64) -> Message {
    Message {
        reply_to: Some(reply_to.clone()),
        ..for_interval("BROWSE", first_ms, last_ms)
    }
}

/// Removes every job that is due from `first_ms` to `last_ms` inclusive.
pub fn remove_jobs(first_ms: u64, last_ms: u64) -> Message {
    for_interval("REMOVEALL", first_ms, last_ms)
}

pub fn remove_job(id: &str) -> Message {
    request(scheduler(), &[(ACTION, "REMOVE"), (JOB_ID, id)])
}

/// A message that becomes a job if the broker has a scheduler, and is delivered at once otherwise.
pub fn marker_job(destination: &Destination) -> Message {
    let delay = MARKER_DELAY_MS.to_string();
    let properties = [("AMQ_SCHEDULED_DELAY", &*delay), (MARKER, "true")];
    request(destination.clone(), &properties)
}

/// A marker that is due `delay_ms` after the next time of `cron`.
pub fn cron_marker_job(destination: &Destination, cron: &str, delay_ms: u64) -> Message {
    let delay = delay_ms.to_string();
    let properties = [
        ("AMQ_SCHEDULED_CRON", cron),
        ("AMQ_SCHEDULED_DELAY", &*delay),
        (MARKER, "true"),
    ];
    request(destination.clone(), &properties)
}

pub fn is_marker(message: &Message) -> bool {
    text_property(message, MARKER).is_some()
}

/// Asks for the depth of every queue. It is addressed to a temporary topic, so that a broker without
/// the plugin refuses it instead of creating a destination.
pub fn queue_statistics(reply_to: &Destination) -> Message {
    let destination = Destination {
        kind: DestinationType::TempTopic,
        physical_name: QUEUE_STATISTICS.into(),
    };
    Message {
        reply_to: Some(reply_to.clone()),
        ..request(destination, &[])
    }
}

/// The queue name and depth in a reply to [`queue_statistics`].
pub fn queue_depth(reply: &Message) -> Option<(String, u64)> {
    let map = PrimitiveMap::new(reply.content.as_deref()?);
    let (Primitive::Text(name), Primitive::Long(depth)) =
        (map.get("destinationName")?, map.get("size")?)
    else {
        return None;
    };
    let name = name.read().strip_prefix("queue://")?.to_owned();
    Some((name, depth.try_into().ok()?))
}
