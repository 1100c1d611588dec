//! The progress and the final counts of an export or import.

use std::time::Duration;

use indicatif::{ProgressBar, ProgressStyle};
use replicamq_proto::archive::v1::{Target, TargetKind};
use replicamq_transport::clock;
use serde::Serialize;

use crate::terminal;

/// The interval of progress lines when stderr is not a terminal.
const LINE_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Debug, Default, Serialize)]
pub(super) struct Row {
    /// `queue`, `durable`, `mqtt_session`, `mqtt_share`, `retained` or `scheduled`.
    kind: &'static str,
    name: String,
    client_id: String,
    topics: String,
    messages: u64,
    /// Entries that an earlier run imported.
    #[serde(skip_serializing_if = "is_zero")]
    already_imported: u64,
    /// Entries that were skipped because the target held them.
    #[serde(skip_serializing_if = "is_zero")]
    already_present: u64,
}

#[expect(
    clippy::trivially_copy_pass_by_ref,
    reason = "serde passes a reference"
)]
fn is_zero(count: &u64) -> bool {
    *count == 0
}

impl Row {
    fn label(&self) -> String {
        match self.kind {
            "queue" => format!("/queue/{}", self.name),
            "durable" => format!("{} ({}:{})", self.topics, self.client_id, self.name),
            "mqtt_session" => format!("MQTT session {}", self.client_id),
            "mqtt_share" => format!("shared MQTT subscription {}", self.name),
            "retained" => "retained messages".to_owned(),
            _ => "scheduled messages".to_owned(),
        }
    }
}

#[derive(Debug, Serialize)]
pub(super) struct Summary {
    targets: Vec<Row>,
    pub(super) messages: u64,
    pub(super) already_imported: u64,
    #[serde(skip_serializing_if = "is_zero")]
    already_present: u64,
    pub(super) warnings: Vec<String>,
    #[serde(skip)]
    verb: &'static str,
    #[serde(skip)]
    bar: ProgressBar,
    #[serde(skip)]
    last_line: std::time::Instant,
}

impl Summary {
    /// `verb` is a past participle, such as "exported".
    pub(super) fn new(verb: &'static str) -> Self {
        let style = ProgressStyle::with_template("{spinner} {human_pos} messages {prefix}");
        let bar = ProgressBar::new_spinner().with_prefix(verb);
        let bar = bar.with_style(style.expect("the template is valid"));
        Self {
            targets: Vec::new(),
            messages: 0,
            already_imported: 0,
            already_present: 0,
            warnings: Vec::new(),
            verb,
            bar: bar.with_finish(indicatif::ProgressFinish::AndClear),
            last_line: clock::now(),
        }
    }

    /// Later counts belong to this target.
    pub(super) fn begin(&mut self, target: &Target) {
        self.targets.push(Row {
            kind: match target.kind() {
                TargetKind::Queue => "queue",
                TargetKind::Durable => "durable",
                TargetKind::MqttSession => "mqtt_session",
                TargetKind::MqttShare => "mqtt_share",
                TargetKind::Retained => "retained",
                TargetKind::Scheduled | TargetKind::Unspecified => "scheduled",
            },
            name: target.name.clone(),
            client_id: target.client_id.clone(),
            topics: target.topics.clone(),
            ..Row::default()
        });
    }

    pub(super) fn count(&mut self, messages: u64, already_imported: u64) {
        let row = self.targets.last_mut().expect("a target has begun");
        row.messages += messages;
        row.already_imported += already_imported;
        self.messages += messages;
        self.already_imported += already_imported;
        self.bar.set_position(self.messages);
        if self.bar.is_hidden() && self.last_line.elapsed() >= LINE_INTERVAL {
            self.last_line = clock::now();
            terminal::remark(&format!("{} so far", self.total()));
        }
    }

    pub(super) fn count_present(&mut self, messages: u64) {
        let row = self.targets.last_mut().expect("a target has begun");
        row.already_present += messages;
        self.already_present += messages;
    }

    /// The name of the current target.
    pub(super) fn current(&self) -> String {
        self.targets.last().map(Row::label).unwrap_or_default()
    }

    fn total(&self) -> String {
        let plural = if self.messages == 1 { "" } else { "s" };
        format!("{} message{plural} {}", self.messages, self.verb)
    }

    /// Prints the counts on stdout, or on stderr if stdout carries the export.
    pub(super) fn print(&self, json: bool, on_stderr: bool) -> anyhow::Result<()> {
        self.bar.finish_and_clear();
        let lines = if json {
            vec![serde_json::to_string(self)?]
        } else {
            self.lines()
        };
        if on_stderr {
            for line in &lines {
                terminal::remark(line);
            }
        } else {
            terminal::print(&lines)?;
        }
        for warning in self.warnings.iter().filter(|_| !json) {
            terminal::remark(&format!("warning: {warning}"));
        }
        Ok(())
    }

    fn lines(&self) -> Vec<String> {
        let mut headings = vec!["DESTINATION", "MESSAGES"];
        headings.extend((self.already_imported > 0).then_some("ALREADY IMPORTED"));
        headings.extend((self.already_present > 0).then_some("ALREADY PRESENT"));
        let cells = |row: &Row| {
            let mut cells = vec![row.label(), row.messages.to_string()];
            cells.extend((self.already_imported > 0).then(|| row.already_imported.to_string()));
            cells.extend((self.already_present > 0).then(|| row.already_present.to_string()));
            cells
        };
        let rows: Vec<Vec<String>> = self.targets.iter().map(cells).collect();
        let mut lines = terminal::table(&headings, &rows);
        lines.push(self.total());
        lines
    }
}
