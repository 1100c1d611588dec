//! Checks that a document is well-formed XML 1.0 with namespaces, and within the limits.
//!
//! Parts of a document are passed on as they were written, so this checks everything that a receiver's parser would.
//! As in SOAP, there are no document type declarations and no processing instructions.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::ops::Range;

use quick_xml::events::attributes::Attributes;
use quick_xml::events::{BytesRef, Event};
use quick_xml::{Reader, XmlVersion};
use replicamq_core::xml::is_xml_char;

use super::{XML, declared, excerpt, split};

/// Leaves space for an envelope within the 256 levels that libxml2 accepts.
const DEPTH_MAX: usize = 200;
const ATTRIBUTES_MAX: usize = 1_000;
const NAME_BYTES_MAX: usize = 1_000;
/// For the declarations of an element and its ancestors together, as are the next.
const DECLARATIONS_MAX: usize = 500;
const DECLARED_BYTES_MAX: usize = 32 << 10;

const XMLNS: &str = "http://www.w3.org/2000/xmlns/";

/// The payload of a notification is on this level of a request. Deeper elements are never visited.
const INDEXED_DEPTH_MAX: usize = 6;
const INDEXED_BYTES_MIN: usize = 512;

/// The end tags of the large outer elements, by the positions of their start tags. With them, finding an element's
/// children does not parse their contents again.
pub(super) type EndTags = BTreeMap<usize, Range<usize>>;

/// Limits on a whole document.
#[derive(Debug, Clone, Copy)]
pub(super) struct Totals {
    elements: usize,
    attributes: usize,
}

impl Totals {
    pub(super) const REQUEST: Self = Self {
        elements: 2_000_000,
        attributes: 1_000_000,
    };
    pub(super) const UNLIMITED: Self = Self {
        elements: usize::MAX,
        attributes: usize::MAX,
    };

    fn check(self, elements: usize, attributes: usize) -> Result<(), String> {
        let (limit, what) = if elements > self.elements {
            (self.elements, "elements")
        } else if attributes > self.attributes {
            (self.attributes, "attributes")
        } else {
            return Ok(());
        };
        Err(format!(
            "the document has more than {limit} {what}: split it"
        ))
    }
}

pub(super) fn document(text: &str, totals: Totals) -> Result<EndTags, String> {
    const FORBIDDEN: &str = "a character that XML does not allow";
    if text.starts_with('\u{feff}') {
        return Err(format!("the document contains {FORBIDDEN}"));
    }
    let mut reader = Reader::from_str(text);
    reader.config_mut().check_comments = true;
    let position =
        |reader: &Reader<_>| usize::try_from(reader.buffer_position()).unwrap_or(usize::MAX);
    let (mut open, mut elements, mut attributes) = (Open::default(), 0, 0);
    let (mut starts, mut end_tags) = (Vec::new(), EndTags::new());
    loop {
        let start = position(&reader);
        let event = reader.read_event();
        let event = event.map_err(|error| excerpt(&error.to_string()).to_owned())?;
        let is_inside = !open.marks.is_empty();
        let problem = match &event {
            Event::Start(_) | Event::Empty(_) if elements > 0 && !is_inside => {
                "a second root element"
            }
            Event::Start(tag) | Event::Empty(tag) => {
                elements += 1;
                let source = text.get(start + 1..=start + tag.len());
                attributes +=
                    open.enter(source.ok_or("a tag is malformed")?, tag.name().0.len())?;
                totals.check(elements, attributes)?;
                if matches!(event, Event::Empty(_)) {
                    open.leave();
                } else {
                    starts.push(start);
                }
                continue;
            }
            Event::End(_) => {
                open.leave();
                if let Some(opened) = starts.pop()
                    && starts.len() < INDEXED_DEPTH_MAX
                    && start - opened >= INDEXED_BYTES_MIN
                {
                    end_tags.insert(opened, start..position(&reader));
                }
                continue;
            }
            Event::Text(part) if is_inside && part.contains("]]>") => "]]> in text",
            Event::Text(part) if is_inside || part.trim_ascii().is_empty() => continue,
            Event::GeneralRef(name) if character(name).is_none() => {
                "an unknown entity or character reference"
            }
            Event::CData(_) | Event::GeneralRef(_) if is_inside => continue,
            Event::Text(_) | Event::CData(_) | Event::GeneralRef(_) => {
                "text outside the root element"
            }
            Event::Comment(_) => continue,
            Event::Decl(_) if start == 0 => continue,
            Event::Decl(_) | Event::PI(_) => "a processing instruction",
            Event::DocType(_) => "a document type declaration",
            Event::Eof if is_inside => "an element without an end tag",
            // This comes last, so that the rest of a document beyond a limit is never read.
            Event::Eof if !is_text(text) => FORBIDDEN,
            Event::Eof => return Ok(end_tags),
        };
        return Err(format!("the document contains {problem}"));
    }
}

/// The open elements and their namespace declarations.
#[derive(Default)]
struct Open<'a> {
    /// For each element, the length of `prefixes` before it.
    marks: Vec<usize>,
    prefixes: Vec<&'a str>,
    /// The innermost declaration of a prefix is the last.
    namespaces: BTreeMap<&'a str, Vec<Cow<'a, str>>>,
    bytes: usize,
}

impl<'a> Open<'a> {
    /// `tag` is the name and the attributes. Returns the number of attributes.
    fn enter(&mut self, tag: &'a str, name_bytes: usize) -> Result<usize, String> {
        if self.marks.len() == DEPTH_MAX {
            return Err(format!("elements are nested more than {DEPTH_MAX} deep"));
        }
        self.marks.push(self.prefixes.len());
        let (name, attributes) = tag
            .split_at_checked(name_bytes)
            .ok_or("a tag is malformed")?;
        if attributes.is_empty() {
            return self.check_element_name(name).map(|()| 0);
        }
        let attributes = read_attributes(attributes)?;
        for (name, value) in &attributes {
            if let Some(prefix) = declared(name) {
                self.declare(prefix, value.clone())?;
            }
        }
        self.check_element_name(name)?;
        let mut names = Vec::with_capacity(attributes.len());
        for (name, _) in &attributes {
            let (namespace, local) = self.expand(name)?;
            // The local part is compared first, because many attributes may share a long namespace.
            names.push(((local, namespace), name));
        }
        names.sort_unstable();
        match names.windows(2).find(|pair| pair[0].0 == pair[1].0) {
            Some(pair) => Err(format!("the attribute {} is repeated", excerpt(pair[1].1))),
            None => Ok(names.len()),
        }
    }

    fn check_element_name(&self, name: &'a str) -> Result<(), String> {
        if self.expand(name)?.0 == XMLNS {
            return Err("an element has the prefix xmlns".to_owned());
        }
        Ok(())
    }

    fn leave(&mut self) {
        let mark = self.marks.pop().unwrap_or_default();
        for prefix in self.prefixes.drain(mark..) {
            let stack = self.namespaces.entry(prefix).or_default();
            self.bytes -= prefix.len() + stack.pop().map_or(0, |namespace| namespace.len());
            if stack.is_empty() {
                self.namespaces.remove(prefix);
            }
        }
    }

    fn declare(&mut self, prefix: &'a str, namespace: Cow<'a, str>) -> Result<(), String> {
        let is_foreign = |it: char| it.is_whitespace() || "<>\"{}|\\^`".contains(it);
        if (prefix == "xml") != (namespace == XML)
            || prefix == "xmlns"
            || namespace == XMLNS
            || namespace.is_empty() && !prefix.is_empty()
            || namespace.contains(is_foreign)
        {
            return Err(format!(
                "the declaration of the namespace {:?} is invalid",
                excerpt(&namespace)
            ));
        }
        self.bytes += prefix.len() + namespace.len();
        if self.prefixes.len() == DECLARATIONS_MAX || self.bytes > DECLARED_BYTES_MAX {
            return Err(format!(
                "the namespace declarations in scope exceed the limit of {DECLARATIONS_MAX} or {DECLARED_BYTES_MAX} bytes"
            ));
        }
        self.prefixes.push(prefix);
        self.namespaces.entry(prefix).or_default().push(namespace);
        Ok(())
    }

    /// The namespace of a name's prefix, and its local part.
    fn expand(&self, name: &'a str) -> Result<(&str, &'a str), String> {
        let (prefix, local) = split(name);
        let has_prefix = local.len() < name.len();
        if name.len() > NAME_BYTES_MAX || !is_name(local) || has_prefix && !is_name(prefix) {
            return Err(format!("{:?} is not a valid name", excerpt(name)));
        }
        let namespace = match prefix {
            "" => "",
            "xml" => XML,
            "xmlns" => XMLNS,
            _ => {
                let found = self.namespaces.get(prefix).and_then(|stack| stack.last());
                found.ok_or_else(|| format!("the prefix {} is not declared", excerpt(prefix)))?
            }
        };
        Ok((namespace, local))
    }
}

fn read_attributes(text: &str) -> Result<Vec<(&str, Cow<'_, str>)>, String> {
    let malformed = || format!("the attributes {:?} are malformed", excerpt(text));
    let mut all = Vec::new();
    for attribute in Attributes::new(text, 0).with_checks(false) {
        if all.len() == ATTRIBUTES_MAX {
            return Err(format!(
                "an element has more than {ATTRIBUTES_MAX} attributes"
            ));
        }
        let attribute = attribute.map_err(|_| malformed())?;
        let mut references = attribute.value.split('&').skip(1);
        let is_known = |rest: &str| {
            let name = rest.split_once(';').map(|(name, _)| BytesRef::new(name));
            name.is_some_and(|name| character(&name).is_some())
        };
        if !references.all(is_known) {
            return Err(malformed());
        }
        let value = attribute.normalized_value(XmlVersion::Implicit1_0);
        all.push((attribute.key.0, value.map_err(|_| malformed())?));
    }
    if text.contains('<') || !are_separated(text) {
        return Err(malformed());
    }
    Ok(all)
}

/// Whether white space follows each quoted value but the last.
fn are_separated(mut attributes: &str) -> bool {
    while let Some(start) = attributes.find(['"', '\'']) {
        let (quote, rest) = attributes[start..].split_at(1);
        let Some((_, rest)) = rest.split_once(quote) else {
            return false;
        };
        if rest.starts_with(|next: char| !next.is_ascii_whitespace()) {
            return false;
        }
        attributes = rest;
    }
    true
}

/// The character of a character reference or a predefined entity.
pub(super) fn character(reference: &BytesRef<'_>) -> Option<char> {
    match &**reference {
        "lt" => Some('<'),
        "gt" => Some('>'),
        "amp" => Some('&'),
        "apos" => Some('\''),
        "quot" => Some('"'),
        _ => reference
            .resolve_char_ref()
            .ok()?
            .filter(|it| is_xml_char(*it)),
    }
}

/// Whether XML can represent all characters of a text.
pub(crate) fn is_text(text: &str) -> bool {
    text.chars().all(is_xml_char)
}

/// Whether a text is a name without a colon.
pub(crate) fn is_name(text: &str) -> bool {
    let may_start = |it| {
        matches!(it, 'A'..='Z' | '_' | 'a'..='z' | 'À'..='Ö' | 'Ø'..='ö' | 'ø'..='\u{2ff}'
            | '\u{370}'..='\u{37d}' | '\u{37f}'..='\u{1fff}' | '\u{200c}' | '\u{200d}' | '\u{2070}'..='\u{218f}'
            | '\u{2c00}'..='\u{2fef}' | '\u{3001}'..='\u{d7ff}' | '\u{f900}'..='\u{fdcf}' | '\u{fdf0}'..='\u{fffd}'
            | '\u{10000}'..='\u{effff}')
    };
    let may_follow = |it| {
        may_start(it)
            || matches!(it, '-' | '.' | '0'..='9' | '·' | '\u{300}'..='\u{36f}' | '\u{203f}' | '\u{2040}')
    };
    let mut characters = text.chars();
    characters.next().is_some_and(may_start) && characters.all(may_follow)
}
