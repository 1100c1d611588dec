//! Combines virtual destinations whose patterns overlap. ActiveMQ applies all that match a destination, whereas among
//! `[[policy]]` tables the last match wins.

use std::collections::BTreeMap;

use super::Destination;
use crate::activemq::output::Output;
use crate::activemq::precedence::{self, PATTERNS_MAX};
use crate::activemq::tree::Element;

/// The translation of one element, for one of the destinations that it names.
pub(super) struct Entry<'e, T> {
    pub(super) destination: Destination,
    pub(super) element: &'e Element,
    pub(super) value: T,
}

/// One pattern, with every entry that applies to all of its destinations.
pub(super) struct Group<'a, 'e, T> {
    /// The last entry with exactly this pattern.
    pub(super) own: &'a Entry<'e, T>,
    pub(super) matching: Vec<&'a Entry<'e, T>>,
}

/// Whether `general` matches every name that `specific` matches.
fn covers(general: &Destination, specific: &Destination) -> bool {
    general.kind == specific.kind && precedence::covers(&general.name, &specific.name)
}

/// Whether some name matches both.
fn intersect(one: &Destination, other: &Destination) -> bool {
    let (mut ones, mut others) = (one.name.split('.'), other.name.split('.'));
    loop {
        match (ones.next(), others.next()) {
            (Some(">"), _) | (_, Some(">")) | (None, None) => return one.kind == other.kind,
            (Some(a), Some(b)) if a == b || a == "*" || b == "*" => {}
            _ => return false,
        }
    }
}

/// Groups entries by pattern, general patterns first.
pub(super) fn group<'a, 'e, T>(
    entries: &'a [Entry<'e, T>],
    out: &mut Output,
) -> Vec<Group<'a, 'e, T>> {
    let mut by_pattern: BTreeMap<&Destination, Vec<&Entry<'e, T>>> = BTreeMap::new();
    for entry in entries {
        by_pattern
            .entry(&entry.destination)
            .or_default()
            .push(entry);
    }
    let wildcards: Vec<_> = by_pattern.iter().filter(|(it, _)| it.is_wild()).collect();
    if let Some((_, excess)) = wildcards.get(PATTERNS_MAX) {
        let problem = format!("the list has more than {PATTERNS_MAX} wildcard patterns");
        out.invalid(excess[0].element, &problem);
        return Vec::new();
    }
    let mut groups = Vec::new();
    for (pattern, same) in &by_pattern {
        let general = (wildcards.iter()).filter(|(it, _)| *it != pattern && covers(it, pattern));
        let matching = general.flat_map(|(_, entries)| *entries).chain(same);
        groups.extend(same.last().map(|own| Group {
            own,
            matching: matching.copied().collect(),
        }));
    }
    groups.sort_by_key(|group| group.matching.len());
    groups
}

/// Reports patterns that share some destinations while neither includes the other. No table can combine them.
pub(super) fn report_partial_overlaps<T>(groups: &[Group<'_, '_, T>], out: &mut Output) {
    let entries = groups.iter().map(|group| group.own);
    let wildcards: Vec<_> = entries.filter(|it| it.destination.is_wild()).collect();
    for (at, entry) in wildcards.iter().enumerate() {
        let own = &entry.destination;
        let earlier = wildcards[..at].iter().map(|it| &it.destination);
        let mut partial = earlier.filter(|it| intersect(it, own) && !covers(it, own));
        if let Some(other) = partial.next() {
            let (own, other) = (&own.name, &other.name);
            let reason = format!("where `{own}` and `{other}` both match, only `{own}` applies");
            out.blocking(entry.element, &reason);
        }
    }
}

#[cfg(test)]
mod tests {
    use replicamq_core::{DestinationKind, Pattern};

    use super::*;

    /// Every sequence of one to `length` of these segments.
    fn names(segments: &[&str], length: usize) -> Vec<String> {
        let mut names: Vec<String> = segments.iter().map(ToString::to_string).collect();
        if length > 1 {
            for shorter in self::names(segments, length - 1) {
                names.extend(segments.iter().map(|last| format!("{shorter}.{last}")));
            }
        }
        names
    }

    #[test]
    fn the_relations_agree_with_the_brokers_matching() {
        let samples = names(&["a", "b", "c"], 4);
        let parse = |name: String| {
            let pattern = Pattern::parse(&name).ok()?;
            let matched: Vec<bool> = samples.iter().map(|it| pattern.matches(it)).collect();
            let kind = DestinationKind::Queue;
            Some((Destination { kind, name }, matched))
        };
        let patterns = names(&["a", "b", "*", ">"], 3).into_iter();
        let patterns: Vec<_> = patterns.filter_map(parse).collect();
        for (one, of_one) in &patterns {
            for (other, of_other) in &patterns {
                let mut pairs = of_one.iter().zip(of_other);
                let shares = pairs.clone().any(|(a, b)| *a && *b);
                assert_eq!(intersect(one, other), shares, "{one:?} {other:?}");
                // `*.>` and `>` are equivalent only because no name is empty.
                if !one.name.starts_with("*.>") {
                    let includes = pairs.all(|(a, b)| *a || !*b);
                    assert_eq!(covers(one, other), includes, "{one:?} {other:?}");
                }
            }
        }
    }
}
