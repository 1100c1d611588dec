//! The form that sends a message.

use askama::Template;
use base64::Engine;
use base64::prelude::BASE64_STANDARD as BASE64;
use replicamq::host::Role;
use replicamq_config::parse_duration;
use replicamq_core::{split_address, trim_address};
use replicamq_proto::admin::v1 as wire;

use super::link::{Link, Params};
use super::outcome::Outcome;
use super::page::{Page, Reply, Section};
use super::{Context, format, submissions, text};
use crate::error::HttpError;
use crate::typed;

const TYPES: [&str; 6] = ["string", "boolean", "int", "long", "float", "double"];

#[derive(Template)]
#[template(path = "send.html")]
struct Compose<'a> {
    form: &'a Params,
    properties: Vec<wire::Property>,
    entries: Vec<wire::Property>,
    /// The page of the destination, after a message was sent to it.
    sent_to: Option<Link>,
    /// The hidden field that identifies a submission.
    once: String,
}

pub(super) fn show(cx: &Context) -> Result<Page, HttpError> {
    cx.admin.require(Role::Operator, "send", "a message")?;
    // A link may choose the destination, but not the content.
    let preset = Link::named("", cx.here.get("name")).with("kind", cx.here.get("kind"));
    Ok(page(&preset.query, None, submissions::field()))
}

pub(super) async fn submit(cx: &Context, form: &Params) -> Result<Reply, HttpError> {
    cx.admin.require(Role::Operator, "send", form.get("name"))?;
    let (report, destination) = send(cx, form).await?;
    Ok(Reply::Done(Outcome::new(true, report), destination))
}

/// The form keeps its values, for a correction or for the next message.
pub(super) fn answer(
    cx: &Context,
    form: &Params,
    sent: Result<Reply, HttpError>,
) -> Result<Reply, HttpError> {
    let (mut page, outcome) = match sent {
        Ok(Reply::Done(outcome, destination)) => {
            (page(form, Some(destination), submissions::field()), outcome)
        }
        Err(error) if cx.can_operate() => {
            // The send may have taken effect, so the next attempt must count as the same one.
            let mut page = page(form, None, submissions::same_field(form));
            page.status = error.status;
            (page, Outcome::new(false, text::sentence(&error.message)))
        }
        other => return other,
    };
    page.outcome = Some(outcome);
    Ok(Reply::Page(page))
}

/// A prefix such as `queue://` overrides the form's kind.
async fn destination(cx: &Context, form: &Params) -> Result<wire::DestinationRequest, HttpError> {
    let (kind, text) = (form.get("kind"), form.get("name"));
    if let Some(exact) = typed::unusual(&cx.admin, kind, text).await {
        return Ok(exact);
    }
    let (prefix, _) = split_address(text.trim());
    typed::destination(prefix.map_or(kind, |it| it.as_str()), text)
}

async fn send(cx: &Context, form: &Params) -> Result<(String, Link), HttpError> {
    let field = |key| form.get(key).to_owned();
    let wire::DestinationRequest { kind, name } = destination(cx, form).await?;
    let request = wire::SendRequest {
        kind: kind.clone(),
        name: name.clone(),
        submission: submissions::key(cx, form)
            .map(Vec::from)
            .unwrap_or_default()
            .into(),
        body: Some(body(form)?),
        properties: rows(form, "property"),
        persistent: Some(form.get("delivery") != "non-persistent"),
        implicitly_persistent: false,
        priority: form.get("priority").parse().ok(),
        time_to_live_ms: milliseconds(form.get("ttl"), "time to live")?,
        delay_ms: milliseconds(form.get("delay"), "delay")?,
        correlation_id: field("correlation_id"),
        reply_to: trim_address(form.get("reply_to")).into_owned(),
        jms_type: field("jms_type"),
        group_id: field("group_id"),
    };
    let delay_ms = request.delay_ms;
    let id = cx.admin.send(request).await?.id;
    if delay_ms > 0 {
        let delay = format::duration(delay_ms);
        let report = format!("Scheduled 1 message for {name}, due in {delay}.");
        return Ok((report, Link::to("scheduled")));
    }
    let page = if kind == "topic" { "topic" } else { "messages" };
    let report = format!("Sent 1 message to {name}, with the ID {id}.");
    Ok((report, Link::named(page, &name)))
}

fn page(form: &Params, sent_to: Option<Link>, once: String) -> Page {
    let with_blank = |prefix| [rows(form, prefix), vec![wire::Property::default()]].concat();
    let content = Compose {
        form,
        properties: with_blank("property"),
        entries: with_blank("entry"),
        sent_to,
        once,
    };
    Page::new(Some(Section::Send), "Send a message", &content)
}

fn body(form: &Params) -> Result<wire::Body, HttpError> {
    let mut body = wire::Body {
        kind: form.get("format").to_owned(),
        ..Default::default()
    };
    match form.get("format") {
        "map" => body.entries = rows(form, "entry"),
        "bytes" => {
            // The script submits the URL-safe alphabet, which form encoding does not inflate.
            let digits: String = form.get("data").split_ascii_whitespace().collect();
            let digits = digits.replace('-', "+").replace('_', "/");
            let data = BASE64.decode(digits).map_err(|_| {
                HttpError::bad_request("the body is not valid Base64: correct it, or choose a file")
            })?;
            body.data = data.into();
        }
        // Browsers submit every line end as CRLF.
        _ => body.text = form.get("text").replace("\r\n", "\n"),
    }
    Ok(body)
}

/// The filled rows of a table of names, types and values.
fn rows(form: &Params, prefix: &str) -> Vec<wire::Property> {
    let column = |part| form.all(&format!("{prefix}_{part}"));
    let rows = column("name").into_iter().zip(column("type"));
    let rows = rows.zip(column("value"));
    let filled = rows.filter(|((name, _), value)| !name.is_empty() || !value.is_empty());
    let properties = filled.map(|((name, kind), value)| wire::Property {
        name: name.trim().to_owned(),
        r#type: kind.to_owned(),
        value: value.to_owned(),
    });
    properties.collect()
}

fn milliseconds(text: &str, field: &str) -> Result<u64, HttpError> {
    if text.trim().is_empty() {
        return Ok(0);
    }
    let refused = |reason| HttpError::bad_request(format!("the {field} is invalid: {reason}"));
    Ok(parse_duration(text).map_err(refused)?.as_ms())
}
