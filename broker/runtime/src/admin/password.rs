//! Generated passwords: that of `admin`, for an admin port beyond loopback that has neither users nor a token, and that
//! of the image's messaging user.

use std::collections::BTreeSet;
use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD as BASE64;
use password_auth::{generate_hash, is_hash_obsolete};
use rand::distr::{Alphanumeric, SampleString};
use replicamq_config::{Config, ListedPassword, ListedUser};
use replicamq_storage::Mount;
use sha2::{Digest, Sha256};

use crate::base::private_file;

/// The file in the data directory that holds the password's digest.
const FILE: &str = "console-password.sha256";

/// The file in the data directory that holds the hash of the messaging user's password.
const USER_FILE: &str = "client-password.hash";

/// The name of the generated messaging user.
const USER: &str = "app";

/// The password has over 140 random bits, so a fast hash protects it.
pub(super) type Hashed = [u8; 32];

pub(super) fn hash(password: &[u8]) -> Hashed {
    Sha256::digest(password).into()
}

/// Reads the stored digest. Without one, generates a password and logs it. It blocks.
pub(super) fn load_or_generate(config: &Config) -> Hashed {
    let path = path(config, FILE);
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
    let validity = store(config, FILE, &BASE64.encode(hashed));
    tracing::warn!(target: "console_password", "generated a console password for the user admin: {password} ({validity})");
    hashed
}

/// Whether the image has generated a user for this store, or may do so because the store is new and has no clients yet.
pub(super) fn offers_user(config: &Config) -> bool {
    let has_user = || path(config, USER_FILE).is_some_and(|path| path.exists());
    config.may_generate_user() && (!config.has_used_directory() || has_user())
}

/// Reads the messaging user's stored hash. Without one, generates a password and logs it. It blocks.
pub(super) fn load_or_generate_user(config: &Config) -> ListedUser {
    let path = path(config, USER_FILE);
    let stored = path.as_ref().and_then(|path| {
        let text = fs::read_to_string(path).ok()?;
        let hash = text.strip_suffix('\n')?;
        is_hash_obsolete(hash).ok()?;
        tracing::info!(
            "clients log in as {USER}, with the password that the first start logged; for a new one, empty {} and restart",
            path.display()
        );
        Some(hash.to_owned())
    });
    let hash = stored.unwrap_or_else(|| {
        let password = generate();
        let hash = generate_hash(&password);
        let validity = store(config, USER_FILE, &hash);
        tracing::warn!(target: "console_password", "generated a messaging password for the user {USER}: {password} ({validity})");
        hash
    });
    ListedUser {
        name: USER.to_owned(),
        password: ListedPassword::Hashed(hash.parse().expect("a hash is a valid secret")),
        groups: BTreeSet::new(),
    }
}

fn path(config: &Config, name: &str) -> Option<PathBuf> {
    config.uses_directory().then(|| config.directory.join(name))
}

/// Stores the hash of a new password, and says for the log how long the password is valid.
fn store(config: &Config, name: &str, hash: &str) -> String {
    match config.uses_directory().then(|| write(config, name, hash)) {
        Some(Ok(())) => "it is not shown again".to_owned(),
        Some(Err(error)) => {
            format!("it is valid until the broker stops, because it cannot be stored: {error}")
        }
        None => "it is valid until the broker stops".to_owned(),
    }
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
fn write(config: &Config, name: &str, hash: &str) -> io::Result<()> {
    let anchor = Mount::anchor(config)?;
    let mut file = private_file::create(&anchor.path().join(name))?;
    writeln!(file, "{hash}")?;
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
