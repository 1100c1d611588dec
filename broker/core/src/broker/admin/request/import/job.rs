//! Imports scheduled messages with their remaining deliveries.

use prost::Message as _;
use replicamq_proto::archive::v1::Job;
use replicamq_proto::store::v1::Message;

use super::{Arrival, Written, unfit_message};
use crate::api::address::Address;
use crate::api::refusal::Refusal;
use crate::api::schedule::Due;
use crate::broker::Broker;
use crate::broker::destinations::temporary::is_temporary;
use crate::broker::inbound::schedule::schedule_of;
use crate::keyspace::schedule::{FOREVER, Record};
use crate::state::connection::flow::Place;
use crate::state::transaction::Plan;

impl Broker {
    pub(super) fn import_jobs(&mut self, mut arrivals: Vec<Arrival>) -> Result<Written, Refusal> {
        let plans = arrivals.iter_mut().map(|arrival| {
            self.imported_plan(&arrival.message, arrival.job.take().unwrap_or_default())
        });
        let plans: Vec<Plan> = plans.collect::<Result<_, _>>()?;
        for (index, (arrival, plan)) in arrivals.into_iter().zip(&plans).enumerate() {
            let upload = self.admin.imports.uploads.get(&arrival.upload);
            let uploaded = upload.map_or(0, |upload| upload.survey.body.length);
            let bytes = arrival.message.encoded_len() as u64 + uploaded;
            if let Err(limit) = self.check_schedule_capacity(1, bytes) {
                return Ok((index, Some(limit)));
            }
            if let Some(place) = [Place::Store, Place::Disk]
                .into_iter()
                .find(|it| self.is_full(*it))
            {
                return Ok((index, Some(self.why_full(place))));
            }
            let message = self.with_body(arrival.message, arrival.upload);
            self.put_off(None, message, plan);
        }
        Ok((plans.len(), None))
    }

    fn imported_plan(&self, message: &Message, job: Job) -> Result<Plan, Refusal> {
        let limits = &self.limits;
        if !is_temporary(&message.destination) {
            let addresses = Address::parse_all(&message.destination, limits.name_bytes_max)?;
            if addresses.iter().any(Address::is_wild) {
                return Err(unfit_message(message, "is scheduled for a wildcard"));
            }
        }
        if job.period_ms == 0 && [job.repeat, job.left].contains(&FOREVER) {
            return Err(unfit_message(message, "repeats forever without a period"));
        }
        let time_zone = if job.in_broker_time_zone {
            (limits.time_zone.as_ref()).map(|zone| zone.as_str().to_owned())
        } else {
            job.time_zone
        };
        let record = Record {
            delay_ms: job.delay_ms,
            period_ms: job.period_ms,
            repeat: job.repeat,
            cron: job.cron,
            activemq_cron: job.activemq_cron,
            time_zone,
            properties: job.properties,
            ..Record::default()
        };
        let schedule = schedule_of(&record).map_err(|error| {
            unfit_message(message, &format!("has an invalid schedule: it is {error}"))
        })?;
        let due = match job.due_ms {
            0 => schedule.begin(self.now_ms),
            at_ms => Some(Due {
                at_ms,
                left: job.left.into(),
            }),
        };
        let due = self.check_plan(&schedule, due, message.encoded_len())?;
        Ok(Plan { schedule, due })
    }
}
