//! Reports the progress of a route to the status board and the log. A failure that repeats is logged once.

use std::collections::VecDeque;
use std::sync::{Arc, PoisonError};

use replicamq_config::Target;
use replicamq_core::network::RemoteBroker;
use replicamq_transport::clock;

use super::Connector;
use super::board::{DialState, Entry};
use super::dial::Failure;

/// Another broker's error text is cut to this length.
const REASON_CHARS_MAX: usize = 500;

/// Failures are remembered this far back, so that two that alternate are not logged again.
const REMEMBERED_MAX: usize = 8;

const LOG_LINES_MAX: u32 = 300;
const LOG_PERIOD_MS: u64 = 60_000;

/// Limits a connector's log lines, because anyone can announce any number of addresses.
#[derive(Debug, Default)]
pub(super) struct LogBudget {
    lines: u32,
    renewal_ms: u64,
}

impl LogBudget {
    fn take(&mut self, now_ms: u64) -> bool {
        if now_ms >= self.renewal_ms {
            (self.lines, self.renewal_ms) = (LOG_LINES_MAX, now_ms + LOG_PERIOD_MS);
        }
        let left = self.lines.checked_sub(1);
        self.lines = left.unwrap_or(0);
        left.is_some()
    }
}

/// The failures that were logged last.
#[derive(Debug, Default)]
pub(super) struct Logged(VecDeque<String>);

impl Logged {
    /// Remembers `reason`. Numbers are ignored, because ports and ids change with each attempt.
    pub(super) fn is_new(&mut self, reason: &str) -> bool {
        let words = reason.replace(|c: char| c.is_ascii_digit(), "");
        if self.0.contains(&words) {
            return false;
        }
        self.0.truncate(REMEMBERED_MAX - 1);
        self.0.push_front(words);
        true
    }
}

pub(super) struct Report {
    connector: Arc<Connector>,
    entry: Entry,
    addresses: Vec<String>,
    /// The last failure of each address since the route had a bridge.
    failures: Vec<Option<Failure>>,
    logged: Logged,
}

fn printable(reason: &str) -> String {
    let chars = reason.chars().take(REASON_CHARS_MAX);
    chars
        .map(|c| if c.is_control() { ' ' } else { c })
        .collect()
}

fn reason(failure: &Failure) -> String {
    match failure {
        Failure::Unreachable(reason) | Failure::Rejected(reason) => printable(reason),
        Failure::NotAllowed(reason) => (*reason).to_owned(),
        Failure::OwnBroker => "it is this broker".to_owned(),
    }
}

impl Report {
    pub(super) fn new(connector: Arc<Connector>, targets: &[Target]) -> Self {
        let addresses: Vec<String> = targets.iter().map(|it| it.endpoint.to_string()).collect();
        let (board, config) = (&connector.board, &connector.config);
        Self {
            entry: board.add(config, addresses.join(","), DialState::Connecting),
            failures: vec![None; addresses.len()],
            addresses,
            logged: Logged::default(),
            connector,
        }
    }

    fn may_log(&self) -> bool {
        let budget = self.connector.log_budget.lock();
        let mut budget = budget.unwrap_or_else(PoisonError::into_inner);
        budget.take(clock::monotonic_ms())
    }

    fn name(&self) -> &str {
        &self.connector.config.options.name
    }

    /// Shows the route without a bridge.
    fn show(&self, state: DialState, error: String) {
        self.entry.update(|status| {
            status.address = self.addresses.join(",");
            (status.state, status.remote, status.error) = (state, None, error);
        });
    }

    pub(super) fn established(&mut self, index: usize, remote: &RemoteBroker) {
        let address = &self.addresses[index];
        self.entry.update(|status| {
            status.attempts += 1;
            status.address.clone_from(address);
            status.error.clear();
            (status.state, status.remote) = (DialState::Connected, Some(remote.clone()));
        });
        if self.may_log() {
            let (name, broker) = (self.name(), printable(&remote.name));
            tracing::info!("network connector {name} connected to broker {broker:?} at {address}");
        }
        let is_own = |failure: &Failure| *failure == Failure::OwnBroker;
        for failure in &mut self.failures {
            *failure = failure.take().filter(is_own);
        }
        self.logged = Logged::default();
    }

    pub(super) fn lost(&self, index: usize, reason: &str) {
        let (name, address, reason) = (self.name(), &self.addresses[index], printable(reason));
        if self.may_log() {
            tracing::warn!("network connector {name} lost its bridge to {address}: {reason}");
        }
        self.show(DialState::Connecting, reason);
    }

    /// Another route has a bridge to the broker that this one reached last.
    pub(super) fn standby(&self) {
        let error = "on standby: another address of this connector has the bridge to this broker";
        self.show(DialState::Connecting, error.to_owned());
    }

    /// A route fails once all its addresses have: the replicas in a `masterslave:` list always refuse.
    pub(super) fn failed(&mut self, index: usize, failure: Failure) {
        if !matches!(failure, Failure::NotAllowed(_)) {
            self.entry.update(|status| status.attempts += 1);
        }
        self.failures[index] = Some(failure);
        let failures = self.failures.iter().map(Option::as_ref);
        let Some(failures) = failures.collect::<Option<Vec<&Failure>>>() else {
            return;
        };
        let (state, error) = summary(&self.addresses, &failures);
        if self.logged.is_new(&error) && self.may_log() {
            let (name, address) = (self.name(), self.addresses.join(","));
            match state {
                DialState::OwnBroker => {
                    tracing::info!("network connector {name} skips {address}: {error}");
                }
                DialState::NotAllowed => {
                    tracing::warn!("network connector {name} does not dial {address}: {error}");
                }
                _ => tracing::warn!(
                    "network connector {name} cannot connect to {address} and keeps trying: {error}"
                ),
            }
        }
        self.show(state, error);
    }
}

/// The state and error of a route whose addresses have all failed.
fn summary(addresses: &[String], failures: &[&Failure]) -> (DialState, String) {
    let first = failures[0];
    if failures.iter().any(|failure| *failure != first) {
        let each = addresses.iter().zip(failures);
        let each = each.map(|(address, failure)| format!("{address}: {}", reason(failure)));
        return (DialState::Failed, each.collect::<Vec<_>>().join("; "));
    }
    let state = match first {
        Failure::Unreachable(_) | Failure::Rejected(_) => DialState::Failed,
        Failure::NotAllowed(_) => DialState::NotAllowed,
        Failure::OwnBroker => DialState::OwnBroker,
    };
    (state, reason(first))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reason_is_logged_once_even_if_its_numbers_change_or_it_alternates() {
        let mut logged = Logged::default();
        let reasons = [
            "in use by a:50123",
            "timed out",
            "in use by a:612",
            "timed out",
        ];
        assert_eq!(
            reasons.map(|it| logged.is_new(it)),
            [true, true, false, false]
        );
    }

    #[test]
    fn the_log_budget_is_renewed_each_period() {
        let mut budget = LogBudget::default();
        assert!((0..LOG_LINES_MAX).all(|_| budget.take(7)));
        assert!(!budget.take(6 + LOG_PERIOD_MS));
        assert!(budget.take(7 + LOG_PERIOD_MS));
    }

    #[test]
    fn different_failures_are_listed_by_address_on_one_line() {
        let addresses = ["a:1".to_owned(), "b:1".to_owned()];
        let forged = Failure::Rejected("no\nERROR x".to_owned());
        assert_eq!(
            summary(&addresses, &[&Failure::OwnBroker, &forged]),
            (
                DialState::Failed,
                "a:1: it is this broker; b:1: no ERROR x".to_owned()
            )
        );
        assert_eq!(summary(&addresses, &[&forged, &forged]).1, "no ERROR x");
    }
}
