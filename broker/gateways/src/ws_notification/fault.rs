//! SOAP faults, with the details that WS-BaseNotification specifies.

use std::fmt::Write;

use replicamq_core::xml::Escaped;

use super::soap::{END, Exchange, Version};
use super::time::date_time;
use super::xml::{Declaration, Element};

pub(super) const BASE_FAULTS: &str = "http://docs.oasis-open.org/wsrf/bf-2";
pub(super) const RESOURCES: &str = "http://docs.oasis-open.org/wsrf/r-2";
pub(super) const ACTION: &str = "http://docs.oasis-open.org/wsn/fault";

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Code {
    /// The request is wrong, and repeating it does not help.
    Sender,
    /// The request may succeed later.
    Receiver,
    VersionMismatch,
    MustUnderstand(QualifiedName),
}

/// The fault elements. Each has the name of its variant followed by `Fault`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    ResourceUnknown,
    InvalidFilter,
    TopicExpressionDialectUnknown,
    InvalidTopicExpression,
    UnacceptableInitialTerminationTime,
    UnacceptableTerminationTime,
    UnrecognizedPolicyRequest,
    UnsupportedPolicyRequest,
    SubscribeCreationFailed,
    UnableToDestroySubscription,
    PauseFailed,
    ResumeFailed,
    UnableToCreatePullPoint,
    UnableToGetMessages,
    UnableToDestroyPullPoint,
    NoCurrentMessageOnTopic,
}

impl Kind {
    /// The element's name with the prefix `wsnt` or `r`.
    pub(super) fn element(self) -> String {
        let prefix = if self == Self::ResourceUnknown {
            "r"
        } else {
            "wsnt"
        };
        format!("{prefix}:{self:?}Fault")
    }
}

/// The name of an element that a fault refers to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct QualifiedName {
    /// The attribute that declares the prefix of `name`, if it needs one.
    declaration: String,
    name: String,
}

impl QualifiedName {
    pub(super) fn of(element: &Element<'_>) -> Self {
        let (declaration, name) = match (&*element.namespace(), element.local_name()) {
            ("", local) => (String::new(), local.to_owned()),
            _ if element.name.starts_with("xml:") => (String::new(), element.name.to_owned()),
            (namespace, local) => (
                Declaration("q", namespace).to_string(),
                format!("q:{local}"),
            ),
        };
        Self { declaration, name }
    }

    /// An element of WS-BaseNotification that has this name as its content.
    pub(super) fn within(&self, element: &str) -> String {
        let Self { declaration, name } = self;
        format!("<wsnt:{element}{declaration}>{name}</wsnt:{element}>")
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Fault {
    pub(super) code: Code,
    pub(super) reason: String,
    pub(super) kind: Option<Kind>,
    /// The elements that `kind` adds to the base fault.
    extension: Box<str>,
}

impl Fault {
    pub(super) fn new(code: Code, reason: impl Into<String>) -> Self {
        Self {
            code,
            reason: reason.into(),
            kind: None,
            extension: Box::default(),
        }
    }

    pub(super) fn sender(reason: impl Into<String>) -> Self {
        Self::new(Code::Sender, reason)
    }

    pub(super) fn receiver(reason: impl Into<String>) -> Self {
        Self::new(Code::Receiver, reason)
    }

    /// Also for a resource of another user, so that the fault does not reveal whether it exists.
    pub(super) fn unknown_resource() -> Self {
        let reason = "you have no such subscription or pull point: send the request to the address that Subscribe or CreatePullPoint returned";
        Self::sender(reason).or_kind(Kind::ResourceUnknown)
    }

    /// Sets the detail, unless there is one.
    pub(super) fn or_kind(mut self, kind: impl Into<Option<Kind>>) -> Self {
        self.kind = self.kind.or(kind.into());
        self
    }

    pub(super) fn with_extension(mut self, elements: String) -> Self {
        self.extension = elements.into();
        self
    }

    /// The HTTP status that the version's binding prescribes.
    pub(super) fn status(&self, version: Version) -> u16 {
        match (version, &self.code) {
            (Version::V12, Code::Sender) => 400,
            _ => 500,
        }
    }

    pub(super) fn envelope(&self, exchange: &Exchange, now_ms: u64) -> String {
        let version = exchange.version;
        let (mut headers, reason) = (String::new(), Escaped::content(&self.reason));
        let code = match (&self.code, version) {
            (Code::Sender, Version::V11) => "Client",
            (Code::Sender, Version::V12) => "Sender",
            (Code::Receiver, Version::V11) => "Server",
            (Code::Receiver, Version::V12) => "Receiver",
            (Code::VersionMismatch, _) => "VersionMismatch",
            (Code::MustUnderstand(_), Version::V11) => "MustUnderstand",
            (Code::MustUnderstand(QualifiedName { declaration, name }), Version::V12) => {
                headers = format!(r#"<s:NotUnderstood{declaration} qname="{name}"/>"#);
                "MustUnderstand"
            }
        };
        let mut text = exchange.begin(ACTION, &headers);
        let (content, detail) = match version {
            Version::V11 => (
                format!("<faultcode>s:{code}</faultcode><faultstring>{reason}</faultstring>"),
                "detail",
            ),
            Version::V12 => (
                format!(
                    r#"<s:Code><s:Value>s:{code}</s:Value></s:Code><s:Reason><s:Text xml:lang="en">{reason}</s:Text></s:Reason>"#
                ),
                "s:Detail",
            ),
        };
        write!(text, "<s:Fault>{content}").expect("a string grows");
        if let Some(element) = self.kind.map(Kind::element) {
            let (now, extension) = (date_time(now_ms), &self.extension);
            write!(
                text,
                r#"<{detail}><{element} xmlns:bf="{BASE_FAULTS}" xmlns:r="{RESOURCES}"><bf:Timestamp>{now}</bf:Timestamp><bf:Description>{reason}</bf:Description>{extension}</{element}></{detail}>"#
            )
            .expect("a string grows");
        }
        text + "</s:Fault>" + END
    }
}

impl From<replicamq::Error> for Fault {
    fn from(error: replicamq::Error) -> Self {
        match error {
            replicamq::Error::Denied(reason) => Self::sender(reason),
            replicamq::Error::Closed => Self::receiver(
                "the connection to the broker was closed, so the request may or may not have taken effect",
            ),
            other => Self::receiver(other.to_string()),
        }
    }
}
