//! Detects a rollback that the Java client did not apply to its consumer.
//!
//! A message that arrives expired makes the session's thread begin a transaction. If that happens during
//! `rollback()`, the client loses its callbacks: it does not redeliver the batch, and acknowledges it with the
//! next one. That transaction must fail, which makes the client redeliver both.
//!
//! This module can go when the client's `TransactionContext` is safe for the session's thread.

use replicamq_core::{DeliveryId, TransactionId};

/// The reason that the application gets from `commit()`.
pub(super) const REASON: &str =
    "the client may not have redelivered the messages of an earlier rollback";

/// What happened since a range was acknowledged.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Suspicion {
    None,
    /// The consumer's session discarded an expired message.
    Expiry,
    /// A repeat of the range has already failed its transaction.
    Refused,
}

#[derive(Debug, Clone, Copy)]
struct Range {
    first: DeliveryId,
    transaction: TransactionId,
    suspicion: Suspicion,
}

/// A consumer's latest range in a local transaction, until the client announces a redelivery.
#[derive(Debug, Default)]
pub(super) struct RollbackCheck(Option<Range>);

impl RollbackCheck {
    /// Records a range, and returns whether its transaction must fail.
    ///
    /// A client without `announces_redeliveries` is silent about the first redelivery of a batch. It is suspected
    /// only after an expiry, and once for each batch, because it may have redelivered correctly.
    pub(super) fn acknowledge(
        &mut self,
        first: DeliveryId,
        transaction: TransactionId,
        announces_redeliveries: bool,
    ) -> bool {
        let earlier = self.0.filter(|it| it.first == first);
        if earlier.is_some_and(|it| it.transaction == transaction) {
            return false;
        }
        let (must_fail, suspicion) = match earlier.map(|it| it.suspicion) {
            None => (false, Suspicion::None),
            Some(Suspicion::Expiry) => (true, Suspicion::Refused),
            Some(other) => (announces_redeliveries, other),
        };
        self.0 = Some(Range {
            first,
            transaction,
            suspicion,
        });
        must_fail
    }

    pub(super) fn note_redelivery(&mut self) {
        self.0 = None;
    }

    pub(super) fn note_expiry(&mut self) {
        if let Some(range) = &mut self.0
            && range.suspicion == Suspicion::None
        {
            range.suspicion = Suspicion::Expiry;
        }
    }
}
