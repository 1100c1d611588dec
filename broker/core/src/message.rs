//! The contents of a stored message: headers, typed values, priority and body encodings.

pub mod header;
pub(crate) mod primitive;
pub(crate) mod priority;
pub mod provenance;
pub(crate) mod retain;
pub(crate) mod survey;
pub(crate) mod text;
pub(crate) mod view;
pub(crate) mod xid;
