//! The element tree that translators read. It records every read, so that the remainder can be reported.
//!
//! Spring's notation is normalized to the xbean notation before translators see it (see `spring.rs`).

use std::cell::Cell;
use std::fmt;
use std::path::Path;
use std::sync::Arc;

/// A line of a file.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Place {
    pub(crate) file: Arc<Path>,
    /// Counted from 1.
    pub(crate) line: usize,
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.file.display(), self.line)
    }
}

impl Place {
    /// Without the directory.
    pub(super) fn short(&self) -> String {
        format!(
            "{}:{}",
            self.file.file_name().unwrap_or_default().display(),
            self.line
        )
    }
}

/// The subject of a generated key or of a report entry. It never holds a value, because values can be secrets.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Source {
    pub(crate) place: Place,
    /// The name by which an operator waives it.
    pub(crate) element: String,
    pub(crate) attribute: Option<String>,
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.attribute {
            Some(attribute) => write!(f, "<{} {attribute}>", self.element),
            None => write!(f, "<{}>", self.element),
        }
    }
}

/// An element, an attribute, or a `Source` in another file such as `login.config`.
pub(crate) trait Node {
    fn source(&self) -> Source;

    /// Excludes the node and its contents from the report of unread input.
    fn dismiss(&self);
}

impl Node for Source {
    fn source(&self) -> Source {
        self.clone()
    }

    fn dismiss(&self) {}
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) enum State {
    #[default]
    Unread,
    /// Unread attributes and children are still reported.
    Read,
    Dismissed,
}

/// An attribute, a Spring `<property>` with a simple value, or the text of an element (named `value`).
#[derive(Debug)]
pub(crate) struct Attribute {
    pub(crate) name: String,
    /// With placeholders replaced. Those that cannot be replaced remain as written.
    pub(crate) value: String,
    pub(crate) place: Place,
    pub(super) element: String,
    /// The `${…}` and `#{…}` that remain in `value`.
    pub(super) unresolved: Vec<String>,
    pub(super) state: Cell<State>,
}

impl Attribute {
    pub(super) fn new(name: &str, value: String, place: Place) -> Self {
        Self {
            name: name.to_owned(),
            value,
            place,
            element: String::new(),
            unresolved: Vec::new(),
            state: Cell::default(),
        }
    }

    /// The value without surrounding whitespace.
    pub(crate) fn text(&self) -> &str {
        self.value.trim()
    }

    /// An unresolved attribute that was read is reported automatically and stops `serve`.
    pub(crate) fn is_resolved(&self) -> bool {
        self.unresolved.is_empty()
    }

    pub(crate) fn is_unread(&self) -> bool {
        self.state.get() == State::Unread
    }

    /// The source of an option in the URI that this attribute holds.
    pub(crate) fn option(&self, name: &str) -> Source {
        Source {
            attribute: Some(format!("{}?{}", self.name, name.trim())),
            ..self.source()
        }
    }
}

impl Node for Attribute {
    fn source(&self) -> Source {
        Source {
            place: self.place.clone(),
            element: self.element.clone(),
            attribute: Some(self.name.clone()),
        }
    }

    fn dismiss(&self) {
        self.state.set(State::Dismissed);
    }
}

#[derive(Debug)]
pub(crate) struct Element {
    /// Without a namespace prefix. A `<bean>` is named after its class: `statisticsBrokerPlugin` (the xbean name) for
    /// one of ActiveMQ's classes, and the simple class name, such as `BasicDataSource`, for any other.
    pub(crate) name: String,
    pub(crate) id: Option<String>,
    /// The qualified class name of a `<bean>`.
    pub(crate) class: Option<String>,
    pub(crate) place: Place,
    pub(crate) attributes: Vec<Attribute>,
    /// Iterating over them marks nothing as read.
    pub(crate) children: Vec<Element>,
    pub(super) state: Cell<State>,
}

impl Element {
    pub(super) fn new(name: &str, place: Place) -> Self {
        Self {
            name: name.to_owned(),
            id: None,
            class: None,
            place,
            attributes: Vec::new(),
            children: Vec::new(),
            state: Cell::default(),
        }
    }

    /// Marks the element itself as read, but not its attributes and children.
    pub(crate) fn accept(&self) -> &Self {
        if self.state.get() == State::Unread {
            self.state.set(State::Read);
        }
        self
    }

    /// Finds an attribute, ignoring case, without marking anything.
    pub(crate) fn peek(&self, name: &str) -> Option<&Attribute> {
        let mut attributes = self.attributes.iter();
        attributes.find(|attribute| attribute.name.eq_ignore_ascii_case(name))
    }

    /// Finds an attribute, ignoring case, and marks it and this element as read.
    pub(crate) fn attribute(&self, name: &str) -> Option<&Attribute> {
        self.accept();
        let attribute = self.peek(name)?;
        if attribute.state.get() == State::Unread {
            attribute.state.set(State::Read);
        }
        Some(attribute)
    }

    /// Like `attribute`, but an empty value counts as absent.
    pub(crate) fn non_empty(&self, name: &str) -> Option<&Attribute> {
        self.attribute(name).filter(|it| !it.text().is_empty())
    }

    /// The children with this name. Each is marked as read when the iterator reaches it.
    pub(crate) fn all<'e>(&'e self, name: &str) -> impl Iterator<Item = &'e Self> {
        let named = self.children.iter().filter(move |it| it.name == name);
        named.map(Self::accept)
    }

    /// The first child with this name, marked as read.
    pub(crate) fn child(&self, name: &str) -> Option<&Self> {
        self.all(name).next()
    }

    /// This element and everything below it, in document order. Marks nothing.
    pub(crate) fn descendants(&self) -> impl Iterator<Item = &Self> {
        let mut pending = vec![self];
        std::iter::from_fn(move || {
            let next = pending.pop()?;
            pending.extend(next.children.iter().rev());
            Some(next)
        })
    }

    pub(crate) fn is_unread(&self) -> bool {
        self.state.get() == State::Unread
    }
}

impl Node for Element {
    fn source(&self) -> Source {
        Source {
            place: self.place.clone(),
            element: self.name.clone(),
            attribute: None,
        }
    }

    fn dismiss(&self) {
        self.state.set(State::Dismissed);
    }
}
