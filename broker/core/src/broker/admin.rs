//! Administrative operations and status.

mod inspect;
pub(super) mod operate;
pub(super) mod request;
pub(super) mod status;
