//! Reads the attributes of one bean, or of all that match a pattern.

use std::collections::BTreeSet;

use replicamq::host::AdminHandle;
use serde_json::{Map, Value};

use super::attributes::{self, Attribute};
use super::beans::{self, Bean, Class, Subject};
use super::facts::{Facts, Need};
use super::failure::Failure;
use super::name::ObjectName;
use super::request::{Options, Request, Wanted};
use super::text::Text;
use super::{Answer, limited, path};

/// The broker's own attributes list most other beans again, which would take twice their memory.
const BEANS_WITH_BROKER_MAX: usize = 10_000;

pub(super) async fn read(
    admin: &AdminHandle,
    name: &ObjectName,
    wanted: &Wanted,
    options: &Options,
) -> Result<Answer, Failure> {
    let bean = beans::find_one(admin, name).await?;
    let facts = facts(admin, std::slice::from_ref(&bean), wanted).await?;
    let mut values = values(&bean, wanted, &facts);
    if let Wanted::One(name) = wanted {
        return values
            .remove(name)
            .map(|value| facts.answer(value))
            .ok_or_else(|| Failure::no_attribute(name));
    }
    for name in wanted.names() {
        if !values.contains_key(name) {
            let failure = Failure::no_attribute(name);
            if !options.flag("ignoreErrors", false) {
                return Err(failure);
            }
            values.insert(name.clone(), failure.as_value());
        }
    }
    Ok(facts.answer(values.into()))
}

/// Beans that lack an attribute are answered without it.
pub(super) async fn read_pattern(
    admin: &AdminHandle,
    pattern: &ObjectName,
    wanted: &Wanted,
    request: &Request,
) -> Result<Answer<Text>, Failure> {
    let mut beans = beans::find(admin, pattern).await?;
    if beans.is_empty() {
        let pattern = beans::missing(admin, pattern);
        return Err(Failure::no_bean(format!(
            "No MBean with pattern {pattern} found for reading attributes"
        )));
    }
    beans.retain(|bean| selected(bean, wanted).next().is_some());
    if beans.is_empty() {
        let names = wanted.names().join(", ");
        return Err(Failure::invalid(format!(
            "No matching attributes [{names}] found on MBeans {pattern}"
        )));
    }
    let lists_others = |one: &Attribute| matches!(one.2, Need::Destinations(_) | Need::Subscribers);
    if beans.len() > BEANS_WITH_BROKER_MAX
        && beans[0].class == Class::Broker
        && selected(&beans[0], wanted).any(lists_others)
    {
        return Err(Failure::invalid(format!(
            "{pattern} matches the broker and more than {BEANS_WITH_BROKER_MAX} other MBeans: read them in separate requests"
        )));
    }
    let facts = facts(admin, &beans, wanted).await?;
    let is_truncated = facts.is_truncated();
    let (options, wanted) = (request.options.clone(), wanted.clone());
    // Of beans with the same name, the last one is answered.
    beans.reverse();
    beans.sort_by_cached_key(|bean| options.spell(&bean.name));
    beans.dedup_by(|one, other| one.name == other.name);
    let inner: Vec<_> = request.path.iter().skip(1).cloned().collect();
    let part = move |bean: &Bean| path::select(values(bean, &wanted, &facts).into(), &inner);
    let value = if let Some(name) = request.path.first().filter(|name| *name != "*") {
        let bean = beans.iter().find(|bean| options.spell(&bean.name) == *name);
        limited(bean.and_then(part).unwrap_or_default(), &options, 0).into()
    } else {
        let (count, size) = (beans.len(), options.limit("maxCollectionSize"));
        let entry = move |bean: Bean| {
            let value = limited(part(&bean)?, &options, 1);
            Some((options.spell(&bean.name), value))
        };
        Text::object(count, beans.into_iter().filter_map(entry).take(size))
    };
    Ok(Answer {
        value,
        is_truncated,
    })
}

fn selected(bean: &Bean, wanted: &Wanted) -> impl Iterator<Item = &'static Attribute> {
    let names = wanted.names();
    attributes::of(bean.class)
        .filter(move |one| names.is_empty() || names.iter().any(|name| name == one.0))
}

pub(super) async fn facts(
    admin: &AdminHandle,
    beans: &[Bean],
    wanted: &Wanted,
) -> Result<Facts, Failure> {
    let attributes = beans.iter().flat_map(|bean| selected(bean, wanted));
    let needs: BTreeSet<_> = attributes.map(|one| one.2).collect();
    let only = match beans {
        [
            Bean {
                subject: Subject::Destination(one),
                ..
            },
        ] => Some(one),
        _ => None,
    };
    let mut facts = Facts::load(admin, &needs, only).await?;
    for bean in beans {
        if let Subject::Destination(one) = &bean.subject
            && needs.contains(&Need::Groups)
        {
            facts.load_groups(one).await?;
        }
    }
    Ok(facts)
}

pub(super) fn values(bean: &Bean, wanted: &Wanted, facts: &Facts) -> Map<String, Value> {
    selected(bean, wanted)
        .map(|one| (one.0.to_owned(), one.value(bean, facts)))
        .collect()
}
