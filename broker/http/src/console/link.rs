//! Links to the console's pages, and the parameters of queries and forms.

use std::fmt;

use axum::http::Uri;
use axum::response::{IntoResponse, Redirect, Response};

const ROOT: &str = "/admin/";

/// Further parameters of a request are ignored.
const PARAMS_MAX: usize = 10_000;

#[derive(Debug, Clone, Default)]
pub(super) struct Params(Vec<(String, String)>);

impl Params {
    pub(super) fn parse(encoded: &[u8]) -> Self {
        let pairs = form_urlencoded::parse(encoded).into_owned();
        Self(pairs.take(PARAMS_MAX).collect())
    }

    /// Empty if the parameter is missing.
    pub(super) fn get(&self, key: &str) -> &str {
        self.all(key).first().copied().unwrap_or_default()
    }

    pub(super) fn all(&self, key: &str) -> Vec<&str> {
        let pairs = self.0.iter().filter(|(name, _)| name == key);
        pairs.map(|(_, value)| value.as_str()).collect()
    }

    /// Every name and value, in order.
    pub(super) fn texts(&self) -> impl Iterator<Item = &str> {
        self.0.iter().flat_map(|(name, value)| [&**name, &**value])
    }

    pub(super) fn has(&self, key: &str, value: &str) -> bool {
        self.get(key) == value
    }

    /// 0 unless the parameter is a number.
    pub(super) fn number(&self, key: &str) -> u64 {
        self.get(key).parse().unwrap_or(0)
    }
}

/// A page of the console with its query. It cannot point to another site.
#[derive(Debug, Clone, Default)]
pub(super) struct Link {
    page: String,
    pub(super) query: Params,
}

impl Link {
    pub(super) fn to(page: &str) -> Self {
        Self {
            page: page.to_owned(),
            query: Params::default(),
        }
    }

    pub(super) fn action(name: &str) -> Self {
        Self::to("action").with("do", name)
    }

    /// The page of a queue or topic, or another page about it.
    pub(super) fn named(page: &str, name: &str) -> Self {
        Self::to(page).with("name", name)
    }

    /// The page of an address such as `/queue/orders`, unless it names a temporary destination.
    pub(super) fn address(address: &str) -> Option<Self> {
        let (kind, name) = address.strip_prefix('/')?.split_once('/')?;
        matches!(kind, "queue" | "topic").then(|| Self::named(kind, name))
    }

    pub(super) fn of(uri: &Uri) -> Self {
        Self {
            page: uri.path().strip_prefix(ROOT).unwrap_or("").to_owned(),
            query: Params::parse(uri.query().unwrap_or("").as_bytes()),
        }
    }

    /// Reads a return address from a request. Anything but a page of the console becomes the overview.
    pub(super) fn local(text: &str) -> Self {
        let link = text.parse::<Uri>().map(|uri| Self::of(&uri));
        let is_plain = |c: char| c.is_ascii_alphabetic() || matches!(c, '-' | '.');
        let is_page = |link: &Self| link.page.chars().all(is_plain) && !link.page.starts_with('.');
        link.ok().filter(is_page).unwrap_or_default()
    }

    pub(super) fn page(&self) -> &str {
        &self.page
    }

    pub(super) fn get(&self, key: &str) -> &str {
        self.query.get(key)
    }

    /// Another page with the same query.
    pub(super) fn on(&self, page: &str) -> Self {
        Self {
            query: self.query.clone(),
            ..Self::to(page)
        }
    }

    /// Replaces a parameter. An empty value removes it.
    pub(super) fn with(&self, key: &str, value: impl fmt::Display) -> Self {
        let mut link = self.clone();
        link.query.0.retain(|(name, _)| name != key);
        let value = value.to_string();
        if !value.is_empty() {
            link.query.0.push((key.to_owned(), value));
        }
        link
    }

    pub(super) fn redirect(&self) -> Response {
        Redirect::to(&self.to_string()).into_response()
    }
}

impl fmt::Display for Link {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut query = form_urlencoded::Serializer::new(String::new());
        let query = query.extend_pairs(&self.query.0).finish();
        let separator = if query.is_empty() { "" } else { "?" };
        write!(f, "{ROOT}{}{separator}{query}", self.page)
    }
}
