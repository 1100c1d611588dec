//! Decides whether a MESSAGE frame carries the whole content of its message.

use replicamq_protocols::stomp::{BODY_TYPE_HEADER, Frame};

/// A message whose content is not in its frame, and therefore cannot be printed.
#[derive(Debug, thiserror::Error)]
#[error("cannot print the content of message {id:?}: {reason}")]
pub(super) struct Unprintable {
    id: String,
    reason: String,
}

pub(super) fn check(message: &Frame) -> Result<(), Unprintable> {
    let id = message.header("message-id").unwrap_or_default();
    let error = message.header("transformation-error");
    let reason = match message.header(BODY_TYPE_HEADER) {
        _ if !message.body.is_empty() => return Ok(()),
        Some("text" | "bytes" | "map" | "stream" | "object" | "empty") => return Ok(()),
        Some("opaque-object") => "it is a serialized Java object",
        Some("blob") => "it is a blob message, whose content is stored outside the broker",
        Some(_) => error.unwrap_or("the broker cannot read its body"),
        None if may_be_from_jms(message, id) => {
            "it has no body over STOMP, and this broker does not say whether it is empty or a map, stream or object; upgrade the broker"
        }
        None => match error {
            Some(error) => error,
            None => return Ok(()),
        },
    };
    Err(Unprintable {
        id: id.to_owned(),
        reason: reason.replace(char::is_control, " "),
    })
}

/// JMS clients end an id with session, producer and sequence numbers. A scheduled message may have lost its id.
fn may_be_from_jms(message: &Frame, id: &str) -> bool {
    let numbers = id
        .rsplit(':')
        .take_while(|part| part.parse::<i64>().is_ok());
    numbers.count() >= 3 || message.header("scheduledJobId").is_some()
}

#[cfg(test)]
mod tests {
    use replicamq_protocols::stomp::Verb;

    use super::*;

    fn message(id: &str) -> Frame {
        Frame::new(Verb::Message).with("message-id", id)
    }

    #[test]
    fn the_broker_says_whether_an_empty_body_is_the_whole_content() {
        let typed = |name| check(&message("ID:host-1-2-1:1:1:1:1").with(BODY_TYPE_HEADER, name));
        for name in ["text", "bytes", "object", "empty"] {
            assert!(typed(name).is_ok(), "{name}");
        }
        for name in [
            "opaque-object",
            "blob",
            "unreadable",
            "from-a-later-release",
        ] {
            assert!(typed(name).is_err(), "{name}");
        }
    }

    #[test]
    fn an_older_broker_may_hide_the_content_of_a_jms_message() {
        let jms = || message("ID:host-1-2-1:1:1:1:1");
        assert!(
            check(&jms())
                .unwrap_err()
                .to_string()
                .contains("upgrade the broker")
        );
        assert!(check(&jms().with_body("text")).is_ok());
        assert!(check(&message("ID:replicamq-1-7")).is_ok());
        assert!(check(&message("ID:replicamq-1-7").with("scheduledJobId", "1")).is_err());
    }
}
