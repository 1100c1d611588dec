//! Opens and closes subscriptions, and retains topic messages for durable ones.

mod backfill;
pub(super) mod collection;
mod consumer_policy;
pub(super) mod durable;
pub(super) mod recount;
pub(super) mod retention;
pub(super) mod retroactive;
pub(super) mod several;
pub(super) mod share;
pub(super) mod subscribe;
