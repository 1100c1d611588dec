//! The form that adds or changes one entry. It carries the version that it was filled from.

use askama::Template;
use axum::http::StatusCode;
use replicamq::host::{AdminError, Role};
use replicamq_config::effective_policy;
use replicamq_proto::admin::v1 as wire;
use serde_json::Value;

use super::kinds::{Input, Kind};
use super::{Row, find, is_stored, link, names, outcome};
use crate::console::link::{Link, Params};
use crate::console::outcome::Outcome;
use crate::console::page::{Page, Reply, Section};
use crate::console::{Context, text};
use crate::error::HttpError;

const CONFLICT: &str = "Nothing was saved, because the definitions changed while you were editing. Check your values and save again.";
const UNCONFIRMED: &str = "Nothing was saved yet. Save again to accept this:";
const DELETED: &str = "Nothing was saved, because this entry was deleted while you were editing. Saving again adds it.";

#[derive(Template)]
#[template(path = "definitions/edit.html")]
struct Editor<'a> {
    kind: Kind<'a>,
    found: &'a wire::ListDefinitionsResponse,
    /// `None` for a new entry.
    stored: Option<Row<'a>>,
    /// The values of a submission that failed.
    form: Option<&'a Params>,
    /// The form has shown the consequences of these values, and saving it accepts them.
    is_warned: bool,
}

pub(in crate::console) async fn show(cx: &Context) -> Result<Page, HttpError> {
    let found = current(cx).await?;
    let (editor, name) = (Editor::new(cx, &found, None), cx.here.get("name"));
    if editor.stored.is_none() && !name.is_empty() {
        return Err(HttpError::not_found(format!(
            "there is no {} {name:?}",
            editor.kind.noun
        )));
    }
    Ok(editor.page())
}

pub(in crate::console) async fn submit(cx: &Context, form: &Params) -> Result<Reply, HttpError> {
    let found = current(cx).await?;
    let mut editor = Editor::new(cx, &found, Some(form));
    let mut request = wire::EditDefinitionRequest {
        kind: editor.kind.name.to_owned(),
        name: cx.here.get("name").to_owned(),
        position: form.number("position").try_into().unwrap_or(u32::MAX),
        expected_version: Some(form.number("version")),
        ..Default::default()
    };
    if editor.kind.fields.is_empty() {
        form.get("toml").clone_into(&mut request.toml);
    } else {
        request.json = editor.settings(form).to_string();
    }
    let error = match save(cx, request, form.has("warned", "1")).await {
        Ok(Saved::Stored(update)) => {
            return Ok(Reply::Done(outcome(&update), link(editor.kind.name)));
        }
        Ok(Saved::Unconfirmed(warnings)) => {
            editor.is_warned = true;
            let lines = warnings.iter().map(|it| text::sentence(it));
            let lines: Vec<_> = std::iter::once(UNCONFIRMED.to_owned())
                .chain(lines)
                .collect();
            HttpError::new(StatusCode::CONFLICT, lines.join("\n"))
        }
        Err(error) => HttpError::from(error),
    };
    let reason = if editor.is_warned {
        &error.message
    } else if !editor.is_outdated() {
        &text::sentence(&error.message)
    } else if editor.stored.is_none() && !cx.here.get("name").is_empty() {
        DELETED
    } else {
        CONFLICT
    };
    let lines = reason.lines().map(str::to_owned).collect();
    let mut page = editor.page();
    page.outcome = Some(Outcome {
        is_complete: false,
        lines,
        undo: None,
    });
    page.status = error.status;
    Ok(Reply::Page(page))
}

enum Saved {
    Stored(wire::DefinitionsUpdate),
    /// The warnings of a change that ends logins.
    Unconfirmed(Vec<String>),
}

async fn save(
    cx: &Context,
    request: wire::EditDefinitionRequest,
    is_warned: bool,
) -> Result<Saved, AdminError> {
    if !is_warned {
        let trial = wire::EditDefinitionRequest {
            dry_run: true,
            ..request.clone()
        };
        let preview = cx.admin.edit_definition(trial).await?;
        if preview.disconnects > 0 || preview.ends_built_in_login {
            return Ok(Saved::Unconfirmed(preview.warnings));
        }
    }
    cx.admin.edit_definition(request).await.map(Saved::Stored)
}

async fn current(cx: &Context) -> Result<wire::ListDefinitionsResponse, HttpError> {
    let (kind, name) = (cx.here.get("kind"), cx.here.get("name"));
    cx.admin.require(Role::Admin, "edit definitions", kind)?;
    if kind.is_empty() {
        return Err(HttpError::bad_request("the link names no kind of entry"));
    }
    let found = find(cx, kind, name).await?;
    if !is_stored(&found) {
        let message = "the definitions come from files, which the console cannot edit";
        return Err(HttpError::new(StatusCode::CONFLICT, message));
    }
    Ok(found)
}

impl<'a> Editor<'a> {
    fn new(
        cx: &'a Context,
        found: &'a wire::ListDefinitionsResponse,
        form: Option<&'a Params>,
    ) -> Self {
        let (kind, stored) = (
            Kind::named(cx.here.get("kind")),
            found.entries.first().map(Row::of),
        );
        Self {
            kind,
            found,
            stored,
            form,
            is_warned: false,
        }
    }

    fn page(&self) -> Page {
        Page::new(Some(Section::Definitions), &self.title(), self)
    }

    fn title(&self) -> String {
        let verb = if self.stored.is_some() { "Edit" } else { "Add" };
        format!("{verb} {}", self.kind.noun)
    }

    fn target(&self) -> Link {
        let name = self.stored.as_ref().map_or("", |row| &row.entry.name);
        link(self.kind.name).on("definition").with("name", name)
    }

    fn schema(&self) -> Option<&wire::DefinitionKind> {
        self.found
            .kinds
            .iter()
            .find(|one| one.kind == self.kind.name)
    }

    fn is_outdated(&self) -> bool {
        self.form
            .is_some_and(|form| form.number("version") != self.found.version)
    }

    /// A response never repeats a password, so a second submission must not go without it unnoticed.
    fn needs_password(&self) -> bool {
        self.form
            .is_some_and(|form| !form.get("password").is_empty())
    }

    fn value(&self, key: &str) -> String {
        match (self.form, &self.stored, key) {
            (Some(form), ..) => form.get(key).to_owned(),
            (None, Some(row), "toml") => row.lines().join("\n"),
            (None, Some(row), "position") => row.entry.position.to_string(),
            (None, Some(row), _) => row.values(key).join("\n"),
            (None, None, _) => String::new(),
        }
    }

    fn has(&self, key: &str, value: &str) -> bool {
        self.value(key) == value
    }

    /// The stored settings with the values of the form. An untouched form changes nothing.
    fn settings(&self, form: &Params) -> Value {
        let mut settings = self
            .stored
            .as_ref()
            .map(|row| row.settings.clone())
            .unwrap_or_default();
        for field in self.kind.fields {
            let (text, before) = (form.get(field.key), settings.remove(field.key));
            let value = match field.input {
                Input::List if text.trim().is_empty() => {
                    before.filter(|value| value.as_array().is_some_and(Vec::is_empty))
                }
                Input::List => {
                    let stored = self.stored.as_ref().map(|row| row.values(field.key));
                    Some(names(text, &stored.unwrap_or_default()).into())
                }
                Input::Flag if text.is_empty() => {
                    before.filter(|value| value.as_bool() == Some(false))
                }
                Input::Name if before.is_some() => before,
                _ if text.is_empty() => None,
                Input::Flag | Input::Choice(_) => {
                    Some(text.parse().map_or_else(|_| text.into(), Value::Bool))
                }
                Input::Name | Input::Text => Some(text.trim().into()),
                Input::Password => Some(text.into()),
            };
            settings.extend(value.map(|value| (field.key.to_owned(), value)));
        }
        Value::Object(settings)
    }
}
