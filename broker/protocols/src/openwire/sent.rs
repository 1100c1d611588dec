//! The sender's half of the marshal cache: what the peer has got once is named by a number from then on.
//!
//! Places are given and taken back in the order in which the reference does it, so that what is written
//! is the same to the byte.

use bytes::{BufMut, BytesMut};
use hashbrown::HashTable;

use super::format::WireFormat;
use super::structure::Encode;
use super::write::{Bits, Writer};

/// So many places are free before each frame.
const SPARE: u16 = 100;

/// So many names are remembered. It is what ActiveMQ offers, and enough for a client that says 0, which makes room
/// for 16,383: they could take 16 MiB here.
pub(super) const PLACES_MAX: u16 = 1_024;

/// What is longer is sent each time: it would cost memory for as long as the connection lives.
const VALUE_BYTES_MAX: usize = 1024;

/// What the peer has got. A value is what the loose encoding makes of it; null is empty.
#[derive(Debug)]
pub(super) struct Sent {
    places: u16,
    /// By place; those that are neither in `known` nor `null` are of no use any more.
    values: Vec<Box<[u8]>>,
    /// The places of what may still be named. Invariant: with `null`, those from `oldest` to before `next`.
    known: HashTable<u16>,
    /// Every message has some: it is found without a search.
    null: Option<u16>,
    oldest: u16,
    next: u16,
    /// Memory for the value at hand.
    plain: BytesMut,
}

impl Sent {
    /// For a peer with so many places.
    pub(super) fn new(places: u16) -> Self {
        Self {
            places: places.min(PLACES_MAX),
            values: Vec::new(),
            known: HashTable::new(),
            null: None,
            oldest: 0,
            next: 0,
            plain: BytesMut::new(),
        }
    }

    /// What a value is known by. Give it back with [`Sent::reuse`].
    pub(super) fn plain(&mut self, value: Option<&impl Encode>) -> BytesMut {
        let mut plain = std::mem::take(&mut self.plain);
        plain.clear();
        if let Some(value) = value {
            plain.put_u8(value.code());
            value.write(&mut Writer {
                format: WireFormat::PLAIN,
                out: &mut plain,
                bits: &mut Bits::default(),
                sent: None,
                external: None,
            });
        }
        plain
    }

    pub(super) fn reuse(&mut self, plain: BytesMut) {
        self.plain = plain;
    }

    pub(super) fn find(&self, value: &[u8]) -> Option<u16> {
        if value.is_empty() {
            return self.null;
        }
        let values = &self.values;
        let is_it = |place: &u16| at(values, *place) == value;
        self.known.find(hash(value), is_it).copied()
    }

    /// Where a new value has its place; -1 if it has none.
    pub(super) fn add(&mut self, value: &[u8]) -> i16 {
        let is_full = self.len() >= self.places.into();
        let Ok(named) = i16::try_from(self.next) else {
            return -1;
        };
        if is_full || value.len() > VALUE_BYTES_MAX {
            return -1;
        }
        let place = self.next;
        self.next = self.after(place);
        match self.values.get_mut(usize::from(place)) {
            Some(old) => *old = value.into(),
            None => self.values.push(value.into()),
        }
        if value.is_empty() {
            self.null = Some(place);
        } else {
            let rehash = |place: &u16| hash(at(&self.values, *place));
            self.known.insert_unique(hash(value), place, rehash);
        }
        named
    }

    /// How many may still be named.
    fn len(&self) -> usize {
        self.known.len() + usize::from(self.null.is_some())
    }

    /// Makes room for a frame.
    pub(super) fn sweep(&mut self) {
        let kept_max = self.places.saturating_sub(SPARE).into();
        while self.len() > kept_max {
            let oldest = self.oldest;
            self.null = self.null.filter(|null| *null != oldest);
            let hashed = hash(at(&self.values, oldest));
            if let Ok(entry) = self.known.find_entry(hashed, |place| *place == oldest) {
                entry.remove();
            }
            self.oldest = self.after(oldest);
        }
    }

    /// The peer will not get what was written last.
    pub(super) fn forget(&mut self) {
        self.known.clear();
        self.null = None;
        self.oldest = self.next;
    }

    fn after(&self, place: u16) -> u16 {
        (place + 1) % self.places
    }
}

fn at(values: &[Box<[u8]>], place: u16) -> &[u8] {
    values.get(usize::from(place)).map_or(&[], |value| value)
}

/// The table is so small that a peer who makes all of them the same gains nothing.
fn hash(value: &[u8]) -> u64 {
    const FACTOR: u64 = 0x517c_c1b7_2722_0a95;
    let mix = |hash: u64, word: u64| (hash.rotate_left(5) ^ word).wrapping_mul(FACTOR);
    let (words, rest) = value.as_chunks();
    let words = words.iter().map(|word| u64::from_le_bytes(*word));
    let rest = rest
        .iter()
        .fold(0, |word, byte| word << 8 | u64::from(*byte));
    let hash = mix(words.fold(0, mix), rest);
    hash ^ hash >> 32
}
