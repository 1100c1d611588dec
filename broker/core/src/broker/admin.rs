//! Administrative operations, status, statistics and advisories.

pub(super) mod advisory;
mod inspect;
pub(super) mod operate;
pub(super) mod request;
pub(super) mod statistics;
pub(super) mod status;
