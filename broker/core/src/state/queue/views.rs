//! All views of one queue.
//!
//! Most selectors of which there are thousands ask for one text in one header. A message with another
//! text there passes them by unseen: what it costs does not grow with their number.
//!
//! Only a few views read at a time. The others wait in a queue, and take what is read at their own position.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::sync::Arc;

use replicamq_proto::store::v1::Message;

use crate::limits::Limits;
use crate::selector::{LocalSelector, Selector, StringNumbers};
use crate::state::entry::{Entry, Held, Memory};
use crate::state::queue::backlog::{Backlog, Page, page_max};
use crate::state::queue::view::{Begins, Stored, View};
use crate::state::selector_index::SelectorIndex;
use crate::util::slab::{Key, Slab};
use crate::util::work::{self, WorkBudget};

/// The views of one queue that read at a time.
const READERS_MAX: usize = 2;

/// The waiting views that are offered another view's page.
const SHARERS_MAX: usize = 2_000;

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
    by_text: BTreeMap<LocalSelector, Key<View>>,
    index: SelectorIndex<View>,
    /// Those to whose consumers something may be new, each once.
    stirred: Vec<Key<View>>,
    /// The same for those that wait for a commit.
    waiting: Vec<Key<View>>,
    /// Those that wait for their turn to read. Some may be gone.
    queued: VecDeque<Key<View>>,
    /// The one that has just left `queued`.
    admitted: Option<Key<View>>,
    readers: usize,
    /// Those with messages in memory that they have yet to evaluate. Some may be gone.
    scanning: VecDeque<Key<View>>,
    /// Of all of them.
    consumers: usize,
    /// Nothing in the memory of any of them expires before.
    expires_first_ms: u64,
}

impl Views {
    pub(crate) fn is_loading(&self) -> bool {
        self.readers > 0
    }

    pub(crate) fn new() -> Self {
        Self {
            slab: Slab::new(),
            by_text: BTreeMap::new(),
            index: SelectorIndex::new(),
            stirred: Vec::new(),
            waiting: Vec::new(),
            queued: VecDeque::new(),
            admitted: None,
            readers: 0,
            scanning: VecDeque::new(),
            consumers: 0,
            expires_first_ms: u64::MAX,
        }
    }

    /// Whether it has never had a view.
    pub(crate) fn is_blank(&self) -> bool {
        self.slab.is_unused()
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

    /// An estimate of the work of offering them a message.
    pub(crate) fn work(&self, message: &Message) -> u64 {
        let candidates = self.index.candidates(message);
        candidates.map(|key| self.slab[key].selector.work()).sum()
    }

    /// A consumer comes. A new view will [scan](Self::scan) the range `volatile` for messages that are not stored.
    pub(crate) fn join(
        &mut self,
        selector: &Arc<Selector>,
        stored: Stored,
        volatile: Option<Range<u64>>,
    ) -> Key<View> {
        self.consumers += 1;
        if let Some(key) = self.by_text.get(selector.as_str()).copied() {
            self.slab[key].consumers += 1;
            return key;
        }
        let mut view = View::new(Arc::clone(selector), stored);
        view.consumers = 1;
        let key = self.slab.insert(view);
        if let Some(volatile) = volatile {
            self.scan_later(key, volatile);
        }
        self.by_text
            .insert(LocalSelector(Arc::clone(selector)), key);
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
        self.readers -= usize::from(view.loading().is_some());
        view.loading()
    }

    /// Begins the read that a view should make now, or queues the view for it.
    pub(crate) fn page(
        &mut self,
        (key, token): (Key<View>, u64),
        visible: u64,
        limits: &Limits,
        memory: &mut Memory,
    ) -> Option<Page> {
        let is_next = self.admitted.take() == Some(key) || self.queued.is_empty();
        let view = self.slab.get_mut(key).filter(|it| !it.is_queued)?;
        let page = view.page(visible, limits, memory)?;
        if !is_next || self.readers >= READERS_MAX {
            view.is_queued = true;
            self.queued.push_back(key);
            return None;
        }
        self.readers += 1;
        view.begin_loading(token, &page, memory);
        Some(page)
    }

    /// The next view whose turn it is to read, if another read may begin.
    pub(crate) fn next_reader(&mut self) -> Option<Key<View>> {
        while self.readers < READERS_MAX {
            let key = self.queued.pop_front()?;
            if let Some(view) = self.slab.get_mut(key) {
                view.is_queued = false;
                self.admitted = Some(key);
                return Some(key);
            }
        }
        None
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
            if work::is_step_used_up() {
                view.skip(entry);
                self.stir(key);
            } else if view.selects(entry) {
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
            if work::is_step_used_up() && entry.held != Held::Copy {
                self.scan_later(key, entry.sequence..entry.sequence + 1);
            } else {
                self.put_into(key, entry, memory);
            }
        }
    }

    fn put_into(&mut self, key: Key<View>, entry: &Entry, memory: &mut Memory) {
        let view = &mut self.slab[key];
        if view.put(entry, memory) {
            self.expires_first_ms = self.expires_first_ms.min(view.expires_first_ms());
            self.stir(key);
        }
    }

    fn scan_later(&mut self, key: Key<View>, range: Range<u64>) {
        let unscanned = self.slab[key].unscanned.get_or_insert_with(|| {
            self.scanning.push_back(key);
            range.clone()
        });
        *unscanned = unscanned.start.min(range.start)..unscanned.end.max(range.end);
    }

    pub(crate) fn is_scanning(&self) -> bool {
        !self.scanning.is_empty()
    }

    /// Lets views take turns at evaluating the messages in memory that they have skipped, until the step is used up.
    pub(crate) fn scan(&mut self, backlog: &Backlog, memory: &mut Memory) {
        while !work::is_step_used_up()
            && let Some(key) = self.scanning.pop_front()
        {
            let Some(range) = self.slab.get(key).and_then(|it| it.unscanned.clone()) else {
                continue;
            };
            let mut rest = None;
            for entry in backlog.unread_by_views(&range) {
                if work::is_step_used_up() {
                    rest = Some(entry.sequence..range.end);
                    self.scanning.push_back(key);
                    break;
                }
                work::charge(work::SCAN);
                self.put_into(key, entry, memory);
            }
            self.slab[key].unscanned = rest;
            self.stir(key);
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

    /// Offers a page to the view that read it, and to waiting views at the same position. What the budget leaves no
    /// time for is read again.
    pub(crate) fn page_in(
        &mut self,
        key: Key<View>,
        (mut entries, more_from): (impl Iterator<Item = Entry>, Option<u64>),
        limits: &Limits,
        memory: &mut Memory,
    ) {
        let Some(view) = self.slab.get_mut(key) else {
            return;
        };
        self.readers -= 1;
        let (read, asked) = view.end_loading(more_from, memory);
        let own = view.begins(&read, Some(asked), limits);
        let sharers = self.sharers(&read, limits);
        let budget = WorkBudget::default();
        let (mut shared_bytes, (_, shared_bytes_max)) = (0, page_max(limits));
        for entry in entries.by_ref() {
            self.slab[key].page_in(&entry, &own, memory);
            let candidates = (!sharers.is_empty()).then(|| self.index.candidates(&entry.message));
            for sharer in candidates.into_iter().flatten() {
                work::charge(work::SCAN);
                if let Some(begins) = sharers.get(&sharer)
                    && self.slab[sharer].page_in(&entry, begins, memory)
                {
                    work::charge(work::VISIT);
                    shared_bytes += entry.bytes;
                }
            }
            if budget.is_used_up() || shared_bytes > shared_bytes_max {
                break;
            }
        }
        let end = entries.next().map_or(read.end, |next| next.sequence);
        for (taker, begins) in sharers.iter().chain([(&key, &own)]) {
            let view = &mut self.slab[*taker];
            view.pass(begins, end);
            self.expires_first_ms = self.expires_first_ms.min(view.expires_first_ms());
            if *taker == key || view.has_next() {
                self.stir(*taker);
            }
        }
    }

    /// The waiting views that would read within this range next, as many as one step can evaluate for a message.
    fn sharers(&self, read: &Range<u64>, limits: &Limits) -> BTreeMap<Key<View>, Begins> {
        let mut total = 0;
        let queued = self.queued.iter().take(SHARERS_MAX);
        let sharers = queued.filter_map(|key| {
            let view = self.slab.get(*key)?;
            let begins = view.begins(read, None, limits);
            begins
                .iter()
                .any(Option::is_some)
                .then_some((*key, view, begins))
        });
        sharers
            .take_while(|(_, view, _)| {
                total += view.selector.work();
                total <= work::STEP
            })
            .map(|(key, _, begins)| (key, begins))
            .collect()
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
