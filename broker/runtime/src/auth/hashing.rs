//! Shares the time and memory for password hashes fairly among waiting logins.
//!
//! A login passes three first-come queues: that of its address, that of its class, and the common one. Each admits
//! only as many logins as can be hashed at once, so classes take turns, and so do the addresses within a class.

use std::hash::{BuildHasher, RandomState};
use std::net::IpAddr;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::thread::available_parallelism;

use argon2::{Algorithm, Argon2, Block, Params, PasswordHash, Version};
use subtle::ConstantTimeEq;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::base::mutex::lock;

/// Addresses are hashed onto this many queues.
const ADDRESS_QUEUES: u64 = 128;

/// Bounds the memory for hashes, at 19 MiB each.
const THREADS_MAX: usize = 8;

/// The allocator returns an allocation above 32 MiB to the system. Untouched blocks take no memory.
const BLOCKS_RESERVED: usize = 33 << 10;

#[derive(Debug, Clone, Copy)]
pub(super) enum Class {
    Operator,
    /// The user has logged in from this address before.
    Known,
    Stranger,
}

pub(super) struct Hashing {
    addresses: [Vec<Arc<Semaphore>>; 3],
    classes: [Arc<Semaphore>; 3],
    common: Arc<Semaphore>,
    placement: RandomState,
    logins: AtomicU64,
    spare: Mutex<Vec<Vec<Block>>>,
}

/// The right to hash. It must move into the hashing thread, which outlives a cancelled login.
pub(super) struct Turn {
    hashing: Arc<Hashing>,
    permits: Vec<OwnedSemaphorePermit>,
}

impl Hashing {
    /// Half of the cores stay free for messages.
    pub(super) fn new() -> Arc<Self> {
        let threads = available_parallelism()
            .map_or(1, usize::from)
            .div_ceil(2)
            .min(THREADS_MAX);
        let queue = || Arc::new(Semaphore::new(threads));
        Arc::new(Self {
            addresses: std::array::from_fn(|_| (0..ADDRESS_QUEUES).map(|_| queue()).collect()),
            classes: std::array::from_fn(|_| queue()),
            common: queue(),
            placement: RandomState::new(),
            logins: AtomicU64::new(0),
            spare: Mutex::default(),
        })
    }

    /// The logins that are queued or being hashed.
    pub(super) fn waiting(&self) -> u64 {
        self.logins.load(Relaxed)
    }

    pub(super) async fn turn(self: &Arc<Self>, class: Class, network: Option<IpAddr>) -> Turn {
        self.logins.fetch_add(1, Relaxed);
        let mut turn = Turn {
            hashing: Arc::clone(self),
            permits: Vec::new(),
        };
        let address = (self.placement.hash_one(network) % ADDRESS_QUEUES) as usize;
        for queue in [
            &self.addresses[class as usize][address],
            &self.classes[class as usize],
            &self.common,
        ] {
            turn.permits.extend(Arc::clone(queue).acquire_owned().await);
        }
        turn
    }
}

impl Turn {
    pub(super) fn verify(&self, password: &str, hash: &str) -> bool {
        let spare = lock(&self.hashing.spare).pop();
        let mut memory = spare.unwrap_or_else(|| Vec::with_capacity(BLOCKS_RESERVED));
        let is_right = matches(password, hash, &mut memory);
        lock(&self.hashing.spare).push(memory);
        is_right == Some(true)
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        if self.hashing.logins.fetch_sub(1, Relaxed) == 1 {
            lock(&self.hashing.spare).clear();
        }
    }
}

/// Whether a hash has Argon2's lowest cost, which suits only a generated password.
pub(super) fn is_fast(hash: &str) -> bool {
    hash.contains("$m=8,t=1,p=1$")
}

/// `None` for an invalid hash. The library's own verifier would allocate new memory for each call.
fn matches(password: &str, hash: &str, memory: &mut Vec<Block>) -> Option<bool> {
    let hash = PasswordHash::new(hash).ok()?;
    let (params, expected) = (Params::try_from(&hash).ok()?, hash.hash?);
    let version = hash
        .version
        .map_or(Ok(Version::default()), Version::try_from)
        .ok()?;
    memory.resize(params.block_count(), Block::default());
    let argon2 = Argon2::new(Algorithm::try_from(hash.algorithm).ok()?, version, params);
    let (mut salt, mut output) = ([0; 64], vec![0; expected.len()]);
    let salt = hash.salt?.decode_b64(&mut salt).ok()?;
    argon2
        .hash_password_into_with_memory(password.as_bytes(), salt, &mut output, memory)
        .ok()?;
    Some(output.ct_eq(expected.as_bytes()).into())
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[test]
    fn an_operator_passes_a_crowd_and_cancelled_logins_leave() {
        let hashing = Hashing::new();
        let join = |class| hashing.turn(class, None).boxed();
        let mut crowd: Vec<_> = (0..100).map(|_| join(Class::Stranger)).collect();
        let mut running: Vec<_> = crowd
            .iter_mut()
            .filter_map(FutureExt::now_or_never)
            .collect();
        let mut operator = join(Class::Operator);
        assert!((&mut operator).now_or_never().is_none());
        assert_eq!(hashing.waiting(), 101);
        running.pop();
        let turn = operator.now_or_never().expect("the operator is next");
        let hash = password_auth::generate_hash("right");
        assert_eq!(
            ["right", "wrong", "right"].map(|it| turn.verify(it, &hash)),
            [true, false, true]
        );
        drop((crowd, running, turn));
        assert_eq!((hashing.waiting(), lock(&hashing.spare).len()), (0, 0));
    }
}
