//! How the other side can break OpenWire. The text may go to it as it is: it says what was wrong, where,
//! and what would be right.

use std::fmt;

use thiserror::Error;

use super::read::{DEPTH_MAX, ELEMENTS_MAX};
use super::received::NAMES_BYTES_MAX;

/// A broken rule; the connection cannot go on after one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Violation {
    /// The field of the structure, as in `MessageAck.destination`. Empty: the frame as a whole.
    pub place: &'static str,
    /// What is wrong there.
    pub fault: Fault,
}

/// What can be wrong.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum Fault {
    /// It begins with something else.
    #[error(
        "the first frame is not an ActiveMQ WireFormatInfo: check that the client and the port both use OpenWire"
    )]
    NotOpenWire,
    /// The client speaks none of our versions.
    #[error("OpenWire version {version} is not supported: use 1 to 12")]
    UnknownVersion {
        /// As it was offered.
        version: i32,
    },
    /// More than was agreed upon.
    #[error(
        "the size is {bytes} bytes, and the limit is {limit}: send less at once, or raise the broker's limit"
    )]
    FrameTooLarge {
        /// As announced.
        bytes: i64,
        /// What is allowed.
        limit: usize,
    },
    /// The frame ends too soon.
    #[error(
        "the frame is truncated: the client and the broker may be using different OpenWire versions"
    )]
    Ended,
    /// The frame ends too late.
    #[error(
        "{bytes} bytes are left at the end of the frame: the client and the broker may be using different OpenWire versions"
    )]
    LeftOver {
        /// How many.
        bytes: usize,
    },
    /// There is no such structure, or it cannot stand there.
    #[error("a structure of type {code} is not allowed here")]
    UnexpectedType {
        /// The code.
        code: u8,
    },
    /// A form that nobody sends.
    #[error("pre-marshalled structures are not supported")]
    Marshalled,
    /// Not modified UTF-8.
    #[error("the string is not valid modified UTF-8")]
    NotText,
    /// Structures within structures.
    #[error("structures are nested more than {DEPTH_MAX} levels deep")]
    TooDeep,
    /// Lists in one frame.
    #[error("the lists in the frame have more than {ELEMENTS_MAX} elements in total")]
    TooManyElements,
    /// A value that was to be sent before.
    #[error(
        "cache entry {index} is empty or has the wrong type: every connection starts with an empty cache"
    )]
    NotCached {
        /// The index.
        index: i16,
    },
    /// An index that was not agreed upon.
    #[error("cache index {index} is out of range: the cache size is {slots}")]
    OutsideCache {
        /// The index.
        index: i16,
        /// What was agreed upon.
        slots: u16,
    },
    /// Long names.
    #[error(
        "the cached names would exceed {NAMES_BYTES_MAX} bytes in total: use shorter names, or wireFormat.cacheEnabled=false"
    )]
    CacheFull,
    /// The peer's properties cannot be read.
    #[error("the value is not a map of primitive values")]
    NotProperties,
}

impl Violation {
    pub(super) fn unexpected(code: u8) -> Self {
        Fault::UnexpectedType { code }.into()
    }

    /// Says where it was found; the innermost place counts.
    #[cold]
    pub(super) fn at(mut self, place: &'static str) -> Self {
        if self.place.is_empty() {
            self.place = place;
        }
        self
    }
}

impl From<Fault> for Violation {
    fn from(fault: Fault) -> Self {
        Self { place: "", fault }
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { place, fault } = self;
        let place = if place.is_empty() { "frame" } else { place };
        write!(formatter, "malformed OpenWire: {place}: {fault}")
    }
}

impl std::error::Error for Violation {}
