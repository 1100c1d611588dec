//! All views of one queue.
//!
//! Most selectors of which there are thousands ask for one text in one header. A message with another
//! text there passes them by unseen: what it costs does not grow with their number.

use std::collections::BTreeMap;
use std::sync::Arc;

use replicamq_proto::store::v1::Message;

use crate::limits::Limits;
use crate::selector::{Selector, StringNumbers};
use crate::state::entry::{Entry, Held, Memory};
use crate::state::queue::view::{Stored, View};
use crate::state::selector_index::SelectorIndex;
use crate::util::slab::{Key, Slab};

/// What a consumer selects that wants everything.
pub(crate) const EVERYTHING: &str = "TRUE";

/// See [`EVERYTHING`].
pub(crate) fn everything() -> Option<Arc<Selector>> {
    let selector = Selector::parse(EVERYTHING, StringNumbers::Keep);
    selector.expect("it is a condition").map(Arc::new)
}

/// See [`View`].
#[derive(Debug)]
pub(crate) struct Views {
    slab: Slab<View>,
    by_text: BTreeMap<Box<str>, Key<View>>,
    index: SelectorIndex<View>,
    /// Those to whose consumers something may be new, each once.
    stirred: Vec<Key<View>>,
    /// The same for those that wait for a commit.
    waiting: Vec<Key<View>>,
    /// Of all of them.
    consumers: usize,
    /// Nothing in the memory of any of them expires before.
    expires_first_ms: u64,
}

impl Views {
    pub(crate) fn is_loading(&self) -> bool {
        self.slab.iter().any(|(_, view)| view.loading().is_some())
    }

    pub(crate) fn new() -> Self {
        Self {
            slab: Slab::new(),
            by_text: BTreeMap::new(),
            index: SelectorIndex::new(),
            stirred: Vec::new(),
            waiting: Vec::new(),
            consumers: 0,
            expires_first_ms: u64::MAX,
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.consumers == 0
    }

    pub(crate) fn kept_bytes(&self) -> usize {
        self.slab.iter().map(|(_, view)| view.kept_bytes()).sum()
    }

    pub(crate) fn consumers(&self) -> usize {
        self.consumers
    }

    pub(crate) fn get(&self, key: Key<View>) -> Option<&View> {
        self.slab.get(key)
    }

    pub(crate) fn get_mut(&mut self, key: Key<View>) -> Option<&mut View> {
        self.slab.get_mut(key)
    }

    /// Everything before is with consumers, or gone, if one of them has read it all.
    pub(crate) fn lowest(&self) -> Option<u64> {
        let view = self.by_text.get(EVERYTHING)?;
        Some(self.slab[*view].lowest())
    }

    /// Those that may select a message, among them all that do.
    fn of(&self, message: &Message) -> Vec<Key<View>> {
        self.index.candidates(message).collect()
    }

    /// A consumer comes. Of what is not stored, `volatile` has a copy each.
    pub(crate) fn join(
        &mut self,
        selector: &Arc<Selector>,
        stored: Stored,
        volatile: impl FnOnce() -> Vec<Entry>,
        memory: &mut Memory,
    ) -> Key<View> {
        self.consumers += 1;
        if let Some(key) = self.by_text.get(selector.as_str()).copied() {
            self.slab[key].consumers += 1;
            return key;
        }
        let mut view = View::new(Arc::clone(selector), stored);
        view.consumers = 1;
        for entry in volatile() {
            if view.selects(&entry) {
                view.keep(entry, memory);
            }
        }
        self.expires_first_ms = self.expires_first_ms.min(view.expires_first_ms());
        let key = self.slab.insert(view);
        self.by_text.insert(selector.as_str().into(), key);
        self.index.insert(key, selector.asked_text());
        key
    }

    /// A consumer goes. The token of the view's read, if that was the last one and it reads.
    pub(crate) fn leave(&mut self, key: Key<View>, memory: &mut Memory) -> Option<u64> {
        self.consumers -= 1;
        let view = &mut self.slab[key];
        view.consumers -= 1;
        if view.consumers > 0 {
            return None;
        }
        let view = self.slab.remove(key).expect("it was there");
        view.drop_from(memory);
        self.by_text.remove(view.selector.as_str());
        self.index.remove(key, view.selector.asked_text());
        if view.is_stirred {
            self.stirred.retain(|stirred| *stirred != key);
        }
        if view.is_waiting {
            self.waiting.retain(|waiting| *waiting != key);
        }
        view.loading()
    }

    /// Its consumers have nothing to get, or not before the next commit.
    pub(crate) fn wait(&mut self, key: Key<View>) {
        if self.slab[key].has_next() {
            self.wait_for_commit(key);
        }
    }

    /// Its consumers can get nothing before the next commit.
    pub(crate) fn wait_for_commit(&mut self, key: Key<View>) {
        let view = &mut self.slab[key];
        if !view.is_waiting {
            view.is_waiting = true;
            self.waiting.push(key);
        }
    }

    /// Something of the queue was committed.
    pub(crate) fn stir_waiting(&mut self) {
        for key in std::mem::take(&mut self.waiting) {
            self.slab[key].is_waiting = false;
            self.stir(key);
        }
    }

    /// Something is new to the consumers of a view.
    pub(crate) fn stir(&mut self, key: Key<View>) {
        let view = &mut self.slab[key];
        if !view.is_stirred {
            view.is_stirred = true;
            self.stirred.push(key);
        }
    }

    #[cfg(test)]
    pub(crate) fn is_stirred(&self) -> bool {
        !self.stirred.is_empty()
    }

    pub(crate) fn stir_all(&mut self) {
        let all: Vec<Key<View>> = self.by_text.values().copied().collect();
        for key in all {
            self.stir(key);
        }
    }

    /// Those to whose consumers something may be new.
    pub(crate) fn take_stirred(&mut self) -> Vec<Key<View>> {
        let stirred = std::mem::take(&mut self.stirred);
        for key in &stirred {
            self.slab[*key].is_stirred = false;
        }
        stirred
    }

    /// A new message in the store. Whether one of them has it as its next.
    pub(crate) fn offer(&mut self, entry: &Entry, limits: &Limits, memory: &mut Memory) -> bool {
        let mut is_next = false;
        for key in self.of(&entry.message) {
            let view = &mut self.slab[key];
            if view.selects(entry) {
                view.offer(entry.clone(), limits, memory);
                let next = view.next(u64::MAX);
                is_next |= next.is_some_and(|next| next.sequence == entry.sequence);
                self.expires_first_ms = self.expires_first_ms.min(view.expires_first_ms());
                self.stir(key);
            }
        }
        is_next
    }

    /// A message that is in no store, or that was with a consumer and comes back.
    pub(crate) fn put(&mut self, entry: &Entry, memory: &mut Memory) {
        if self.is_empty() {
            return;
        }
        for key in self.of(&entry.message) {
            let view = &mut self.slab[key];
            let will_read = entry.held == Held::Stored && view.will_read(entry);
            if !will_read && view.selects(entry) {
                view.keep(entry.clone(), memory);
                self.expires_first_ms = self.expires_first_ms.min(view.expires_first_ms());
                self.stir(key);
            }
        }
    }

    /// A message is with a consumer, or gone.
    pub(crate) fn taken(&mut self, sequence: u64, message: &Message, memory: &mut Memory) {
        if self.is_empty() {
            return;
        }
        for key in self.of(message) {
            self.slab[key].remove(sequence, message, memory);
        }
    }

    /// What was read for a view.
    pub(crate) fn page_in(
        &mut self,
        key: Key<View>,
        entries: impl Iterator<Item = Entry>,
        more_from: Option<u64>,
        memory: &mut Memory,
    ) {
        if let Some(view) = self.slab.get_mut(key) {
            view.page_in(entries, more_from, memory);
            self.expires_first_ms = self.expires_first_ms.min(view.expires_first_ms());
            self.stir(key);
        }
    }

    /// From now on what was sent first comes first, or what is urgent does.
    pub(crate) fn keep_order(&mut self, is_in_order: bool) {
        for key in self.by_text.values() {
            self.slab[*key].is_in_order = is_in_order;
        }
    }

    /// Nothing that a view has ready is alive any more.
    pub(crate) fn purge(&mut self, memory: &mut Memory) {
        for key in self.by_text.values() {
            self.slab[*key].purge(memory);
        }
    }

    pub(crate) fn may_expire(&self, now_ms: u64) -> bool {
        self.expires_first_ms <= now_ms
    }

    /// What has expired in the memory of some view, each once, as long as there is room for its bytes.
    pub(crate) fn expired(&mut self, now_ms: u64, room: &mut usize) -> BTreeMap<u64, Entry> {
        let mut expired = BTreeMap::new();
        if !self.may_expire(now_ms) {
            return expired;
        }
        self.expires_first_ms = u64::MAX;
        for key in self.by_text.values() {
            let view = &mut self.slab[*key];
            let entries = view.expired(now_ms, room).into_iter();
            expired.extend(entries.map(|entry| (entry.sequence, entry)));
            self.expires_first_ms = self.expires_first_ms.min(view.expires_first_ms());
        }
        expired
    }
}
