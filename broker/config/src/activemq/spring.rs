//! Rewrites Spring's bean notation to the xbean notation, so that translators know only one.
//!
//! | Spring | Becomes |
//! |---|---|
//! | `<bean id="a" class="….FooPlugin">` | an element named after the class, with `id` and `class` as fields |
//! | `<property name="n" value="v"/>`, also with a `<value>` child, or `p:n="v"` | the attribute `n="v"` |
//! | `<property name="n" ref="a"/>`, or `p:n-ref="a"` | the attribute `n="#a"` |
//! | `<property name="n">` with other content | the child `<n>` |
//! | `<list>`, `<set>`, `<array>`, `<props>` | their items |
//! | `<n>text</n>` outside of a bean definition | the attribute `n="text"` |

use super::tree::{Attribute, Element};

pub(super) const ACTIVEMQ_PACKAGE: &str = "org.apache.activemq.";

/// Classes whose xbean name is not the class name with a lower-case initial.
const XBEAN_NAMES: [(&str, &str); 14] = [
    ("ActiveMQQueue", "queue"),
    ("ActiveMQTopic", "topic"),
    ("AMQPersistenceAdapter", "amqPersistenceAdapter"),
    ("BrokerService", "broker"),
    ("DiscoveryNetworkConnector", "networkConnector"),
    ("ElectingLevelDBStore", "replicatedLevelDB"),
    ("JDBCPersistenceAdapter", "jdbcPersistenceAdapter"),
    ("KahaDBPersistenceAdapter", "kahaDB"),
    ("LeaseDatabaseLocker", "lease-database-locker"),
    ("LevelDBPersistenceAdapter", "levelDB"),
    ("SharedFileLocker", "shared-file-locker"),
    ("SpringSslContext", "sslContext"),
    ("TimeStampingBrokerPlugin", "timeStampingBrokerPlugin"),
    ("XBeanBrokerService", "broker"),
];

/// Attributes that only tell Spring how to manage an object.
const LIFECYCLE: [&str; 9] = [
    "autowire",
    "default-autowire",
    "default-lazy-init",
    "depends-on",
    "destroy-method",
    "init-method",
    "lazy-init",
    "scope",
    "singleton",
];

/// Elements whose text is not a property of their parent.
const TEXT_ELEMENTS: [&str; 4] = ["value", "prop", "constructor-arg", "property"];

pub(super) fn normalize(element: &mut Element) {
    element.id = take(element, "id").map(|id| id.value);
    if element.name == "bean" {
        element.id = element
            .id
            .take()
            .or(take(element, "name").map(|it| it.value));
        element.class = take(element, "class").map(|class| class.text().to_owned());
        if let Some(class) = &element.class {
            element.name = name_of_class(class);
        }
    }
    let attributes = &mut element.attributes;
    attributes.retain(|attribute| !LIFECYCLE.contains(&attribute.name.as_str()));
    for attribute in attributes {
        if let Some(name) = attribute.name.strip_prefix("p:") {
            if name.ends_with("-ref") {
                attribute.value.insert(0, '#');
            }
            attribute.name = name.trim_end_matches("-ref").to_owned();
        }
    }
    for mut child in std::mem::take(&mut element.children) {
        normalize(&mut child);
        adopt(element, child);
    }
    for attribute in &mut element.attributes {
        attribute.element.clone_from(&element.name);
    }
}

fn take(element: &mut Element, name: &str) -> Option<Attribute> {
    let at = element.attributes.iter().position(|it| it.name == name)?;
    Some(element.attributes.remove(at))
}

fn name_of_class(class: &str) -> String {
    let simple = class.rsplit('.').next().unwrap_or(class);
    if !class.starts_with(ACTIVEMQ_PACKAGE) {
        // A foreign class must not pass for one of ActiveMQ's elements, which start in lower case.
        let is_distinct = simple.starts_with(|c: char| c.is_ascii_uppercase());
        return if is_distinct { simple } else { "bean" }.to_owned();
    }
    if let Some((_, name)) = XBEAN_NAMES.iter().find(|(known, _)| *known == simple) {
        return (*name).to_owned();
    }
    let mut characters = simple.chars();
    let initial = characters.next().map(|c| c.to_ascii_lowercase());
    initial.into_iter().chain(characters).collect()
}

fn adopt(parent: &mut Element, mut child: Element) {
    let is_text = child.children.is_empty()
        && child.class.is_none()
        && matches!(child.attributes.as_slice(), [only] if only.name == "value");
    match child.name.as_str() {
        "description" => {}
        "list" | "set" | "array" | "props" if child.id.is_none() => {
            parent.children.append(&mut child.children);
        }
        "property" if child.peek("name").is_some() => adopt_property(parent, child),
        name if is_text && !TEXT_ELEMENTS.contains(&name) => {
            let values = child.attributes.into_iter();
            let named = values.map(|it| Attribute::new(&child.name, it.value, it.place));
            parent.attributes.extend(named);
        }
        _ => parent.children.push(child),
    }
}

fn adopt_property(parent: &mut Element, mut property: Element) {
    let name = take(&mut property, "name").map(|name| name.value);
    let name = name.unwrap_or_default();
    let reference = take(&mut property, "ref").map(|it| format!("#{}", it.text()));
    let value = reference.or(take(&mut property, "value").map(|it| it.value));
    let value = value.or_else(|| match property.children.as_mut_slice() {
        [only] if only.name == "value" => take(only, "value").map(|it| it.value),
        [only] if only.name == "null" => Some(String::new()),
        _ => None,
    });
    if let Some(value) = value {
        let attribute = Attribute::new(&name, value, property.place);
        parent.attributes.push(attribute);
    } else {
        property.name = name;
        parent.children.push(property);
    }
}
