//! Handles sends: validation, routing, scheduling and producer flow control.

pub(super) mod chosen_id;
pub(super) mod disk;
pub(super) mod expand;
pub(super) mod flow;
pub(super) mod produce;
pub(super) mod publish;
pub(super) mod route;
pub(super) mod schedule;
pub(super) mod send;
pub(super) mod withdraw;
