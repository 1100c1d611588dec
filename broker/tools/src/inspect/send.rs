//! `replicamq queue send` and `replicamq topic send`.

use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use anyhow::{Context, bail};
use clap::Args;
use replicamq_config::Interval;
use replicamq_core::DestinationKind;
use replicamq_proto::admin::v1::{Body, Property, SendRequest};

use super::{Client, Common, typed};
use crate::status::call;
use crate::terminal::bytes;

/// The admin port accepts requests of 32 MiB. This leaves some for the properties.
const BODY_BYTES_MAX: u64 = 31 << 20;

const TYPES: [&str; 13] = [
    "string", "boolean", "byte", "short", "int", "long", "float", "double", "char", "bytes",
    "null", "list", "map",
];

#[derive(Debug, Args)]
pub(crate) struct Outgoing {
    /// The destination; created if it does not exist
    name: String,

    /// The body; without it, --file or --entry, the message has none
    #[arg(conflicts_with_all = ["file", "entries"])]
    text: Option<String>,

    /// Read the body from this file, or from stdin with -; it is sent as text if it is UTF-8
    #[arg(long, value_name = "FILE", conflicts_with = "entries")]
    file: Option<PathBuf>,

    /// Send the body as a bytes message
    #[arg(long, conflicts_with = "entries")]
    bytes: bool,

    /// Send a map message with this entry; can be repeated
    #[arg(long = "entry", value_name = "NAME[:TYPE]=VALUE", value_parser = property)]
    entries: Vec<Property>,

    /// Set a property; TYPE is string (the default), boolean, byte, short, int, long, float or double; can be repeated
    #[arg(long = "property", value_name = "NAME[:TYPE]=VALUE", value_parser = property)]
    properties: Vec<Property>,

    /// Do not store the message
    #[arg(long)]
    non_persistent: bool,

    /// The priority, from 0 to 9; the default is 4
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(0..=9))]
    priority: Option<u32>,

    /// Let the message expire after this time
    #[arg(long, value_name = "TIME", value_parser = replicamq_config::parse_duration)]
    time_to_live: Option<Interval>,

    /// Deliver the message after this time
    #[arg(long, value_name = "TIME", value_parser = replicamq_config::parse_duration)]
    delay: Option<Interval>,

    /// Set the correlation id
    #[arg(long, value_name = "ID")]
    correlation_id: Option<String>,

    /// Ask for replies at this destination
    #[arg(long, value_name = "DESTINATION")]
    reply_to: Option<String>,

    /// Set the JMS type
    #[arg(long = "type", value_name = "TYPE")]
    jms_type: Option<String>,

    /// Put the message in this message group
    #[arg(long, value_name = "ID")]
    group: Option<String>,

    #[command(flatten)]
    common: Common,
}

impl Outgoing {
    pub(crate) async fn send(self, kind: DestinationKind) -> anyhow::Result<()> {
        let (kind, name) = typed(kind, &self.name)?;
        let request = SendRequest {
            kind,
            name,
            body: Some(self.body()?),
            properties: self.properties,
            persistent: Some(!self.non_persistent),
            priority: self.priority,
            time_to_live_ms: self.time_to_live.map_or(0, Interval::as_ms),
            delay_ms: self.delay.map_or(0, Interval::as_ms),
            correlation_id: self.correlation_id.unwrap_or_default(),
            reply_to: self.reply_to.unwrap_or_default(),
            jms_type: self.jms_type.unwrap_or_default(),
            group_id: self.group.unwrap_or_default(),
            ..SendRequest::default()
        };
        let sent = call(&self.common.node.access()?, request, Client::send).await?;
        self.common
            .print(&sent, |sent| vec![format!("Sent {}", sent.id)])
    }

    fn body(&self) -> anyhow::Result<Body> {
        let mut body = Body {
            entries: self.entries.clone(),
            ..Body::default()
        };
        let content = match (&self.text, &self.file) {
            (Some(text), _) => text.clone().into_bytes(),
            (None, Some(path)) => read(path).with_context(|| format!("read {}", path.display()))?,
            (None, None) if self.bytes => Vec::new(),
            (None, None) => return Ok(body),
        };
        match str::from_utf8(&content) {
            Ok(text) if !self.bytes => (body.kind, body.text) = ("text".into(), text.into()),
            _ => (body.kind, body.data) = ("bytes".into(), content.into()),
        }
        Ok(body)
    }
}

fn read(path: &Path) -> anyhow::Result<Vec<u8>> {
    let source: Box<dyn Read> = if path.as_os_str() == "-" {
        Box::new(io::stdin())
    } else {
        Box::new(File::open(path)?)
    };
    let mut content = Vec::new();
    if source.take(BODY_BYTES_MAX + 1).read_to_end(&mut content)? as u64 > BODY_BYTES_MAX {
        let limit = bytes(BODY_BYTES_MAX);
        bail!("the admin port takes a body of at most {limit}: use `replicamq send`");
    }
    Ok(content)
}

/// A name may contain colons, so only a known type counts as one.
fn property(text: &str) -> Result<Property, String> {
    let (name, value) = text
        .split_once('=')
        .ok_or("expected NAME=VALUE or NAME:TYPE=VALUE")?;
    let typed = name
        .rsplit_once(':')
        .filter(|(_, kind)| TYPES.contains(kind));
    let (name, kind) = typed.unwrap_or((name, "string"));
    Ok(Property {
        name: name.to_owned(),
        r#type: kind.to_owned(),
        value: value.to_owned(),
    })
}
