//! What `browse` reports on stderr, so that stdout holds nothing but messages.

use replicamq_core::Refusal;
use replicamq_protocols::stomp::Frame;

use super::session::SessionError;

/// Whether the broker refused a browser because `queue` does not exist.
pub(super) fn is_missing(error: &SessionError, queue: &str) -> bool {
    let address = queue.to_owned();
    let missing = Refusal::QueueUnknown { address }.to_string();
    error
        .refusal()
        .is_some_and(|(reason, _)| reason.ends_with(&missing))
}

/// Where a dead letter came from and why; `None` for other messages.
pub(super) fn dead_letter_cause(message: &Frame) -> Option<String> {
    let cause = message.header("dlqDeliveryFailureCause")?;
    let id = message.header("message-id").unwrap_or("-");
    let origin = message.header("original-destination").unwrap_or("-");
    Some(format!("dead letter {id} from {origin}: {cause}"))
}
