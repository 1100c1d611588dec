//! Blocks producers while the disk is short of free space.
//!
//! Work that does not add to the store goes on, because it is how space becomes free again:
//! acknowledgements, scheduled messages that fall due, and transactions that consume as much as they send.

use replicamq_proto::store::v1::Message;

use crate::api::command::Send;
use crate::api::refusal::Refusal;
use crate::broker::Broker;
use crate::broker::inbound::route::Route;
use crate::state::connection::flow::{DiskShortage, Place};
use crate::state::transaction::{Target, Transaction};

impl Broker {
    /// Blocks sends that would be stored while a shortage is set. Blocked producers continue with the
    /// next tick after it is cleared.
    pub fn set_disk_shortage(&mut self, shortage: Option<DiskShortage>) {
        self.flow.disk_shortage = shortage;
        if shortage.is_none() {
            self.flow.free(Place::Disk);
            self.flow.free(Place::DiskAfterWrite);
        }
    }

    /// Reports how many more bytes of messages the disk takes before it is short of space. The default limits of destinations follow
    /// this figure if it is less than the free part of `store_bytes_max`.
    pub fn set_disk_headroom(&mut self, bytes: u64) {
        // These two are deleted before the disk is short of space.
        let borrowed = self.history.bytes + self.spills.droppable_bytes();
        self.flow.disk_capacity = Some(bytes.saturating_add(self.stored_bytes() + borrowed));
    }

    /// The target and limit that block a send outside a transaction, if any.
    pub(in crate::broker) fn full_for_send(
        &self,
        route: &Route,
        send: &Send,
    ) -> Option<(Target, Place)> {
        let place = self.disk_place(send.message.external_body.is_some());
        let schedule = send.schedule.as_ref();
        if schedule.is_some_and(|one| self.is_for_later(one)) {
            return Some((
                route.target,
                self.full_for_schedule(route.target, |_| false).or(place)?,
            ));
        }
        let full = self.staging.blocking_any(route);
        full.or_else(|| self.full_on(route, &send.message))
            .or_else(|| {
                let place = place?;
                let mut targets = route.awaited(&send.message).map(|(target, _)| target);
                let target = targets.find(|target| self.goes_to_disk(*target, &send.message))?;
                Some((target, place))
            })
    }

    /// The destination of a message in the transaction that has to wait for disk space, if any.
    pub(in crate::broker) fn disk_full_for(
        &self,
        transaction: &Transaction,
    ) -> Option<(Target, Place)> {
        self.flow.disk_shortage?;
        let mut sends = transaction.sends.iter();
        let has_body = sends.any(|prepared| prepared.message.external_body.is_some());
        let place = self.disk_place(has_body || transaction.staged.is_some())?;
        if self.makes_room(transaction) {
            return None;
        }
        let held = transaction.sends.iter().find_map(|prepared| {
            let mut targets = prepared.targets().map(|(target, _)| target);
            targets.find(|target| match prepared.plan {
                Some(_) => self.is_known(*target),
                None => self.goes_to_disk(*target, &prepared.message),
            })
        });
        let staged = transaction.staged.iter();
        let mut staged = staged.flat_map(|staged| staged.targets.keys().copied());
        Some((held.or_else(|| staged.next())?, place))
    }

    /// The free space that this place waits for; 0 if it is not full.
    ///
    /// A large message or transaction is on the disk before it can wait. If those take more than the
    /// messages that consumers can get, waiting would free nothing.
    pub(in crate::broker) fn disk_bound(&self, place: Place) -> u64 {
        let unplaced = self.outbox.encoder.bodies.orphan_bytes + self.staging.bytes;
        let is_futile = place == Place::DiskAfterWrite && unplaced > self.stored_bytes();
        let shortage = self.flow.disk_shortage.filter(|_| !is_futile);
        shortage.map_or(0, |shortage| shortage.free_bytes_min)
    }

    /// Refuses the next part of a large message or transaction once the disk is nearly full. These parts
    /// cannot wait: they hold space that only their completion or refusal gives back.
    pub(in crate::broker) fn check_disk(&self) -> Result<(), Refusal> {
        match self.flow.disk_shortage {
            Some(shortage) if shortage.is_exhausted => Err(Refusal::Full {
                place: "the disk".to_owned(),
                limit: shortage.free_bytes_min,
                unit: "bytes",
                key: "minimum free space",
                cure: "consume or purge messages, or free disk space, then repeat the large message or transaction",
            }),
            Some(_) | None => Ok(()),
        }
    }

    fn disk_place(&self, is_written: bool) -> Option<Place> {
        self.flow.disk_shortage?;
        let place = if is_written {
            Place::DiskAfterWrite
        } else {
            Place::Disk
        };
        self.is_full(place).then_some(place)
    }

    fn goes_to_disk(&self, target: Target, message: &Message) -> bool {
        self.is_known(target)
            && !self.is_temporary(target)
            && self.needs_store(target, (message, message.persistent))
    }
}
