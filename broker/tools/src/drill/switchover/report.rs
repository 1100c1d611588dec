//! The output of `drill switchover`. The field names are the interface of `--json`.

use serde::Serialize;

use crate::drill::ledger::Counts;
use crate::drill::summary::{Spread, fixed_line};
use crate::terminal;

const COLUMNS: [(&str, usize); 11] = [
    ("ROUND", 5),
    ("PRIMARY", 24),
    ("SWITCH ms", 9),
    ("ALL ms", 7),
    ("DELIVERY ms", 11),
    ("SENT", 8),
    ("LOST", 5),
    ("DUPLICATED", 10),
    ("REDELIVERED", 11),
    ("REORDERED", 9),
    ("UNKNOWN", 7),
];

/// One round. All times start at the request for the switchover.
#[derive(Debug, Serialize)]
pub(super) struct Row {
    pub(super) round: u32,
    pub(super) old_primary: String,
    pub(super) new_primary: String,
    pub(super) generation: u64,
    /// Until the request was answered.
    pub(super) switched_ms: u64,
    /// Until the new primary had acknowledged a send of every producer.
    pub(super) all_acknowledged_ms: u64,
    /// Until its first delivery.
    pub(super) delivered_ms: u64,
    #[serde(flatten)]
    pub(super) messages: Messages,
}

#[derive(Debug, Clone, Copy, Serialize)]
pub(super) struct Messages {
    sent: u64,
    acknowledged: u64,
    received: u64,
    lost: u64,
    duplicated: u64,
    redelivered: u64,
    reordered: u64,
    unknown: u64,
}

impl From<Counts> for Messages {
    fn from(counts: Counts) -> Self {
        Self {
            sent: counts.sent,
            acknowledged: counts.confirmed,
            received: counts.delivered,
            lost: counts.missing,
            duplicated: counts.duplicated,
            redelivered: counts.redelivered,
            reordered: counts.reordered,
            unknown: counts.unknown,
        }
    }
}

#[derive(Debug, Serialize)]
pub(super) struct Summary {
    rounds: usize,
    switched_ms: Spread,
    all_acknowledged_ms: Spread,
    delivered_ms: Spread,
    #[serde(flatten)]
    messages: Messages,
}

pub(super) fn heading() -> String {
    fixed_line(&COLUMNS.map(|(heading, _)| heading.to_owned()), COLUMNS)
}

impl Row {
    pub(super) fn print(&self, as_json: bool) -> anyhow::Result<()> {
        if as_json {
            return terminal::print(&[serde_json::to_string(self)?]);
        }
        let cells = [
            self.round.to_string(),
            format!("{} > {}", self.old_primary, self.new_primary),
            self.switched_ms.to_string(),
            self.all_acknowledged_ms.to_string(),
            self.delivered_ms.to_string(),
            self.messages.sent.to_string(),
            self.messages.lost.to_string(),
            self.messages.duplicated.to_string(),
            self.messages.redelivered.to_string(),
            self.messages.reordered.to_string(),
            self.messages.unknown.to_string(),
        ];
        terminal::print(&[fixed_line(&cells, COLUMNS)])
    }
}

impl Summary {
    pub(super) fn new(rows: &[Row], counts: Counts) -> Self {
        let spread = |time: fn(&Row) -> u64| Spread::of(rows.iter().map(time));
        Self {
            rounds: rows.len(),
            switched_ms: spread(|row| row.switched_ms),
            all_acknowledged_ms: spread(|row| row.all_acknowledged_ms),
            delivered_ms: spread(|row| row.delivered_ms),
            messages: counts.into(),
        }
    }

    pub(super) fn print(&self, as_json: bool) -> anyhow::Result<()> {
        if as_json {
            return terminal::print(&[serde_json::to_string(self)?]);
        }
        let Messages {
            sent,
            acknowledged,
            received,
            lost,
            duplicated,
            redelivered,
            reordered,
            unknown,
        } = self.messages;
        terminal::print(&[
            String::new(),
            format!("{} rounds", self.rounds),
            self.switched_ms.line("request to swapped roles"),
            self.all_acknowledged_ms
                .line("request to all producers resumed"),
            self.delivered_ms.line("request to first delivery"),
            format!(
                "sent {sent}, acknowledged {acknowledged}, received {received}; lost {lost}, duplicated {duplicated}, reordered {reordered}, unknown {unknown}; redelivered {redelivered}"
            ),
        ])
    }
}
