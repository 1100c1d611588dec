//! Jolokia's paths, in which `!` escapes the next character, and the part of a value that a request asks for.

use serde_json::Value;

/// Slashes at either end are ignored.
pub(in crate::legacy) fn split(path: &str) -> Vec<String> {
    let mut segments = vec![String::new()];
    let mut characters = path.trim_start_matches('/').chars();
    while let Some(character) = characters.next() {
        let last = segments.last_mut().expect("there is one from the start");
        match character {
            '/' => segments.push(String::new()),
            '!' => last.push(characters.next().unwrap_or('!')),
            _ => last.push(character),
        }
    }
    while segments.pop_if(|last| last.is_empty()).is_some() {}
    segments
}

pub(in crate::legacy) fn join(segments: &[String]) -> String {
    let escape = |segment: &String| segment.replace('!', "!!").replace('/', "!/");
    segments.iter().map(escape).collect::<Vec<_>>().join("/")
}

/// A segment is a key, an index, or `*` for all entries that have the rest of the path.
pub(in crate::legacy) fn select(value: Value, path: &[String]) -> Option<Value> {
    let Some((segment, rest)) = path.split_first() else {
        return Some(value);
    };
    match (value, segment.as_str()) {
        (Value::Array(items), "*") => Some(
            items
                .into_iter()
                .filter_map(|item| select(item, rest))
                .collect(),
        ),
        (Value::Object(entries), "*") => {
            let selected = |(key, entry): (String, _)| Some((key, select(entry, rest)?));
            Some(entries.into_iter().filter_map(selected).collect())
        }
        (Value::Array(items), index) => select(items.into_iter().nth(index.parse().ok()?)?, rest),
        (Value::Object(mut entries), key) => select(entries.remove(key)?, rest),
        _ => None,
    }
}

/// Cuts lists and maps to `size` entries, and replaces those below `depth` levels by their text.
pub(super) fn limit(value: &mut Value, depth: usize, size: usize) {
    match value {
        Value::Array(_) | Value::Object(_) if depth == 0 => {
            let name = value.get("objectName").cloned();
            *value = name.unwrap_or_else(|| value.to_string().into());
        }
        Value::Array(items) => {
            items.truncate(size);
            for item in items {
                limit(item, depth - 1, size);
            }
        }
        Value::Object(entries) => {
            if entries.len() > size {
                *entries = std::mem::take(entries).into_iter().take(size).collect();
            }
            for entry in entries.values_mut() {
                limit(entry, depth - 1, size);
            }
        }
        _ => {}
    }
}
