//! Reads the XML of one command into a bounded tree that borrows from the text, and resolves XStream's references.

use std::borrow::Cow;
use std::iter::successors;

use quick_xml::Reader;
use quick_xml::errors::{Error, IllFormedError};
use quick_xml::events::attributes::Attributes;
use quick_xml::events::{BytesStart, Event};

use super::malformed::{Malformed, quote};
use super::text;

/// A client's command has fewer than 100 elements outside the [`SKIPPED`] ones.
pub(super) const ELEMENTS_MAX: usize = 1024;

/// Each cause of an exception and each nested map in a property adds levels.
pub(super) const LEVELS_MAX: usize = 256;

/// The elements inside [`SKIPPED`] ones. A thousand properties have about 10,000.
const SKIPPED_ELEMENTS_MAX: usize = 1_000_000;

/// Bodies are Base64, so only strings such as properties have these.
const CHARACTER_REFERENCES_MAX: usize = 2_000_000;

const ATTRIBUTES_MAX: usize = 8;
const TAG_BYTES_MAX: usize = 4096;

/// The children of these elements are checked but not kept: OpenWire does not carry them, and they can be many.
const SKIPPED: [&str; 5] = [
    "properties",
    "map",
    "cause",
    "stackTrace",
    "suppressedExceptions",
];

/// The index of an element. Elements are numbered in document order, so the root is 0.
pub(super) type Id = usize;

#[derive(Debug, Default)]
pub(super) struct Element<'a> {
    pub(super) name: &'a str,
    pub(super) class: Option<&'a str>,
    pub(super) reference: Option<&'a str>,
    /// Everything between the tags, still escaped.
    pub(super) content: &'a str,
    parent: Option<Id>,
    /// The element after the last descendant.
    end: Id,
}

#[derive(Debug)]
pub(super) struct Document<'a> {
    elements: Vec<Element<'a>>,
}

impl<'a> Document<'a> {
    pub(super) fn parse(xml: &'a str) -> Result<Self, Malformed> {
        // The reader would skip it without counting it in its positions.
        let xml = xml.trim_start_matches('\u{feff}');
        let mut reader = Reader::from_str(xml);
        let mut builder = Builder {
            xml,
            elements: Vec::with_capacity(64),
            open: Vec::with_capacity(8),
            skipped_levels: 0,
            skipped_elements: 0,
        };
        let mut references = 0;
        let position = |reader: &Reader<_>| usize::try_from(reader.buffer_position()).unwrap_or(0);
        loop {
            let before = position(&reader);
            let event = reader.read_event().map_err(|error| {
                let at = reader.error_position();
                Malformed::Syntax(format!("{} at byte {at}", describe(&error)))
            })?;
            let after = position(&reader);
            references += usize::from(matches!(event, Event::GeneralRef(_)));
            if references > CHARACTER_REFERENCES_MAX {
                let (what, limit) = ("character references", CHARACTER_REFERENCES_MAX);
                return Err(Malformed::Limit { what, limit });
            }
            match event {
                Event::Start(tag) => builder.start(&tag, before, after)?,
                Event::Empty(tag) => {
                    builder.start(&tag, before, after)?;
                    builder.end(after);
                }
                Event::End(_) => builder.end(before),
                Event::Text(text) if text.trim_ascii().is_empty() => {}
                Event::GeneralRef(name) if text::resolve(&name).is_none() => {
                    return Err(Malformed::Forbidden("an entity"));
                }
                Event::Text(_) | Event::GeneralRef(_) if !builder.open.is_empty() => {}
                Event::Text(_) | Event::GeneralRef(_) => {
                    return Err(Malformed::Forbidden("text outside the root element"));
                }
                Event::Decl(_) if before == 0 => {}
                Event::DocType(_) => return Err(Malformed::Forbidden("a DTD")),
                Event::Decl(_) | Event::PI(_) | Event::Comment(_) | Event::CData(_) => {
                    let what = "a comment, a CDATA section or a processing instruction";
                    return Err(Malformed::Forbidden(what));
                }
                Event::Eof if builder.open.is_empty() && !builder.elements.is_empty() => {
                    let elements = builder.elements;
                    return Ok(Self { elements });
                }
                Event::Eof => return Err(Malformed::Syntax("it ends early".to_owned())),
            }
        }
    }

    pub(super) fn element(&self, id: Id) -> &Element<'a> {
        &self.elements[id]
    }

    pub(super) fn children(&self, parent: Id) -> impl Iterator<Item = Id> {
        let end = self.elements[parent].end;
        let inside = move |id: Id| (id < end).then_some(id);
        successors(inside(parent + 1), move |id| inside(self.elements[*id].end))
    }

    pub(super) fn child(&self, parent: Id, name: &str) -> Option<Id> {
        self.children(parent)
            .find(|id| self.elements[*id].name == name)
    }

    /// Follows a relative path such as `../../item[2]`. The target ends before `from` starts and is not a reference
    /// itself, so there are no cycles.
    pub(super) fn follow(&self, from: Id, path: &str) -> Option<Id> {
        let target = path.split('/').try_fold(from, |at, step| {
            if step == ".." {
                return self.elements[at].parent;
            }
            let (name, index) = match step.strip_suffix(']').and_then(|it| it.split_once('[')) {
                Some((name, number)) => (name, number.parse::<usize>().ok()?.checked_sub(1)?),
                None => (step, 0),
            };
            self.children(at)
                .filter(|id| self.elements[*id].name == name)
                .nth(index)
        })?;
        let element = &self.elements[target];
        (element.end <= from && element.reference.is_none()).then_some(target)
    }
}

/// The library's text for a wrong end tag repeats its name, which may be as large as the command.
fn describe(error: &Error) -> String {
    match error {
        Error::IllFormed(
            IllFormedError::MismatchedEndTag { found, .. } | IllFormedError::UnmatchedEndTag(found),
        ) => format!("unexpected end tag {}", quote(found)),
        other => quote(&other.to_string()),
    }
}

struct Builder<'a> {
    xml: &'a str,
    elements: Vec<Element<'a>>,
    /// The open elements, with the positions at which their contents start.
    open: Vec<(Id, usize)>,
    /// The number of open elements inside a skipped one.
    skipped_levels: usize,
    skipped_elements: usize,
}

impl<'a> Builder<'a> {
    fn start(&mut self, tag: &BytesStart<'_>, from: usize, to: usize) -> Result<(), Malformed> {
        let limit = |what, limit| Err(Malformed::Limit { what, limit });
        if tag.len() > TAG_BYTES_MAX {
            return limit("bytes in a tag", TAG_BYTES_MAX);
        }
        if self.open.len() + self.skipped_levels >= LEVELS_MAX {
            return limit("levels of elements", LEVELS_MAX);
        }
        let parent = self.open.last().map(|(id, _)| *id);
        match parent {
            Some(id) if SKIPPED.contains(&self.elements[id].name) => {
                if self.skipped_elements == SKIPPED_ELEMENTS_MAX {
                    return limit("elements in maps and stack traces", SKIPPED_ELEMENTS_MAX);
                }
                self.skipped_elements += 1;
                self.skipped_levels += 1;
                return Ok(());
            }
            None if !self.elements.is_empty() => {
                return Err(Malformed::Forbidden("a second root element"));
            }
            _ if self.elements.len() == ELEMENTS_MAX => return limit("elements", ELEMENTS_MAX),
            _ => {}
        }
        // The event cannot lend its text for as long as the document lives.
        let text: &'a str = self.xml.get(from + 1..from + 1 + tag.len()).unwrap_or("");
        let name_bytes = tag.name().0.len();
        let mut element = Element {
            name: text.get(..name_bytes).unwrap_or(""),
            parent,
            ..Element::default()
        };
        if name_bytes < text.len() {
            element.read_attributes(text)?;
        }
        self.open.push((self.elements.len(), to));
        self.elements.push(element);
        Ok(())
    }

    fn end(&mut self, at: usize) {
        if self.skipped_levels > 0 {
            self.skipped_levels -= 1;
        } else if let Some((id, from)) = self.open.pop() {
            self.elements[id].end = self.elements.len();
            self.elements[id].content = self.xml.get(from..at).unwrap_or("");
        }
    }
}

impl<'a> Element<'a> {
    fn read_attributes(&mut self, tag: &'a str) -> Result<(), Malformed> {
        let attributes = Attributes::new(tag, self.name.len());
        for (index, attribute) in attributes.enumerate() {
            if index == ATTRIBUTES_MAX {
                let (what, limit) = ("attributes in a tag", ATTRIBUTES_MAX);
                return Err(Malformed::Limit { what, limit });
            }
            let attribute =
                attribute.map_err(|error| Malformed::Syntax(quote(&error.to_string())))?;
            if let Cow::Borrowed(value) = attribute.value {
                match attribute.key.0 {
                    "class" => self.class = Some(value),
                    "reference" => self.reference = Some(value),
                    _ => {}
                }
            }
        }
        Ok(())
    }
}
