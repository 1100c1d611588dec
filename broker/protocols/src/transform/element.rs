//! Reads XML, or Jettison's JSON form of it, into a tree of bounded depth. Attributes are ignored.

use std::fmt;

use quick_xml::Reader;
use quick_xml::escape::resolve_xml_entity;
use quick_xml::events::Event;
use serde::de::{self, DeserializeSeed, Deserializer, MapAccess, SeqAccess, Visitor};

/// Elements within each other. It keeps maps and lists within the 32 levels that readers accept.
const DEPTH_MAX: usize = 32;

/// Longer than the name of any type. JSON repeats a name for each item of an array.
const NAME_BYTES_MAX: usize = 64;

const TOO_DEEP: &str = "elements are nested more than 32 levels deep";

#[derive(Debug, Default)]
pub(super) struct Element {
    pub(super) name: String,
    pub(super) text: String,
    pub(super) children: Vec<Element>,
}

impl Element {
    fn named(name: &str) -> Self {
        Self {
            name: name[..name.floor_char_boundary(NAME_BYTES_MAX)].to_owned(),
            ..Self::default()
        }
    }

    /// Returns the root element.
    pub(super) fn from_xml(text: &str) -> Result<Self, String> {
        let mut reader = Reader::from_str(text);
        reader.config_mut().expand_empty_elements = true;
        let (mut open, mut current) = (Vec::new(), Self::default());
        loop {
            match reader.read_event().map_err(|error| error.to_string())? {
                Event::Start(_) if open.len() >= DEPTH_MAX => return Err(TOO_DEEP.to_owned()),
                Event::Start(start) => {
                    open.push(std::mem::replace(&mut current, Self::named(start.name().0)));
                }
                Event::End(_) => {
                    let parent = open.pop().ok_or("an end tag has no start tag")?;
                    let child = std::mem::replace(&mut current, parent);
                    current.children.push(child);
                }
                Event::Text(text) => current.text.push_str(&text.xml10_content()),
                Event::CData(text) => current.text.push_str(&text.xml10_content()),
                Event::GeneralRef(reference) => {
                    match reference
                        .resolve_char_ref()
                        .map_err(|error| error.to_string())?
                    {
                        Some(character) => current.text.push(character),
                        None => current
                            .text
                            .push_str(resolve_xml_entity(&reference).ok_or("unknown entity")?),
                    }
                }
                Event::DocType(_) => return Err("a DOCTYPE is not allowed".to_owned()),
                Event::Eof if open.is_empty() => return current.into_root(),
                Event::Eof => return Err("an element is not closed".to_owned()),
                Event::Empty(_) | Event::Comment(_) | Event::Decl(_) | Event::PI(_) => {}
            }
        }
    }

    /// Returns the root element.
    pub(super) fn from_json(text: &str) -> Result<Self, String> {
        let mut json = serde_json::Deserializer::from_str(text);
        let mut documents = Vec::new();
        let seed = Siblings {
            name: "",
            depth: 0,
            elements: &mut documents,
        };
        let read = seed.deserialize(&mut json).and_then(|()| json.end());
        read.map_err(|error| error.to_string())?;
        only(documents)?.into_root()
    }

    fn into_root(self) -> Result<Self, String> {
        if !self.text.trim().is_empty() {
            return Err("there is text outside the root element".to_owned());
        }
        only(self.children)
    }
}

fn only(elements: Vec<Element>) -> Result<Element, String> {
    let [root] = elements
        .try_into()
        .map_err(|_| "expected exactly one root element")?;
    Ok(root)
}

/// Turns a JSON value into elements of one name: one for each item of an array, and otherwise one.
struct Siblings<'a> {
    name: &'a str,
    depth: usize,
    elements: &'a mut Vec<Element>,
}

impl Siblings<'_> {
    fn leaf(self, text: &impl ToString) {
        self.elements.push(Element {
            text: text.to_string(),
            ..Element::named(self.name)
        });
    }
}

impl<'de> DeserializeSeed<'de> for Siblings<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, json: D) -> Result<(), D::Error> {
        if self.depth > DEPTH_MAX {
            return Err(de::Error::custom(TOO_DEEP));
        }
        json.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Siblings<'_> {
    type Value = ();

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a JSON value")
    }

    fn visit_unit<E>(self) -> Result<(), E> {
        self.leaf(&"");
        Ok(())
    }

    fn visit_bool<E>(self, value: bool) -> Result<(), E> {
        self.leaf(&value);
        Ok(())
    }

    fn visit_i64<E>(self, value: i64) -> Result<(), E> {
        self.leaf(&value);
        Ok(())
    }

    fn visit_u64<E>(self, value: u64) -> Result<(), E> {
        self.leaf(&value);
        Ok(())
    }

    fn visit_f64<E>(self, value: f64) -> Result<(), E> {
        self.leaf(&format!("{value:?}"));
        Ok(())
    }

    fn visit_str<E>(self, value: &str) -> Result<(), E> {
        self.leaf(&value);
        Ok(())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<(), A::Error> {
        // The JSON parser limits the nesting of arrays.
        while let Some(()) = items.next_element_seed(Siblings {
            elements: &mut *self.elements,
            ..self
        })? {}
        Ok(())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut members: A) -> Result<(), A::Error> {
        let mut element = Element::named(self.name);
        while let Some(name) = members.next_key::<String>()? {
            members.next_value_seed(Siblings {
                name: &name,
                depth: self.depth + 1,
                elements: &mut element.children,
            })?;
        }
        element
            .children
            .retain(|child| !child.name.starts_with('@'));
        if element.name == "entry" {
            // The members of an object have no order, and the key of an entry is a string.
            element.children.sort_by_key(|child| child.name != "string");
        }
        self.elements.push(element);
        Ok(())
    }
}
