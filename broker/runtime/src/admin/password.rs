//! The generated password of `admin`, for an admin port beyond loopback that has neither users nor a token.

use std::fs;
use std::io::{self, Write};
use std::path::Path;

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD as BASE64;
use rand::distr::{Alphanumeric, SampleString};
use replicamq_config::Config;
use sha2::{Digest, Sha256};

use crate::base::private_file;

/// The file in the data directory that holds the password's digest.
const FILE: &str = "console-password.sha256";

/// The password has over 140 random bits, so a fast hash protects it.
pub(super) type Hashed = [u8; 32];

pub(super) fn hash(password: &[u8]) -> Hashed {
    Sha256::digest(password).into()
}

/// Reads the stored digest. Without one, generates a password and logs it. It blocks.
pub(super) fn load_or_generate(config: &Config) -> Hashed {
    let path = config.uses_directory().then(|| config.directory.join(FILE));
    if let Some(path) = &path
        && let Some(hashed) = read(path)
    {
        tracing::info!(
            "the console's login is admin, with the password that the first start logged; for a new one, delete {} and restart",
            path.display()
        );
        return hashed;
    }
    let password = generate();
    let hashed = hash(password.as_bytes());
    let validity = match path.map(|path| write(&path, &hashed)) {
        Some(Ok(())) => "it is not shown again".to_owned(),
        Some(Err(error)) => {
            format!("it is valid until the broker stops, because it cannot be stored: {error}")
        }
        None => "it is valid until the broker stops".to_owned(),
    };
    tracing::warn!(target: "console_password", "generated a console password for the user admin: {password} ({validity})");
    hashed
}

/// Only letters and digits, so that no command takes the password for an option, and a double click selects all of it.
fn generate() -> String {
    Alphanumeric.sample_string(&mut rand::rng(), 24)
}

fn read(path: &Path) -> Option<Hashed> {
    let text = fs::read_to_string(path).ok()?;
    BASE64.decode(text.trim()).ok()?.try_into().ok()
}

/// A partly written file is unreadable, and is replaced at the next start.
fn write(path: &Path, hashed: &Hashed) -> io::Result<()> {
    let mut file = private_file::create(path)?;
    writeln!(file, "{}", BASE64.encode(hashed))?;
    file.sync_all()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    #[test]
    fn passwords_are_distinct_and_have_only_letters_and_digits() {
        let passwords: BTreeSet<_> = (0..100).map(|_| super::generate()).collect();
        assert_eq!(passwords.len(), 100);
        for password in passwords {
            let alphanumerics = password.chars().filter(char::is_ascii_alphanumeric);
            assert_eq!(alphanumerics.count(), 24, "{password}");
        }
    }
}
