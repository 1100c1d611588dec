//! Limits on the size and complexity of a selector.

/// A selector, as it is written. What one costs to keep and to evaluate grows with it: at the worst
/// some 40 bytes of memory for each, and a look at all headers of a message for every two.
pub const SELECTOR_BYTES_MAX: usize = 256 << 10;

/// Parentheses, signs and NOT around each other in a selector: what reads or evaluates it needs
/// stack for each.
pub(crate) const SELECTOR_DEPTH_MAX: usize = 64;

/// Characters between two `%` of a LIKE, if `_` is among them: each costs so much time for each
/// character of a text.
pub(crate) const SELECTOR_RUN_CHARACTERS_MAX: usize = 256;
