//! The names of a directory entry. A directory matches many spellings, and all of them must be the same user.

/// A name as a directory compares it (RFC 4518): without regard to case, Unicode form or repeated blanks.
pub(in crate::auth) fn folded(name: &str) -> String {
    let words: Vec<&str> = name.split_whitespace().collect();
    let name = words.join(" ");
    let prepared = stringprep::nameprep(&name);
    prepared.as_deref().unwrap_or(&name).to_lowercase()
}

/// A comparison of the user filter that contains the name, such as `(mail={0}@example.com)`.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Comparison<'a> {
    pub(super) attribute: &'a str,
    before: &'a str,
    after: &'a str,
}

impl<'a> Comparison<'a> {
    /// Those that compare a whole value with the name come first.
    pub(super) fn all_of(filter: &'a str) -> Vec<Self> {
        let all = filter.split(['(', ')']).filter_map(|item| {
            let (left, value) = item.split_once('=')?;
            let (before, after) = value.split_once("{0}").or(value.split_once("{1}"))?;
            let attribute = left.split([':', '~']).next().filter(|it| !it.is_empty())?;
            Some(Self {
                attribute,
                before,
                after,
            })
        });
        let mut all: Vec<Self> = all.collect();
        all.sort_by_key(|it| !(it.before.is_empty() && it.after.is_empty()));
        all
    }

    /// The name that would match this value of the attribute.
    pub(super) fn name_in<'v>(&self, value: &'v str) -> Option<&'v str> {
        let (before, rest) = value.split_at_checked(self.before.len())?;
        let (name, after) = rest.split_at_checked(rest.len().checked_sub(self.after.len())?)?;
        let matches =
            before.eq_ignore_ascii_case(self.before) && after.eq_ignore_ascii_case(self.after);
        Some(name).filter(|name| matches && !name.is_empty())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spellings_that_a_directory_matches_are_equal() {
        for (one, other) in [
            ("JSmith", "jsmith"),
            (" Ann  Lee ", "ann lee"),
            ("ａｎｎ", "ann"),
            ("Jo\u{308}rg", "JÖRG"),
        ] {
            assert_eq!(folded(one), folded(other));
        }
        assert_ne!(folded("ann lee"), folded("annlee"));
    }

    #[test]
    fn the_name_is_found_in_the_value_of_any_comparison() {
        let filter = "(&(objectClass=person)(|(mail={0}@example.com)(uid:caseIgnoreMatch:={0})))";
        let [uid, mail] = <[_; 2]>::try_from(Comparison::all_of(filter)).unwrap();
        assert_eq!((uid.attribute, uid.name_in("Ann")), ("uid", Some("Ann")));
        assert_eq!(mail.attribute, "mail");
        assert_eq!(mail.name_in("Ann@Example.COM"), Some("Ann"));
        for other in ["ann@example.org", "@example.com", "é"] {
            assert_eq!(mail.name_in(other), None, "{other}");
        }
    }
}
