//! Names with wildcards, as ActiveMQ reads them: the parts of a name are between its dots, `*` stands
//! for any one of them, and `>` at the end for all that follow, or none.

use thiserror::Error;

mod index;

pub(crate) use index::PatternIndex;

const PART: &str = "*";
const REST: &str = ">";

/// Names a set of destinations of one kind. One without wildcards names itself.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Pattern {
    /// Without the `>` at the end.
    parts: Box<[Box<str>]>,
    /// Whatever follows the parts belongs to it.
    is_open: bool,
}

/// What looks like a pattern and is none.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
#[error("the wildcard > must be the last segment")]
pub struct RestInside;

impl Pattern {
    /// Reads a pattern.
    pub fn parse(text: &str) -> Result<Self, RestInside> {
        let mut parts: Vec<Box<str>> = text.split('.').map(Into::into).collect();
        let is_open = parts.last().is_some_and(|part| **part == *REST);
        while parts.last().is_some_and(|part| **part == *REST) {
            parts.pop();
        }
        if parts.iter().any(|part| **part == *REST) {
            return Err(RestInside);
        }
        Ok(Self {
            parts: parts.into(),
            is_open,
        })
    }

    /// Whether a destination with this name belongs to it.
    pub fn matches(&self, name: &str) -> bool {
        self.matches_by(name, |part, name| part == PART || part == name)
    }

    /// Whether it matches every name that `other`, a name or the text of a pattern, matches.
    pub(crate) fn covers(&self, other: &str) -> bool {
        self.matches_by(other, |part, name| {
            name != REST && (part == PART || part == name)
        })
    }

    /// Like [`matches`](Self::matches), but a `*` in `other` matches any part. ActiveMQ selects the
    /// rules for a wildcard subscription in this way.
    pub(crate) fn admits(&self, other: &str) -> bool {
        self.matches_by(other, |part, name| {
            part == PART || name == PART || part == name
        })
    }

    fn matches_by(&self, name: &str, is_match: impl Fn(&str, &str) -> bool) -> bool {
        let mut names = name.split('.');
        let mut parts = self.parts.iter();
        let all = parts.all(|part| names.next().is_some_and(|name| is_match(part, name)));
        all && (self.is_open || names.next().is_none())
    }

    /// The pattern of the names that match both, if there are any.
    pub(crate) fn intersection(&self, other: &Self) -> Option<Self> {
        let (short, long) = if self.parts.len() <= other.parts.len() {
            (self, other)
        } else {
            (other, self)
        };
        if short.parts.len() < long.parts.len() && !short.is_open {
            return None;
        }
        let mut parts = long.parts.clone();
        for (part, narrower) in parts.iter_mut().zip(&short.parts) {
            if **part == *PART {
                part.clone_from(narrower);
            } else if part != narrower && **narrower != *PART {
                return None;
            }
        }
        Some(Self {
            parts,
            is_open: short.is_open && long.is_open,
        })
    }

    /// What the names that match have in common: they begin with it.
    pub(crate) fn prefix(&self) -> String {
        let literal = self.parts.iter().take_while(|part| ***part != *PART);
        let literal: Vec<&str> = literal.map(|part| &**part).collect();
        literal.join(".")
    }
}

impl std::fmt::Display for Pattern {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let parts = self.parts.iter().map(|part| &**part);
        let parts: Vec<&str> = parts.chain(self.is_open.then_some(REST)).collect();
        f.write_str(&parts.join("."))
    }
}

/// Whether a name has a wildcard among its parts.
pub(crate) fn is_wild(name: &str) -> bool {
    name.split('.').any(|part| part == PART || part == REST)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rule_covers_or_only_admits_another_pattern() {
        for (rule, other, covers, admits) in [
            ("a.>", "a.>", true, true),
            ("a.>", "a.*.c", true, true),
            ("a.*", "a.*", true, true),
            (">", "*.b.>", true, true),
            ("a.b", "a.*", false, true),
            ("a.b.>", "*.b", false, true),
            ("a.*", "a.>", false, true),
            ("a.*.>", "a.>", false, true),
            ("a.b", "a.>", false, false),
            ("a.>", ">", false, false),
            ("a.>", "b.*", false, false),
        ] {
            let rule = Pattern::parse(rule).unwrap();
            let found = (rule.covers(other), rule.admits(other));
            assert_eq!(found, (covers, admits), "{rule:?} and {other}");
        }
    }

    #[test]
    fn an_intersection_is_as_narrow_as_both_patterns() {
        for (one, other, expected) in [
            ("a.>", ">", Some("a.>")),
            ("a.>", "*.b", Some("a.b")),
            ("a.*.>", "*.b.c.>", Some("a.b.c.>")),
            ("a.>", "a", Some("a")),
            ("a.*", "a.b.c", None),
            ("a.>", "b.>", None),
        ] {
            let [one, other] = [one, other].map(|text| Pattern::parse(text).unwrap());
            for found in [one.intersection(&other), other.intersection(&one)] {
                assert_eq!(found.map(|it| it.to_string()).as_deref(), expected);
            }
        }
    }

    #[test]
    fn a_pattern_matches_as_in_activemq() {
        for (pattern, matched, others) in [
            ("a.b", vec!["a.b"], vec!["a", "a.b.c", "a.c", "A.b"]),
            ("a.*", vec!["a.b", "a."], vec!["a", "a.b.c", "b.a"]),
            ("*.b", vec!["a.b", ".b"], vec!["b", "a.b.c"]),
            ("a.>", vec!["a", "a.b", "a.b.c"], vec!["ab", "b.a", ""]),
            ("*.b.>", vec!["a.b", "x.b.c.d"], vec!["a", "a.c.b"]),
            ("a.*.>.>", vec!["a.b", "a.b.c"], vec!["a", "b.a"]),
            (">", vec!["a", "a.b", ""], vec![]),
            ("a>", vec!["a>"], vec!["a", "ab"]),
        ] {
            let parsed = Pattern::parse(pattern).unwrap();
            for name in matched {
                assert!(parsed.matches(name), "{pattern} matches {name:?}");
            }
            for name in others {
                assert!(!parsed.matches(name), "{pattern} does not match {name:?}");
            }
        }
        assert_eq!(Pattern::parse("a.>.b"), Err(RestInside));
    }
}
