//! `replicamq queue browse`.

use anyhow::bail;
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use clap::Args;
use replicamq_proto::admin::v1::{Body, BrowseRequest, MessageDetail, Property};

use super::{Client, Common, excerpt, fields, listing, time};
use crate::queue::id_selector;
use crate::status::call;
use crate::terminal::{self, bytes};

pub(super) const LISTED_BODY_BYTES: u32 = 4 << 10;
pub(super) const SINGLE_BODY_BYTES: u32 = 16 << 20;

/// Show messages without consuming them, through the admin port.
///
/// Messages are listed in the order of their arrival, including those that are in flight. With --id or --position, the
/// command shows one message in full. The role monitor sees no bodies.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  replicamq queue browse orders
  replicamq queue browse orders --selector \"region = 'north'\" --max 10
  replicamq queue browse orders --id ID:client-17-1
  replicamq queue browse orders --json | jq -r '.[].body.text'")]
pub(crate) struct BrowseArgs {
    /// The queue
    queue: String,

    /// Only messages that match this JMS selector
    #[arg(long, value_name = "CONDITION")]
    selector: Option<String>,

    /// Show the message with this id
    #[arg(long, value_name = "MESSAGE-ID", conflicts_with_all = ["selector", "max"])]
    id: Option<String>,

    /// Show the message at this position
    #[arg(long, value_name = "N", conflicts_with_all = ["selector", "id", "from", "max"])]
    position: Option<u64>,

    /// Start at this position
    #[arg(long, value_name = "N", default_value_t = 0)]
    from: u64,

    /// Show at most COUNT messages
    #[arg(long, value_name = "COUNT", default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..))]
    max: u32,

    /// Cut bodies to this many bytes; the default is 4096 in a list and 16 MiB for one message
    #[arg(long, value_name = "N")]
    body_bytes: Option<u32>,

    #[command(flatten)]
    common: Common,
}

pub(crate) async fn browse(args: BrowseArgs) -> anyhow::Result<()> {
    let access = args.common.node.access()?;
    let is_single = args.id.is_some() || args.position.is_some();
    let (limit, body_bytes) = if is_single {
        (1, SINGLE_BODY_BYTES)
    } else {
        (args.max, LISTED_BODY_BYTES)
    };
    let selector = args.id.as_deref().map(id_selector).or(args.selector);
    let mut request = BrowseRequest {
        queue: args.queue.clone(),
        selector: selector.unwrap_or_default(),
        from: args.position.unwrap_or(args.from),
        limit,
        body_bytes_max: args.body_bytes.unwrap_or(body_bytes),
    };
    let (mut messages, mut is_done) = (Vec::new(), false);
    while !is_done && request.limit > 0 {
        let page = call(&access, request.clone(), Client::browse).await?;
        let count = page.messages.len().try_into().unwrap_or(u32::MAX);
        (request.from, request.limit) = (page.next, request.limit.saturating_sub(count));
        messages.extend(page.messages);
        is_done = page.is_done;
    }
    if is_single {
        let is_meant = |one: &&MessageDetail| args.position.is_none_or(|at| at == one.position);
        let Some(message) = messages.first().filter(is_meant) else {
            bail!(
                "{} has no such message: it may have been consumed",
                args.queue
            );
        };
        return args.common.print(message, detail);
    }
    args.common.print(&messages, |messages| table(messages))?;
    if !is_done {
        terminal::remark(&format!(
            "more messages may follow: add --from {}",
            request.from
        ));
    }
    Ok(())
}

pub(super) fn table(messages: &[MessageDetail]) -> Vec<String> {
    let headings = [
        "POSITION", "ID", "RECEIVED", "STATE", "KIND", "SIZE", "BODY",
    ];
    listing(messages, "There are no messages.", &headings, |one| {
        let body = one.body.clone().unwrap_or_default();
        vec![
            one.position.to_string(),
            excerpt(&one.id, 200),
            time(one.received_ms),
            state(one),
            body.kind.clone(),
            bytes(body.length),
            excerpt(&content(&body).join(" "), 60),
        ]
    })
}

fn state(message: &MessageDetail) -> String {
    if message.is_in_flight {
        "in flight"
    } else {
        "ready"
    }
    .to_owned()
}

pub(super) fn detail(message: &MessageDetail) -> Vec<String> {
    let body = message.body.clone().unwrap_or_default();
    let sequence = (message.group_sequence != 0).then(|| message.group_sequence.to_string());
    let mut lines = fields(&[
        ("Id", message.id.clone()),
        ("Position", message.position.to_string()),
        ("Destination", message.destination.clone()),
        ("State", state(message)),
        ("Persistent", message.persistent.to_string()),
        ("Priority", message.priority.to_string()),
        ("Timestamp", time(message.timestamp_ms)),
        ("Received", time(message.received_ms)),
        ("Expires", time(message.expires_ms)),
        ("Redeliveries", message.redeliveries.to_string()),
        ("Correlation id", message.correlation_id.clone()),
        ("Reply to", message.reply_to.clone()),
        ("Type", message.jms_type.clone()),
        ("Group", message.group_id.clone()),
        ("Group sequence", sequence.unwrap_or_default()),
        ("User", message.user_id.clone()),
        ("Origin", message.original_destination.clone()),
        ("Cause", message.failure_cause.clone()),
    ]);
    if !message.properties.is_empty() {
        lines.extend([String::new(), "Properties:".to_owned()]);
        lines.extend(
            message
                .properties
                .iter()
                .map(|one| format!("  {}", entry(one))),
        );
    }
    let notes = [
        Some(body.kind.clone()),
        Some(bytes(body.length)),
        (!body.data.is_empty() && str::from_utf8(&body.data).is_err()).then(|| "Base64".to_owned()),
        body.is_truncated.then(|| "not shown in full".to_owned()),
    ];
    let notes: Vec<String> = notes.into_iter().flatten().collect();
    lines.extend([String::new(), format!("Body ({}):", notes.join(", "))]);
    // The indentation keeps a body from imitating the lines above.
    lines.extend(content(&body).iter().map(|line| format!("  {line}")));
    lines
}

/// STOMP clients often send text as bytes, so bytes are shown as text if they are UTF-8.
pub(super) fn content(body: &Body) -> Vec<String> {
    let Ok(data) = str::from_utf8(&body.data) else {
        return vec![BASE64_STANDARD.encode(&body.data)];
    };
    let text = body.text.lines().chain(data.lines()).map(str::to_owned);
    text.chain(body.entries.iter().map(entry)).collect()
}

/// In the syntax of `queue send`.
fn entry(property: &Property) -> String {
    match property.r#type.as_str() {
        "string" => format!("{}={}", property.name, property.value),
        kind => format!("{}:{kind}={}", property.name, property.value),
    }
}
