//! The problems and recent elections in a status report.

use std::time::{Duration, UNIX_EPOCH};

use replicamq_proto::admin::v1 as wire;
use serde::{Deserialize, Serialize};

use crate::terminal::table;

/// The text report shows no more elections than this; the JSON report has all.
const ELECTIONS_SHOWN: usize = 5;

/// A condition that needs an operator's attention.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Problem {
    /// A stable identifier.
    pub code: String,
    /// `critical`, `warning` or `info`.
    pub severity: String,
    pub summary: String,
    pub remedy: String,
}

/// A time without a master, and its outcome.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Election {
    pub epoch: u64,
    /// The winner; empty while the election lasts.
    pub master: String,
    /// Milliseconds since the Unix epoch.
    pub started_ms: u64,
    pub duration_ms: u64,
    pub cause: String,
}

impl From<wire::Problem> for Problem {
    fn from(problem: wire::Problem) -> Self {
        Self {
            code: problem.code,
            severity: problem.severity,
            summary: problem.summary,
            remedy: problem.remedy,
        }
    }
}

impl From<wire::Election> for Election {
    fn from(election: wire::Election) -> Self {
        Self {
            epoch: election.epoch,
            master: election.master,
            started_ms: election.started_ms,
            duration_ms: election.duration_ms,
            cause: election.cause,
        }
    }
}

impl Problem {
    pub(crate) fn lines(problems: &[Self]) -> Vec<String> {
        let lines = problems.iter().flat_map(|one| {
            let summary = format!("{}: {}", one.severity, one.summary);
            [String::new(), summary, format!("  {}", one.remedy)]
        });
        lines.collect()
    }
}

impl Election {
    pub(super) fn lines(elections: &[Self]) -> Vec<String> {
        if elections.is_empty() {
            return Vec::new();
        }
        let rows: Vec<_> = elections
            .iter()
            .take(ELECTIONS_SHOWN)
            .map(Self::cells)
            .collect();
        let mut lines = table(&["ELECTION", "EPOCH", "WINNER", "MS", "CAUSE"], &rows);
        lines.insert(0, String::new());
        lines
    }

    fn cells(&self) -> Vec<String> {
        let started = UNIX_EPOCH + Duration::from_millis(self.started_ms);
        let winner = if self.master.is_empty() {
            "-"
        } else {
            &self.master
        };
        vec![
            humantime::format_rfc3339_seconds(started).to_string(),
            self.epoch.to_string(),
            winner.to_owned(),
            self.duration_ms.to_string(),
            self.cause.clone(),
        ]
    }
}
