//! Validates and computes the password hashes of definitions. Errors never quote a password or a hash.

use crate::auth::digest;

use std::thread;

use password_auth::{generate_hash, is_hash_obsolete, verify_password};
use replicamq_config::users::are_hashes;
use replicamq_config::{Definitions, Entry, JettyPassword, ListedPassword, UserKind};

/// Each thread needs 19 MiB while it hashes.
const THREADS_MAX: usize = 4;

/// A plain password that was replaced by its hash.
pub(super) struct Hashed {
    pub(super) user: String,
    pub(super) hash: String,
    pub(super) password_digest: [u8; 32],
}

/// Replaces each plain password with a hash. A hash in `previous` that matches the password is kept. It blocks.
pub(crate) fn hash(definitions: &mut Definitions, previous: &Definitions) -> Result<(), String> {
    hash_while(definitions, previous, &|| true).map(drop)
}

/// Like [`hash`], but fails as soon as `is_wanted` returns false.
pub(super) fn hash_while(
    definitions: &mut Definitions,
    previous: &Definitions,
    is_wanted: &(dyn Fn() -> bool + Sync),
) -> Result<Vec<Hashed>, String> {
    let previous = previous.index();
    let (mut jobs, mut users) = (Vec::new(), Vec::new());
    for entry in definitions.entries() {
        match entry.password() {
            Some(ListedPassword::Plain(password)) => {
                let old = previous.get(&entry.id()).and_then(|it| it.password());
                jobs.push((password.reveal(), old));
                users.push((
                    entry.name().to_owned(),
                    digest(&[password.reveal().as_bytes()]),
                ));
            }
            Some(ListedPassword::Hashed(hash)) => validate(entry, hash.reveal())?,
            None => {}
        }
    }
    // Half of the cores stay free for messages.
    let threads =
        thread::available_parallelism().map_or(1, |cores| (cores.get() / 2).clamp(1, THREADS_MAX));
    let hashes: Vec<String> = thread::scope(|scope| {
        let workers = jobs
            .chunks(jobs.len().div_ceil(threads).max(1))
            .map(|chunk| {
                let wanted = chunk.iter().take_while(move |_| is_wanted());
                scope.spawn(move || {
                    wanted
                        .map(|&(password, old)| hash_one(password, old))
                        .collect::<Vec<_>>()
                })
            });
        let workers: Vec<_> = workers.collect();
        workers
            .into_iter()
            .flat_map(|it| it.join().unwrap_or_default())
            .collect()
    });
    if hashes.len() < jobs.len() {
        return Err("hashing the passwords was interrupted".to_owned());
    }
    let hashed = users.into_iter().zip(hashes.clone());
    let mut hashes = hashes.into_iter();
    definitions.hash_passwords(|_, _| hashes.next().expect("each plain password has a hash"));
    Ok(hashed
        .map(|((user, password_digest), hash)| Hashed {
            user,
            hash,
            password_digest,
        })
        .collect())
}

fn hash_one(password: &str, old: Option<&ListedPassword>) -> String {
    let kept = match old {
        Some(ListedPassword::Hashed(hashes)) => hashes
            .reveal()
            .split(' ')
            .find(|it| verify_password(password, it).is_ok()),
        _ => None,
    };
    kept.map_or_else(|| generate_hash(password), str::to_owned)
}

fn validate(entry: &Entry, hash: &str) -> Result<(), String> {
    let is_jetty = entry.is_user_of(UserKind::Console)
        && matches!(JettyPassword::parse(hash), Ok(JettyPassword::Md5(_)));
    // The library also accepts a string that ends before the salt or the digest, which matches no password.
    let is_complete = |hash: &str| {
        hash.rsplit('$')
            .take_while(|part| !part.contains('='))
            .count()
            == 2
            && hash.contains('=')
    };
    if is_jetty || are_hashes(hash, |it| is_complete(it) && is_hash_obsolete(it).is_ok()) {
        return Ok(());
    }
    Err(format!(
        "the [[{}]] {:?} has no valid password_hash: use the part after NAME: in the output of `replicamq hash-password NAME`",
        entry.kind(),
        entry.name()
    ))
}
