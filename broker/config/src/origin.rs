//! Where each key's value came from, so that a refusal can point at it.

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;

use clap::ArgMatches;
use clap::parser::ValueSource;

use super::keys::KEYS;

/// Where a value came from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Origin {
    Default,
    Flag { key: &'static str },
    Variable { name: &'static str },
    File { path: PathBuf, line: Line },
}

/// A line of a file, for people.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Line {
    /// Counted from 1.
    pub(crate) number: usize,
    /// Without its end, and without what it says if that is a secret.
    pub(crate) text: String,
    /// What to underline, in characters from the start of the line.
    pub(crate) from: usize,
    pub(crate) to: usize,
}

impl Line {
    /// The first line that a span of bytes touches.
    pub(super) fn at(text: &str, span: std::ops::Range<usize>) -> Self {
        let start = floor(text, span.start);
        let line_start = text[..start].rfind('\n').map_or(0, |at| at + 1);
        let line_end = text[start..].find('\n').map_or(text.len(), |at| start + at);
        let end = floor(text, span.end).clamp(start, line_end);
        // With CR line ends, the rest would be the whole file, including its secrets.
        let mut parts = text[line_start..line_end].split('\r');
        let line = parts.next().unwrap_or_default();
        let from = text[line_start..start].chars().count();
        let width = text[start..end].chars().count().max(1);
        Self {
            number: text[..line_start].matches('\n').count() + 1,
            text: without_secret(line),
            from,
            to: from + width,
        }
    }

    /// What it says was left out.
    pub(super) fn is_secret(&self) -> bool {
        self.text.ends_with(LEFT_OUT)
    }
}

/// Finds lines without counting from the start of the text, which is quadratic in a file with many tables.
pub(super) struct Lines<'t> {
    text: &'t str,
    starts: Vec<usize>,
}

impl<'t> Lines<'t> {
    pub(super) fn of(text: &'t str) -> Self {
        let starts = text.match_indices('\n').map(|(at, _)| at + 1);
        let starts = std::iter::once(0).chain(starts).collect();
        Self { text, starts }
    }

    /// The number of the line that holds a byte.
    pub(super) fn number_at(&self, offset: usize) -> usize {
        self.starts.partition_point(|start| *start <= offset)
    }

    /// Like [`Line::at`].
    pub(super) fn at(&self, span: std::ops::Range<usize>) -> Line {
        let number = self.number_at(span.start);
        let start = self.starts[number - 1];
        let span = span.start - start..span.end.saturating_sub(start);
        Line {
            number,
            ..Line::at(&self.text[start..], span)
        }
    }
}

const LEFT_OUT: &str = "= …";

/// The last character boundary at or before `at`.
fn floor(text: &str, at: usize) -> usize {
    let at = at.min(text.len());
    (0..=at)
        .rev()
        .find(|&at| text.is_char_boundary(at))
        .unwrap_or(0)
}

/// Secrets stay out of terminals and logs, even when they are badly written.
fn without_secret(line: &str) -> String {
    if let Some(shown) = without_database_url(line) {
        return shown;
    }
    let key = line.split('=').next().unwrap_or_default();
    let lower = key.to_ascii_lowercase();
    let Some(at) = ["token", "passw", "pasw", "secret"]
        .iter()
        .filter_map(|word| lower.find(word))
        .min()
    else {
        return without_embedded_secret(line, key);
    };
    // The separator may be missing or wrong, so the key ends with its word.
    let in_key = |c: char| c.is_alphanumeric() || matches!(c, '_' | '-');
    let end = key.len() - key[at..].trim_start_matches(in_key).len();
    let is_only_key = key[end..].trim_matches([' ', '\t', '"', '\'']).is_empty();
    if is_only_key {
        format!("{key}{LEFT_OUT}")
    } else {
        format!("{} {LEFT_OUT}", &key[..end])
    }
}

/// Keeps only the key of a line with a database URL, which can hold a password in many ways.
fn without_database_url(line: &str) -> Option<String> {
    const MARKS: [&str; 6] = [
        "sql_url",
        "jdbc:",
        "postgres:/",
        "postgresql:/",
        "mysql:/",
        "mariadb:/",
    ];
    let lower = line.to_ascii_lowercase();
    let in_key = |c: char| c.is_alphanumeric() || matches!(c, '_' | '-');
    let key = line.trim_start_matches([' ', '\t', '"', '\'']);
    let end = line.len() - key.trim_start_matches(in_key).len();
    let key = line[..end].replace(['"', '\''], "");
    let has_url = MARKS.iter().any(|mark| lower.contains(mark));
    has_url.then(|| format!("{key} = \"…\""))
}

/// Hides a value that holds a password, as a URI or an inline table can.
fn without_embedded_secret(line: &str, key: &str) -> String {
    let value = line[key.len()..].replace(' ', "").to_ascii_lowercase();
    let has_password = ["password=", "password\"=", "password:"]
        .iter()
        .any(|it| value.contains(it));
    if has_password || value.contains("://") && value.contains('@') {
        format!("{key}= \"…\"")
    } else {
        line.to_owned()
    }
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Default => f.write_str("default"),
            Self::Flag { key } => write!(f, "--{}", key.replace('_', "-")),
            Self::Variable { name } => f.write_str(name),
            Self::File { path, line } => write!(f, "{}:{}", path.display(), line.number),
        }
    }
}

/// The origin of every key that was set.
#[derive(Debug, Default)]
pub(crate) struct Origins {
    keys: BTreeMap<&'static str, Origin>,
    /// The tables of each kind, in their order.
    tables: BTreeMap<&'static str, Vec<Origin>>,
}

impl Origins {
    /// From the flags and variables that clap found.
    pub(super) fn from_matches(matches: &ArgMatches) -> Self {
        let mut keys = BTreeMap::new();
        for &(key, name) in KEYS {
            match matches.value_source(key) {
                Some(ValueSource::CommandLine) => {
                    keys.insert(key, Origin::Flag { key });
                }
                Some(ValueSource::EnvVariable) => {
                    keys.insert(key, Origin::Variable { name });
                }
                _ => {}
            }
        }
        Self {
            keys,
            ..Self::default()
        }
    }

    /// Notes where in a file a key stands; flags and variables go before it.
    pub(super) fn note_file(&mut self, key: &'static str, origin: Origin) {
        self.keys.entry(key).or_insert(origin);
    }

    /// Discards the flag or variable of a key.
    pub(super) fn remove(&mut self, key: &str) {
        self.keys.remove(key);
    }

    pub(super) fn note_table(&mut self, kind: &'static str, origin: Origin) {
        self.tables.entry(kind).or_default().push(origin);
    }

    pub(crate) fn of(&self, key: &str) -> &Origin {
        self.keys.get(key).unwrap_or(&Origin::Default)
    }

    pub(crate) fn of_table(&self, kind: &str, index: usize) -> &Origin {
        let origin = self.tables.get(kind).and_then(|all| all.get(index));
        origin.unwrap_or(&Origin::Default)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_is_found_by_its_bytes_and_marked_by_its_characters() {
        let text = "a = 1\r\nname = \"队列\" # x\nb = 2";
        let start = text.find("\"队").unwrap();
        let line = Line::at(text, start..start + 8);
        assert_eq!((line.number, line.from, line.to), (2, 7, 11));
        assert_eq!(line.text, "name = \"队列\" # x");
        let last = Line::at(text, text.len() + 5..text.len() + 9);
        assert_eq!((last.number, last.text.as_str()), (3, "b = 2"));
        let inside_a_character = Line::at(text, start + 2..start + 3);
        assert_eq!(inside_a_character.number, 2);
    }

    #[test]
    fn a_line_with_a_secret_is_cut() {
        let line = Line::at("security_token = 12345", 17..22);
        assert_eq!(line.text, "security_token = …");
        for text in ["zk_password: 12345", "zk_password \"12345==\""] {
            assert_eq!(Line::at(text, 11..12).text, "zk_password = …");
        }
    }
}
