//! Delivers messages to consumers, and handles acknowledgement, redelivery and expiry.

pub(super) mod acknowledge;
pub(super) mod browse;
pub(super) mod dead_letter;
pub(super) mod discard;
pub(super) mod dispatch;
pub(super) mod drain;
pub(super) mod expiry;
mod failed_for;
pub(super) mod fan_out;
pub(super) mod gather;
pub(super) mod grouped;
pub(super) mod parking;
pub(super) mod redeliver;
pub(super) mod slow;
pub(super) mod spill;
pub(super) mod sweep;
