//! Read-only access to the elements of a checked XML document, and copies that keep their namespace declarations.
//!
//! There is no tree: an element is a slice of the text, and its children are found when they are asked for.

mod check;

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt::{self, Write};
use std::ops::Range;
use std::rc::Rc;

use quick_xml::events::Event;
use quick_xml::events::attributes::Attributes;
use quick_xml::{Reader, XmlVersion};
use replicamq_core::xml::Escaped;

use check::{EndTags, Totals};
pub(super) use check::{is_name, is_text};

const XML: &str = "http://www.w3.org/XML/1998/namespace";

/// Namespace names by prefix. The default namespace has the empty prefix.
type Scope<'a> = BTreeMap<&'a str, Cow<'a, str>>;

#[derive(Debug, Clone)]
pub(super) struct Element<'a> {
    /// From the start tag to the end tag.
    pub(super) source: &'a str,
    /// The position of `source` in the document.
    offset: usize,
    /// With its prefix.
    pub(super) name: &'a str,
    attributes: &'a str,
    /// The part of `source` between the tags.
    content: Range<usize>,
    inherited: Rc<Scope<'a>>,
    end_tags: Rc<EndTags>,
}

/// Checks a document and returns its root. The error says what is wrong.
pub(super) fn parse(text: &str) -> Result<Element<'_>, String> {
    parse_within(text, Totals::UNLIMITED)
}

/// Like [`parse`], with limits on the numbers of elements and attributes. They do not apply to stored messages, which
/// have been confirmed to their senders.
pub(super) fn parse_request(text: &str) -> Result<Element<'_>, String> {
    parse_within(text, Totals::REQUEST)
}

fn parse_within(text: &str, totals: Totals) -> Result<Element<'_>, String> {
    let end_tags = Rc::new(check::document(text, totals)?);
    let root = elements(text, 0, Rc::default(), end_tags).next();
    root.ok_or_else(|| "the document has no element".to_owned())
}

/// The top-level elements of checked content that starts at `offset` in its document.
fn elements<'a>(
    mut rest: &'a str,
    mut offset: usize,
    scope: Rc<Scope<'a>>,
    end_tags: Rc<EndTags>,
) -> impl Iterator<Item = Element<'a>> {
    let position = |reader: &Reader<&[u8]>| usize::try_from(reader.buffer_position()).ok();
    std::iter::from_fn(move || {
        // The reader would skip a leading U+FEFF without counting it.
        let skipped = rest.find('<')?;
        let (text, base) = (&rest[skipped..], offset + skipped);
        let mut reader = Reader::from_str(text);
        loop {
            let start = position(&reader)?;
            let (tag, is_empty) = match reader.read_event().ok()? {
                Event::Start(tag) => (tag, false),
                Event::Empty(tag) => (tag, true),
                Event::Eof => return None,
                _ => continue,
            };
            let content_start = position(&reader)?;
            let end_tag = if is_empty {
                content_start..content_start
            } else if let Some(known) = end_tags.get(&(base + start)) {
                known.start - base..known.end - base
            } else {
                let content = reader.read_to_end(tag.name()).ok()?;
                usize::try_from(content.end).ok()?..position(&reader)?
            };
            let source = text.get(start..end_tag.end)?;
            (rest, offset) = (&text[end_tag.end..], base + end_tag.end);
            let name_end = 1 + tag.name().0.len();
            return Some(Element {
                source,
                offset: base + start,
                name: source.get(1..name_end)?,
                attributes: source.get(name_end..=tag.len())?,
                content: content_start - start..end_tag.start - start,
                inherited: Rc::clone(&scope),
                end_tags: Rc::clone(&end_tags),
            });
        }
    })
}

/// The prefix, which may be empty, and the local part.
fn split(name: &str) -> (&str, &str) {
    name.split_once(':').unwrap_or(("", name))
}

/// The prefix that an attribute declares.
fn declared(attribute: &str) -> Option<&str> {
    match split(attribute) {
        ("", "xmlns") => Some(""),
        ("xmlns", prefix) => Some(prefix),
        _ => None,
    }
}

impl<'a> Element<'a> {
    pub(super) fn local_name(&self) -> &'a str {
        split(self.name).1
    }

    /// Empty for an element without a namespace.
    pub(super) fn namespace(&self) -> Cow<'a, str> {
        self.resolve(split(self.name).0).unwrap_or_default()
    }

    pub(super) fn is(&self, namespace: &str, local_name: &str) -> bool {
        self.local_name() == local_name && self.namespace() == namespace
    }

    /// The element's position in its document.
    pub(super) fn range(&self) -> Range<usize> {
        self.offset..self.offset + self.source.len()
    }

    /// The namespace that a prefix has in this element.
    pub(super) fn resolve(&self, prefix: &str) -> Option<Cow<'a, str>> {
        let own = self.declarations().find(|(own, _)| *own == prefix);
        own.map(|(_, namespace)| namespace)
            .or_else(|| self.inherited.get(prefix).cloned())
            .or_else(|| (prefix == "xml").then_some(XML.into()))
    }

    fn all_attributes(&self) -> impl Iterator<Item = (&'a str, Cow<'a, str>)> + use<'a> {
        let mut attributes = Attributes::new(self.attributes, 0);
        attributes.with_checks(false);
        attributes.map_while(|attribute| {
            let attribute = attribute.ok()?;
            let value = attribute.normalized_value(XmlVersion::Implicit1_0).ok()?;
            Some((attribute.key.0, value))
        })
    }

    fn declarations(&self) -> impl Iterator<Item = (&'a str, Cow<'a, str>)> + use<'a> {
        let attributes = self.all_attributes();
        attributes.filter_map(|(name, value)| Some((declared(name)?, value)))
    }

    fn scope(&self) -> Rc<Scope<'a>> {
        let mut scope = Rc::clone(&self.inherited);
        for (prefix, namespace) in self.declarations() {
            Rc::make_mut(&mut scope).insert(prefix, namespace);
        }
        scope
    }

    /// An attribute's value without surrounding white space. `namespace` is empty for an attribute without a prefix.
    pub(super) fn attribute(&self, namespace: &str, local_name: &str) -> Option<String> {
        let mut scope = None;
        let (_, value) = self.all_attributes().find(|(name, _)| match split(name) {
            (_, local) if local != local_name => false,
            ("", _) => namespace.is_empty(),
            (prefix, _) => {
                let found = scope.get_or_insert_with(|| self.scope()).get(prefix);
                found.is_some_and(|it| it == namespace)
            }
        })?;
        Some(value.trim_ascii().to_owned())
    }

    /// Whether an attribute of the type `xsd:boolean` is true.
    pub(super) fn has_flag(&self, namespace: &str, local_name: &str) -> bool {
        matches!(
            self.attribute(namespace, local_name).as_deref(),
            Some("true" | "1")
        )
    }

    pub(super) fn children(&self) -> impl Iterator<Item = Self> + use<'a> {
        let content = &self.source[self.content.clone()];
        let offset = self.offset + self.content.start;
        elements(content, offset, self.scope(), Rc::clone(&self.end_tags))
    }

    pub(super) fn child(&self, namespace: &str, local_name: &str) -> Option<Self> {
        self.children().find(|it| it.is(namespace, local_name))
    }

    /// The text without surrounding white space, or `None` if the element has children.
    pub(super) fn text(&self) -> Option<String> {
        // With the tags, so that a leading U+FEFF is text.
        let mut reader = Reader::from_str(self.source);
        reader.read_event().ok()?;
        let mut text = String::new();
        loop {
            match reader.read_event().ok()? {
                Event::Text(part) => text.push_str(&part.xml10_content()),
                Event::CData(part) => text.push_str(&part.xml10_content()),
                Event::GeneralRef(reference) => text.push(check::character(&reference)?),
                Event::Comment(_) => {}
                Event::End(_) | Event::Eof => return Some(text.trim_ascii().to_owned()),
                _ => return None,
            }
        }
    }

    /// The start tag as it was written.
    pub(super) fn start_tag(&self) -> &'a str {
        &self.source[..self.content.start]
    }

    /// A start tag with this element's name and all declarations in scope, and no other attributes.
    pub(super) fn declaring_start_tag(&self) -> String {
        format!("<{}{}>", self.name, Declarations(&self.scope()))
    }

    /// Appends a copy that declares the namespaces of its ancestors, and has further `attributes`.
    pub(super) fn copy_to(&self, output: &mut String, attributes: &str) {
        let mut missing = (*self.inherited).clone();
        for (prefix, _) in self.declarations() {
            missing.remove(prefix);
        }
        let (start, rest) = self.source.split_at(1 + self.name.len());
        let missing = Declarations(&missing);
        write!(output, "{start}{missing}{attributes}{rest}").expect("a string grows");
    }
}

struct Declarations<'s, 'a>(&'s Scope<'a>);

impl fmt::Display for Declarations<'_, '_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut all = self.0.iter();
        all.try_for_each(|(prefix, namespace)| Declaration(prefix, namespace).fmt(f))
    }
}

/// A prefix, which may be empty, and its namespace. It displays as an attribute after a space.
pub(super) struct Declaration<'a>(pub(super) &'a str, pub(super) &'a str);

impl fmt::Display for Declaration<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let colon = if self.0.is_empty() { "" } else { ":" };
        write!(
            f,
            " xmlns{colon}{}=\"{}\"",
            self.0,
            Escaped::attribute(self.1, '"')
        )
    }
}

/// The beginning of a client's text, for an error message.
pub(super) fn excerpt(text: &str) -> &str {
    const BYTES_MAX: usize = 200;
    &text[..text.floor_char_boundary(BYTES_MAX)]
}
