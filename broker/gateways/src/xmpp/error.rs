//! The errors of RFC 6120, and the reasons for which a stream ends.

use std::borrow::Cow;
use std::io;

use replicamq::Error;

/// An error that ends the stream (RFC 6120, section 4.9).
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{condition}: {text}")]
pub(super) struct StreamError {
    /// The name of the condition's element.
    pub(super) condition: &'static str,
    /// An explanation. It is logged, so it quotes no input.
    pub(super) text: Cow<'static, str>,
}

impl StreamError {
    /// Some clients try TLS first on every port, and then connect again for STARTTLS.
    pub(super) const UNEXPECTED_TLS: Self = Self {
        condition: "not-well-formed",
        text: Cow::Borrowed("this port expects an XML stream, not a TLS handshake"),
    };

    pub(super) fn new(condition: &'static str, text: impl Into<Cow<'static, str>>) -> Self {
        let text = text.into();
        Self { condition, text }
    }

    pub(super) fn malformed(text: &'static str) -> Self {
        Self::new("not-well-formed", text)
    }

    pub(super) fn restricted() -> Self {
        let text = "XMPP forbids comments, processing instructions, DTDs and their entities";
        Self::new("restricted-xml", text)
    }

    pub(super) fn limit(what: &str, limit: usize) -> Self {
        let text = format!("{what} exceeds the limit of {limit}");
        Self::new("policy-violation", text)
    }
}

/// The refusal of one stanza (RFC 6120, section 8.3).
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct StanzaError {
    /// The `type` attribute, which tells the client whether to retry.
    pub(super) kind: &'static str,
    pub(super) condition: &'static str,
    pub(super) text: Cow<'static, str>,
}

impl StanzaError {
    pub(super) fn new(
        kind: &'static str,
        condition: &'static str,
        text: impl Into<Cow<'static, str>>,
    ) -> Self {
        Self {
            kind,
            condition,
            text: text.into(),
        }
    }

    pub(super) fn bad_request(text: &'static str) -> Self {
        Self::new("modify", "bad-request", text)
    }

    pub(super) fn bad_jid(text: &'static str) -> Self {
        Self::new("modify", "jid-malformed", text)
    }

    pub(super) fn unavailable(text: &'static str) -> Self {
        Self::new("cancel", "service-unavailable", text)
    }

    /// Translates the broker's refusal. Any other error leaves the outcome unknown, and ends the stream.
    pub(super) fn of_broker(error: Error) -> Result<Self, End> {
        match error {
            Error::Denied(text) => Ok(Self::new("auth", "forbidden", text)),
            Error::Refused(text) | Error::QuotaExceeded(text) => {
                Ok(Self::new("wait", "resource-constraint", text))
            }
            _ => Err(End::closed_by_broker()),
        }
    }
}

/// Why a stream ends.
#[derive(Debug, thiserror::Error)]
pub(super) enum End {
    #[error("the client closed the stream")]
    Closed,
    #[error(transparent)]
    Error(#[from] StreamError),
    #[error(transparent)]
    Socket(#[from] io::Error),
    #[error("the client stopped reading")]
    Stalled,
}

impl End {
    pub(super) fn closed_by_broker() -> Self {
        let text = "the broker closed the connection; unconfirmed messages may be lost";
        StreamError::new("reset", text).into()
    }
}
