//! The keys of the last sends, so that one that is repeated after a failover
//! is stored once, and of the last branches that were committed, for the same reason.
//!
//! In memory a key costs 16 bytes for its digest and 24 to 46 for finding it.

mod ring;

use std::collections::VecDeque;

use replicamq_proto::store::v1::{Header, Message};
use sha2::{Digest as _, Sha256};

use self::ring::Ring;
use crate::api::address::Address;
use crate::keyspace::Damage;
use crate::keyspace::duplicate::{Page, SLOTS, Slot};
use crate::limits::Limits;
use crate::message::xid::Xid;
use crate::state::batch::BatchEncoder;
use crate::state::body::fingerprint;
use crate::state::connection::origin::own_temporary;

/// A send's key within its destination: 128 bits of SHA-256.
pub(crate) fn digest(address: Address<'_>, key: &str) -> u128 {
    let mut hash = Sha256::new();
    hash.update(address.kind.as_str().as_bytes());
    hash.update((address.name.len() as u64).to_be_bytes());
    hash.update(address.name.as_bytes());
    hash.update(key.as_bytes());
    half(hash)
}

/// The digests of a message whose id the application chose.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ChosenId {
    /// The [`digest`] of the id alone, which a store may also hold as a duplicate key.
    pub(crate) id: u128,
    /// The [`digest_with_content`], if the id is the duplicate key.
    pub(crate) with_content: Option<u128>,
}

impl ChosenId {
    /// One or two digests, big-endian.
    pub(crate) fn encode(self) -> bytes::Bytes {
        let digests = std::iter::once(self.id).chain(self.with_content);
        digests.flat_map(u128::to_be_bytes).collect()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let (id, rest) = bytes.split_first_chunk()?;
        Some(Self {
            id: u128::from_be_bytes(*id),
            with_content: rest.try_into().ok().map(u128::from_be_bytes),
        })
    }
}

/// The upper half of a digest identifies the destination and the key, whatever the content.
const KEY_BITS: u128 = u128::MAX << 64;

/// Replaces the lower half of a key's digest with a hash of the key and the content.
pub(crate) fn digest_with_content(key: u128, content: u128) -> u128 {
    let mut hash = Sha256::new();
    hash.update(key.to_be_bytes());
    hash.update(content.to_be_bytes());
    key & KEY_BITS | half(hash) & !KEY_BITS
}

/// Hashes what a resend repeats: headers in any order, typed properties and the body. The expiry time is left out,
/// because clients compute it again for each attempt.
pub(crate) fn content_hash(message: &Message) -> u128 {
    let mut hash = Sha256::new();
    hash.update(message.priority.to_be_bytes());
    hash.update(message.body_type.to_be_bytes());
    hash.update([u8::from(message.persistent)]);
    let mut headers: Vec<&Header> = message.headers.iter().collect();
    headers.sort_by_key(|header| &header.name);
    hash.update((headers.len() as u64).to_be_bytes());
    for header in headers {
        for text in [&header.name, sent_value(header)] {
            hash.update((text.len() as u64).to_be_bytes());
            hash.update(text);
        }
    }
    let (length, checksum) = fingerprint(message);
    hash.update(length.to_be_bytes());
    hash.update(checksum.to_be_bytes());
    // Last, so that messages without typed properties keep the digests that are already stored.
    hash.update(&message.properties);
    half(hash)
}

/// A header's value without the connection name that the broker puts into a temporary `reply-to`.
/// A resend comes over another connection.
fn sent_value(header: &Header) -> &str {
    let own = own_temporary(&header.value).filter(|_| header.name == "reply-to");
    own.map_or(&header.value, |(_, name)| name)
}

/// The same for a branch that was committed. It is like that of no send: there is no such kind of address.
pub(crate) fn digest_of_branch(xid: &Xid) -> u128 {
    let mut hash = Sha256::new();
    hash.update("branch");
    hash.update(xid.format_id().to_be_bytes());
    hash.update((xid.global_id().len() as u64).to_be_bytes());
    hash.update(xid.global_id());
    hash.update(xid.qualifier());
    half(hash)
}

/// The digest of a message id on any destination. It equals that of no send.
pub(crate) fn digest_of_id(id: &str) -> u128 {
    half(Sha256::new().chain_update("id").chain_update(id))
}

fn half(hash: Sha256) -> u128 {
    let bytes: [u8; 32] = hash.finalize().into();
    let (half, _) = bytes.split_at(16);
    u128::from_be_bytes(half.try_into().expect("half of 32 bytes are 16"))
}

/// A slice takes a few milliseconds.
const INDEXED_PER_TICK: u64 = 8_192;

/// The keys of stored messages, which outlive their master, and apart from them
/// those of messages that do not: a flood of these makes none of those forgotten.
#[derive(Debug)]
pub(crate) struct Duplicates {
    stored: Ring,
    volatile: Ring,
    /// Numbers of the first and after the last key of each page in the store, rising.
    pages: VecDeque<(u64, u64)>,
    /// Keys from here on are in no page.
    paged_to: u64,
}

impl Duplicates {
    /// Nothing is known yet.
    pub(crate) fn new(limits: &Limits) -> Self {
        Self {
            stored: Ring::new(limits.duplicate_window),
            volatile: Ring::new(limits.duplicate_window_volatile),
            pages: VecDeque::new(),
            paged_to: 0,
        }
    }

    /// The next page that was read from the store: they come in their order.
    pub(crate) fn restore_page(&mut self, page: &Page) -> Result<(), Damage> {
        if page.first < self.paged_to {
            return Err(Damage::Overlap);
        }
        for slot in page.slots() {
            self.stored.restore(slot);
        }
        self.pages.push_back((page.first, page.end()));
        self.paged_to = page.end();
        Ok(())
    }

    /// The slots that were read from the store, in any order, after all pages.
    pub(crate) fn restore_slots(&mut self, mut slots: Vec<Slot>) {
        slots.sort_unstable_by_key(|slot| slot.counter);
        if self.pages.is_empty() {
            self.paged_to = slots.first().map_or(0, |slot| slot.counter);
        }
        for slot in slots {
            // What has become part of a page stays in its slot until it is overwritten.
            if slot.counter >= self.paged_to {
                self.stored.restore(slot);
            }
        }
        self.stored.finish_restoring();
    }

    /// Indexes the next slice of the restored keys.
    pub(crate) fn tick(&mut self) {
        self.stored.index(INDEXED_PER_TICK);
    }

    pub(crate) fn contains(&self, digest: u128) -> bool {
        self.stored.contains(digest) || self.volatile.contains(digest)
    }

    /// Whether the key with this [`digest`] is known, with any content.
    pub(crate) fn contains_key(&self, key: u128) -> bool {
        self.stored.contains_key(key) || self.volatile.contains_key(key)
    }

    /// Whether the newest stored digest of this key includes content.
    pub(crate) fn has_content(&self, key: u128) -> bool {
        self.stored.newest(key).is_some_and(|digest| digest != key)
    }

    /// Remembers in memory that an id is in use, without making any send a duplicate.
    pub(crate) fn remember_id(&mut self, id: u128) {
        let unique = digest_with_content(id, self.volatile.next.into());
        self.volatile.push(unique);
    }

    /// Remembers a send that is not stored, as long as this mastership lasts.
    pub(crate) fn remember_volatile(&mut self, digest: u128) {
        self.volatile.push(digest);
    }

    /// Remembers a send, together with its message.
    pub(crate) fn remember_stored(&mut self, digest: u128, encoder: &mut BatchEncoder) {
        let counter = self.stored.push(digest);
        let page_keys = u64::from(self.stored.window.min(SLOTS));
        if self.stored.next - self.paged_to >= page_keys {
            self.turn_page(encoder);
        } else {
            let slot = Slot { counter, digest };
            encoder.put(&slot.key(), &slot.value());
        }
    }

    /// Everything that is in no page goes into one; pages that nobody asks for go.
    fn turn_page(&mut self, encoder: &mut BatchEncoder) {
        let oldest = self.stored.oldest();
        let first = self.paged_to.max(oldest);
        let end = self.stored.next;
        let page = Page::new(first, (first..end).map(|counter| self.stored.at(counter)));
        encoder.put(&Page::key(first), page.value());
        self.pages.push_back((first, end));
        self.paged_to = end;
        while let Some((first, _)) = self.pages.pop_front_if(|(_, end)| *end <= oldest) {
            encoder.delete(&Page::key(first));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use bytes::Bytes;
    use prost::Message as _;
    use replicamq_proto::store::v1::Batch;
    use replicamq_proto::store::v1::op::Kind;

    use super::*;
    use crate::api::address::DestinationKind;
    use crate::keyspace::duplicate::{PAGE_KIND, SLOT_KIND};

    /// A broker's memory of keys, and the store beneath it.
    struct Memory {
        duplicates: Duplicates,
        store: BTreeMap<Bytes, Bytes>,
    }

    impl Memory {
        fn new(window: u32) -> Self {
            Self {
                duplicates: Duplicates::new(&limits(window)),
                store: BTreeMap::new(),
            }
        }

        fn remember(&mut self, digests: impl Iterator<Item = u128>) {
            let mut encoder = BatchEncoder::default();
            for digest in digests {
                self.duplicates.remember_stored(digest, &mut encoder);
            }
            for op in Batch::decode(encoder.take()).unwrap().ops {
                match op.kind.unwrap() {
                    Kind::Put(put) => drop(self.store.insert(put.key, put.value)),
                    Kind::Delete(key) => drop(self.store.remove(&key)),
                    Kind::DeleteRange(_) => panic!("keys go one by one"),
                }
            }
        }

        /// Another master, with this window.
        fn fail_over(&mut self, window: u32) {
            let mut slots = Vec::new();
            self.duplicates = Duplicates::new(&limits(window));
            for (key, value) in &self.store {
                match key[0] {
                    PAGE_KIND => {
                        let page = Page::parse(key, value.clone()).unwrap();
                        self.duplicates.restore_page(&page).unwrap();
                    }
                    SLOT_KIND => slots.push(Slot::parse(key, value).unwrap()),
                    _ => panic!("{key:?} is no key of this file"),
                }
            }
            self.duplicates.restore_slots(slots);
        }

        /// The digests from `from` to below `to` are known, and none before.
        #[track_caller]
        fn knows(&self, from: u128, to: u128) {
            let unknown = (from..to).find(|digest| !self.duplicates.contains(*digest));
            let unforgotten = (1..from).find(|digest| self.duplicates.contains(*digest));
            assert_eq!((unknown, unforgotten), (None, None));
        }
    }

    fn limits(window: u32) -> Limits {
        Limits {
            duplicate_window: window,
            duplicate_window_volatile: 3,
            ..Limits::default()
        }
    }

    #[test]
    fn the_window_slides_and_survives() {
        for window in [1, 2, 3, 1_000, 1_024, 1_025, 5_000] {
            let mut memory = Memory::new(window);
            let mut next = 1;
            for more in [1, 1, 2, 500, 523, 1, 1_024, 3_000, 7] {
                memory.remember(next..next + more);
                next += more;
                memory.knows(next.saturating_sub(window.into()).max(1), next);
                memory.fail_over(window);
                memory.knows(next.saturating_sub(window.into()).max(1), next);
            }
            // All slots, and pages for the window and a little more.
            let bound = SLOTS + window / window.min(SLOTS) + 2;
            assert!(memory.store.len() <= bound as usize, "window {window}");
        }
    }

    #[test]
    fn a_window_may_shrink_and_grow() {
        let mut memory = Memory::new(4_000);
        memory.remember(1..10_001);
        memory.knows(6_001, 10_001);
        memory.fail_over(10);
        memory.knows(9_991, 10_001);
        memory.remember(10_001..10_016);
        memory.knows(10_006, 10_016);
        // What is still in the store may be known again.
        memory.fail_over(3_000);
        assert!((10_006..10_016).all(|digest| memory.duplicates.contains(digest)));
        memory.remember(10_016..20_001);
        memory.knows(17_001, 20_001);
        memory.fail_over(3_000);
        memory.knows(17_001, 20_001);
        let pages = memory.store.keys().filter(|key| key[0] == PAGE_KIND);
        assert!(pages.count() <= 4);
    }

    #[test]
    fn a_page_that_is_missing_takes_nothing_else_with_it() {
        const PAGE: u128 = SLOTS as u128;
        let mut memory = Memory::new(4 * SLOTS);
        // A window and a half, so that the ring has turned.
        memory.remember(1..6 * PAGE + 8);
        let second = memory.store.keys().filter(|key| key[0] == PAGE_KIND).nth(2);
        let second = second.unwrap().clone();
        let lost = Page::parse(&second, memory.store.remove(&second).unwrap()).unwrap();
        let lost: Vec<u128> = lost.slots().map(|slot| slot.digest).collect();
        memory.fail_over(4 * SLOTS);
        for digest in 1..6 * PAGE + 8 {
            let known = digest >= 2 * PAGE + 8 && !lost.contains(&digest);
            assert_eq!(memory.duplicates.contains(digest), known, "{digest}");
        }
        let next = 6 * PAGE + 8;
        memory.remember(next..next + 9_000);
        memory.knows(next + 9_000 - 4 * PAGE, next + 9_000);
    }

    #[test]
    fn keys_of_what_is_not_stored_are_remembered_apart() {
        let mut memory = Memory::new(3);
        memory.remember(1..4);
        for digest in 10..15 {
            memory.duplicates.remember_volatile(digest);
        }
        memory.knows(1, 4);
        let volatile = (10..15).filter(|digest| memory.duplicates.contains(*digest));
        assert!(volatile.eq(12..15));
        memory.fail_over(3);
        memory.knows(1, 4);
        assert!(!memory.duplicates.contains(14));
    }

    #[test]
    fn a_key_counts_within_its_destination() {
        let address = |kind, name| Address { kind, name };
        let of = |kind, name, key| digest(address(kind, name), key);
        let one = of(DestinationKind::Queue, "a", "bc");
        assert_ne!(one, of(DestinationKind::Topic, "a", "bc"));
        assert_ne!(one, of(DestinationKind::Queue, "ab", "c"));
        assert_eq!(one, of(DestinationKind::Queue, "a", "bc"));
    }
}
