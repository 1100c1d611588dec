//! Limits on the size and complexity of a selector.

/// The length of a selector as it is written.
pub const SELECTOR_BYTES_MAX: usize = 256 << 10;

/// Signs, NOT and parentheses within an operand around each other: the parser needs stack for each.
pub(crate) const SELECTOR_DEPTH_MAX: usize = 64;

/// The levels of a parsed selector, for each of which an evaluation needs stack. One level of parentheses adds at most
/// five: OR, AND, a comparison, a sum and a product.
pub(crate) const SELECTOR_HEIGHT_MAX: usize = 5 * (SELECTOR_DEPTH_MAX + 1) + 1;

/// The bytes that the LIKE conditions of a selector may search in one message, which cannot be spread over several
/// steps. Further conditions are unknown.
pub(crate) const SELECTOR_SEARCHED_BYTES_MAX: u64 = 64 << 20;

/// Characters between two `%` of a LIKE, if `_` is among them: each costs so much time for each
/// character of a text.
pub(crate) const SELECTOR_RUN_CHARACTERS_MAX: usize = 256;
