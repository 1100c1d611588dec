//! Local, two-phase (XA) and staged transactions.

pub(super) mod branch;
pub(super) mod staging;
pub(super) mod transact;
