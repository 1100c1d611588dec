//! Failed Jolokia requests, with the Java exception by which clients recognize each kind.

use replicamq::host::AdminError;
use serde_json::{Value, json};

#[derive(Debug)]
pub(in crate::legacy) struct Failure {
    status: u16,
    exception: &'static str,
    message: String,
}

impl Failure {
    fn new(status: u16, exception: &'static str, message: impl Into<String>) -> Self {
        let message = message.into();
        Self {
            status,
            exception,
            message,
        }
    }

    pub(super) fn invalid(message: impl Into<String>) -> Self {
        Self::new(400, "java.lang.IllegalArgumentException", message)
    }

    pub(super) fn not_a_number(text: &str) -> Self {
        let message = format!("For input string: \"{text}\"");
        Self::new(400, "java.lang.NumberFormatException", message)
    }

    pub(super) fn no_bean(message: impl Into<String>) -> Self {
        Self::new(404, "javax.management.InstanceNotFoundException", message)
    }

    pub(super) fn no_attribute(name: &str) -> Self {
        let message = format!("No such attribute: {name}");
        Self::new(404, "javax.management.AttributeNotFoundException", message)
    }

    pub(super) fn bad_selector(reason: impl Into<String>) -> Self {
        Self::new(500, "javax.jms.InvalidSelectorException", reason)
    }

    /// The value of a failed attribute under `ignoreErrors`.
    pub(super) fn as_value(&self) -> Value {
        format!("ERROR: {} (class {})", self.message, self.exception).into()
    }

    pub(super) fn response(&self) -> Value {
        json!({
            "status": self.status,
            "error_type": self.exception,
            "error": format!("{} : {}", self.exception, self.message),
        })
    }
}

impl From<AdminError> for Failure {
    fn from(error: AdminError) -> Self {
        let message = error.to_string();
        match error {
            AdminError::Invalid(_) => Self::invalid(message),
            AdminError::NotFound(_) => Self::no_bean(message),
            AdminError::Denied(_) => Self::new(403, "java.lang.SecurityException", message),
            AdminError::Refused(_) => Self::new(500, "javax.jms.JMSException", message),
            _ => Self::new(503, "java.lang.IllegalStateException", message),
        }
    }
}
