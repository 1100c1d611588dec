//! SOAP 1.1 and 1.2 envelopes, with their WS-Addressing headers.

use std::fmt::Write;

use replicamq_config::{Charset, declared_xml_encoding};
use replicamq_core::xml::Escaped;

use super::fault::{Code, Fault, QualifiedName};
use super::xml::{Element, excerpt};

pub(super) const WSNT: &str = "http://docs.oasis-open.org/wsn/b-2";
pub(super) const WSA: &str = "http://www.w3.org/2005/08/addressing";
pub(super) const XSI: &str = "http://www.w3.org/2001/XMLSchema-instance";

/// The addresses of WS-Addressing that mean the HTTP response, and no response.
const ANONYMOUS: &str = "http://www.w3.org/2005/08/addressing/anonymous";
const NONE: &str = "http://www.w3.org/2005/08/addressing/none";

const MESSAGE_ID_BYTES_MAX: usize = 2_048;
const HEADER_BLOCKS_MAX: usize = 1_000;

/// Closes what [`Version::begin`] opens.
pub(super) const END: &str = "</s:Body></s:Envelope>";

#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub(super) enum Version {
    #[serde(rename = "1.1")]
    V11,
    #[serde(rename = "1.2")]
    V12,
}

impl Version {
    pub(super) const ALL: [Self; 2] = [Self::V11, Self::V12];

    pub(super) fn namespace(self) -> &'static str {
        match self {
            Self::V11 => "http://schemas.xmlsoap.org/soap/envelope/",
            Self::V12 => "http://www.w3.org/2003/05/soap-envelope",
        }
    }

    pub(super) fn media_type(self) -> &'static str {
        match self {
            Self::V11 => "text/xml",
            Self::V12 => "application/soap+xml",
        }
    }

    /// An envelope up to the content of its body. It declares the prefixes `s`, `wsa` and `wsnt`.
    pub(super) fn begin(self, headers: &str) -> String {
        let namespace = self.namespace();
        let mut text = format!(
            r#"<?xml version="1.0" encoding="UTF-8"?><s:Envelope xmlns:s="{namespace}" xmlns:wsa="{WSA}" xmlns:wsnt="{WSNT}">"#
        );
        if !headers.is_empty() {
            write!(text, "<s:Header>{headers}</s:Header>").expect("a string grows");
        }
        text + "<s:Body>"
    }

    /// Whether a header block is addressed to the ultimate receiver.
    fn is_for_us(self, block: &Element<'_>) -> bool {
        let (attribute, roles): (_, &[&str]) = match self {
            Self::V11 => ("actor", &["http://schemas.xmlsoap.org/soap/actor/next"]),
            Self::V12 => (
                "role",
                &[
                    "http://www.w3.org/2003/05/soap-envelope/role/next",
                    "http://www.w3.org/2003/05/soap-envelope/role/ultimateReceiver",
                ],
            ),
        };
        let role = block.attribute(self.namespace(), attribute);
        role.is_none_or(|role| role.is_empty() || roles.contains(&&*role))
    }
}

/// The parts of a request that its response reuses.
#[derive(Debug, Clone)]
pub(super) struct Exchange {
    pub(super) version: Version,
    has_addressing: bool,
    message_id: Option<String>,
}

impl Exchange {
    /// `version` is that of the media type, and applies until the envelope has been read.
    pub(super) fn new(version: Version) -> Self {
        Self {
            version,
            has_addressing: false,
            message_id: None,
        }
    }

    /// Processes an envelope's headers, and returns the element in its body.
    pub(super) fn open<'a>(&mut self, envelope: &Element<'a>) -> Result<Element<'a>, Fault> {
        let is_own = |version: &Version| envelope.is(version.namespace(), "Envelope");
        self.version = Version::ALL.into_iter().find(is_own).ok_or_else(|| {
            Fault::new(
                Code::VersionMismatch,
                "the document is not an envelope of SOAP 1.1 or 1.2",
            )
        })?;
        let namespace = self.version.namespace();
        let mut parts = envelope.children().peekable();
        if let Some(header) = parts.next_if(|part| part.is(namespace, "Header")) {
            for (index, block) in header.children().enumerate() {
                if index == HEADER_BLOCKS_MAX {
                    return Err(Fault::sender(format!(
                        "the Header has more than {HEADER_BLOCKS_MAX} blocks"
                    )));
                }
                self.process(&block)?;
            }
        }
        let body = parts.next().filter(|part| part.is(namespace, "Body"));
        let mut content = body
            .ok_or_else(|| Fault::sender("the envelope has no Body"))?
            .children();
        match (content.next(), content.next(), parts.next()) {
            (Some(operation), None, None) => Ok(operation),
            _ => Err(Fault::sender(
                "the envelope must end with a Body that contains exactly one element",
            )),
        }
    }

    fn process(&mut self, block: &Element<'_>) -> Result<(), Fault> {
        if !self.version.is_for_us(block) {
            return Ok(());
        }
        let is_addressing = block.namespace() == WSA;
        self.has_addressing |= is_addressing;
        match block.local_name() {
            "Action" | "To" | "From" | "RelatesTo" if is_addressing => {}
            "MessageID" if is_addressing => {
                self.message_id = block.text().filter(|id| id.len() <= MESSAGE_ID_BYTES_MAX);
            }
            name @ ("ReplyTo" | "FaultTo") if is_addressing => {
                let address = block.child(WSA, "Address").and_then(|it| it.text());
                if !matches!(address.as_deref(), Some(ANONYMOUS | NONE)) {
                    return Err(Fault::sender(format!(
                        "the broker answers only in the HTTP response: set wsa:{name} to {ANONYMOUS}"
                    )));
                }
            }
            name if block.has_flag(self.version.namespace(), "mustUnderstand") => {
                let reason = format!("the mandatory header {} is not understood", excerpt(name));
                return Err(Fault::new(
                    Code::MustUnderstand(QualifiedName::of(block)),
                    reason,
                ));
            }
            _ => {}
        }
        Ok(())
    }

    /// A response up to the content of its body.
    pub(super) fn begin(&self, action: &str, headers: &str) -> String {
        let mut headers = headers.to_owned();
        if self.has_addressing {
            write!(headers, "<wsa:Action>{action}</wsa:Action>").expect("a string grows");
        }
        if let Some(id) = self.message_id.as_deref().map(Escaped::content) {
            write!(headers, "<wsa:RelatesTo>{id}</wsa:RelatesTo>").expect("a string grows");
        }
        self.version.begin(&headers)
    }
}

/// The content of an endpoint reference, where the prefix `wsa` is declared.
pub(super) fn address(url: &str) -> String {
    format!("<wsa:Address>{}</wsa:Address>", Escaped::content(url))
}

/// Decodes a document by its byte order mark, the `charset` of its media type, or its XML declaration, in that order.
pub(super) fn decode(mut bytes: Vec<u8>, label: Option<&str>) -> Result<String, Fault> {
    let marked = Charset::take_bom(&mut bytes);
    let label = label.or_else(|| declared_xml_encoding(&bytes));
    let label = label.unwrap_or("utf-8");
    let Some(charset) = marked.or_else(|| Charset::for_label(label)) else {
        let label = excerpt(label);
        return Err(Fault::sender(format!(
            "the encoding {label} is not supported: use UTF-8"
        )));
    };
    let text = charset.decode(bytes);
    text.ok_or_else(|| Fault::sender("the request is not valid in its character encoding"))
}
