//! The order in which ActiveMQ's `DestinationMap` prefers its entries.
//!
//! ActiveMQ applies exactly one entry to a destination, wherever it stands in the file: the entry with its exact name,
//! otherwise the narrower of two patterns, otherwise the pattern that sorts first.

use std::collections::BTreeMap;

/// Ordering patterns takes quadratic time.
pub(super) const PATTERNS_MAX: usize = 2_000;

pub(super) fn is_pattern(name: &str) -> bool {
    name.split('.').any(|part| matches!(part, "*" | ">"))
}

/// Whether `wide` matches every destination that `narrow` matches.
pub(super) fn covers(wide: &str, narrow: &str) -> bool {
    let mut narrow = narrow.split('.');
    for part in wide.split('.') {
        match (part, narrow.next()) {
            (">", _) => return true,
            (_, None | Some(">")) => return false,
            (_, Some(other)) if part != "*" && part != other => return false,
            _ => {}
        }
    }
    narrow.next().is_none()
}

/// Orders entries of one destination kind so that the last match wins, as with `[[policy]]` tables.
pub(super) fn weakest_first<T>(entries: BTreeMap<String, T>) -> Vec<(String, T)> {
    let (patterns, exact): (Vec<_>, Vec<_>) =
        entries.into_iter().partition(|(name, _)| is_pattern(name));
    let mut pending: Vec<_> = patterns.into_iter().map(Some).collect();
    let mut ordered = Vec::new();
    for index in 0..pending.len() {
        // Depth first: a pattern follows the narrower ones that it covers.
        let mut stack: Vec<_> = pending[index]
            .take()
            .map(|it| (it, 0))
            .into_iter()
            .collect();
        while let Some((entry, from)) = stack.pop() {
            let is_narrower = |at: &usize| {
                pending[*at]
                    .as_ref()
                    .is_some_and(|it| covers(&entry.0, &it.0))
            };
            if let Some(at) = (from..pending.len()).find(is_narrower) {
                stack.push((entry, at + 1));
                stack.extend(pending[at].take().map(|it| (it, 0)));
            } else {
                ordered.push(entry);
            }
        }
    }
    ordered.reverse();
    ordered.extend(exact);
    ordered
}
