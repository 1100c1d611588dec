//! Searches that return everything: all pages of a result, and all values of an attribute.

use anyhow::{Context, ensure};
use ldap3::controls::{Control, ControlType, PagedResults};
use ldap3::{DerefAliases, Ldap as Connection, Scope, SearchEntry, SearchOptions, SearchResult};

use super::reply::page_cookie;

const SIZE_LIMIT_EXCEEDED: u32 = 4;
/// The default size limit of `slapd`. Active Directory's pages may have 1,000 entries.
const PAGE_ENTRIES_MAX: usize = 500;

#[derive(Clone, Copy)]
pub(super) struct Query<'a> {
    pub(super) base: &'a str,
    pub(super) scope: Scope,
    pub(super) filter: &'a str,
    pub(super) attributes: &'a [&'a str],
}

pub(super) fn scope(is_subtree: bool) -> Scope {
    if is_subtree {
        Scope::Subtree
    } else {
        Scope::OneLevel
    }
}

impl Query<'_> {
    /// Follows aliases, as JNDI does. Pages are requested only if needed, because a server may forbid them.
    pub(super) async fn entries(self, ldap: &mut Connection) -> anyhow::Result<Vec<SearchEntry>> {
        let found = async {
            let result = self.request(ldap).await?;
            if result.1.rc != SIZE_LIMIT_EXCEEDED {
                return Ok(result.success()?.0);
            }
            let limit = result.0.len();
            let paged = self.in_pages(ldap, limit.clamp(1, PAGE_ENTRIES_MAX)).await;
            paged.with_context(|| {
                format!(
                    "the server returns only {limit} entries: raise its size limit for ldap_bind_dn"
                )
            })
        };
        let found: anyhow::Result<_> = found.await;
        let found = found.with_context(|| format!("cannot search below {}", self.base))?;
        let mut entries: Vec<_> = found.into_iter().map(SearchEntry::construct).collect();
        // An entry is returned once for itself, and may be returned again for each alias.
        entries.sort_by(|a, b| a.dn.cmp(&b.dn));
        entries.dedup_by(|a, b| a.dn == b.dn);
        Ok(entries)
    }

    async fn request(self, ldap: &mut Connection) -> anyhow::Result<SearchResult> {
        let ldap = ldap.with_search_options(SearchOptions::new().deref(DerefAliases::Always));
        let searched = ldap.search(self.base, self.scope, self.filter, self.attributes);
        Ok(searched.await?)
    }

    async fn in_pages(
        self,
        ldap: &mut Connection,
        size: usize,
    ) -> anyhow::Result<Vec<ldap3::ResultEntry>> {
        let (mut entries, mut cookie, size) = (Vec::new(), Vec::new(), size.try_into()?);
        loop {
            ldap.with_controls(PagedResults { size, cookie });
            let (page, result) = self.request(ldap).await?.success()?;
            entries.extend(page);
            let paged = result.ctrls.into_iter().find_map(|Control(kind, raw)| {
                raw.val
                    .filter(|_| matches!(kind, Some(ControlType::PagedResults)))
            });
            cookie = paged.map_or(Ok(Vec::new()), page_cookie)?;
            if cookie.is_empty() {
                return Ok(entries);
            }
        }
    }

    /// All values of one of the attributes that this query requested for `entry`.
    ///
    /// Active Directory returns a long list in ranges, and `slapd` returns `userid` under the name `uid`.
    pub(super) async fn values(
        self,
        ldap: &mut Connection,
        entry: &SearchEntry,
        attribute: &str,
    ) -> anyhow::Result<Vec<String>> {
        let is_other = |name: &str| !self.attributes.iter().any(|it| has_type(name, it));
        let (mut values, mut next) = part_of(entry, |name| has_type(name, attribute));
        if values.is_empty() && entry.attrs.keys().any(|name| is_other(name)) {
            (values, next) = match self.attributes {
                [_] => part_of(entry, |_| true),
                _ => read(ldap, &entry.dn, attribute).await?,
            };
        }
        while let Some(first) = next {
            let (more, after) =
                read(ldap, &entry.dn, &format!("{attribute};range={first}-*")).await?;
            ensure!(
                after.is_none_or(|after| after > first),
                "the server repeats a range of {attribute}"
            );
            values.extend(more);
            next = after;
        }
        Ok(values)
    }
}

/// Values of an attribute, and the index of the next one if the server has withheld some.
type Part = (Vec<String>, Option<u64>);

async fn read(ldap: &mut Connection, dn: &str, attribute: &str) -> anyhow::Result<Part> {
    let query = Query {
        base: dn,
        scope: Scope::Base,
        filter: "(objectClass=*)",
        attributes: &[attribute],
    };
    let entries = query.entries(ldap).await?;
    let part = entries.first().map(|entry| part_of(entry, |_| true));
    Ok(part.unwrap_or_default())
}

/// Whether `name` is `attribute`, with or without options.
fn has_type(name: &str, attribute: &str) -> bool {
    let without_options = name.split(';').next().unwrap_or(name);
    [name, without_options]
        .iter()
        .any(|it| it.eq_ignore_ascii_case(attribute))
}

/// The values under the wanted names. Variants with another option than a range, such as `cn;lang-de`, count only if
/// there is nothing else.
fn part_of(entry: &SearchEntry, is_wanted: impl Fn(&str) -> bool) -> Part {
    let (mut values, mut variants, mut ends) = (Vec::new(), Vec::new(), Vec::new());
    for (name, more) in entry.attrs.iter().filter(|(name, _)| is_wanted(name)) {
        let name = name.to_ascii_lowercase();
        let range = name.split_once(";range=").map(|(_, range)| range);
        // `*` ends the last range, and counts as the greatest number.
        let end = range.and_then(|range| range.rsplit('-').next());
        ends.extend(end.map(|end| end.parse().unwrap_or(u64::MAX)));
        if range.is_some() || !name.contains(';') {
            values.extend(more.iter().cloned());
        } else {
            variants.extend(more.iter().cloned());
        }
    }
    let next = ends.into_iter().max().and_then(|end| end.checked_add(1));
    (if values.is_empty() { variants } else { values }, next)
}
