//! The keys that say whether a store needs a recount. They are among a site's own records, which every release ignores
//! unless it knows them, and which are not copied to a standby site.

use super::site::RECORD_KIND;

/// Present after a broker has found a body missing, until the next recount.
pub(crate) const REQUESTED_KEY: &[u8] = &[RECORD_KIND, b'u'];
/// Followed by the id of a salvage whose recount is complete.
const RECOUNTED_PREFIX: &[u8] = &[RECORD_KIND, b'v'];
/// The end of the range that begins with [`REQUESTED_KEY`] and has both kinds of key, and also
/// [`AWAITS_COPIES_KEY`](super::restore::AWAITS_COPIES_KEY).
pub(crate) const END: &[u8] = &[RECORD_KIND, b'x'];

pub(crate) fn recounted_key(salvage: &[u8]) -> Vec<u8> {
    [RECOUNTED_PREFIX, salvage].concat()
}
