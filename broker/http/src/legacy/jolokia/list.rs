//! Describes beans with their attributes and operations, for a `list` request.

use std::collections::BTreeMap;

use replicamq::host::AdminHandle;
use serde_json::{Map, Value, json};

use super::beans::{self, Class, DOMAIN};
use super::failure::Failure;
use super::name::ObjectName;
use super::request::Options;
use super::text::Text;
use super::{attributes, operations, path};

/// The path is a domain, the properties of a bean, and then a part of its description.
pub(super) async fn list(
    admin: &AdminHandle,
    path: &[String],
    options: &Options,
) -> Result<Text, Failure> {
    let depth = options.limit("maxDepth");
    let parse = |text: &str| ObjectName::parse(text).map_err(Failure::invalid);
    match path {
        [] if depth == 1 => Ok(json!({DOMAIN: 1}).to_string().into()),
        [] => {
            let beans = domain(admin, &parse("*:*")?, depth - 1, options).await?;
            Ok(beans.surrounded(&format!("{{\"{DOMAIN}\":"), "}"))
        }
        [name] => domain(admin, &parse(&format!("{name}:*"))?, depth, options).await,
        [domain, properties, inner @ ..] => {
            let name = parse(&format!("{domain}:{properties}"))?;
            let found = beans::find(admin, &name).await?;
            let bean = found.first().filter(|_| !name.is_pattern());
            let bean = bean.ok_or_else(|| Failure::invalid(format!("No MBean '{name}' found")))?;
            let part = path::select(describe(bean.class), inner);
            let part = part.ok_or_else(|| {
                Failure::invalid(format!("Illegal path element {}", path::join(inner)))
            })?;
            Ok(truncate(part, depth).to_string().into())
        }
    }
}

async fn domain(
    admin: &AdminHandle,
    pattern: &ObjectName,
    depth: usize,
    options: &Options,
) -> Result<Text, Failure> {
    let classes = BTreeMap::from_iter(beans::find_names(admin, pattern, options).await?);
    let mut descriptions = BTreeMap::new();
    let count = classes.len();
    let entries = classes.into_iter().map(move |(name, class)| {
        let description: &String = descriptions
            .entry(class)
            .or_insert_with(|| truncate(describe(class), depth - 1).to_string());
        (name[DOMAIN.len() + 1..].to_owned(), description.clone())
    });
    Ok(Text::object(count, entries))
}

/// Jolokia writes 1 for each map below `maxDepth`.
fn truncate(value: Value, depth: usize) -> Value {
    match value {
        Value::Object(_) if depth == 0 => 1.into(),
        Value::Object(entries) => entries
            .into_iter()
            .map(|(key, entry)| (key, truncate(entry, depth - 1)))
            .collect(),
        other => other,
    }
}

fn describe(class: Class) -> Value {
    let attributes = attributes::of(class)
        .map(|one| (one.0, json!({"type": one.1, "rw": false, "desc": one.0})));
    let mut overloads: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for one in operations::of(class) {
        let parameter =
            |(name, kind): &(&str, &str)| json!({"name": name, "type": kind, "desc": name});
        let parameters: Value = one.parameters().iter().map(parameter).collect();
        let description =
            json!({"args": parameters, "ret": one.returns(), "desc": one.description()});
        overloads.entry(one.name()).or_default().push(description);
    }
    let unwrap_single = |(name, mut all): (&str, Vec<Value>)| {
        (
            name.to_owned(),
            if all.len() == 1 {
                all.remove(0)
            } else {
                all.into()
            },
        )
    };
    let view = match class {
        Class::Scheduler => "JobScheduler".to_owned(),
        Class::Consumer => "Subscription".to_owned(),
        Class::TopicConsumer => "TopicSubscription".to_owned(),
        Class::Durable => "DurableSubscription".to_owned(),
        other => format!("{other:?}"),
    };
    let parent = match class {
        Class::Queue | Class::Topic => Some("Destination"),
        Class::TopicConsumer | Class::Durable => Some("Subscription"),
        _ => None,
    };
    let interfaces: Value = [&*view]
        .into_iter()
        .chain(parent)
        .map(|it| format!("{DOMAIN}.broker.jmx.{it}ViewMBean"))
        .collect();
    let mut description = json!({
        "class": format!("{DOMAIN}.broker.jmx.{view}View"),
        "interfaces": interfaces,
        "desc": view,
        "attr": attributes.collect::<Value>(),
    });
    if !overloads.is_empty() {
        description["op"] = overloads
            .into_iter()
            .map(unwrap_single)
            .collect::<Map<_, _>>()
            .into();
    }
    description
}
