//! What is to be found by the names that match its pattern, without a look at every pattern.

use std::str::Split;

use super::{PART, Pattern};
use crate::util::small_map::SmallMap;

/// Things by their patterns: one level for each part.
#[derive(Debug)]
pub(crate) struct PatternIndex<T> {
    next: SmallMap<Box<str>, Box<PatternIndex<T>>>,
    /// Of patterns that end here.
    closed: SmallMap<T, ()>,
    /// Of those that match whatever follows.
    open: SmallMap<T, ()>,
}

impl<T> Default for PatternIndex<T> {
    fn default() -> Self {
        Self {
            next: SmallMap::default(),
            closed: SmallMap::default(),
            open: SmallMap::default(),
        }
    }
}

impl<T: Copy + Ord> PatternIndex<T> {
    pub(crate) fn insert(&mut self, pattern: &Pattern, thing: T) {
        let mut at = self;
        for part in &pattern.parts {
            if !at.next.contains_key(part) {
                at.next.insert(part.clone(), Box::default());
            }
            at = at.next.get_mut(part).expect("it was just inserted");
        }
        at.ends(pattern).insert(thing, ());
    }

    pub(crate) fn remove(&mut self, pattern: &Pattern, thing: T) {
        self.remove_below(pattern, 0, thing);
    }

    fn remove_below(&mut self, pattern: &Pattern, depth: usize, thing: T) {
        let Some(part) = pattern.parts.get(depth) else {
            self.ends(pattern).remove(&thing);
            return;
        };
        if let Some(next) = self.next.get_mut(part) {
            next.remove_below(pattern, depth + 1, thing);
            if next.is_empty() {
                self.next.remove(part);
            }
        }
    }

    fn ends(&mut self, pattern: &Pattern) -> &mut SmallMap<T, ()> {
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
        let mut found = Vec::new();
        self.visit(name.split('.'), |things| {
            found.reserve(things.len());
            things.keys().for_each(|thing| found.push(*thing));
        });
        found.sort_unstable();
        found.dedup();
        found
    }

    /// The number of entries whose pattern matches. Its cost does not grow with that number.
    pub(crate) fn count(&self, name: &str) -> usize {
        self.count_parts(name.split('.'))
    }

    /// The same for the patterns that start with the first part of the name.
    pub(crate) fn count_without_leading_wildcard(&self, name: &str) -> usize {
        let mut parts = name.split('.');
        let first = parts.next().and_then(|part| self.next.get(part));
        first.map_or(0, |first| first.count_parts(parts))
    }

    fn count_parts(&self, parts: Split<'_, char>) -> usize {
        let mut count = 0;
        self.visit(parts, |things| count += things.len());
        count
    }

    /// Passes the things of each pattern that matches the parts of a name.
    fn visit(&self, parts: Split<'_, char>, mut each: impl FnMut(&SmallMap<T, ()>)) {
        let mut branches = Vec::new();
        let mut next = Some((self, parts));
        while let Some((at, mut parts)) = next.take().or_else(|| branches.pop()) {
            if !at.open.is_empty() {
                each(&at.open);
            }
            let Some(part) = parts.next() else {
                each(&at.closed);
                continue;
            };
            let any = at.next.get(PART).filter(|_| part != PART);
            for child in at.next.get(part).into_iter().chain(any) {
                branches.extend(next.replace((&**child, parts.clone())));
            }
        }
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
            prop_assert_eq!(index.count(&name), matching(0).count());
            for (number, pattern) in patterns.iter().enumerate() {
                index.remove(pattern, number);
                prop_assert_eq!(index.find(&name), matching(number + 1).collect::<Vec<_>>());
            }
            prop_assert!(index.is_empty(), "nothing of a pattern stays");
        }
    }
}
