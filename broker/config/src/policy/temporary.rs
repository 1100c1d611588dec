//! Validates a `[[policy]]` table for temporary destinations.

use super::Table;
use crate::origin::Origin;
use crate::refusal::Refusal;

const SETTINGS: &str = "abort_slow_connection abort_slow_consumer_after abort_slow_consumer_when consumer_priority \
    consumers_before_dispatch dead_letter_expired dead_letter_non_persistent dead_letter_queue \
    dead_letter_time_to_live exclusive_consumers pending_bytes_max pending_messages_max prefetch prefetch_extension \
    advisories advisory_body pending_eviction pending_prefetch_percent \
    prioritized strict_order_dispatch temporary time_before_dispatch";

/// Whether a setting can apply to temporary destinations.
pub(crate) fn supports(setting: &str) -> bool {
    SETTINGS.split_whitespace().any(|it| it == setting)
}

impl Table {
    pub(super) fn check_temporary(&self, origin: &Origin) -> Result<(), Refusal> {
        if self.temporary != Some(true) {
            return Ok(());
        }
        if self
            .queue
            .iter()
            .chain(&self.topic)
            .any(|it| it.text != ">")
        {
            let problem = "temporary destinations cannot be selected by name".to_owned();
            return Err(Refusal::at(origin, problem).cure("use the pattern \">\""));
        }
        if let Some(setting) = self.said().find(|it| !supports(it)) {
            let problem = format!("{setting} does not apply to temporary destinations");
            return Err(Refusal::at(origin, problem).cure("remove it from this [[policy]]"));
        }
        Ok(())
    }
}
