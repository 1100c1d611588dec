//! Remembers the deliveries of transactions that the broker refused because of a stale copy.
//!
//! The client counts each such refusal as a failure of every message in the transaction, and gives them all up at
//! its redelivery limit. They must not become dead letters, because the application may not have failed at all.

use std::collections::BTreeSet;

use super::Claim;
use crate::api::ids::{DeliveryId, TransactionId};

/// The deliveries of one consumer.
#[derive(Debug, Default)]
pub(crate) struct Refused {
    /// The newest one. Older deliveries are treated alike, which at worst gives them further attempts.
    newest: Option<DeliveryId>,
    transaction: Option<TransactionId>,
    /// The deliveries that `transaction` is known to have acknowledged.
    members: BTreeSet<DeliveryId>,
    /// The consumer has not given up anything since a refusal.
    is_recent: bool,
}

impl Refused {
    /// Records a refused acknowledgement, with its current deliveries.
    pub(crate) fn note(
        &mut self,
        transaction: TransactionId,
        deliveries: impl IntoIterator<Item = DeliveryId>,
    ) {
        if self.transaction.replace(transaction) != Some(transaction) {
            self.members.clear();
        }
        self.members.extend(deliveries);
        self.newest = self.newest.max(self.members.last().copied());
        self.is_recent = true;
    }

    /// Whether refusals may have raised the client's redelivery count of this delivery.
    pub(crate) fn includes(&self, delivery: DeliveryId) -> bool {
        Some(delivery) <= self.newest
    }

    /// Whether there was a refusal since the previous call.
    pub(super) fn take_recent(&mut self) -> bool {
        std::mem::take(&mut self.is_recent)
    }

    /// The members of the latest refused transaction, if the claim can be about that batch. They are
    /// complete only for a client that acknowledges each message separately.
    pub(super) fn take_batch(&mut self, claim: &Claim) -> Option<Vec<DeliveryId>> {
        let mut ends = claim.first.named().into_iter().chain(claim.last.named());
        let is_batch = (1..=claim.count).contains(&self.members.len())
            && ends.all(|end| self.members.contains(&end));
        is_batch.then(|| std::mem::take(&mut self.members).into_iter().collect())
    }
}
