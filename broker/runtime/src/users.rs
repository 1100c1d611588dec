//! Who may connect: names with hashed passwords in a file, a line each, as in `shop:$argon2id$v=19$…`.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::available_parallelism;

use password_auth::{is_hash_obsolete, verify_password};
use replicamq_protocols::session::Login;
use sha2::{Digest, Sha256};
use subtle::ConstantTimeEq;
use thiserror::Error;
use tokio::sync::Semaphore;

use replicamq_config::{Loaded, Logins, Refusal, read_text, text_lines, trim_text};
use replicamq_transport::renewed::Renewed;

/// No file of users is longer; a wrong path may be a huge file.
const FILE_BYTES_MAX: u64 = 16 << 20;

/// Tells apart who may connect from all others.
#[derive(Debug)]
pub(crate) struct Users {
    /// Who says nothing of itself may connect.
    anonymous: bool,
    table: Renewed<Arc<Table>, Unusable>,
    /// Hashes are made to take long: guesses cost one core of two at most.
    turns: Semaphore,
}

/// A file of no use, with the cure.
#[derive(Debug, PartialEq, Eq, Error)]
#[error("{}: {problem}; {cure}", .path.display())]
pub(crate) struct Unusable {
    path: PathBuf,
    problem: String,
    cure: &'static str,
}

#[derive(Debug)]
struct Table {
    /// By name.
    hashes: BTreeMap<String, String>,
    /// What was found right is not computed again: after a failover all clients come at once. Digests of passwords, by
    /// name.
    proven: Mutex<BTreeMap<String, Digested>>,
    /// Without it a digest says nothing.
    salt: [u8; 32],
}

type Digested = [u8; 32];

/// Refuses a configuration whose users file cannot be used. Returns a warning if the file has no users.
pub(crate) fn check(loaded: &Loaded) -> Result<Option<String>, Refusal> {
    let Some(Logins {
        users_file: path, ..
    }) = &loaded.config.logins
    else {
        return Ok(None);
    };
    let table = Table::read(path).map_err(|unusable| {
        let problem = format!("users_file = {}: {}", path.display(), unusable.problem);
        loaded.refuse("users_file", problem, unusable.cure)
    })?;
    Ok(table.hashes.is_empty().then(|| {
        format!(
            "users_file = {} has no users, so every login is denied: add a line with `replicamq hash-password NAME`",
            path.display()
        )
    }))
}

impl Users {
    pub(crate) fn new(logins: Logins) -> Result<Self, Unusable> {
        let path = logins.users_file;
        let paths = vec![path.clone()];
        let read = move || Table::read(&path).map(Arc::new);
        Ok(Self {
            anonymous: logins.anonymous,
            table: Renewed::new("the users file", paths, read)?,
            turns: Semaphore::new(
                available_parallelism().map_or(1, |cores| cores.get().div_ceil(2)),
            ),
        })
    }

    /// Whether this is one of them.
    pub(crate) async fn know(&self, login: &Login) -> bool {
        if self.anonymous && login.user.is_empty() && login.password.is_empty() {
            return true;
        }
        let table = self.table.get().await;
        if table.has_proven(login) {
            return true;
        }
        let _turn = self.turns.acquire().await;
        if table.has_proven(login) {
            return true;
        }
        let login = login.clone();
        let proof = tokio::task::spawn_blocking(move || table.prove(&login));
        proof.await.unwrap_or(false)
    }
}

impl Table {
    fn read(path: &Path) -> Result<Self, Unusable> {
        let unusable = |(problem, cure)| Unusable {
            path: path.to_owned(),
            problem,
            cure,
        };
        let text = read_text(path, FILE_BYTES_MAX).map_err(|error| {
            let hint = error.hint_or("specify a file that this user can read");
            unusable((error.to_string(), hint))
        })?;
        Self::parse(&text).map_err(unusable)
    }

    fn parse(text: &str) -> Result<Self, (String, &'static str)> {
        let mut hashes = BTreeMap::new();
        // Release 0.1.0 accepted a padded name beside the same name without padding, and only the latter could log in.
        let mut padded = BTreeMap::new();
        for (written, number) in text_lines(text).zip(1..) {
            let line = trim_text(written);
            if line.is_empty() || line.starts_with('#') {
                continue;
            }
            let Some((name, hash)) = line.split_once(':').filter(|(name, _)| !name.is_empty())
            else {
                let problem = format!("line {number} is not in the form NAME:HASH");
                return Err((
                    problem,
                    "generate the line with `replicamq hash-password NAME`",
                ));
            };
            let (name, hash) = (trim_text(name), trim_text(hash));
            if is_hash_obsolete(hash).is_err() {
                let problem = format!("line {number} has no valid password hash for {name}");
                return Err((
                    problem,
                    "generate the line with `replicamq hash-password NAME`",
                ));
            }
            let is_exact = written.trim().split(':').next() == Some(name);
            let table = if is_exact { &mut hashes } else { &mut padded };
            if table.insert(name.to_owned(), hash.to_owned()).is_some() {
                let problem = format!("line {number} repeats the user {name}");
                return Err((problem, "remove one of the lines"));
            }
        }
        padded.append(&mut hashes);
        Ok(Self {
            hashes: padded,
            proven: Mutex::default(),
            salt: rand::random(),
        })
    }

    fn digest(&self, password: &str) -> Digested {
        let salted = Sha256::new_with_prefix(self.salt);
        salted.chain_update(password).finalize().into()
    }

    fn has_proven(&self, login: &Login) -> bool {
        let proven = self.proven.lock().unwrap_or_else(PoisonError::into_inner);
        let digest = proven.get(&login.user);
        digest.is_some_and(|digest| digest.ct_eq(&self.digest(&login.password)).into())
    }

    /// Takes as long for somebody who is not here.
    fn prove(&self, login: &Login) -> bool {
        let own = self.hashes.get(&login.user);
        let Some(hash) = own.or_else(|| self.hashes.values().next()) else {
            return false;
        };
        let is_right = verify_password(&login.password, hash).is_ok() && own.is_some();
        if is_right {
            let mut proven = self.proven.lock().unwrap_or_else(PoisonError::into_inner);
            proven.insert(login.user.clone(), self.digest(&login.password));
        }
        is_right
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use password_auth::generate_hash;

    use super::*;

    fn login(user: &str, password: &str) -> Login {
        Login {
            user: user.to_owned(),
            password: password.to_owned(),
        }
    }

    #[tokio::test]
    async fn who_knows_the_password_is_known_as_long_as_the_file_says_so() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("users");
        let line = |name: &str, password: &str| format!("{name}:{}\n", generate_hash(password));
        fs::write(&path, format!("# ours\n\n{}", line("shop", "secret"))).unwrap();
        let mut users = Users::new(Logins {
            users_file: path.clone(),
            anonymous: false,
        })
        .unwrap();
        for _ in 0..2 {
            assert!(users.know(&login("shop", "secret")).await);
            for (user, password) in [
                ("shop", "Secret"),
                ("shop", ""),
                ("", ""),
                ("bar", "secret"),
            ] {
                assert!(!users.know(&login(user, password)).await, "{user}");
            }
        }
        users.anonymous = true;
        assert!(users.know(&login("", "")).await);
        assert!(!users.know(&login("bar", "")).await);
        fs::write(&path, "half a li").unwrap();
        users.table.look_again();
        assert!(users.know(&login("shop", "secret")).await, "it stays");
        fs::write(&path, line("bar", "secret")).unwrap();
        users.table.look_again();
        assert!(!users.know(&login("shop", "secret")).await);
        assert!(users.know(&login("bar", "secret")).await);
    }

    #[test]
    fn byte_order_marks_blanks_and_line_ends_do_not_change_a_user() {
        let (hash, other) = (generate_hash("x"), generate_hash("y"));
        let expected = BTreeMap::from([("shop".to_owned(), hash.clone())]);
        for text in [
            format!("\u{feff}shop:{hash}"),
            format!("\u{feff}# users\r\nshop :{hash}\r\n"),
            format!("# users\r\tshop\u{a0}: {hash} \r"),
            format!("# users\n\u{feff}shop:{hash}\n"),
            format!("shop :{other}\nshop:{hash}"),
            format!("shop:{hash}\n\u{feff}shop:{other}"),
        ] {
            assert_eq!(Table::parse(&text).unwrap().hashes, expected, "{text:?}");
        }
    }

    #[test]
    fn what_is_no_list_of_users_is_refused_with_its_line() {
        let hash = generate_hash("x");
        for (text, problem) in [
            ("shop".to_owned(), "line 1 is not in the form NAME:HASH"),
            (format!("\n:{hash}"), "line 2 is not in the form NAME:HASH"),
            (
                "a:plain".to_owned(),
                "line 1 has no valid password hash for a",
            ),
            (format!("a:{hash}\na:{hash}"), "line 2 repeats the user a"),
        ] {
            assert_eq!(Table::parse(&text).unwrap_err().0, problem);
        }
    }
}
