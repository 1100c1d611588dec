//! Parses frames into elements, and resolves their namespaces.

use quick_xml::escape::resolve_xml_entity;
use quick_xml::events::{BytesDecl, BytesRef, BytesStart, Event as Xml};
use quick_xml::name::{Namespace, NamespaceResolver, QName, ResolveResult};
use quick_xml::{Reader, XmlVersion};
use replicamq_core::xml::is_xml_char;

use super::error::StreamError;
use super::framer::Frame;
use super::xml::ns;

/// The elements and attributes of one stanza together.
pub(super) const NODES_MAX: usize = 10_000;

/// The attributes of one element, including namespace declarations.
pub(super) const ATTRIBUTES_MAX: usize = 64;

/// An attribute of a stanza's own element. The longest JID has 3,071 bytes.
pub(super) const ATTRIBUTE_BYTES_MAX: usize = 4 << 10;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Event {
    /// The stream's header, which has no children.
    Open(Element),
    Element(Element),
    Close,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Element {
    /// One of [`ns::KNOWN`], or empty.
    pub(super) namespace: &'static str,
    pub(super) name: String,
    /// By qualified name. Only the prefix `xml` matters, and it cannot be rebound.
    attributes: Vec<(String, String)>,
    pub(super) children: Vec<Element>,
    /// The character data outside the children.
    pub(super) text: String,
}

impl Element {
    pub(super) fn is(&self, namespace: &str, name: &str) -> bool {
        self.namespace == namespace && self.name == name
    }

    pub(super) fn attribute(&self, name: &str) -> Option<&str> {
        let found = self.attributes.iter().find(|(key, _)| key == name);
        found.map(|(_, value)| value.as_str())
    }

    pub(super) fn child(&self, namespace: &str, name: &str) -> Option<&Self> {
        self.children.iter().find(|it| it.is(namespace, name))
    }
}

/// The context that a stream's header gives to its stanzas.
#[derive(Debug, Clone, Default)]
pub(super) struct Decoder {
    namespaces: NamespaceResolver,
    /// The qualified name of the stream's element.
    root: String,
}

impl Decoder {
    /// An error is final.
    pub(super) fn decode(&mut self, frame: &Frame) -> Result<Event, StreamError> {
        match frame {
            Frame::Open(bytes) => self.header(characters(bytes)?).map(Event::Open),
            Frame::Element(bytes) => self.stanza(characters(bytes)?).map(Event::Element),
            Frame::Close(bytes) => {
                let name = bytes
                    .strip_prefix(b"</")
                    .and_then(|it| it.strip_suffix(b">"));
                if name.map(<[u8]>::trim_ascii_end) != Some(self.root.as_bytes()) {
                    return Err(StreamError::malformed("an end tag has no start tag"));
                }
                Ok(Event::Close)
            }
        }
    }

    fn header(&mut self, text: &str) -> Result<Element, StreamError> {
        *self = Self::default();
        let mut reader = Reader::from_str(text);
        let start = loop {
            match reader.read_event().map_err(|_| malformed())? {
                Xml::Decl(declaration) => check_declaration(&declaration)?,
                Xml::Text(_) => {}
                Xml::Start(start) => break start,
                Xml::PI(_) => return Err(StreamError::restricted()),
                _ => return Err(malformed()),
            }
        };
        let header = self.open(&start, true)?;
        start.name().into_inner().clone_into(&mut self.root);
        let content = self.namespaces.resolve_prefix(None, true);
        if !header.is(ns::STREAM, "stream") || known(&content)? != ns::CLIENT {
            let text = "this port serves only jabber:client streams";
            return Err(StreamError::new("invalid-namespace", text));
        }
        Ok(header)
    }

    fn stanza(&mut self, text: &str) -> Result<Element, StreamError> {
        let mut reader = Reader::from_str(text);
        reader.config_mut().expand_empty_elements = true;
        let mut open: Vec<Element> = Vec::new();
        let mut nodes = 0;
        loop {
            let event = reader.read_event().map_err(|_| malformed())?;
            match (event, open.last_mut()) {
                (Xml::Start(start), parent) => {
                    let element = self.open(&start, parent.is_none())?;
                    nodes += 1 + element.attributes.len();
                    if nodes > NODES_MAX {
                        let what = "the number of elements and attributes in the stanza";
                        return Err(StreamError::limit(what, NODES_MAX));
                    }
                    open.push(element);
                }
                (Xml::End(_), _) => {
                    self.namespaces.pop();
                    let element = open.pop().ok_or_else(malformed)?;
                    match open.last_mut() {
                        Some(parent) => parent.children.push(element),
                        None => return Ok(element),
                    }
                }
                (Xml::Text(text), Some(parent)) => parent.text.push_str(&text.xml10_content()),
                (Xml::CData(text), Some(parent)) => parent.text.push_str(&text.xml10_content()),
                (Xml::GeneralRef(name), Some(parent)) => resolve(&name, &mut parent.text)?,
                _ => return Err(malformed()),
            }
        }
    }

    /// Enters the scope of an element. The attributes of a top-level element are echoed, so their size is limited.
    fn open(&mut self, start: &BytesStart<'_>, is_top: bool) -> Result<Element, StreamError> {
        self.namespaces.set_level(self.namespaces.level() + 1);
        let mut attributes = Vec::new();
        for attribute in start.attributes() {
            let attribute = attribute.map_err(|_| malformed())?;
            let value = attribute.normalized_value(XmlVersion::Implicit1_0);
            let value = value.map_err(|_| malformed())?;
            if !is_name(attribute.key) || attribute.value.contains('<') {
                return Err(malformed());
            }
            if !value.chars().all(is_xml_char) {
                return Err(forbidden_character());
            }
            if attributes.len() == ATTRIBUTES_MAX {
                let what = "the number of an element's attributes";
                return Err(StreamError::limit(what, ATTRIBUTES_MAX));
            }
            let binding = attribute.key.as_namespace_binding();
            let name = attribute.key.into_inner();
            if (is_top || binding.is_some()) && name.len() + value.len() > ATTRIBUTE_BYTES_MAX {
                let what = "the size of an attribute in bytes";
                return Err(StreamError::limit(what, ATTRIBUTE_BYTES_MAX));
            }
            if let Some(prefix) = binding {
                let added = self.namespaces.add(prefix, Namespace(&value));
                added.map_err(|_| {
                    StreamError::malformed("namespace declarations are invalid or too many")
                })?;
            }
            attributes.push((name.to_owned(), value.into_owned()));
        }
        for (name, _) in &attributes {
            known(&self.namespaces.resolve_attribute(QName(name)).0)?;
        }
        if !is_name(start.name()) {
            return Err(malformed());
        }
        let (namespace, name) = self.namespaces.resolve_element(start.name());
        Ok(Element {
            namespace: known(&namespace)?,
            name: name.into_inner().to_owned(),
            attributes,
            ..Element::default()
        })
    }
}

fn characters(bytes: &[u8]) -> Result<&str, StreamError> {
    let text = str::from_utf8(bytes).map_err(|_| not_utf8())?;
    if !text.chars().all(is_xml_char) {
        return Err(forbidden_character());
    }
    Ok(text)
}

fn check_declaration(declaration: &BytesDecl<'_>) -> Result<(), StreamError> {
    match declaration.encoding() {
        None => Ok(()),
        Some(Ok(name)) if name.eq_ignore_ascii_case("utf-8") => Ok(()),
        Some(_) => Err(not_utf8()),
    }
}

fn resolve(reference: &BytesRef<'_>, text: &mut String) -> Result<(), StreamError> {
    match reference.resolve_char_ref() {
        Ok(None) => {
            text.push_str(resolve_xml_entity(reference).ok_or_else(StreamError::restricted)?);
        }
        Ok(Some(character)) if is_xml_char(character) => text.push(character),
        _ => return Err(forbidden_character()),
    }
    Ok(())
}

fn known(namespace: &ResolveResult<'_>) -> Result<&'static str, StreamError> {
    match namespace {
        ResolveResult::Bound(Namespace(name)) => {
            Ok(ns::KNOWN.into_iter().find(|it| it == name).unwrap_or(""))
        }
        ResolveResult::Unbound => Ok(""),
        ResolveResult::Unknown(_) => {
            let text = "a namespace prefix is not declared";
            Err(StreamError::new("bad-namespace-prefix", text))
        }
    }
}

/// Accepts all characters outside ASCII, because no name is ever passed on.
fn is_name(name: QName<'_>) -> bool {
    let is_start = |it: char| it.is_ascii_alphabetic() || it == '_' || !it.is_ascii();
    let is_inner = |it: char| is_start(it) || it.is_ascii_digit() || matches!(it, '-' | '.');
    let mut parts = name.into_inner().splitn(2, ':');
    parts.all(|part| part.starts_with(is_start) && part.chars().all(is_inner))
}

fn malformed() -> StreamError {
    StreamError::malformed("the XML has an invalid tag, attribute or reference")
}

fn forbidden_character() -> StreamError {
    StreamError::malformed("the XML has a character that XML 1.0 forbids")
}

fn not_utf8() -> StreamError {
    StreamError::new("unsupported-encoding", "the stream must be UTF-8")
}
