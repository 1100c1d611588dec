//! Translates the denied operations of `jolokia-access.xml`.

use std::path::Path;

use crate::activemq::document::Document;
use crate::activemq::output::Output;
use crate::activemq::parse;
use crate::activemq::tree::{Element, Source};
use crate::refusal::Refusal;
use crate::text::{decode_xml, read_bytes};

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
    let bytes = exists.then(|| read_bytes(&path, FILE_BYTES_MAX).ok());
    let denied = match bytes.flatten().map(|bytes| decode_xml(&bytes)) {
        Some(Ok(text)) => denied_operations(&text, &path).unwrap_or_else(|refusal| {
            out.warning(console, &refusal.to_string());
            Vec::new()
        }),
        // The operations must not become allowed because of the encoding in which an editor saved the file.
        Some(Err(error)) => return out.missing(console, &path, &error.with_hint()),
        None => Vec::new(),
    };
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
fn denied_operations(text: &str, path: &Path) -> Result<Vec<String>, Refusal> {
    let root = parse::parse(text, path)?;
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
    Ok(denied)
}
