//! The options, output and exit codes of the commands that change definitions.

use std::process::ExitCode;
use std::time::Duration;

use clap::Args;
use replicamq_proto::admin::v1::DefinitionsUpdate;
use tonic::{Code, Request, Response, Status};

use crate::inspect::{Client, Common, counted};
use crate::status::call_within;
use crate::terminal;

/// The master may have to hash thousands of passwords.
const TIMEOUT: Duration = Duration::from_mins(10);
const EXIT_DIFFERENT: u8 = 3;
const EXIT_CONFLICT: u8 = 4;

#[derive(Debug, Args)]
pub(super) struct UpdateArgs {
    /// Check and show the changes, without storing them
    #[arg(long)]
    pub(super) dry_run: bool,

    /// Exit with code 4 unless this is the current version; 0 means that none is stored
    #[arg(long, value_name = "VERSION")]
    pub(super) expected_version: Option<u64>,

    #[command(flatten)]
    common: Common,

    #[arg(skip)]
    is_diff: bool,
}

impl UpdateArgs {
    pub(super) fn diff(common: Common) -> Self {
        Self {
            dry_run: true,
            expected_version: None,
            common,
            is_diff: true,
        }
    }

    pub(super) async fn run<Q>(
        &self,
        request: Q,
        method: impl AsyncFnOnce(&mut Client, Request<Q>) -> Result<Response<DefinitionsUpdate>, Status>,
    ) -> anyhow::Result<ExitCode> {
        let access = self.common.node.access()?;
        let outcome = call_within(
            &access,
            request,
            TIMEOUT,
            async |client, request| match method(client, request).await {
                Err(status) if status.code() == Code::Aborted => Ok(Response::new(Err(status))),
                response => response.map(|response| response.map(Ok)),
            },
        );
        let update = match outcome.await? {
            Ok(update) => update,
            Err(conflict) => {
                terminal::remark(&format!("error: {}", conflict.message()));
                return Ok(ExitCode::from(EXIT_CONFLICT));
            }
        };
        print_warnings(&update);
        let printed = self.common.print(&update, |update| self.describe(update));
        // A reader that stops early, such as `head`, must not hide the differences.
        if self.is_diff && update.changed && printed.as_ref().err().is_none_or(terminal::is_closed)
        {
            return Ok(ExitCode::from(EXIT_DIFFERENT));
        }
        printed.map(|()| ExitCode::SUCCESS)
    }

    fn describe(&self, update: &DefinitionsUpdate) -> Vec<String> {
        let mut lines = Vec::new();
        for change in &update.changes {
            let (action, kind, name) = (&change.action, &change.kind, &change.name);
            lines.push(match kind.as_str() {
                "settings" => format!("{action} {kind}"),
                _ => format!("{action} {kind} {name}"),
            });
            lines.extend(change.details.iter().map(|detail| format!("  {detail}")));
        }
        let changes = counted(update.changes.len() as u64, "change");
        lines.push(match (update.changed, self.dry_run) {
            (false, _) => "No changes.".to_owned(),
            (true, true) => format!("Would store a new version with {changes}."),
            (true, false) => format!("Stored version {} with {changes}.", update.version),
        });
        lines
    }
}

pub(super) fn print_warnings(update: &DefinitionsUpdate) {
    for warning in &update.warnings {
        terminal::remark(&format!("warning: {warning}"));
    }
}
