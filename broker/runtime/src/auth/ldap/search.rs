//! The requests of one LDAP login.

use std::collections::BTreeSet;

use anyhow::{Context, ensure};
use ldap3::{Ldap as Connection, Scope, SearchEntry, ldap_escape, parse_filter};
use replicamq_config::{Dn, Ldap};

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

/// The attribute that the user filter compares with the name first: `uid` in `(|(uid={0})(mail={0}))`.
fn name_attribute(filter: &str) -> Option<&str> {
    filter.split_once("={0})")?.0.rsplit('(').next()
}

fn values<'a>(entry: &'a SearchEntry, attribute: &str) -> &'a [String] {
    let mut all = entry.attrs.iter();
    let found = all.find(|(name, _)| name.eq_ignore_ascii_case(attribute));
    found.map_or(&[], |(_, values)| values)
}

async fn search(
    ldap: &mut Connection,
    base: &str,
    is_subtree: bool,
    filter: &str,
    attributes: &[&str],
) -> anyhow::Result<Vec<SearchEntry>> {
    let scope = if is_subtree {
        Scope::Subtree
    } else {
        Scope::OneLevel
    };
    let result = ldap.search(base, scope, filter, attributes).await;
    let result = result.and_then(ldap3::SearchResult::success);
    let (entries, _) = result.with_context(|| format!("cannot search below {base}"))?;
    Ok(entries.into_iter().map(SearchEntry::construct).collect())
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
    let name_attribute = name_attribute(&config.user_filter);
    let mut attributes = PASSWORD_STAMPS.to_vec();
    attributes.extend(name_attribute);
    attributes.extend(config.user_group_attribute.as_deref());
    let by_name = filter(&config.user_filter, [name, name]);
    let entries = search(
        ldap,
        &config.user_base,
        config.user_subtree,
        &by_name,
        &attributes,
    )
    .await?;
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
    let spellings = name_attribute.map_or(&[][..], |it| values(entry, it));
    let same = spellings.iter().find(|it| it.eq_ignore_ascii_case(name));
    let name = same.or(spellings.first()).map_or(name, String::as_str);
    let mut groups = listed_groups(config, entry);
    groups.extend(searched_groups(ldap, config, [&entry.dn, name]).await?);
    let stamps = PASSWORD_STAMPS.map(|stamp| values(entry, stamp).concat());
    Ok(Some(Entry {
        name: name.to_owned(),
        groups,
        fingerprint: digest(&[entry.dn.as_bytes(), stamps.concat().as_bytes()]),
    }))
}

/// A value that is a DN stands for its first component. With `ldap_group_base`, groups elsewhere are left out, because
/// a user who can create a group anywhere in the directory could otherwise name it `admins`.
fn listed_groups(config: &Ldap, entry: &SearchEntry) -> BTreeSet<String> {
    let base: Option<Dn> = config.group_base.as_ref().and_then(|it| it.parse().ok());
    let attribute = config.user_group_attribute.iter();
    let names = attribute
        .flat_map(|it| values(entry, it))
        .filter_map(|value| {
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
        let attributes = [&*config.group_attribute];
        for group in search(ldap, base, config.group_subtree, &next, &attributes).await? {
            names.extend(values(&group, &config.group_attribute).iter().cloned());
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
