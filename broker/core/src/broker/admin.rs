//! Administrative operations, status, statistics and advisories.

pub(super) mod advisory;
pub(super) mod operate;
pub(super) mod statistics;
pub(super) mod status;
