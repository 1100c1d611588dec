//! Reads Java properties files. Error messages never quote a value, because it may be a password.

use std::collections::BTreeMap;

use java_properties::{LineContent, PropertiesIter};
use replicamq_config::users::FILE_BYTES_MAX;
use replicamq_config::{BOM, read_java_text, read_latin1, text_lines, trim_text};
use replicamq_core::join_surrogates;

use super::sources::{Invalid, NamedFile};

/// Each key's value and line number.
pub(super) type Properties = BTreeMap<String, (String, usize)>;

/// As in Java, the last line of a repeated key wins. With `is_strict` the file is also decoded as in Java, as
/// ISO 8859-1, and only unescaped ASCII blanks are trimmed.
pub(super) fn read(
    file: NamedFile<'_>,
    is_strict: bool,
    warnings: &mut Vec<String>,
) -> Result<Properties, Invalid> {
    let unreadable = |error| file.unreadable(&error);
    let text = read_java_text(file.path, FILE_BYTES_MAX).map_err(unreadable)?;
    let lenient = parse(file, &text, trim_text, warnings)?;
    if !is_strict {
        return Ok(lenient);
    }
    let text = read_latin1(file.path, FILE_BYTES_MAX).map_err(unreadable)?;
    let mut strict = parse(file, &text, |key| key, &mut Vec::new())?;
    let differing = lenient
        .iter()
        .filter(|(key, entry)| strict.get(*key) != Some(*entry));
    if let Some(line) = differing.map(|(_, (_, line))| line).min() {
        warnings.push(file.describe(&format!(
            "line {line} may not match its user: ActiveMQ reads the file as ISO 8859-1, with a byte order mark or an invisible character as part of a name (use \\uXXXX escapes, or pass --strict-properties false)"
        )));
    }
    // Java takes a comment behind a byte order mark for an entry, and so every line of UTF-16.
    strict.retain(|key, _| !key.starts_with("\u{ef}\u{bb}\u{bf}") && !key.contains('\0'));
    Ok(strict)
}

fn parse(
    file: NamedFile<'_>,
    text: &str,
    trim: fn(&str) -> &str,
    warnings: &mut Vec<String>,
) -> Result<Properties, Invalid> {
    let lines: Vec<&str> = text_lines(text).collect();
    let is_comment = |number: usize| {
        let line = lines.get(number.wrapping_sub(1));
        line.is_some_and(|line| trim_text(line).starts_with(['#', '!']))
    };
    // The byte order mark makes the library decode UTF-8.
    let marked = format!("{BOM}{}", join_surrogates(text));
    let mut properties = Properties::new();
    for line in PropertiesIter::new(marked.as_bytes()) {
        let line = match line.map_err(|error| error.line_number().unwrap_or(0)) {
            Ok(line) => line,
            // Unlike Java, the library decodes escapes in comments, such as the `\u` of `C:\users`.
            Err(number) if is_comment(number) => continue,
            Err(number) => {
                let problem = format!("line {number} has an invalid \\u escape");
                let hint = "write a backslash as \\\\, and other characters as they are in UTF-8";
                return Err(file.invalid(&problem, hint));
            }
        };
        let number = line.line_number();
        if let LineContent::KVPair(key, value) = line.consume_content()
            && !trim_text(&key).is_empty()
            && let Some((_, first)) = properties.insert(trim(&key).to_owned(), (value, number))
        {
            let problem =
                format!("line {first} is ignored, because line {number} has the same name");
            warnings.push(file.describe(&problem));
        }
    }
    Ok(properties)
}
