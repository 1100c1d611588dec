//! The page that shows whether a user may use a destination, and by which rules.

use askama::Template;
use replicamq::host::Role;
use replicamq_core::trim_address;
use replicamq_proto::admin::v1 as wire;

use super::{Header, find, link, names};
use crate::console::page::{Page, Section};
use crate::console::{Context, text};
use crate::error::HttpError;

const ACTIONS: [(&str, &str); 5] = [
    ("write", "Send"),
    ("read", "Consume or browse"),
    ("durable", "Subscribe durably"),
    ("create", "Create"),
    ("delete", "Delete"),
];

#[derive(Template)]
#[template(path = "definitions/explain.html")]
struct Check<'a> {
    cx: &'a Context,
    header: Header<'a>,
    answer: Option<wire::Explanation>,
    error: Option<HttpError>,
}

pub(in crate::console) async fn show(cx: &Context) -> Result<Page, HttpError> {
    let get = |key| cx.here.get(key).to_owned();
    cx.admin
        .require(Role::Admin, "explain", cx.here.get("destination"))?;
    let found = find(cx, "", "").await?;
    let mut content = Check {
        cx,
        header: Header {
            cx,
            found: &found,
            current: "",
        },
        answer: None,
        error: None,
    };
    let request = wire::ExplainRequest {
        user: cx.here.get("user").trim().to_owned(),
        action: get("action"),
        destination: trim_address(cx.here.get("destination")).into_owned(),
        groups: names(cx.here.get("groups"), &[]),
    };
    // A link without an action only fills in the form.
    if !request.action.is_empty() {
        match cx.admin.explain(request).await {
            Ok(answer) => content.answer = Some(answer),
            Err(error) => content.error = Some(error.into()),
        }
    }
    let mut page = Page::new(Some(Section::Definitions), "Check access", &content);
    page.status = content.error.map_or(page.status, |error| error.status);
    Ok(page)
}
