//! Paging and sorting of tables, by the query parameters `page`, `sort` and `order`.

use askama::Template;

use super::format;
use super::link::Link;

pub(super) const ROWS: u32 = 50;

/// The index of the first row of the requested page.
pub(super) fn offset(here: &Link) -> u64 {
    let before = here.query.number("page").saturating_sub(1);
    before.saturating_mul(ROWS.into())
}

#[derive(Debug, Default, Template)]
#[template(path = "parts/pager.html")]
pub(super) struct Pager {
    pub(super) summary: String,
    pub(super) first: Option<Link>,
    pub(super) previous: Option<Link>,
    pub(super) next: Option<Link>,
}

impl Pager {
    pub(super) fn numbered(here: &Link, total: u64) -> Self {
        let (start, rows) = (offset(here), u64::from(ROWS));
        let (page, last) = (start / rows + 1, total.div_ceil(rows).max(1));
        let end = start.saturating_add(rows).min(total);
        let summary = if start < total {
            let [start, end, total] = [start + 1, end, total].map(format::count);
            format!("{start}–{end} of {total}")
        } else {
            String::new()
        };
        Self {
            summary,
            first: (page > 2).then(|| here.with("page", "")),
            previous: (page > 1).then(|| here.with("page", last.min(page - 1))),
            next: (page < last).then(|| here.with("page", page + 1)),
        }
    }

    /// For lists that can only be read forward. The parameter `from` is the cursor, and `trail` holds the earlier ones.
    pub(super) fn by_cursor(here: &Link, summary: String, next: Option<String>) -> Self {
        const TRAIL_MAX: usize = 20;
        let here = here.with("thorough", "");
        let at =
            |from: &str, trail: &[&str]| here.with("from", from).with("trail", trail.join(" "));
        let from = here.get("from");
        let mut trail: Vec<&str> = here.get("trail").split_whitespace().collect();
        let previous = match trail.split_last() {
            Some((last, earlier)) => at(last, earlier),
            None => at("", &[]),
        };
        let first = (!trail.is_empty()).then(|| at("", &[]));
        trail.extend(from.split_whitespace());
        let trail = &trail[trail.len().saturating_sub(TRAIL_MAX)..];
        Self {
            summary,
            first,
            previous: (!from.is_empty()).then_some(previous),
            next: next.map(|next| at(&next, trail)),
        }
    }
}

/// The header of a sortable column.
#[derive(Debug)]
pub(super) struct Column {
    /// The value of `aria-sort`.
    pub(super) order: &'static str,
    pub(super) link: Link,
}

impl Column {
    /// The first click sorts names upward and numbers downward.
    pub(super) fn new(here: &Link, key: &str) -> Self {
        let is_current = here.get("sort") == key || here.get("sort").is_empty() && key == "name";
        let (order, next) = match (is_current, here.get("order") == "desc") {
            (true, true) => ("descending", ""),
            (true, false) => ("ascending", "desc"),
            (false, _) if key == "name" => ("none", ""),
            (false, _) => ("none", "desc"),
        };
        let link = here.with("page", "").with("sort", key).with("order", next);
        Self { order, link }
    }
}
