//! The lists of users, rules, policies and settings, and the history of their versions.

pub(super) mod confirm;
pub(super) mod edit;
pub(super) mod explain;
mod kinds;

use askama::Template;
use replicamq_proto::admin::v1 as wire;
use serde_json::{Map, Value};

use self::kinds::{Kind, Layout};
use super::link::Link;
use super::outcome::Outcome;
use super::page::{Page, Section};
use super::table::{self, Pager};
use super::{Context, format, text};
use crate::error::HttpError;

/// The heading and the tabs that the pages of this section share.
#[derive(Template)]
#[template(path = "definitions/header.html")]
struct Header<'a> {
    cx: &'a Context,
    found: &'a wire::ListDefinitionsResponse,
    /// The kind whose tab is open, if any.
    current: &'a str,
}

#[derive(Template)]
#[template(path = "definitions/list.html")]
struct List<'a> {
    cx: &'a Context,
    header: Header<'a>,
    kind: Kind<'a>,
    rows: Vec<Row<'a>>,
    is_editable: bool,
    pager: Pager,
}

#[derive(Template)]
#[template(path = "definitions/history.html")]
struct History<'a> {
    header: Header<'a>,
    versions: Vec<wire::DefinitionsVersion>,
    /// The TOML of the version that the query names.
    shown: String,
}

struct Row<'a> {
    entry: &'a wire::DefinitionEntry,
    settings: Map<String, Value>,
}

impl Header<'_> {
    /// Each kind with the number of its entries.
    fn tabs(&self) -> Vec<(Kind<'_>, u64)> {
        let all = self
            .found
            .kinds
            .iter()
            .map(|one| (Kind::named(&one.kind), one.count));
        let mut tabs: Vec<_> = all.collect();
        tabs.sort_by_key(|(kind, _)| kind.layout == Layout::Settings);
        tabs
    }
}

impl<'a> Row<'a> {
    fn of(entry: &'a wire::DefinitionEntry) -> Self {
        let settings = serde_json::from_str(&entry.json).unwrap_or_default();
        Self { entry, settings }
    }

    fn is_set(&self, key: &str) -> bool {
        self.settings.contains_key(key)
    }

    /// The items of a list, or a single value, as text.
    fn values(&self, key: &str) -> Vec<String> {
        let plain = |value: &Value| {
            value
                .as_str()
                .map_or_else(|| value.to_string(), str::to_owned)
        };
        match self.settings.get(key) {
            None | Some(Value::Null) => Vec::new(),
            Some(Value::Array(items)) => items.iter().map(plain).collect(),
            Some(value) => vec![plain(value)],
        }
    }

    /// The table without its header.
    fn lines(&self) -> Vec<&str> {
        let lines = self.entry.toml.lines();
        lines
            .filter(|line| !line.is_empty() && !line.starts_with('['))
            .collect()
    }

    fn link(&self, page: &str) -> Link {
        Link::to(page)
            .with("kind", &self.entry.kind)
            .with("name", &self.entry.name)
    }
}

/// The list of one kind of entry.
pub(super) fn link(kind: &str) -> Link {
    Link::to("definitions").with("kind", kind)
}

pub(super) async fn list(cx: &Context) -> Result<Page, HttpError> {
    let kind = Kind::named(match cx.here.get("kind") {
        "" if cx.is_admin() => "user",
        "" => "policy",
        kind => kind,
    });
    let request = wire::ListDefinitionsRequest {
        kind: kind.name.to_owned(),
        search: cx.here.get("search").to_owned(),
        offset: table::offset(&cx.here),
        limit: table::ROWS,
        ..Default::default()
    };
    let found = cx.admin.list_definitions(request).await?;
    let content = List {
        cx,
        header: Header {
            cx,
            found: &found,
            current: kind.name,
        },
        kind,
        rows: found.entries.iter().map(Row::of).collect(),
        is_editable: cx.is_admin() && is_stored(&found),
        pager: Pager::numbered(&cx.here, found.total),
    };
    Ok(Page::live(Section::Definitions, kind.title, &content))
}

pub(super) async fn history(cx: &Context) -> Result<Page, HttpError> {
    let version = cx.here.query.number("version");
    let request = wire::GetDefinitionsRequest {
        version,
        history_only: version == 0,
        with_hashes: false,
    };
    let stored = cx.admin.get_definitions(request).await?;
    let found = find(cx, "", "").await?;
    let content = History {
        header: Header {
            cx,
            found: &found,
            current: "",
        },
        versions: stored.history,
        shown: stored.toml,
    };
    Ok(Page::new(
        Some(Section::Definitions),
        "History of definitions",
        &content,
    ))
}

/// The current version, the kinds, and the entry of this name if there is one.
async fn find(
    cx: &Context,
    kind: &str,
    name: &str,
) -> Result<wire::ListDefinitionsResponse, HttpError> {
    let request = wire::ListDefinitionsRequest {
        kind: kind.to_owned(),
        name: name.to_owned(),
        limit: 1,
        ..Default::default()
    };
    let mut found = cx.admin.list_definitions(request).await?;
    found.entries.retain(|entry| entry.name == name);
    Ok(found)
}

fn is_stored(found: &wire::ListDefinitionsResponse) -> bool {
    found.source == "store"
}

fn outcome(update: &wire::DefinitionsUpdate) -> Outcome {
    let report = match &update.changes[..] {
        _ if !update.changed => "Nothing changed.".to_owned(),
        [] => format!("Stored version {}.", update.version),
        [one] => format!(
            "Stored version {}: {} {}.",
            update.version,
            one.action,
            subject(one)
        ),
        all => format!(
            "Stored version {} with {}.",
            update.version,
            format::counted(all.len() as u64, "change")
        ),
    };
    let warnings = update.warnings.iter();
    warnings.fold(Outcome::new(true, report), |outcome, warning| {
        outcome.cut_short(&text::sentence(warning))
    })
}

fn subject(change: &wire::DefinitionChange) -> String {
    match Kind::named(&change.kind) {
        kind if kind.layout == Layout::Settings => kind.noun.to_owned(),
        kind => format!("{} {}", kind.noun, change.name),
    }
}

/// The names in a text area, which line ends and commas separate. A line stays whole if it is one of the `stored` names,
/// or an LDAP name such as `cn=ops,dc=example`.
fn names(text: &str, stored: &[String]) -> Vec<String> {
    let split = |line: &'_ str| -> Vec<String> {
        let is_whole = line.contains('=') || stored.iter().any(|it| it == line);
        let parts = line.split(|it| it == ',' && !is_whole).map(str::trim);
        parts
            .filter(|it| !it.is_empty())
            .map(str::to_owned)
            .collect()
    };
    text.lines().map(str::trim).flat_map(split).collect()
}
