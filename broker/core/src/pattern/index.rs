//! What is to be found by the names that match its pattern, without a look at every pattern.

use std::collections::BTreeMap;

use super::{PART, Pattern};

/// Things by their patterns: one level for each part.
#[derive(Debug)]
pub(crate) struct PatternIndex<T> {
    /// Boxed, because a node of the map has space for eleven and most levels have one.
    next: BTreeMap<Box<str>, Box<PatternIndex<T>>>,
    /// Of patterns that end here.
    closed: Vec<T>,
    /// Of those that match whatever follows.
    open: Vec<T>,
}

impl<T> Default for PatternIndex<T> {
    fn default() -> Self {
        Self {
            next: BTreeMap::new(),
            closed: Vec::new(),
            open: Vec::new(),
        }
    }
}

impl<T: Copy + Ord> PatternIndex<T> {
    pub(crate) fn insert(&mut self, pattern: &Pattern, thing: T) {
        let mut at = self;
        for part in &pattern.parts {
            at = at.next.entry(part.clone()).or_default();
        }
        at.ends(pattern).push(thing);
    }

    pub(crate) fn remove(&mut self, pattern: &Pattern, thing: T) {
        self.remove_below(pattern, 0, thing);
    }

    fn remove_below(&mut self, pattern: &Pattern, depth: usize, thing: T) {
        let Some(part) = pattern.parts.get(depth) else {
            self.ends(pattern).retain(|other| *other != thing);
            return;
        };
        if let Some(next) = self.next.get_mut(part) {
            next.remove_below(pattern, depth + 1, thing);
            if next.is_empty() {
                self.next.remove(part);
            }
        }
    }

    fn ends(&mut self, pattern: &Pattern) -> &mut Vec<T> {
        if pattern.is_open {
            &mut self.open
        } else {
            &mut self.closed
        }
    }

    fn is_empty(&self) -> bool {
        self.next.is_empty() && self.closed.is_empty() && self.open.is_empty()
    }

    /// Everything whose pattern matches, each once.
    pub(crate) fn find(&self, name: &str) -> Vec<T> {
        if self.is_empty() {
            return Vec::new();
        }
        let (mut found, mut branches) = (Vec::new(), Vec::new());
        let mut next = Some((self, name.split('.')));
        while let Some((at, mut parts)) = next.take().or_else(|| branches.pop()) {
            found.extend(&at.open);
            let Some(part) = parts.next() else {
                found.extend(&at.closed);
                continue;
            };
            let any = at.next.get(PART).filter(|_| part != PART);
            for child in at.next.get(part).into_iter().chain(any) {
                branches.extend(next.replace((&**child, parts.clone())));
            }
        }
        found.sort_unstable();
        found.dedup();
        found
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn finds_what_matches(
            patterns in prop::collection::vec("[ab*](\\.[ab*]){0,3}(\\.>)?", 0..20),
            name in "[ab](\\.[ab]){0,4}",
        ) {
            let patterns: Vec<Pattern> =
                patterns.iter().map(|text| Pattern::parse(text).unwrap()).collect();
            let mut index = PatternIndex::default();
            for (number, pattern) in patterns.iter().enumerate() {
                index.insert(pattern, number);
            }
            let matching = |from: usize| {
                let all = patterns.iter().enumerate().skip(from);
                all.filter(|(_, one)| one.matches(&name)).map(|(number, _)| number)
            };
            prop_assert_eq!(index.find(&name), matching(0).collect::<Vec<_>>());
            for (number, pattern) in patterns.iter().enumerate() {
                index.remove(pattern, number);
                prop_assert_eq!(index.find(&name), matching(number + 1).collect::<Vec<_>>());
            }
            prop_assert!(index.is_empty(), "nothing of a pattern stays");
        }
    }
}
