//! Expands `~` and environment variables in configured paths.
//!
//! Release 0.1.0 took every path literally, so a store or file at the literal path always wins over the expanded path.

use std::fs;
use std::path::{Path, PathBuf};

/// Looks up an environment variable.
pub(super) type Variables = fn(&str) -> Option<String>;

/// The variables of this process. An empty one counts as unset, so that `$DATA/x` never becomes `/x`.
pub(super) fn process_variable(name: &str) -> Option<String> {
    let value = std::env::vars_os().find(|(key, _)| key == name)?.1;
    value.into_string().ok().filter(|value| !value.is_empty())
}

/// The path to use for a configured one.
#[derive(Debug)]
pub(super) enum Expansion {
    /// There is nothing to expand, or the expanded path applies.
    Path(PathBuf),
    /// The path looks expandable, but it exists as written.
    Literal,
}

/// Fails with the reason if the path cannot be expanded and does not exist as written.
pub(super) fn expand(path: &Path, variables: Variables) -> Result<Expansion, String> {
    let Some(text) = path.to_str() else {
        return Ok(Expansion::Path(path.to_owned()));
    };
    match substitute(text.trim(), variables) {
        Ok(expanded) if expanded == text => Ok(Expansion::Path(path.to_owned())),
        Ok(_) if holds_data(path) => Ok(Expansion::Literal),
        Ok(expanded) => Ok(Expansion::Path(expanded.into())),
        Err(_) if path.exists() => Ok(Expansion::Literal),
        Err(problem) => Err(problem),
    }
}

/// A file, or a directory that is not known to be empty.
fn holds_data(path: &Path) -> bool {
    path.exists() && !fs::read_dir(path).is_ok_and(|mut entries| entries.next().is_none())
}

/// Replaces a leading `~`, `${NAME}` anywhere, and `$NAME` as a whole path component.
fn substitute(text: &str, variables: Variables) -> Result<String, String> {
    let value = |name: &str| {
        variables(name).ok_or_else(|| format!("the environment variable `{name}` is not set"))
    };
    let is_name = |name: &&str| {
        name.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_')
            && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_')
    };
    let mut components = Vec::new();
    for (index, component) in text.split('/').enumerate() {
        components.push(match component.strip_prefix('$').filter(is_name) {
            Some(name) => value(name)?,
            None if index == 0 && component == "~" => value("HOME")?,
            None if index == 0 && component.starts_with('~') => {
                return Err(format!(
                    "`{component}` is not expanded to a user's home directory"
                ));
            }
            None => substitute_braces(component, value)?,
        });
    }
    Ok(components.join("/"))
}

fn substitute_braces(
    mut rest: &str,
    value: impl Fn(&str) -> Result<String, String>,
) -> Result<String, String> {
    let mut expanded = String::new();
    while let Some((before, after)) = rest.split_once("${") {
        let (name, after) = after.split_once('}').ok_or("`${` has no closing brace")?;
        expanded.push_str(before);
        expanded.push_str(&value(name)?);
        rest = after;
    }
    Ok(expanded + rest)
}

/// The kind of ActiveMQ store that a directory contains, also in the usual subdirectory.
pub(super) fn activemq_store(directory: &Path) -> Option<&'static str> {
    const MARKERS: [(&str, &str); 5] = [
        ("db.data", "KahaDB"),
        ("db-1.log", "KahaDB"),
        ("kahadb/db.data", "KahaDB"),
        ("store-version.txt", "LevelDB"),
        ("leveldb/store-version.txt", "LevelDB"),
    ];
    let mut markers = MARKERS.into_iter();
    markers.find_map(|(file, kind)| directory.join(file).exists().then_some(kind))
}
