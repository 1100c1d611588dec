//! Writes XML that is well-formed whatever the names and bodies in it contain.

use std::collections::BTreeSet;

use axum::http::header;
use axum::response::{IntoResponse, Response};
use quick_xml::Reader;
use quick_xml::escape::unescape;
use quick_xml::events::{BytesStart, Event};
use replicamq_core::xml::Escaped;

use super::headers::SANDBOX;

pub(super) const CONTENT_TYPE: &str = "text/xml;charset=utf-8";

pub(super) const AJAX_ROOT: &str = "ajax-response";

/// `amq.js` and jQuery discard a whole response that has one of these inside.
const FORBIDDEN_ELEMENTS: [&str; 2] = [AJAX_ROOT, "parsererror"];

/// libxml2 rejects documents that are deeper than 256 elements, or have much longer names.
const DEPTH_MAX: usize = 200;
const NAME_BYTES_MAX: usize = 1_000;

/// The attributes of one element, and the namespace prefixes in scope.
const ATTRIBUTES_MAX: usize = 1_000;

/// Namespaces whose elements a browser executes, and the two that XML reserves.
const FORBIDDEN_NAMESPACES: [&str; 6] = [
    "http://www.w3.org/1999/xhtml",
    "http://www.w3.org/2000/svg",
    "http://www.w3.org/1998/Math/MathML",
    "http://www.w3.org/1999/XSL/Transform",
    "http://www.w3.org/XML/1998/namespace",
    "http://www.w3.org/2000/xmlns/",
];

#[derive(Debug)]
pub(super) struct Document {
    root: &'static str,
    text: String,
}

impl Document {
    pub(super) fn new(root: &'static str) -> Self {
        Self::with_attributes(root, &[])
    }

    pub(super) fn with_attributes(root: &'static str, attributes: &[(&'static str, &str)]) -> Self {
        let text = String::new();
        let mut document = Self { root, text };
        document.open(root, attributes);
        document.text.push('\n');
        document
    }

    pub(super) fn bytes(&self) -> usize {
        self.text.len()
    }

    /// Adds an element that contains only text.
    pub(super) fn element(&mut self, element: &'static str, text: &str) {
        self.open(element, &[]);
        Escaped::content(text).append_to(&mut self.text);
        self.close(element);
    }

    pub(super) fn open(&mut self, element: &'static str, attributes: &[(&'static str, &str)]) {
        self.text.extend(["<", element]);
        for (name, value) in attributes {
            attribute(&mut self.text, name, value);
        }
        self.text.push('>');
    }

    pub(super) fn close(&mut self, element: &'static str) {
        self.text.extend(["</", element, ">\n"]);
    }

    /// Adds a `stats` element.
    pub(super) fn counters(&mut self, counters: &[(&'static str, u64)]) {
        self.text.push_str("<stats");
        for (name, count) in counters {
            attribute(&mut self.text, name, &count.to_string());
        }
        self.text.push_str("/>");
    }

    /// Adds a message body: as markup if it is well-formed and inert, and otherwise as text.
    pub(super) fn body(&mut self, body: &str) {
        match rewrite(body) {
            Some(markup) => self.text.push_str(&markup),
            None => Escaped::content(body).append_to(&mut self.text),
        }
    }

    pub(super) fn finish(mut self) -> String {
        self.close(self.root);
        self.text
    }

    pub(super) fn into_response(self) -> Response {
        let headers = [
            (header::CONTENT_TYPE, CONTENT_TYPE),
            (header::CONTENT_SECURITY_POLICY, SANDBOX),
        ];
        (headers, self.finish()).into_response()
    }
}

fn attribute(out: &mut String, name: &str, value: &str) {
    out.extend([" ", name, "=\""]);
    Escaped::attribute(value, '"').append_to(out);
    out.push('"');
}

/// Parses a sequence of elements and text, and serializes it again, so that the result does not depend on a browser's parser
/// agreeing with this one. Comments, declarations and processing instructions are dropped.
fn rewrite(body: &str) -> Option<String> {
    let mut reader = Reader::from_str(body);
    let mut out = String::with_capacity(body.len());
    let mut prefixes = vec!["xml".to_owned()];
    // The name of each open element, and the number of prefixes outside it.
    let mut open: Vec<(String, usize)> = Vec::new();
    loop {
        let outside = prefixes.len();
        match reader.read_event().ok()? {
            Event::Start(tag) if open.len() < DEPTH_MAX => {
                start_tag(&mut out, &tag, &mut prefixes)?;
                out.push('>');
                open.push((tag.name().0.to_owned(), outside));
            }
            Event::Empty(tag) => {
                start_tag(&mut out, &tag, &mut prefixes)?;
                out.push_str("/>");
                prefixes.truncate(outside);
            }
            Event::End(tag) => {
                let (name, outside) = open.pop().filter(|(name, _)| name == tag.name().0)?;
                out.extend(["</", &name, ">"]);
                prefixes.truncate(outside);
            }
            Event::Text(text) => Escaped::content(&text).append_to(&mut out),
            Event::CData(text) => Escaped::content(&text).append_to(&mut out),
            Event::GeneralRef(name) => {
                Escaped::content(&unescape(&format!("&{};", &*name)).ok()?).append_to(&mut out);
            }
            Event::Comment(_) | Event::Decl(_) | Event::PI(_) => {}
            Event::Start(_) | Event::DocType(_) => return None,
            Event::Eof => return open.is_empty().then_some(out),
        }
    }
}

/// Writes a tag without its closing bracket, and adds the prefixes that it declares.
fn start_tag(out: &mut String, tag: &BytesStart<'_>, prefixes: &mut Vec<String>) -> Option<()> {
    let (prefix, local) = split_name(tag.name().0)?;
    // Chromium rejects the prefix `xml` on an element.
    if prefix == Some("xml") || FORBIDDEN_ELEMENTS.contains(&local) {
        return None;
    }
    out.extend(["<", tag.name().0]);
    let mut used = Vec::from_iter(prefix);
    // Two prefixes may stand for one namespace, so prefixed attributes need distinct local names.
    let mut seen = BTreeSet::new();
    for one in tag.attributes() {
        let one = one.ok()?;
        let value = unescape(&one.value).ok()?;
        let (prefix, name) = split_name(one.key.0)?;
        match (prefix, name) {
            (None, "xmlns") if value.is_empty() || is_namespace(&value) => {}
            (Some("xmlns"), _) if is_namespace(&value) && !matches!(name, "xml" | "xmlns") => {
                prefixes.push(name.to_owned());
            }
            (None, "xmlns") | (Some("xmlns"), _) | (Some("xml"), "id") => return None,
            _ => used.extend(prefix),
        }
        let is_new = seen.insert((prefix.map(|prefix| prefix == "xmlns"), name));
        if !is_new || seen.len().max(prefixes.len()) > ATTRIBUTES_MAX {
            return None;
        }
        attribute(out, one.key.0, &value);
    }
    let is_declared = |prefix: &&str| prefixes.iter().any(|known| known == prefix);
    used.iter().all(is_declared).then_some(())
}

/// Accepts a plain subset of URIs, because libxml2 rejects a document in which a namespace is not one.
fn is_namespace(uri: &str) -> bool {
    let is_of = |text: &str, marks: &[u8]| {
        text.bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || marks.contains(&byte))
    };
    let has_valid_start = uri.split_once(':').is_none_or(|(scheme, rest)| {
        let authority = rest
            .strip_prefix("//")
            .and_then(|rest| rest.split(['/', '?', '#']).next());
        let port = authority.and_then(|authority| authority.split_once(':'));
        scheme.starts_with(|first: char| first.is_ascii_alphabetic())
            && is_of(scheme, b"+-.")
            && port.is_none_or(|(_, port)| is_of(port, b"") && port.parse::<u16>().is_ok())
    });
    let is_valid = has_valid_start && is_of(uri, b"-._~:/?#=+,;&") && uri.matches('#').count() <= 1;
    !uri.is_empty() && is_valid && !FORBIDDEN_NAMESPACES.contains(&uri)
}

/// The prefix and the local part of a valid qualified name.
fn split_name(name: &str) -> Option<(Option<&str>, &str)> {
    let (prefix, local) = match name.split_once(':') {
        Some((prefix, local)) => (Some(prefix), local),
        None => (None, name),
    };
    (name.len() <= NAME_BYTES_MAX && prefix.is_none_or(is_name) && is_name(local))
        .then_some((prefix, local))
}

/// The production `NCName` of XML 1.0.
fn is_name(name: &str) -> bool {
    let may_start = |character| {
        matches!(character, 'A'..='Z' | '_' | 'a'..='z' | '\u{c0}'..='\u{d6}' | '\u{d8}'..='\u{f6}'
            | '\u{f8}'..='\u{2ff}' | '\u{370}'..='\u{37d}' | '\u{37f}'..='\u{1fff}' | '\u{2070}'..='\u{218f}'
            | '\u{2c00}'..='\u{2fef}' | '\u{3001}'..='\u{d7ff}' | '\u{f900}'..='\u{fdcf}'
            | '\u{fdf0}'..='\u{fffd}' | '\u{10000}'..='\u{effff}')
    };
    let may_follow = |character| {
        matches!(character, '-' | '.' | '0'..='9' | '\u{b7}' | '\u{300}'..='\u{36f}')
            || may_start(character)
    };
    name.starts_with(may_start) && name.chars().all(may_follow)
}
