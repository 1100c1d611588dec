//! Translates the `<slowConsumerStrategy>` of a policy entry.

use crate::activemq::output::{Output, Table, duration};
use crate::activemq::tree::Element;

/// ActiveMQ's default for each of a strategy's times.
const DEFAULT_MS: i64 = 30_000;

const BACKLOGGED: &str = "backlogged";

/// Leaves an unknown strategy unread, so that it is reported.
pub(super) fn translate(strategy: &Element, table: &mut Table, out: &mut Output) {
    let (condition, ms) = match strategy.name.as_str() {
        "abortSlowAckConsumerStrategy" => by_acknowledgements(strategy, out),
        "abortSlowConsumerStrategy" => (BACKLOGGED, by_backlog(strategy, out)),
        _ => return,
    };
    table.set(
        "abort_slow_consumer_after",
        duration(ms.unwrap_or(0)),
        strategy,
    );
    table.set("abort_slow_consumer_when", condition, strategy);
    if condition == BACKLOGGED && ms.is_some() && table.get("queue").is_some() {
        out.warning(strategy, "it aborts a queue consumer whose prefetch stays full while messages wait; ActiveMQ 5.17 does not");
    }
    table.copy_flag("abort_slow_connection", strategy, "abortConnection", out);
    out.only_default(
        strategy,
        "ignoreNetworkConsumers",
        true,
        "bridges are never aborted",
    );
    out.skip(strategy, "name", "it only names an MBean");
}

/// The condition, and the time until a consumer counts as slow plus the time for which it may stay slow.
fn by_acknowledgements(strategy: &Element, out: &mut Output) -> (&'static str, Option<i64>) {
    let condition = match out.flag(strategy, "ignoreIdleConsumers") {
        Some((false, _)) => "idle",
        _ => "stalled",
    };
    let until_slow = number(strategy, "maxTimeSinceLastAck", out).unwrap_or(DEFAULT_MS);
    let checks = number(strategy, "maxSlowCount", out).unwrap_or(0);
    let while_slow = tolerated_ms(strategy, checks, out).filter(|_| until_slow >= 0);
    (
        condition,
        while_slow.map(|ms| ms.saturating_add(until_slow)),
    )
}

/// This strategy's `maxSlowCount` counts how often a consumer became slow, so 1 aborts it at the first check.
fn by_backlog(strategy: &Element, out: &mut Output) -> Option<i64> {
    let count = out.number(strategy, "maxSlowCount");
    if let Some((2.., attribute)) = count {
        out.unsupported(
            attribute,
            "a consumer that catches up in time is not aborted, however often it is slow",
        );
    }
    tolerated_ms(strategy, matches!(count, Some((1, _))).into(), out)
}

/// The shorter of `maxSlowDuration` and `checks` periods, but at least an explicit period. `None` if neither is positive.
fn tolerated_ms(strategy: &Element, checks: i64, out: &mut Output) -> Option<i64> {
    let period = number(strategy, "checkPeriod", out);
    let by_duration = number(strategy, "maxSlowDuration", out).unwrap_or(DEFAULT_MS);
    let by_count = checks.max(0).saturating_mul(period.unwrap_or(DEFAULT_MS));
    let shorter = [by_duration, by_count]
        .into_iter()
        .filter(|ms| *ms > 0)
        .min()?;
    Some(shorter.max(period.unwrap_or(0)))
}

fn number(strategy: &Element, name: &str, out: &mut Output) -> Option<i64> {
    out.number(strategy, name).map(|(value, _)| value)
}
