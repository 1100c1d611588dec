//! Reads Java properties files. Error messages never quote a value, because it may be a password.

use std::collections::BTreeMap;

use replicamq_config::users::FILE_BYTES_MAX;
use replicamq_config::{
    Property, TextError, decode_latin1, decode_properties, parse_properties, read_bytes, trim_text,
};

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
    let bytes = read_bytes(file.path, FILE_BYTES_MAX).map_err(unreadable)?;
    let decoded = decode_properties(&bytes);
    if !is_strict {
        let (text, doubt) = decoded.map_err(unreadable)?;
        warnings.extend(doubt.map(|doubt| file.describe(&doubt)));
        return parse(file, &text, trim_text, warnings);
    }
    let mut strict = parse(file, &decode_latin1(&bytes), |key| key, &mut Vec::new())?;
    let (differing, doubt) = match decoded {
        Ok((text, doubt)) => {
            let lenient = parse(file, &text, trim_text, warnings)?.into_iter();
            let differing = lenient.filter(|(key, entry)| strict.get(key) != Some(entry));
            (differing.map(|(_, (_, line))| line).min(), doubt)
        }
        // ActiveMQ reads a file that contradicts its byte order mark.
        Err(TextError::Undecodable { line, .. }) => (Some(line), None),
        Err(error) => return Err(unreadable(error)),
    };
    let warning = differing.map(|line| format!(
        "line {line} may not match its user: ActiveMQ reads the file as ISO 8859-1, with a byte order mark or an invisible character as part of a name (use \\uXXXX escapes, or pass --strict-properties false)"
    ));
    warnings.extend(warning.or(doubt).map(|warning| file.describe(&warning)));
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
    let mut properties = Properties::new();
    for property in parse_properties(text).map_err(|error| file.unreadable(&error))? {
        let Property { name, value, line } = property;
        if !trim_text(&name).is_empty()
            && let Some((_, first)) = properties.insert(trim(&name).to_owned(), (value, line))
        {
            let problem = format!("line {first} is ignored, because line {line} has the same name");
            warnings.push(file.describe(&problem));
        }
    }
    Ok(properties)
}
