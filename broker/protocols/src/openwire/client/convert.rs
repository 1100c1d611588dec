//! Converts the messages and scheduled jobs that ActiveMQ dispatches to their stored form.

use replicamq_core::header::USER_ID;
use replicamq_core::{Compatibility, PrimitiveMap, Repeat, Schedule};
use replicamq_proto::store::v1::{self as store, Header};

use crate::amqp::message::activemq::unwrap;
use crate::openwire::store::restore_ids;
use crate::openwire::store::{PROPERTIES_MAX, without};
use crate::openwire::{Destination, Message, MessageId, Unfit};
use crate::plain::{self, InflateLimit};

/// The property that names the job of a scheduled message.
pub const JOB_ID: &str = "scheduledJobId";

/// The id of a job that a client scheduled has at least the colons of `ID:connection:session:producer:number`.
const CLIENT_JOB_COLONS_MIN: usize = 4;

/// ActiveMQ rounds a job's start up by as much as 500 ms, and a measured due time is as much late again.
const ROUNDING_MS: u64 = 1_000;

/// A property of any simple type, as text.
pub fn text_property(message: &Message, name: &str) -> Option<String> {
    let value = PrimitiveMap::new(message.marshalled_properties.as_deref()?).get(name)?;
    plain::text(&value).map(String::from)
}

/// A message as it was stored in `destination`. Unlike a new message, it keeps its authenticated user,
/// its arrival time and all properties, including any that would schedule it.
pub fn stored(mut message: Message, destination: &Destination) -> Result<store::Message, Unfit> {
    if message.data_structure.is_some() {
        return Err(Unfit::Advisory);
    }
    let properties = message.marshalled_properties.take().unwrap_or_default();
    let mut map = PrimitiveMap::new(&properties);
    if map.has_more_than(PROPERTIES_MAX) {
        return Err(Unfit::TooManyProperties);
    }
    map.try_for_each(|property| property.map(drop))?;
    let (user, arrival_ms) = (message.user_id.take(), message.broker_in_time);
    message.destination = Some(destination.clone());
    let send_id = message.message_id.as_ref().and_then(MessageId::send_id);
    let (mut stored, _) = message.into_stored()?;
    stored.destination = destination.exact_address();
    stored.properties = properties;
    restore_ids(&mut stored, send_id.as_deref());
    stored.broker_in_ms = arrival_ms.try_into().unwrap_or(0);
    stored.headers.extend(user.map(|value| Header {
        name: USER_ID.to_owned(),
        value,
    }));
    unwrapped(stored)
}

fn unwrapped(message: store::Message) -> Result<store::Message, Unfit> {
    Ok(unwrap(&message, InflateLimit::DEFAULT)?.unwrap_or(message))
}

/// A scheduled job, from the copy that ActiveMQ sends to a browser.
///
/// ActiveMQ overwrites the copy's id, `JMSType` and delivery mode, and does not tell how often the job has
/// run. The message is therefore persistent, has no type, and gets an id derived from the job's.
#[derive(Debug, Clone)]
pub struct BrowsedJob {
    pub message: store::Message,
    pub schedule: Schedule,
    /// When the first delivery was due by the producer's clock, if that is known.
    first_due_ms: Option<u64>,
}

impl BrowsedJob {
    pub fn new(id: &str, mut copy: Message) -> Result<Self, Unfit> {
        copy.destination = copy.original_destination.take();
        copy.jms_type = None;
        copy.persistent = true;
        let properties = copy.marshalled_properties.take().unwrap_or_default();
        if let Some(Err(malformed)) = PrimitiveMap::new(&properties).find(Result::is_err) {
            return Err(malformed.into());
        }
        copy.marshalled_properties = Some(without(&properties, |name| name.is_in_java(JOB_ID)));
        let user = copy.user_id.take();
        let (mut message, schedule) = copy.into_stored_in(false, Compatibility::ActiveMq)?;
        // A job id has the form of a message id of its producer, and may equal a real one. It also
        // recurs after a restart of ActiveMQ, and a failover client would discard the second message.
        let bare_id = id.strip_prefix("ID:").unwrap_or(id);
        message.id = format!("ID:job-{}-{bare_id}", message.timestamp_ms);
        message.headers.extend(user.map(|value| Header {
            name: USER_ID.to_owned(),
            value,
        }));
        let mut schedule = schedule.unwrap_or_default();
        let first_due_ms = (message.timestamp_ms != 0 && schedule.cron.is_none()).then(|| {
            message
                .timestamp_ms
                .saturating_add(first_delay_ms(&schedule))
        });
        // At each cron time, ActiveMQ runs the repetitions as a separate job with the same message.
        if id.matches(':').count() < CLIENT_JOB_COLONS_MIN {
            schedule.cron = None;
        }
        Ok(Self {
            message: unwrapped(message)?,
            schedule,
            first_due_ms,
        })
    }

    /// Whether the job delivers more than one message.
    pub fn is_repeated(&self) -> bool {
        self.schedule.cron.is_some() || self.schedule.repeat != Repeat::Times(0)
    }

    /// The time of the next delivery and the number of deliveries after it, for a job that ActiveMQ
    /// would run at `due_ms`. That number is estimated from the message's timestamp.
    pub fn next_delivery(&self, due_ms: u64) -> (u64, Repeat) {
        let Schedule {
            period_ms, repeat, ..
        } = self.schedule;
        match (repeat, self.first_due_ms) {
            (Repeat::Times(0), _) => (due_ms, repeat),
            _ if self.schedule.cron.is_some() => (
                due_ms.saturating_add(first_delay_ms(&self.schedule)),
                repeat,
            ),
            (Repeat::Times(times), Some(first_ms)) => {
                let elapsed_ms = due_ms.saturating_sub(first_ms.saturating_add(ROUNDING_MS));
                let done = (elapsed_ms.saturating_add(period_ms / 2)).checked_div(period_ms);
                let done = u32::try_from(done.unwrap_or(0)).unwrap_or(u32::MAX);
                (due_ms, Repeat::Times(times.saturating_sub(done)))
            }
            _ => (due_ms, repeat),
        }
    }
}

fn first_delay_ms(schedule: &Schedule) -> u64 {
    match schedule.delay_ms {
        0 => schedule.period_ms,
        delay_ms => delay_ms,
    }
}
