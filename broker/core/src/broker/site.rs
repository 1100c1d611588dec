//! The broker's part in site replication: write stamps, and the first batch after a forced promotion.

use prost::Message as _;

use crate::api::mqtt::PACKET_ID_MAX;
use crate::broker::Broker;
use crate::keyspace::mqtt::Part;
use crate::keyspace::{Damage, NUMBER_MAX, site, stamp};

/// A broker's stamps start at its epoch shifted by this much, so they keep rising after a loss of committed entries.
const EPOCH_SHIFT: u32 = 36;

/// An MQTT client ignores a QoS 2 message whose packet id it still holds from the former primary. The gap is about 0.62 of
/// all ids, which keeps the offsets of successive promotions far apart.
const PACKET_ID_GAP: u32 = 30_377;

/// A client that removes a job of the former primary by its id must not remove a new one.
const JOB_GAP: u64 = 1 << 32;

/// The records that a new broker reads for this module.
#[derive(Debug, Default, Clone, Copy)]
pub(super) struct StoredSite {
    stamps: Option<stamp::Record>,
    is_promoted: bool,
}

impl StoredSite {
    pub(super) fn add(&mut self, key: &[u8], value: &[u8]) -> Result<(), Damage> {
        match key {
            [stamp::KIND] => self.stamps = Some(stamp::Record::parse(value)?),
            [site::PROMOTED_KIND] => self.is_promoted = true,
            _ => return Err(Damage::Key),
        }
        Ok(())
    }
}

impl Broker {
    /// Makes this broker and all later ones on its store stamp their messages.
    pub fn stamp_writes(&mut self) {
        if self.outbox.encoder.stamps.is_none() {
            self.resume_stamps(stamp::Record::default());
            self.put_stamp_record();
        }
    }

    /// Must follow the restoration of the MQTT sessions, and precede the first stored message.
    pub(super) fn restore_site(&mut self, stored: StoredSite) {
        if stored.is_promoted {
            self.finish_forced_promotion(stored.stamps.unwrap_or_default());
        } else if let Some(record) = stored.stamps {
            self.resume_stamps(record);
        }
    }

    fn resume_stamps(&mut self, last: stamp::Record) {
        let floor = self.epoch.min(NUMBER_MAX >> EPOCH_SHIFT) << EPOCH_SHIFT;
        self.outbox.encoder.stamps = Some(stamp::Record {
            stamp: last.stamp.max(floor).saturating_add(1),
            epoch: self.epoch,
            ..last
        });
    }

    /// Avoids the numbers that the former primary may have used after the last batch that this site received.
    fn finish_forced_promotion(&mut self, mut record: stamp::Record) {
        let next_job = &mut self.agenda.totals.next_job;
        if *next_job < NUMBER_MAX / 2 {
            *next_job += JOB_GAP;
            self.agenda.dirty = true;
        }
        record.packet_id_offset =
            record.packet_id_offset % u32::from(PACKET_ID_MAX) + PACKET_ID_GAP;
        self.resume_stamps(record);
        self.put_stamp_record();
        // A publisher may have released these ids at the former primary. Its next messages would pass for duplicates.
        for key in self.mqtt.by_client_id.values() {
            let session = &mut self.mqtt.sessions[*key];
            for id in std::mem::take(&mut session.received).into_keys() {
                let key = Part::Received(id).key(session.number);
                self.outbox.encoder.delete(&key);
            }
        }
        self.outbox.encoder.delete(&[site::PROMOTED_KIND]);
        self.outbox.urge();
    }

    /// Completes a batch that has stamped a value or created a job.
    pub(super) fn close_stamp(&mut self) {
        let encoder = &self.outbox.encoder;
        if let Some(record) = &encoder.stamps
            && (encoder.has_stamped || record.next_job != self.agenda.totals.next_job)
        {
            self.put_stamp_record();
        }
    }

    fn put_stamp_record(&mut self) {
        let encoder = &mut self.outbox.encoder;
        let Some(next) = &mut encoder.stamps else {
            return;
        };
        next.next_job = self.agenda.totals.next_job;
        let record = *next;
        next.stamp = next.stamp.saturating_add(1);
        encoder.has_stamped = false;
        encoder.put_encoded(&[stamp::KIND], &record, record.encoded_len());
    }

    pub(super) fn packet_id_offset(&self) -> u64 {
        let stamps = self.outbox.encoder.stamps.as_ref();
        stamps.map_or(0, |record| record.packet_id_offset.into())
    }
}
