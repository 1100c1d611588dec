//! Reads the files that hold the security token and the ZooKeeper password. Errors never quote their content.

use std::path::Path;

use super::text::{read_text, trim_text};
use super::value::Secret;

/// A password may be a JWT.
const SECRET_BYTES_MAX: u64 = 16 << 10;
const HINT: &str = "the file must contain the secret on one line and be readable by this user";

/// A problem and its remedy.
pub(super) type SecretError = (String, &'static str);

fn read(path: &Path) -> Result<String, SecretError> {
    read_text(path, SECRET_BYTES_MAX).map_err(|error| (error.to_string(), error.hint_or(HINT)))
}

fn trimmed(text: &str) -> Result<Secret, SecretError> {
    match trim_text(text) {
        "" => Err(("the file is empty".to_owned(), HINT)),
        secret => secret.parse().map_err(|problem| (problem, HINT)),
    }
}

/// Reads a token, without surrounding whitespace and byte order marks.
pub(super) fn read_token(path: &Path) -> Result<Secret, SecretError> {
    trimmed(&read(path)?)
}

/// Reads a ZooKeeper password, with a warning if it starts or ends with invisible characters.
///
/// Release 0.1.0 took spaces and a byte order mark on the password's line as part of it. Existing znodes are protected
/// by that exact password, so trimming it would lock the node out. Files that 0.1.0 rejected are trimmed.
pub(super) fn read_password(path: &Path) -> Result<(Secret, Option<String>), SecretError> {
    let text = read(path)?;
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
