//! Checks a caller's role, and writes the audit lines of administrative changes and denials.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use replicamq_transport::clock;

use super::touched::Touched;
use super::{AdminError, AdminHandle, Caller, Role};
use crate::base::mutex::lock;

/// An operation whose next step has not come by then counts as abandoned.
const STEP_TIMEOUT: Duration = Duration::from_secs(10);

/// Unfinished operations that are added up. The steps of further ones get a line each.
const UNFINISHED_MAX: usize = 256;

/// Longer names and selectors are cut in the log.
const TARGET_BYTES_MAX: usize = 1_024;

/// The audit line of a call with the response `A`. A denial has the same action and object.
pub(super) struct Audit<A> {
    pub(super) action: &'static str,
    pub(super) object: Object,
    pub(super) record: Recorder<A>,
}

/// Logs the outcome of a call that was permitted.
type Recorder<A> = Box<dyn FnOnce(&Steps, Change, Result<&A, &AdminError>) + Send>;

#[derive(Debug)]
pub(super) enum Object {
    /// The first of the objects that the call touches.
    Touched,
    Named(String),
}

impl Object {
    pub(super) fn describe(&self, touched: &[Touched]) -> String {
        match self {
            Self::Touched => touched.first().map(Touched::to_string).unwrap_or_default(),
            Self::Named(name) => name.clone(),
        }
    }
}

impl<T: Into<String>> From<T> for Object {
    fn from(name: T) -> Self {
        Self::Named(name.into())
    }
}

/// For a call that every role may make, and that changes nothing.
pub(super) fn view<A: 'static>() -> Audit<A> {
    denials("view", "the broker")
}

/// Only a denial is logged.
pub(super) fn denials<A: 'static>(action: &'static str, object: impl Into<Object>) -> Audit<A> {
    custom(action, object, |_, _, _| {})
}

/// Every call is logged, with the number of objects that it affected.
pub(super) fn once<A: 'static>(
    action: &'static str,
    object: impl Into<Object>,
    count: fn(&A) -> u64,
) -> Audit<A> {
    custom(action, object, move |_, change, answer| {
        change.record(answer.map(count));
    })
}

pub(super) fn custom<A>(
    action: &'static str,
    object: impl Into<Object>,
    record: impl FnOnce(&Steps, Change, Result<&A, &AdminError>) + Send + 'static,
) -> Audit<A> {
    Audit {
        action,
        object: object.into(),
        record: Box::new(record),
    }
}

/// The object of a call that may be a dry run.
pub(super) fn dry_run(is_dry_run: bool, object: &str) -> String {
    let prefix = if is_dry_run { "(dry run) " } else { "" };
    format!("{prefix}{object}").trim_end().to_owned()
}

/// A change that the caller may make.
#[derive(Debug, Clone)]
#[must_use]
pub(super) struct Change {
    caller: Arc<Caller>,
    action: &'static str,
    target: String,
}

impl Change {
    /// Logs the number of affected objects, or the failure.
    pub(super) fn record(&self, outcome: Result<u64, &AdminError>) {
        match outcome {
            Ok(count) => self.log(Some(count), None, "done"),
            Err(error) => self.log(None, Some(&error.to_string()), "failed"),
        }
    }

    /// A side effect of this change, which gets a line of its own.
    pub(super) fn with_action(&self, action: &'static str) -> Self {
        Self {
            action,
            ..self.clone()
        }
    }

    fn operation(&self) -> Operation {
        let user = self.caller.principal.name.clone();
        (user, self.action, self.target.clone())
    }

    fn log(&self, count: Option<u64>, reason: Option<&str>, outcome: &str) {
        let (user, from) = (self.caller.principal.name.as_str(), self.caller.origin());
        let (via, action, object) = (self.caller.via.as_deref(), self.action, &*self.target);
        if reason.is_some() {
            tracing::warn!(target: "audit", user, from, via, action, object, count, reason, "{outcome}");
        } else {
            tracing::info!(target: "audit", user, from, via, action, object, count, "{outcome}");
        }
    }
}

/// Adds up the steps of long operations, so that each operation gets one line.
#[derive(Debug, Default)]
pub(super) struct Steps(Mutex<BTreeMap<Operation, Tally>>);

/// The user, the action and the target.
type Operation = (String, &'static str, String);

#[derive(Debug)]
struct Tally {
    change: Change,
    count: u64,
    last_step: Instant,
}

impl Steps {
    pub(super) fn has_begun(&self, change: &Change) -> bool {
        let unfinished = lock(&self.0);
        unfinished.contains_key(&change.operation())
    }

    /// `step` is the number of messages and whether the operation is complete.
    pub(super) fn record(&self, change: Change, step: Result<(u64, bool), &AdminError>) {
        let mut unfinished = lock(&self.0);
        let key = change.operation();
        let before = unfinished.remove(&key).map_or(0, |tally| tally.count);
        match step {
            Ok((count, false)) if unfinished.len() < UNFINISHED_MAX => {
                let tally = Tally {
                    change,
                    count: before + count,
                    last_step: clock::now(),
                };
                unfinished.insert(key, tally);
            }
            Ok((count, _)) => change.record(Ok(before + count)),
            Err(error) => change.log(Some(before), Some(&error.to_string()), "failed"),
        }
    }

    /// Logs the operations whose last step is older than `age`.
    fn flush(&self, age: Duration) {
        let mut unfinished = lock(&self.0);
        for (_, tally) in unfinished.extract_if(.., |_, tally| tally.last_step.elapsed() >= age) {
            tally.change.log(Some(tally.count), None, "not completed");
        }
    }

    /// Logs abandoned operations, and never returns.
    pub(super) async fn watch(&self) {
        loop {
            tokio::time::sleep(STEP_TIMEOUT).await;
            self.flush(STEP_TIMEOUT);
        }
    }
}

impl Drop for Steps {
    fn drop(&mut self) {
        self.flush(Duration::ZERO);
    }
}

impl AdminHandle {
    /// Fails unless the caller has any role.
    pub fn require_role(&self) -> Result<(), AdminError> {
        self.require(Role::Monitor, "view", "the broker")
    }

    /// Fails, with an audit line, unless the caller has the role.
    pub fn require(
        &self,
        role: Role,
        action: &'static str,
        target: &str,
    ) -> Result<(), AdminError> {
        if self.caller.has(role) {
            return Ok(());
        }
        let user = &self.caller.principal.name;
        let reason = match self.caller.role {
            Some(own) => format!("{user} has the role {own}, and this needs the role {role}"),
            None if Role::of(
                &self.caller.principal,
                &self.current_config().admin_access.roles,
            )
            .is_some() =>
            {
                format!(
                    "{user} has no role: roles are limited to console users and issuers with a client_id, unless the definitions set user_roles = true"
                )
            }
            None => format!(
                "{user} has no role: add one of the user's groups to admin_groups, operator_groups, team_groups or monitor_groups"
            ),
        };
        Err(self.deny(action, target, &reason))
    }

    /// Fails, with an audit line, if the request may have been forged.
    pub fn require_genuine(&self, action: &'static str, target: &str) -> Result<(), AdminError> {
        match self.caller.read_only {
            Some(reason) => Err(self.deny(action, target, reason)),
            None => Ok(()),
        }
    }

    /// Logs a denial, and returns its error.
    pub fn deny(&self, action: &'static str, target: &str, reason: &str) -> AdminError {
        let change = self.change(action, target.to_owned());
        change.log(None, Some(reason), "denied");
        self.monitor().admin_denials.fetch_add(1, Ordering::Relaxed);
        AdminError::Denied(reason.to_owned())
    }

    pub(super) fn authorize(
        &self,
        role: Role,
        action: &'static str,
        target: String,
    ) -> Result<Change, AdminError> {
        self.require(role, action, &target)?;
        self.require_genuine(action, &target)?;
        Ok(self.change(action, target))
    }

    pub(super) fn change(&self, action: &'static str, mut target: String) -> Change {
        target.truncate(target.floor_char_boundary(TARGET_BYTES_MAX));
        Change {
            caller: Arc::clone(&self.caller),
            action,
            target,
        }
    }
}
