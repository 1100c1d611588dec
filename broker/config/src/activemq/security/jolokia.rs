//! Translates the denied operations of `jolokia-access.xml`.

use std::path::Path;

use crate::activemq::document::Document;
use crate::activemq::output::Output;
use crate::activemq::tree::{Element, Source};
use crate::activemq::{encoding, parse};
use crate::text::read_bytes;

const FILE_BYTES_MAX: u64 = 1 << 20;

/// ActiveMQ's start script passes this file to Jolokia, so no XML file names it.
pub(super) fn translate(document: &Document, console: &Source, out: &mut Output) {
    let location = document.property("jolokia.conf");
    let path = document.resource(
        location
            .as_deref()
            .unwrap_or("classpath:jolokia-access.xml"),
    );
    let exists = document.context.reads_files && path.exists();
    if location.is_none() && !exists {
        return;
    }
    let denied = exists
        .then(|| denied_operations(&path))
        .flatten()
        .unwrap_or_default();
    let extent = if denied.is_empty() {
        "is not applied"
    } else {
        "is applied only for its denied operations"
    };
    let text = format!(
        "{} {extent}: a console user may run every Jolokia operation that the user's role allows and jolokia_deny does not list",
        path.display()
    );
    out.warning(console, &text);
    if !denied.is_empty() {
        out.set("jolokia_deny", denied, console);
    }
}

/// Only ActiveMQ's beans exist here, so rules for other domains are left out.
fn denied_operations(path: &Path) -> Option<Vec<String>> {
    let text = encoding::decode(&read_bytes(path, FILE_BYTES_MAX).ok()?)
        .ok()?
        .text;
    let root = parse::parse(&text, path).ok()?;
    let content = |element: &Element| Some(element.peek("value")?.text().to_owned());
    let mut denied = Vec::new();
    for bean in root.all("deny").flat_map(|it| it.all("mbean")) {
        let name = bean.child("name").and_then(content).unwrap_or_default();
        let (domain, _) = name.split_once(':').unwrap_or_default();
        if domain == "org.apache.activemq" || domain.contains(['*', '?']) {
            denied.extend(
                bean.all("operation")
                    .filter_map(content)
                    .map(|it| format!("{name}#{it}")),
            );
        }
    }
    Some(denied)
}
