//! The form that sends a message.

use askama::Template;
use base64::Engine;
use base64::prelude::BASE64_STANDARD as BASE64;
use replicamq::host::Role;
use replicamq_proto::admin::v1 as wire;

use super::link::{Link, Params};
use super::outcome::Outcome;
use super::page::{Page, Section};
use super::{Context, format, text};
use crate::error::HttpError;

const TYPES: [&str; 6] = ["string", "boolean", "int", "long", "float", "double"];

#[derive(Template)]
#[template(path = "send.html")]
struct Compose<'a> {
    form: &'a Params,
    properties: Vec<wire::Property>,
    entries: Vec<wire::Property>,
    /// The page of the destination, after a message was sent to it.
    sent_to: Option<Link>,
}

pub(super) fn show(cx: &Context) -> Result<Page, HttpError> {
    cx.admin.require(Role::Operator, "send", "a message")?;
    // A link may choose the destination, but not the content.
    let preset = Link::named("", cx.here.get("name")).with("kind", cx.here.get("kind"));
    Ok(page(&preset.query, None))
}

/// The form keeps its values, for a correction or for the next message.
pub(super) async fn submit(cx: &Context, form: &Params) -> Result<Page, HttpError> {
    cx.admin.require(Role::Operator, "send", form.get("name"))?;
    Ok(match send(cx, form).await {
        Ok((report, destination)) => {
            let mut page = page(form, Some(destination));
            page.outcome = Some(Outcome::new(true, report));
            page
        }
        Err(error) => {
            let mut page = page(form, None);
            page.outcome = Some(Outcome::new(false, text::sentence(&error.message)));
            page.status = error.status;
            page
        }
    })
}

/// The kind and the name. A prefix such as `queue://` overrides the form's kind.
fn destination(form: &Params) -> (&str, &str) {
    let prefixes = [
        ("queue", "/queue/"),
        ("queue", "queue://"),
        ("topic", "/topic/"),
        ("topic", "topic://"),
    ];
    let name = form.get("name");
    let mut prefixed = prefixes
        .into_iter()
        .filter_map(|(kind, prefix)| Some((kind, name.strip_prefix(prefix)?)));
    prefixed.next().unwrap_or((form.get("kind"), name))
}

async fn send(cx: &Context, form: &Params) -> Result<(String, Link), HttpError> {
    let field = |key| form.get(key).to_owned();
    let (kind, name) = destination(form);
    let request = wire::SendRequest {
        kind: kind.to_owned(),
        name: name.to_owned(),
        body: Some(body(form)?),
        properties: rows(form, "property"),
        persistent: Some(form.get("delivery") != "non-persistent"),
        implicitly_persistent: false,
        priority: form.get("priority").parse().ok(),
        time_to_live_ms: milliseconds(form.get("ttl"), "time to live")?,
        delay_ms: milliseconds(form.get("delay"), "delay")?,
        correlation_id: field("correlation_id"),
        reply_to: field("reply_to"),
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
    Ok((report, Link::named(page, name)))
}

fn page(form: &Params, sent_to: Option<Link>) -> Page {
    let with_blank = |prefix| [rows(form, prefix), vec![wire::Property::default()]].concat();
    let content = Compose {
        form,
        properties: with_blank("property"),
        entries: with_blank("entry"),
        sent_to,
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
            let digits: String = form.get("data").split_ascii_whitespace().collect();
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
        name: name.to_owned(),
        r#type: kind.to_owned(),
        value: value.to_owned(),
    });
    properties.collect()
}

fn milliseconds(text: &str, field: &str) -> Result<u64, HttpError> {
    if matches!(text.trim(), "" | "0") {
        return Ok(0);
    }
    let duration = humantime::parse_duration(text.trim()).ok();
    let ms = duration.and_then(|duration| duration.as_millis().try_into().ok());
    ms.ok_or_else(|| {
        let advice = "write a number with a unit, such as 30s, 5min or 2h";
        HttpError::bad_request(format!("the {field} is not a duration: {advice}"))
    })
}
