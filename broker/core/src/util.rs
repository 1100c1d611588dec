//! Data structures and text and time helpers that know nothing about messaging.

pub(crate) mod crowd;
pub mod modified_utf8;
pub(crate) mod names;
pub(crate) mod rare;
pub(crate) mod rest;
pub(crate) mod ring;
pub(crate) mod sequences;
pub(crate) mod slab;
pub(crate) mod small_map;
pub(crate) mod surrogates;
pub(crate) mod time_zone;
pub(crate) mod work;
pub mod xml;
