//! Parses XML text into elements. It never expands a declared entity, and its errors never quote a value.

use std::path::Path;
use std::sync::Arc;

use quick_xml::errors::{Error, IllFormedError, SyntaxError};
use quick_xml::escape::resolve_xml_entity;
use quick_xml::events::attributes::AttrError;
use quick_xml::events::{BytesRef, BytesStart, Event};
use quick_xml::{Reader, XmlVersion};

use super::tree::{Attribute, Element, Place};
use crate::refusal::Refusal;
use crate::text::lookalike;

pub(super) const DEPTH_MAX: usize = 64;
pub(super) const ATTRIBUTES_MAX: usize = 256;
const NAME_BYTES_MAX: usize = 256;

const ESCAPE_HINT: &str = "write & as &amp; and < as &lt;";

struct Parser<'t> {
    text: &'t str,
    file: Arc<Path>,
    /// The offset of each line break.
    breaks: Vec<usize>,
    /// The open elements, outermost first, each with its text so far.
    open: Vec<(Element, String)>,
    root: Option<Element>,
}

pub(super) fn parse(text: &str, file: &Path) -> Result<Element, Refusal> {
    let mut parser = Parser {
        text,
        file: file.into(),
        breaks: text.match_indices('\n').map(|(at, _)| at).collect(),
        open: Vec::new(),
        root: None,
    };
    let mut reader = Reader::from_str(text);
    reader.config_mut().expand_empty_elements = true;
    let offset = |position| usize::try_from(position).unwrap_or(usize::MAX);
    loop {
        let at = offset(reader.buffer_position());
        match reader.read_event() {
            Ok(Event::Eof) => return parser.finish(),
            Ok(event) => parser.event(&event, at)?,
            Err(error) => return Err(parser.syntax(&error, offset(reader.error_position()))),
        }
    }
}

fn is_name(name: &str) -> bool {
    let is_part = |c: char| c.is_alphanumeric() || matches!(c, '_' | '-' | '.' | ':');
    name.len() <= NAME_BYTES_MAX
        && name.starts_with(|c: char| c.is_alphabetic() || c == '_')
        && name.chars().all(is_part)
}

/// Replaces the hint if a malformed tag has a fault that is typical of text copied from a web page.
fn with_likely_cause(refusal: Refusal, tag: &BytesStart<'_>) -> Refusal {
    let text = [tag.name().0, tag.attributes_raw()].concat();
    let markup: String = text.split('"').step_by(2).collect();
    if markup.contains("<!--") {
        return refusal.cure("a comment cannot stand inside a tag; move it above the element");
    }
    match markup.chars().find_map(lookalike) {
        Some((name, hint)) => refusal.cure(&format!("the tag contains {name}: {hint}")),
        None => refusal,
    }
}

impl Parser<'_> {
    fn place(&self, offset: usize) -> Place {
        Place {
            file: Arc::clone(&self.file),
            line: self.breaks.partition_point(|at| *at < offset) + 1,
        }
    }

    fn malformed(&self, offset: usize, cause: &str) -> Refusal {
        let place = self.place(offset).to_string();
        Refusal::new(place, format!("malformed XML: {cause}"))
    }

    fn syntax(&self, error: &Error, at: usize) -> Refusal {
        let cause = match error {
            Error::IllFormed(IllFormedError::MismatchedEndTag { found, .. })
                if let Some((open, _)) = self.open.last() =>
            {
                let found = if is_name(found) { found } else { "…" };
                &format!(
                    "</{found}> does not close <{}> of line {}",
                    open.name, open.place.line
                )
            }
            Error::IllFormed(IllFormedError::UnmatchedEndTag(_)) => "an end tag has no start tag",
            Error::IllFormed(IllFormedError::UnclosedReference) => {
                return self
                    .malformed(at, "an & does not start a reference")
                    .cure(ESCAPE_HINT);
            }
            Error::Syntax(SyntaxError::InvalidBangMarkup) => {
                "<! does not start a comment; write <!--"
            }
            Error::Syntax(SyntaxError::UnclosedComment) => "a comment does not end with -->",
            Error::Syntax(SyntaxError::UnclosedCData) => "a CDATA section does not end with ]]>",
            Error::Syntax(SyntaxError::UnclosedPI | SyntaxError::UnclosedXmlDecl) => {
                "<? has no matching ?>"
            }
            Error::Syntax(SyntaxError::UnclosedTag | SyntaxError::UnclosedDoctype) => {
                "a tag does not end with >"
            }
            Error::Syntax(_) => "an attribute value of this tag has no closing quote",
            _ => "the markup is invalid",
        };
        self.malformed(at, cause)
    }

    fn event(&mut self, event: &Event<'_>, at: usize) -> Result<(), Refusal> {
        match event {
            Event::Start(start) => self
                .start(start, at)
                .map_err(|refusal| with_likely_cause(refusal, start)),
            Event::End(_) => {
                self.end();
                Ok(())
            }
            Event::Text(text) => self.append(&text.xml10_content(), at),
            Event::CData(text) => self.append(&text.xml10_content(), at),
            Event::GeneralRef(reference) => self.reference(reference, at),
            Event::DocType(text) if text.xml10_content().contains('[') => {
                let problem = "entity and other DTD declarations are not supported".to_owned();
                Err(Refusal::new(self.place(at).to_string(), problem)
                    .cure("remove the DOCTYPE, and use ${…} placeholders or <import> instead"))
            }
            _ => Ok(()),
        }
    }

    fn reference(&mut self, reference: &BytesRef<'_>, at: usize) -> Result<(), Refusal> {
        if let Ok(Some(character)) = reference.resolve_char_ref() {
            return self.append(&character.to_string(), at);
        }
        match resolve_xml_entity(&reference.xml10_content()) {
            Some(text) => self.append(text, at),
            None => Err(self.malformed(at, "unknown entity").cure(ESCAPE_HINT)),
        }
    }

    fn append(&mut self, text: &str, at: usize) -> Result<(), Refusal> {
        match self.open.last_mut() {
            Some((_, content)) => content.push_str(text),
            None if text.trim().is_empty() => {}
            None => {
                let at = at + text.len() - text.trim_start().len();
                return Err(self.malformed(at, "there is text outside the root element"));
            }
        }
        Ok(())
    }

    fn start(&mut self, start: &BytesStart<'_>, at: usize) -> Result<(), Refusal> {
        if !is_name(start.name().0) {
            let refusal = self.malformed(at, "a < is not followed by a valid element name");
            return Err(refusal.cure("put a space before the first attribute, or write < as &lt;"));
        }
        if self.root.is_some() {
            return Err(self.malformed(at, "there is a second root element"));
        }
        if self.open.len() == DEPTH_MAX {
            let cause = format!("elements are nested more than {DEPTH_MAX} deep");
            return Err(self.malformed(at, &cause));
        }
        let mut element = Element::new(start.local_name().into_inner(), self.place(at));
        for (count, attribute) in start.attributes().enumerate() {
            if count == ATTRIBUTES_MAX {
                let cause = format!("an element has more than {ATTRIBUTES_MAX} attributes");
                return Err(self.malformed(at, &cause));
            }
            let attribute = attribute.map_err(|error| self.bad_attribute(&error, at))?;
            let name = attribute.key.0;
            // The reader borrows names from the text.
            let at = name
                .as_ptr()
                .addr()
                .saturating_sub(self.text.as_ptr().addr());
            if !is_name(name) {
                let refusal = self.malformed(at, "an attribute name is invalid");
                return Err(refusal.cure("check the quotes, and that the tag ends with >"));
            }
            let value = attribute.normalized_value(XmlVersion::Implicit1_0).ok();
            let Some(value) = value.filter(|_| !attribute.value.contains('<')) else {
                let cause = format!("the value of {name} has a bare & or <, or no closing quote");
                return Err(self.malformed(at, &cause).cure(ESCAPE_HINT));
            };
            if !name.starts_with("xmlns") && !name.starts_with("xsi:") {
                let attribute = Attribute::new(name, value.into_owned(), self.place(at));
                element.attributes.push(attribute);
            }
        }
        self.open.push((element, String::new()));
        Ok(())
    }

    fn bad_attribute(&self, error: &AttrError, tag: usize) -> Refusal {
        let (offset, cause) = match error {
            AttrError::ExpectedName(at) => (at, "an attribute has no name"),
            AttrError::ExpectedEq(at) => (at, "an attribute name is not followed by ="),
            AttrError::ExpectedValue(at) => (at, "an attribute has no value"),
            AttrError::UnquotedValue(at) => (at, "an attribute value is not in straight quotes"),
            AttrError::ExpectedQuote(at, _) => (at, "an attribute value has no closing quote"),
            AttrError::Duplicated(at, _) => (at, "an attribute occurs twice"),
        };
        self.malformed(tag + 1 + offset, cause)
    }

    fn end(&mut self) {
        let Some((mut element, text)) = self.open.pop() else {
            return;
        };
        let is_value = element.name == "value" || !text.trim().is_empty();
        if is_value && element.children.is_empty() {
            let text = Attribute::new("value", text.trim().to_owned(), element.place.clone());
            element.attributes.push(text);
        }
        match self.open.last_mut() {
            Some((parent, _)) => parent.children.push(element),
            None => self.root = Some(element),
        }
    }

    fn finish(mut self) -> Result<Element, Refusal> {
        if let Some((open, _)) = self.open.last() {
            let problem = format!("malformed XML: <{}> is never closed", open.name);
            return Err(Refusal::new(open.place.to_string(), problem));
        }
        let root = self.root.take();
        root.ok_or_else(|| self.malformed(0, "there is no root element"))
    }
}
