//! The text of the users file: `NAME:HASH` or `NAME:HASH:GROUP,GROUP` lines, comments and empty lines.
//!
//! Error messages never quote a hash.

use std::collections::{BTreeMap, BTreeSet};

use crate::text::{BOM, text_lines, trim_text};

/// The largest file of users or groups. A wrong path may name a huge file.
pub const FILE_BYTES_MAX: u64 = 16 << 20;

/// The remedy for a malformed line.
pub(crate) const REGENERATE: &str = "generate the line with `replicamq hash-password NAME`";

/// A problem and its remedy.
pub(crate) type LineError = (String, &'static str);

/// One line of the users file.
#[derive(Clone, PartialEq, Eq)]
pub struct User {
    pub name: String,
    /// Not validated by this module.
    pub hash: String,
    pub groups: BTreeSet<String>,
}

impl std::fmt::Debug for User {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("User")
            .field("name", &self.name)
            .field("groups", &self.groups)
            .finish_non_exhaustive()
    }
}

impl User {
    /// Without a line end.
    pub fn line(&self) -> String {
        let Self { name, hash, groups } = self;
        if groups.is_empty() {
            return format!("{name}:{hash}");
        }
        let groups: Vec<&str> = groups.iter().map(String::as_str).collect();
        format!("{name}:{hash}:{}", groups.join(","))
    }
}

/// Reads a comma-separated list of groups, which may be empty.
pub fn parse_groups(text: &str) -> Result<BTreeSet<String>, String> {
    let groups = text.split(',').map(trim_text);
    let groups = groups.filter(|group| !group.is_empty());
    let checked = groups.map(|group| {
        match group
            .chars()
            .find(|c| ":;#\"*".contains(*c) || c.is_control())
        {
            Some(c) => Err(format!("a group name must not contain {c:?}")),
            None => Ok(group.to_owned()),
        }
    });
    checked.collect()
}

/// Checks a password hash. During a rotation it is followed by a space and the previous hash.
pub fn are_hashes(text: &str, is_hash: impl Fn(&str) -> bool) -> bool {
    text.splitn(2, ' ').all(is_hash)
}

/// The name and the rest of a line; `None` for a comment or an empty line.
fn split(written: &str) -> Option<(&str, Option<&str>)> {
    let line = trim_text(written);
    if line.is_empty() || line.starts_with('#') {
        return None;
    }
    Some(match line.split_once(':') {
        Some((name, rest)) => (trim_text(name), Some(rest)),
        None => (line, None),
    })
}

/// Reads all users, by name. `is_hash` validates a password hash.
pub fn parse(
    text: &str,
    is_hash: impl Fn(&str) -> bool,
) -> Result<BTreeMap<String, User>, LineError> {
    let mut exact = BTreeMap::new();
    // A file may have a padded name beside the same name without padding. The latter is the user.
    let mut padded = BTreeMap::new();
    for (written, number) in text_lines(text).zip(1..) {
        let (name, rest) = match split(written) {
            None => continue,
            Some((name, Some(rest))) if !name.is_empty() => (name, rest),
            Some(_) => {
                let problem = format!("line {number} is not in the form NAME:HASH");
                return Err((problem, REGENERATE));
            }
        };
        let (hash, groups) = rest.split_once(':').unwrap_or((rest, ""));
        let hash = trim_text(hash);
        if !are_hashes(hash, &is_hash) {
            let problem = format!("line {number} has no valid password hash for {name}");
            return Err((problem, REGENERATE));
        }
        let groups = parse_groups(groups).map_err(|problem| {
            let hint = "write NAME:HASH:GROUP,GROUP, and put comments on lines of their own";
            (format!("line {number}: {problem}"), hint)
        })?;
        let user = User {
            name: name.to_owned(),
            hash: hash.to_owned(),
            groups,
        };
        let is_exact = written.trim().split(':').next() == Some(name);
        let users = if is_exact { &mut exact } else { &mut padded };
        if users.insert(name.to_owned(), user).is_some() {
            let problem = format!("line {number} repeats the user {name}");
            return Err((problem, "remove one of the lines"));
        }
    }
    padded.append(&mut exact);
    Ok(padded)
}

/// Replaces the lines of the user `name` with `user`, or removes them. A new user is appended. All other bytes stay.
pub fn edit(text: &str, name: &str, user: Option<&User>) -> String {
    let mut replacement = user.map(User::line);
    let mut rest = text.strip_prefix(BOM).unwrap_or(text);
    let mut edited = text[..text.len() - rest.len()].to_owned();
    while !rest.is_empty() {
        let (line, tail) = rest.split_at(rest.find(['\r', '\n']).unwrap_or(rest.len()));
        let end_bytes = if tail.starts_with("\r\n") { 2 } else { 1 };
        let (end, tail) = tail.split_at(end_bytes.min(tail.len()));
        if split(line).is_none_or(|(own, _)| own != name) {
            edited.extend([line, end]);
        } else if let Some(line) = replacement.take() {
            edited.extend([&line, end]);
        }
        rest = tail;
    }
    if let Some(line) = replacement {
        let end = if text.contains("\r\n") { "\r\n" } else { "\n" };
        if !edited.trim_start_matches(BOM).is_empty() && !edited.ends_with(['\r', '\n']) {
            edited.push_str(end);
        }
        edited.extend([&line, end]);
    }
    edited
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(text: &str) -> Result<Vec<String>, String> {
        let users = parse(text, |hash| hash.starts_with('$')).map_err(|(problem, _)| problem)?;
        Ok(users.values().map(User::line).collect())
    }

    #[test]
    fn byte_order_marks_blanks_and_line_ends_do_not_change_a_user() {
        for text in [
            "\u{feff}shop:$h",
            "\u{feff}# users\r\nshop :$h\r\n",
            "# users\r\tshop\u{a0}: $h \r",
            "# users\n\u{feff}shop:$h:\n",
            "shop :$other\nshop:$h",
            "shop:$h\n\u{feff}shop:$other",
        ] {
            assert_eq!(lines(text).unwrap(), ["shop:$h"], "{text:?}");
        }
        let spaced = lines("shop : $h : b , Sales Team,\u{a0}a,, \r\n").unwrap();
        assert_eq!(spaced, ["shop:$h:Sales Team,a,b"]);
    }

    #[test]
    fn a_malformed_line_is_rejected_with_its_number() {
        for (text, problem) in [
            ("shop", "line 1 is not in the form NAME:HASH"),
            ("\n:$h", "line 2 is not in the form NAME:HASH"),
            ("a:plain", "line 1 has no valid password hash for a"),
            ("a:$h\na:$h", "line 2 repeats the user a"),
            ("a:$h:x # old", "line 1: a group name must not contain '#'"),
            ("a:$h:x:y", "line 1: a group name must not contain ':'"),
        ] {
            assert_eq!(lines(text).unwrap_err(), problem);
        }
    }

    #[test]
    fn an_edit_keeps_comments_and_line_ends() {
        let user = |name: &str| User {
            name: name.to_owned(),
            hash: "$new".to_owned(),
            groups: BTreeSet::from(["g".to_owned()]),
        };
        let text = "\u{feff}a :$1\r\n# a:$2\r\na:$3\r\n\r\nb:$4";
        assert_eq!(edit(text, "a", None), "\u{feff}# a:$2\r\n\r\nb:$4");
        assert_eq!(
            edit(text, "a", Some(&user("a"))),
            "\u{feff}a:$new:g\r\n# a:$2\r\n\r\nb:$4"
        );
        let appended = edit(text, "c", Some(&user("c")));
        assert_eq!(appended, format!("{text}\r\nc:$new:g\r\n"));
    }
}
