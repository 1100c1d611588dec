//! Deletes an entry, disables or enables a user, restores a version or adopts the master's files, after showing the changes of a dry run.

use askama::Template;
use replicamq::host::{AdminError, Role};
use replicamq_config::with_disabled_user;
use replicamq_proto::admin::v1 as wire;

use super::kinds::Kind;
use super::{link, outcome, subject};
use crate::console::link::{Link, Params};
use crate::console::page::{Page, Reply, Section};
use crate::console::{Context, text};
use crate::error::HttpError;

const CHANGES_SHOWN: usize = 100;

#[derive(Debug, Clone, Copy)]
enum Action {
    Delete,
    Restore,
    Adopt,
    SetDisabled(bool),
}

#[derive(Template)]
#[template(path = "definitions/confirm.html")]
struct Confirmation<'a> {
    cx: &'a Context,
    title: String,
    explanation: &'static str,
    /// `None` if the dry run was refused.
    preview: Option<wire::DefinitionsUpdate>,
    error: String,
    back: Link,
}

pub(in crate::console) async fn show(cx: &Context) -> Result<Page, HttpError> {
    Ok(Action::requested(cx)?.prompt(cx, None).await)
}

pub(in crate::console) async fn submit(cx: &Context, form: &Params) -> Result<Reply, HttpError> {
    let action = Action::requested(cx)?;
    Ok(match action.run(cx, Some(form.number("version"))).await {
        Ok(update) => Reply::Done(outcome(&update), action.back(cx)),
        Err(error) => Reply::Page(action.prompt(cx, Some(error)).await),
    })
}

impl Action {
    fn requested(cx: &Context) -> Result<Self, HttpError> {
        cx.admin
            .require(Role::Admin, "edit definitions", cx.here.get("kind"))?;
        match cx.here.get("do") {
            "delete" => Ok(Self::Delete),
            "restore" => Ok(Self::Restore),
            "adopt" => Ok(Self::Adopt),
            verb @ ("disable" | "enable") => Ok(Self::SetDisabled(verb == "disable")),
            _ => Err(HttpError::not_found("the console has no such action")),
        }
    }

    fn back(self, cx: &Context) -> Link {
        match self {
            Self::Restore => Link::to("definitions-history"),
            Self::Delete | Self::Adopt | Self::SetDisabled(_) => link(cx.here.get("kind")),
        }
    }

    /// Without the version that the user has seen, this is a dry run.
    async fn run(
        self,
        cx: &Context,
        expected_version: Option<u64>,
    ) -> Result<wire::DefinitionsUpdate, AdminError> {
        let dry_run = expected_version.is_none();
        match self {
            Self::Delete => {
                let request = wire::EditDefinitionRequest {
                    kind: cx.here.get("kind").to_owned(),
                    name: cx.here.get("name").to_owned(),
                    delete: true,
                    dry_run,
                    expected_version,
                    ..Default::default()
                };
                cx.admin.edit_definition(request).await
            }
            Self::Restore => {
                let version = cx.here.query.number("version");
                let request = wire::RestoreDefinitionsRequest {
                    version,
                    dry_run,
                    expected_version,
                };
                cx.admin.restore_definitions(request).await
            }
            Self::SetDisabled(is_disabled) => {
                let request = wire::ListDefinitionsRequest {
                    kind: "settings".to_owned(),
                    limit: 1,
                    ..Default::default()
                };
                let found = cx.admin.list_definitions(request).await?;
                let settings = found.entries.first().map_or("{}", |it| &it.json);
                let json = with_disabled_user(settings, cx.here.get("name"), is_disabled);
                let request = wire::EditDefinitionRequest {
                    kind: "settings".to_owned(),
                    json: json.map_err(AdminError::Refused)?,
                    dry_run,
                    expected_version: expected_version.or(Some(found.version)),
                    ..Default::default()
                };
                cx.admin.edit_definition(request).await
            }
            Self::Adopt => {
                // The console never replaces stored definitions with files.
                let request = wire::AdoptDefinitionsRequest {
                    dry_run,
                    expected_version: Some(0),
                };
                cx.admin.adopt_definitions(request).await
            }
        }
    }

    async fn prompt(self, cx: &Context, failure: Option<AdminError>) -> Page {
        let (title, explanation) = match self {
            Self::Delete => (
                format!("Delete {}", Kind::named(cx.here.get("kind")).noun),
                "This also applies to open connections. The history keeps the current version.",
            ),
            Self::Restore => (
                format!("Restore version {}", cx.here.query.number("version")),
                "It is stored as a new version, with the users and passwords that it had.",
            ),
            Self::SetDisabled(true) => (
                "Disable user".to_owned(),
                "The user's connections and console sessions end, and new logins are refused.",
            ),
            Self::SetDisabled(false) => ("Enable user".to_owned(), "The user can log in again."),
            Self::Adopt => (
                "Adopt files".to_owned(),
                "The master's users, rules and policies are stored. From then on, every node ignores those in its own files.",
            ),
        };
        let (preview, failure) = match self.run(cx, None).await {
            Ok(preview) => (Some(preview), failure),
            Err(error) => (None, Some(error)),
        };
        let failure = failure.map(HttpError::from);
        let error = text::sentence(failure.as_ref().map_or("", |error| &error.message));
        let content = Confirmation {
            cx,
            title,
            explanation,
            preview,
            error,
            back: self.back(cx),
        };
        let mut page = Page::new(Some(Section::Definitions), &content.title, &content);
        page.status = failure.map_or(page.status, |error| error.status);
        page
    }
}
