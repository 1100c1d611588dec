//! Blocks producers while the disk is short of free space.
//!
//! Work that does not add to the store goes on, because it is how space becomes free again:
//! acknowledgements, scheduled messages that fall due, and transactions that consume as much as they send.

use replicamq_proto::store::v1::Message;

use crate::broker::Broker;
use crate::broker::route::Route;
use crate::command::Send;
use crate::flow::Place;
use crate::transaction::{Target, Transaction};

impl Broker {
    /// Blocks sends that would be stored while `free_bytes_min` is set: the free space that the disk
    /// lacks. Blocked producers continue with the next tick after it is cleared.
    #[doc(hidden)]
    pub fn set_disk_shortage(&mut self, free_bytes_min: Option<u64>) {
        self.flow.set_disk_shortage(free_bytes_min);
    }

    /// What a send outside a transaction has to wait for, if anything.
    pub(super) fn full_for_send(&self, route: &Route, send: &Send) -> Option<(Target, Place)> {
        let schedule = send.schedule.as_ref();
        if schedule.is_some_and(|one| self.is_for_later(one)) {
            return self.is_disk_short().then_some((route.target, Place::Disk));
        }
        self.full_on(route, &send.message).or_else(|| {
            let mut targets = std::iter::once(&route.target).chain(&route.others);
            let target = targets.find(|target| self.lacks_disk(**target, &send.message))?;
            Some((*target, Place::Disk))
        })
    }

    /// The destination of a message in the transaction that has to wait for disk space, if any.
    pub(super) fn disk_full_for(&self, transaction: &Transaction) -> Option<(Target, Place)> {
        if !self.is_disk_short() || self.makes_room(transaction) {
            return None;
        }
        transaction.sends.iter().find_map(|prepared| {
            let mut targets = prepared.targets().map(|(target, _)| target);
            let target = targets.find(|target| match prepared.plan {
                Some(_) => self.is_known(*target),
                None => self.lacks_disk(*target, &prepared.message),
            })?;
            Some((target, Place::Disk))
        })
    }

    fn is_disk_short(&self) -> bool {
        self.flow.disk_shortage.is_some()
    }

    fn lacks_disk(&self, target: Target, message: &Message) -> bool {
        self.is_disk_short()
            && self.is_known(target)
            && !self.is_temporary(target)
            && self.needs_store(target, message)
    }
}
