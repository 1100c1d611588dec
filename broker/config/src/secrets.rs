//! Reads the files that hold the security token and the ZooKeeper password. Errors never quote their content.

use std::path::Path;

use super::text::{TextError, comments, read_text, read_text_with_bom, trim_text};
use super::value::Secret;

/// A password may be a JWT.
const SECRET_BYTES_MAX: u64 = 16 << 10;
const HINT: &str = "the file must contain the secret on one line and be readable by this user";

/// A problem and its remedy.
pub(super) type SecretError = (String, &'static str);

fn unreadable(error: &TextError) -> SecretError {
    (error.to_string(), error.hint_or(HINT))
}

fn trimmed(text: &str) -> Result<Secret, SecretError> {
    match trim_text(text) {
        "" => Err(("the file is empty".to_owned(), HINT)),
        secret => secret.parse().map_err(|problem| (problem, HINT)),
    }
}

/// Reads a token, without surrounding whitespace and byte order marks.
pub(super) fn read_token(path: &Path) -> Result<Secret, SecretError> {
    trimmed(&read_text(path, SECRET_BYTES_MAX, comments::none).map_err(|error| unreadable(&error))?)
}

/// Reads a ZooKeeper password, with a warning if it starts or ends with invisible characters.
///
/// Spaces and a byte order mark on the password's line are part of it. Existing znodes are protected by that exact
/// password, so trimming it would lock the node out. A file with further lines is trimmed.
pub(super) fn read_password(path: &Path) -> Result<(Secret, Option<String>), SecretError> {
    let text = read_text_with_bom(path, SECRET_BYTES_MAX, comments::none);
    let text = text.map_err(|error| unreadable(&error))?;
    let line = text.trim_end_matches(['\r', '\n']);
    let Ok(password) = line.parse() else {
        return Ok((trimmed(&text)?, None));
    };
    let warning = (trim_text(line) != line).then(|| {
        format!(
            "the ZooKeeper password in {} starts or ends with a space or a byte order mark, which counts as part of the password",
            path.display()
        )
    });
    Ok((password, warning))
}
