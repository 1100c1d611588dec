//! The part of `queue show` that lists the waiting groups of an ordered queue.

use replicamq_proto::admin::v1::{DestinationRequest, DestinationStatus, WaitingGroup};
use serde::Serialize;

use super::{Client, counted, duration, excerpt};
use crate::status::{Access, AskError, call};
use crate::terminal;

const NAME_CHARACTERS_MAX: usize = 60;

#[derive(Debug, Default, Serialize)]
pub(super) struct WaitingGroups {
    waiting_groups: Vec<WaitingGroup>,
}

impl WaitingGroups {
    /// Also updates the totals in `status`, so that they agree with the list.
    pub(super) async fn fetch(
        access: &Access,
        queue: DestinationRequest,
        status: &mut DestinationStatus,
    ) -> Result<Self, AskError> {
        if status.group_waits.is_none_or(|it| it.groups == 0) {
            return Ok(Self::default());
        }
        match call(access, queue, Client::list_waiting_groups).await {
            Ok(found) => {
                status.group_waits = found.totals;
                Ok(Self {
                    waiting_groups: found.groups,
                })
            }
            // The rest of the command needs no login on the broker's own machine.
            Err(error @ (AskError::Login { .. } | AskError::TokenWanted { .. })) => {
                terminal::remark(&format!("cannot list the waiting groups: {error}"));
                Ok(Self::default())
            }
            Err(error) => Err(error),
        }
    }

    /// Empty if no group is listed.
    pub(super) fn lines(&self, status: &DestinationStatus) -> Vec<String> {
        let groups = &self.waiting_groups;
        let Some(totals) = status.group_waits.filter(|_| !groups.is_empty()) else {
            return Vec::new();
        };
        let row = |one: &WaitingGroup| {
            vec![
                excerpt(&one.group, NAME_CHARACTERS_MAX),
                duration(one.waited_ms),
                one.messages_behind.to_string(),
                one.position.to_string(),
                one.message_id.clone(),
                one.summary.clone(),
            ]
        };
        let mut lines = vec![format!(
            "Waiting: {} in {}. The longest waits:",
            counted(totals.messages, "message"),
            counted(totals.groups, "group")
        )];
        let headings = [
            "GROUP",
            "WAITED",
            "BEHIND",
            "POSITION",
            "FIRST MESSAGE",
            "REASON",
        ];
        let rows: Vec<_> = groups.iter().map(row).collect();
        lines.extend(terminal::table(&headings, &rows));
        lines.extend([
            "To end a delay:           replicamq queue retry QUEUE --now --position N --id ID".to_owned(),
            "To dead-letter a message: replicamq queue move QUEUE --dead-letter --position N --id ID".to_owned(),
        ]);
        lines
    }
}
