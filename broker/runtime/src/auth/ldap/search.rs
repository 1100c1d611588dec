//! The requests of one LDAP login.

use std::collections::BTreeSet;
use std::sync::Arc;

use anyhow::{Context, ensure};
use ldap3::{Ldap as Connection, SearchEntry, ldap_escape, parse_filter};
use replicamq_config::{Dn, Ldap};

use super::names::{Comparison, folded};
use super::query::{Query, scope};
use crate::auth::sources::Invalid;
use crate::auth::{Fingerprint, digest};

/// The result codes with which servers refuse a user: a constraint such as a lockout, an entry without a password, a
/// wrong password, missing rights, and a disabled account.
const REFUSALS: [u32; 5] = [19, 48, 49, 50, 53];
/// The attributes in which the LDAP password policy and Active Directory record a password change.
const PASSWORD_STAMPS: [&str; 2] = ["pwdChangedTime", "pwdLastSet"];
const GROUPS_MAX: usize = 5_000;

/// A user as the directory has it.
pub(in crate::auth) struct Entry {
    /// In the directory's spelling.
    pub(in crate::auth) name: String,
    /// Every name that finds the entry, [folded].
    pub(in crate::auth) spellings: Arc<[String]>,
    pub(in crate::auth) groups: BTreeSet<String>,
    pub(in crate::auth) fingerprint: Fingerprint,
}

pub(super) fn check_filters(config: &Ldap) -> Result<(), Invalid> {
    let group_filter = config.group_base.as_ref().map(|_| &config.group_filter);
    let nested_filter = config.nested_group_filter.as_ref();
    for (key, template) in [
        ("ldap_user_filter", Some(&config.user_filter)),
        ("ldap_group_filter", group_filter),
        ("ldap_nested_group_filter", nested_filter),
    ] {
        if let Some(template) = template
            && parse_filter(filter(template, ["a", "b"])).is_err()
        {
            return Err(Invalid {
                key,
                problem: format!("{key} = {template} is not a valid LDAP filter"),
                hint: "write a filter such as \"(&(objectClass=person)(uid={0}))\"",
            });
        }
    }
    Ok(())
}

/// Replaces `{0}` and `{1}` in one pass, so that a placeholder inside a value stays text.
fn filter(template: &str, values: [&str; 2]) -> String {
    let [first, second] = values.map(ldap_escape);
    let parts = template.split("{0}");
    let parts: Vec<String> = parts.map(|part| part.replace("{1}", &second)).collect();
    parts.join(&first)
}

async fn bind_for_search(ldap: &mut Connection, config: &Ldap) -> anyhow::Result<()> {
    let bind = config.bind.as_ref();
    let (dn, password) = bind.map_or(("", ""), |(dn, secret)| (dn, secret.reveal()));
    let bound = ldap.simple_bind(dn, password).await;
    let bound = bound.and_then(ldap3::LdapResult::success);
    bound.context("cannot bind: check ldap_bind_dn and ldap_bind_password_file")?;
    Ok(())
}

/// `None` unless exactly one entry has the name, and accepts the password if one is given.
pub(super) async fn user(
    ldap: &mut Connection,
    config: &Ldap,
    name: &str,
    password: Option<&str>,
) -> anyhow::Result<Option<Entry>> {
    bind_for_search(ldap, config).await?;
    let comparisons = Comparison::all_of(&config.user_filter);
    let mut attributes = PASSWORD_STAMPS.to_vec();
    attributes.extend(comparisons.iter().map(|it| it.attribute));
    attributes.extend(config.user_group_attribute.as_deref());
    let query = Query {
        base: &config.user_base,
        scope: scope(config.user_subtree),
        filter: &filter(&config.user_filter, [name, name]),
        attributes: &attributes,
    };
    let entries = query.entries(ldap).await?;
    let [entry] = entries.as_slice() else {
        if !entries.is_empty() {
            tracing::warn!(user = name, "several LDAP entries match ldap_user_filter");
        }
        return Ok(None);
    };
    if let Some(password) = password {
        let bound = ldap.simple_bind(&entry.dn, password).await?;
        if REFUSALS.contains(&bound.rc) {
            return Ok(None);
        }
        bound.success().context("cannot bind as the user")?;
        bind_for_search(ldap, config).await?;
    }
    let (name, spellings) = names_of(ldap, config, query, entry, name).await?;
    let mut groups = BTreeSet::new();
    if let Some(attribute) = &config.user_group_attribute {
        groups = listed_groups(config, &query.values(ldap, entry, attribute).await?);
    }
    groups.extend(searched_groups(ldap, config, [&entry.dn, &name]).await?);
    let stamps = PASSWORD_STAMPS.map(|stamp| {
        let mut all = entry.attrs.iter();
        let found = all.find(|(name, _)| name.eq_ignore_ascii_case(stamp));
        found.map(|(_, values)| values.concat()).unwrap_or_default()
    });
    Ok(Some(Entry {
        name,
        spellings,
        groups,
        fingerprint: digest(&[entry.dn.as_bytes(), stamps.concat().as_bytes()]),
    }))
}

/// The user's name and [`Entry::spellings`], for the entry that `query` found by the name `given`.
///
/// The name does not depend on the one given. It is the value of the filter's first attribute that the DN repeats, or
/// else the first value, unless that also finds another entry: users may be able to edit their own attributes.
async fn names_of(
    ldap: &mut Connection,
    config: &Ldap,
    query: Query<'_>,
    entry: &SearchEntry,
    given: &str,
) -> anyhow::Result<(String, Arc<[String]>)> {
    let (dn, given) = (entry.dn.parse::<Dn>().ok(), folded(given));
    let in_dn = dn.as_ref().map(Dn::first_value);
    let (mut names, mut preferred) = (Vec::new(), None);
    for comparison in Comparison::all_of(&config.user_filter) {
        let values = query.values(ldap, entry, comparison.attribute).await?;
        let own = values.iter().filter_map(|it| comparison.name_in(it));
        let own: Vec<String> = own.map(str::to_owned).collect();
        let repeated = own.iter().find(|it| Some(folded(it)) == in_dn.map(folded));
        preferred = preferred.or(repeated.or(own.first()).cloned());
        names.extend(own);
    }
    if let Some(other) = preferred.as_deref().filter(|it| folded(it) != given) {
        let filter = &filter(&config.user_filter, [other, other]);
        let found = Query { filter, ..query }.entries(ldap).await?;
        preferred.take_if(|_| found.iter().any(|it| it.dn != entry.dn));
    }
    // The search account may be allowed to compare an attribute, but not to read it.
    let mut known = names.iter().map(String::as_str).chain(in_dn);
    let same = known.find(|it| folded(it) == given).map(str::to_owned);
    let name = preferred.or(same).unwrap_or_else(|| given.clone());
    let spellings = names.iter().map(|it| folded(it)).chain([given]);
    Ok((name, spellings.collect()))
}

/// A value that is a DN stands for its first component. With `ldap_group_base`, groups elsewhere are left out, because
/// a user who can create a group anywhere in the directory could otherwise name it `admins`.
fn listed_groups(config: &Ldap, values: &[String]) -> BTreeSet<String> {
    let base: Option<Dn> = config.group_base.as_ref().and_then(|it| it.parse().ok());
    let names = values.iter().filter_map(|value| {
        let Ok(dn) = value.parse::<Dn>() else {
            return Some(value.clone());
        };
        let is_wanted = config.dn_groups && base.as_ref().is_none_or(|base| dn.is_within(base));
        is_wanted.then(|| dn.first_value().to_owned())
    });
    names.collect()
}

async fn searched_groups(
    ldap: &mut Connection,
    config: &Ldap,
    dn_and_name: [&str; 2],
) -> anyhow::Result<BTreeSet<String>> {
    let (mut names, mut seen) = (BTreeSet::new(), BTreeSet::new());
    let Some(base) = &config.group_base else {
        return Ok(names);
    };
    let mut filters = vec![filter(&config.group_filter, dn_and_name)];
    while let Some(next) = filters.pop() {
        let query = Query {
            base,
            scope: scope(config.group_subtree),
            filter: &next,
            attributes: &[&config.group_attribute],
        };
        for group in query.entries(ldap).await? {
            names.extend(query.values(ldap, &group, &config.group_attribute).await?);
            let parents = config.nested_group_filter.as_ref();
            let parents = parents.map(|it| filter(it, [&group.dn, &group.dn]));
            if seen.insert(group.dn) {
                filters.extend(parents);
            }
        }
        ensure!(
            seen.len() <= GROUPS_MAX,
            "a user has more than {GROUPS_MAX} groups"
        );
    }
    Ok(names)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_stay_text_in_a_filter() {
        let built = filter("(|(a={0})(b={1})(c={0}))", ["*)(x={1}", "{0}\\\0"]);
        let (first, second) = (r"\2a\29\28x={1}", r"{0}\5c\00");
        assert_eq!(built, format!("(|(a={first})(b={second})(c={first}))"));
    }
}
