//! Reads long lists from the node loop in turns, and keeps only the entries that a request asks for.

use std::cmp::Ordering;

use crate::admin::AdminError;

/// The most entries that the node loop lists in one turn.
pub(in crate::admin) const TURN_ENTRIES_MAX: usize = 500;

pub(in crate::admin) const PAGE_DEFAULT: usize = 100;

/// Lists of objects that the master has in memory may be fetched whole.
const LIST_PAGE_MAX: usize = 1_000_000;

pub(in crate::admin) fn page_size(limit: u32, most: usize) -> usize {
    match limit {
        0 => PAGE_DEFAULT,
        limit => most.min(limit as usize),
    }
}

/// Reads page by page, so that the node loop does other work in between.
pub(in crate::admin) async fn visit_pages<T: Clone, F>(
    page_after: impl Fn(Option<T>) -> F,
    mut visit: impl FnMut(T),
) -> Result<(), AdminError>
where
    F: Future<Output = Result<Vec<T>, AdminError>>,
{
    let mut last = None;
    loop {
        let page = page_after(last).await?;
        let is_last = page.len() < TURN_ENTRIES_MAX;
        last = page.last().cloned();
        page.into_iter().for_each(&mut visit);
        if is_last {
            return Ok(());
        }
    }
}

pub(in crate::admin) async fn all_pages<T: Clone, F>(
    page_after: impl Fn(Option<T>) -> F,
) -> Result<Vec<T>, AdminError>
where
    F: Future<Output = Result<Vec<T>, AdminError>>,
{
    let mut all = Vec::new();
    visit_pages(page_after, |one| all.push(one)).await?;
    Ok(all)
}

/// Reads up to `limit` entries after `last` that pass `keep`. The page is shorter only at the end of the list.
pub(in crate::admin) async fn filtered_page<C, T, F>(
    (mut last, limit): (Option<C>, usize),
    page_after: impl Fn(Option<C>, usize) -> F,
    cursor: impl Fn(&T) -> C,
    keep: impl Fn(&T) -> bool,
) -> Result<Vec<T>, AdminError>
where
    F: Future<Output = Result<Vec<T>, AdminError>>,
{
    let (mut kept, mut wanted) = (Vec::new(), limit);
    loop {
        let page = page_after(last, wanted).await?;
        let is_last = page.len() < wanted;
        (last, wanted) = (page.last().map(&cursor), TURN_ENTRIES_MAX);
        let missing = limit - kept.len();
        kept.extend(page.into_iter().filter(&keep).take(missing));
        if is_last || kept.len() == limit {
            return Ok(kept);
        }
    }
}

/// One page of a list whose entries arrive in order.
pub(in crate::admin) struct Page<T> {
    offset: u64,
    size: usize,
    pub(in crate::admin) entries: Vec<T>,
    /// The matches so far, on all pages.
    pub(in crate::admin) total: u64,
}

impl<T> Page<T> {
    pub(in crate::admin) fn new(offset: u64, limit: u32) -> Self {
        Self {
            offset,
            size: page_size(limit, LIST_PAGE_MAX),
            entries: Vec::new(),
            total: 0,
        }
    }

    pub(in crate::admin) fn add(&mut self, entry: impl FnOnce() -> T) {
        if self.total >= self.offset && !self.is_full() {
            self.entries.push(entry());
        }
        self.total += 1;
    }

    pub(in crate::admin) fn is_full(&self) -> bool {
        self.entries.len() == self.size
    }
}

/// One page of a list that has to be sorted. It drops the entries that are known to lie behind the page.
pub(in crate::admin) struct SortedPage<T, O> {
    page: Page<T>,
    order: O,
}

impl<T, O: Fn(&T, &T) -> Ordering> SortedPage<T, O> {
    pub(in crate::admin) fn new(offset: u64, limit: u32, order: O) -> Self {
        let page = Page::new(offset, limit);
        Self { page, order }
    }

    pub(in crate::admin) fn add(&mut self, entry: T) {
        self.page.entries.push(entry);
        self.page.total += 1;
        if self.page.entries.len() / 2 > self.end() {
            self.sort();
        }
    }

    pub(in crate::admin) fn finish(mut self) -> Page<T> {
        self.sort();
        let skipped = (self.end() - self.page.size).min(self.page.entries.len());
        self.page.entries.drain(..skipped);
        self.page
    }

    fn end(&self) -> usize {
        let offset = usize::try_from(self.page.offset).unwrap_or(usize::MAX);
        offset.saturating_add(self.page.size)
    }

    fn sort(&mut self) {
        let end = self.end();
        self.page.entries.sort_by(&self.order);
        self.page.entries.truncate(end);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sorted_page_equals_a_part_of_the_sorted_list_and_holds_little_more() {
        for (offset, limit) in [(0, 1), (0, 10), (25, 10), (995, 10), (u64::MAX, 10)] {
            let mut page = SortedPage::new(offset, limit, u64::cmp);
            for number in 0..1_000 {
                page.add(number * 373 % 1_000);
                assert!(page.page.entries.len() / 2 <= page.end());
            }
            let page = page.finish();
            let expected: Vec<_> = (offset..1_000).take(limit as usize).collect();
            assert_eq!((page.entries, page.total), (expected, 1_000));
        }
    }
}
