//! Cron expressions and selectors in ActiveMQ's dialect, and what is stored when the mode changes.

use super::harness::*;
use crate::{Compatibility, Cron, Limits, Schedule, TimeZone};

const MINUTE_MS: u64 = 60_000;
const HOUR_MS: u64 = 60 * MINUTE_MS;
const DAY_MS: u64 = 24 * HOUR_MS;
/// Midnight UTC on the days in 2026 when Oslo's clocks go forward and back, both at 01:00 UTC.
const SPRING_MS: u64 = 1_774_742_400_000;
const AUTUMN_MS: u64 = 1_792_886_400_000;

fn oslo() -> TimeZone {
    TimeZone::parse("CET-1CEST,M3.5.0,M10.5.0/3").unwrap()
}

fn limits(compatibility: Compatibility) -> Limits {
    Limits {
        compatibility,
        time_zone: compatibility.is_activemq().then(oslo),
        ..Limits::default()
    }
}

/// The next three times, counted in `unit_ms` from `from_ms`.
fn times(cron: &Cron, from_ms: u64, unit_ms: u64) -> Vec<u64> {
    let all = std::iter::successors(cron.after(from_ms), |at| cron.after(*at));
    all.take(3).map(|at| (at - from_ms) / unit_ms).collect()
}

#[test]
fn a_step_selects_its_multiples_in_activemq() {
    for (line, unit_ms, native, activemq) in [
        ("0 0 1 */3 *", DAY_MS, [90, 181, 273], [59, 151, 243]),
        ("0 0 */2 * *", DAY_MS, [2, 4, 6], [1, 3, 5]),
        ("0 9-17/2 * * *", HOUR_MS, [9, 11, 13], [10, 12, 14]),
        ("1-59/2 * * * *", MINUTE_MS, [1, 3, 5], [2, 4, 6]),
        ("1,3-9/2 * * * *", MINUTE_MS, [1, 3, 5], [4, 6, 8]),
        ("0 12 * * ?", HOUR_MS, [12, 36, 60], [12, 36, 60]),
        ("0 0 ? * 5", DAY_MS, [1, 8, 15], [1, 8, 15]),
        ("0 22-24 * * *", HOUR_MS, [22, 23, 46], [22, 23, 46]),
    ] {
        let cron = Cron::parse(line).unwrap();
        assert_eq!(times(&cron, 0, unit_ms), native, "{line}");
        assert_eq!(
            times(&cron.in_activemq(None).unwrap(), 0, unit_ms),
            activemq,
            "{line}"
        );
    }
    assert!(
        Cron::parse("5/10 * * * *")
            .unwrap()
            .in_activemq(None)
            .is_err()
    );
}

#[test]
fn daylight_saving_neither_drops_nor_repeats_a_daily_job() {
    for (line, from_ms, minutes) in [
        ("30 2 * * *", SPRING_MS, [90, 1_470, 2_910]),
        ("0 12 * * *", SPRING_MS, [600, 2_040, 3_480]),
        ("30 2 * * *", AUTUMN_MS, [30, 1_530, 2_970]),
        ("30 * * * *", SPRING_MS, [30, 90, 150]),
        ("30 * * * *", AUTUMN_MS, [30, 90, 150]),
    ] {
        let cron = Cron::parse(line)
            .unwrap()
            .in_activemq(Some(&oslo()))
            .unwrap();
        assert_eq!(
            times(&cron, from_ms, MINUTE_MS),
            minutes,
            "{line} from {from_ms}"
        );
    }
}

fn schedule(harness: &mut Harness, line: &str) {
    let schedule = Schedule {
        cron: Some(Cron::parse(line).unwrap()),
        ..Schedule::default()
    };
    harness.send_with(A, message("/queue/q", "x"), |send| {
        send.schedule = Some(schedule);
    });
    harness.run();
}

fn change_mode(harness: &mut Harness, mode: Compatibility) {
    harness.limits = limits(mode);
    harness.fail_over(0);
    harness.connect_all();
}

const CHANGES: [(Compatibility, Compatibility); 2] = [
    (Compatibility::Native, Compatibility::ActiveMq),
    (Compatibility::ActiveMq, Compatibility::Native),
];

#[test]
fn a_stored_schedule_keeps_its_steps_and_its_zone() {
    for ((before, after), expected) in CHANGES.into_iter().zip([[9, 12, 15], [9, 11, 13]]) {
        let mut harness = Harness::connected(limits(before));
        let line = if before.is_activemq() {
            "0 9-15/2 * * *"
        } else {
            "0 9-15/3 * * *"
        };
        schedule(&mut harness, line);
        change_mode(&mut harness, after);
        let mut hours = Vec::new();
        for hour in 1..24 {
            harness.tick(hour * HOUR_MS);
            harness.run();
            harness.tick(hour * HOUR_MS + 1);
            harness.run();
            let all = harness.broker.destinations();
            let depth: u64 = all.iter().map(|queue| queue.depth).sum();
            hours.resize(usize::try_from(depth).unwrap(), hour);
        }
        assert_eq!(hours, expected, "{before:?}");
    }
}

fn subscribe_durably(harness: &mut Harness) {
    harness.connect(D, Some("d"));
    harness.subscribe_with(D, 1, "/topic/t", |subscribe| {
        subscribe.durable = Some("d".to_owned());
        subscribe.selector = Some("kind <> 1".to_owned());
    });
    harness.run();
}

#[test]
fn a_stored_selector_keeps_its_dialect_and_its_messages() {
    for (before, after) in CHANGES {
        let mut harness = Harness::connected(limits(before));
        subscribe_durably(&mut harness);
        let publish = |harness: &mut Harness, body| {
            harness.send_with(
                A,
                with_header(message("/topic/t", body), "kind", "x"),
                |_| {},
            );
            harness.run();
        };
        publish(&mut harness, "before");
        change_mode(&mut harness, after);
        subscribe_durably(&mut harness);
        publish(&mut harness, "after");
        let expected: &[&str] = if before.is_activemq() {
            &["before", "after"]
        } else {
            &[]
        };
        assert_eq!(harness.bodies(), expected, "{before:?}");
    }
}
