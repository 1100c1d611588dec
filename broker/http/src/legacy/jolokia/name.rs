//! JMX object names and their patterns, such as `org.apache.activemq:type=Broker,brokerName=*`.

use std::fmt;
use std::sync::Arc;

/// The limits for a name in a request.
const BYTES_MAX: usize = 16 << 10;
const KEYS_MAX: usize = 64;

const WILDCARDS: [char; 2] = ['*', '?'];

/// The characters that ActiveMQ replaces in a value, besides those that become `_`.
const ENTITIES: [(&str, &str); 3] = [("?", "&qe;"), ("=", "&amp;"), ("*", "&ast;")];

/// `Display` gives the keys in their written order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(in crate::legacy) struct ObjectName {
    domain: Arc<str>,
    /// A quoted value includes its quotes, as in JMX. The names of a broker's beans share their first properties.
    properties: Vec<Arc<(String, String)>>,
    /// The list of properties contains `*`, which stands for any further ones.
    is_open: bool,
}

impl ObjectName {
    pub(in crate::legacy) fn new(domain: &str) -> Self {
        Self {
            domain: domain.into(),
            properties: Vec::new(),
            is_open: false,
        }
    }

    /// Adds a property, whose value is encoded as ActiveMQ does it. Different values can give the same name.
    pub(in crate::legacy) fn with(mut self, key: &str, value: &str) -> Self {
        self.properties.push((key.to_owned(), encode(value)).into());
        self
    }

    pub(in crate::legacy) fn parse(text: &str) -> Result<Self, &'static str> {
        if text.len() > BYTES_MAX {
            return Err("The name is too long");
        }
        let text = if text.is_empty() { "*:*" } else { text };
        let (domain, mut rest) = text
            .split_once(':')
            .filter(|(_, rest)| !rest.is_empty())
            .ok_or("Key properties cannot be empty")?;
        if text.contains('\n') {
            return Err("The name contains a line break");
        }
        let mut name = Self::new(domain);
        loop {
            rest = name.take_property(rest)?;
            match rest.strip_prefix(',') {
                Some(further) => rest = further,
                None if rest.is_empty() => return Ok(name),
                None => return Err("A comma must follow a property"),
            }
        }
    }

    /// Returns the text after the first property.
    fn take_property<'a>(&mut self, text: &'a str) -> Result<&'a str, &'static str> {
        if let Some(rest) = text.strip_prefix('*').filter(|_| !self.is_open) {
            self.is_open = true;
            return Ok(rest);
        }
        let (key, rest) = text.split_once('=').ok_or("A property must be key=value")?;
        if key.is_empty() || key.contains([':', ',', '*', '?']) {
            return Err("A key is empty or contains one of : , * ?");
        }
        if self.get(key).is_some() || self.properties.len() >= KEYS_MAX {
            return Err("A key is repeated, or there are too many");
        }
        let (value, rest) = rest.split_at(value_length(rest)?);
        self.properties
            .push((key.to_owned(), value.to_owned()).into());
        Ok(rest)
    }

    pub(super) fn get(&self, key: &str) -> Option<&str> {
        let property = self.properties.iter().find(|own| own.0 == key);
        property.map(|own| own.1.as_str())
    }

    /// The value of a key that has no wildcard, with ActiveMQ's entities decoded.
    pub(super) fn literal(&self, key: &str) -> Option<String> {
        let value = self.get(key).filter(|value| !value.contains(WILDCARDS))?;
        let decode =
            |value: String, (character, entity): &(&str, &str)| value.replace(entity, character);
        Some(ENTITIES.iter().fold(value.to_owned(), decode))
    }

    pub(in crate::legacy) fn is_pattern(&self) -> bool {
        let values = self.properties.iter().map(|own| own.1.as_str());
        self.is_open
            || values
                .chain([&*self.domain])
                .any(|text| text.contains(WILDCARDS))
    }

    pub(in crate::legacy) fn matches(&self, name: &Self) -> bool {
        self.may_match(name, &[])
    }

    /// Whether this can match a name with the properties of `known`, and any values for the keys in `unknown`.
    pub(super) fn may_match(&self, known: &Self, unknown: &[&str]) -> bool {
        let fits = |(key, pattern): &(String, String)| match known.get(key) {
            Some(value) => glob(pattern, value),
            None => unknown.contains(&key.as_str()),
        };
        (self.is_open || self.properties.len() == known.properties.len() + unknown.len())
            && glob(&self.domain, &known.domain)
            && self.properties.iter().all(|own| fits(own))
    }

    /// The name with its keys sorted.
    pub(in crate::legacy) fn canonical(&self) -> String {
        let mut sorted: Vec<_> = self.properties.iter().collect();
        sorted.sort();
        self.write(sorted)
    }

    fn write<'a>(&self, properties: impl IntoIterator<Item = &'a Arc<(String, String)>>) -> String {
        let mut text = format!("{}:", self.domain);
        for (key, value) in properties.into_iter().map(Arc::as_ref) {
            text.extend([key, "=", value, ","]);
        }
        if self.is_open {
            text.push('*');
        } else {
            text.pop();
        }
        text
    }
}

impl fmt::Display for ObjectName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.write(&self.properties))
    }
}

pub(super) fn encode(value: &str) -> String {
    let mut value = value.replace([':', ',', '\'', '"', '\n'], "_");
    for (character, entity) in ENTITIES {
        if value.contains(character) {
            value = value.replace(character, entity);
        }
    }
    value
}

/// The length of the value at the start of `text`.
fn value_length(text: &str) -> Result<usize, &'static str> {
    if !text.starts_with('"') {
        let length = text.find(',').unwrap_or(text.len());
        if text[..length].contains([':', '=', '"']) {
            return Err("An unquoted value contains one of : = \"");
        }
        return Ok(length);
    }
    let mut bytes = text.bytes().enumerate().skip(1);
    while let Some((index, byte)) = bytes.next() {
        if byte == b'"' {
            return Ok(index + 1);
        }
        if byte == b'\\'
            && !bytes
                .next()
                .is_some_and(|(_, next)| b"\\\"*?n".contains(&next))
        {
            return Err("A quoted value contains an invalid escape sequence");
        }
    }
    Err("A quoted value is not terminated")
}

/// `*` matches any text, and `?` one character. It backtracks only to the last `*`, so the time is at most quadratic.
pub(in crate::legacy) fn glob(pattern: &str, text: &str) -> bool {
    let (mut pattern, mut text) = (pattern.chars(), text.chars());
    let mut retry = None;
    loop {
        let wanted = pattern.next();
        if wanted == Some('*') {
            retry = Some((pattern.clone(), text.clone()));
            continue;
        }
        match (wanted, text.next()) {
            (None, None) => return true,
            (Some(wanted), Some(found)) if wanted == found || wanted == '?' => {}
            _ => {
                let Some((after_star, skipped)) = &mut retry else {
                    return false;
                };
                if skipped.next().is_none() {
                    return false;
                }
                (pattern, text) = (after_star.clone(), skipped.clone());
            }
        }
    }
}
