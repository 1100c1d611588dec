//! The predicted number of restorable messages is a lower bound, and a purge deletes only the confirmed range.

use proptest::prelude::*;

use super::harness::{A, B, Harness, limited, message, with_header};
use super::history::{DAY_MS, pass};
use super::operate::{operation, step, whole};
use crate::history::{Operator, Restorable};
use crate::{Action, Limits, Operation, Settings};

const OPERATION: u64 = 7;
const STORE_BYTES: u64 = 400_000;

#[derive(Debug, Clone)]
struct Case {
    /// Runs of messages: their count and their size.
    runs: Vec<(usize, usize)>,
    /// `None` is the default undo.
    history_bytes_max: Option<u64>,
    /// Only the messages of the first run are purged.
    is_selection: bool,
    is_recovered: bool,
    /// The messages that arrive while the dialog is open.
    late: usize,
}

fn cases() -> impl Strategy<Value = Case> {
    let run = (1..40_usize, prop::sample::select(vec![10, 1_000, 15_000]));
    let limit = prop::option::of(20_000..200_000_u64);
    let all = (
        prop::collection::vec(run, 1..4),
        limit,
        any::<[bool; 2]>(),
        0..3_usize,
    );
    all.prop_map(
        |(runs, history_bytes_max, [is_selection, is_recovered], late)| Case {
            runs,
            history_bytes_max,
            is_selection,
            is_recovered,
            late,
        },
    )
}

/// A producer that fills the store stays blocked, with the rest of its messages.
fn filled(case: &Case) -> Harness {
    let settings = Settings {
        history_ms: case.history_bytes_max.map(|_| DAY_MS),
        history_bytes_max: case.history_bytes_max,
        ..Settings::default()
    };
    let mut harness = Harness::connected(Limits {
        store_bytes_max: STORE_BYTES,
        ..limited(&settings)
    });
    for (run, (count, bytes)) in case.runs.iter().enumerate() {
        for _ in 0..*count {
            let message = with_header(
                message("/queue/q", &"x".repeat(*bytes)),
                "run",
                &run.to_string(),
            );
            harness.send_with(A, message, |_| {});
            harness.run();
        }
    }
    if case.is_recovered {
        harness.fail_over(100);
        harness.connect_all();
    }
    harness
}

/// Plans a purge as the confirmation dialog does. Returns the operation and its prediction.
fn open_dialog(harness: &mut Harness, selector: &str) -> (Operation, Restorable) {
    let mut purge = Operation {
        messages_max: 0,
        dry_run: true,
        ..operation(Action::Delete)
    };
    let range = step(harness, &purge).unwrap();
    (purge.to, purge.queue_id, purge.messages_max) = (range.to, range.queue_id, u64::MAX);
    selector.clone_into(&mut purge.selector);
    let selected = (!selector.is_empty()).then(|| whole(harness, purge.clone()).0);
    let plan = harness
        .broker
        .predict_restorable((None, "q".to_owned()), selected);
    purge.dry_run = false;
    purge.operator = Operator {
        operation: OPERATION,
        ..Operator::default()
    };
    (purge, plan.unwrap())
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(96))]

    #[test]
    fn history_keeps_what_was_promised_and_later_messages_stay(case in cases()) {
        let mut harness = filled(&case);
        let (purge, plan) = open_dialog(&mut harness, if case.is_selection { "run = '0'" } else { "" });
        for _ in 0..case.late {
            harness.send_with(B, with_header(message("/queue/q", ""), "run", "0"), |_| {});
        }
        harness.run();
        prop_assert_eq!(whole(&mut harness, purge).0, plan.messages);
        pass(&mut harness, 1_000);
        let kept = harness.broker.restorable_of(OPERATION).restorable;
        // Messages that nobody had sent yet may take the space, and the promise says so.
        let bytes = case.runs.iter().map(|(count, bytes)| count * (bytes + 400)).sum::<usize>();
        if case.late == 0 || bytes < 350_000 {
            prop_assert!(kept >= plan.restorable, "{kept} kept of {plan:?}");
        }
        // One queue may use three quarters of the store. Beyond that, its producer is blocked.
        if (bytes as u64) < STORE_BYTES * 3 / 4 && case.history_bytes_max.is_none() {
            prop_assert_eq!(plan.restorable, plan.messages);
        }
    }
}

#[test]
fn the_promise_is_close_for_messages_of_one_size_and_names_blocked_producers() {
    let case = |count, history_bytes_max| Case {
        runs: vec![(count, 1_000)],
        history_bytes_max,
        is_selection: false,
        is_recovered: false,
        late: 0,
    };
    let (_, plan) = open_dialog(&mut filled(&case(200, Some(120_000))), "");
    assert!((85..100).contains(&plan.restorable), "{plan:?}");
    let (_, plan) = open_dialog(&mut filled(&case(400, None)), "");
    assert!(
        plan.restorable < plan.messages / 2 && plan.limit.contains("producers"),
        "{plan:?}"
    );
}

#[test]
fn a_confirmation_of_an_empty_or_replaced_queue_deletes_nothing() {
    let mut harness = Harness::connected(Limits::default());
    harness.subscribe(B, 1, "q");
    harness.unsubscribe(B, 1);
    let (of_empty, _) = open_dialog(&mut harness, "");
    harness.send(A, "q", "1");
    harness.run();
    assert_eq!(whole(&mut harness, of_empty), (0, 0));
    let (of_replaced, _) = open_dialog(&mut harness, "");
    step(&mut harness, &operation(Action::Forget)).unwrap();
    harness.send(A, "q", "2");
    harness.run();
    assert_eq!(
        (whole(&mut harness, of_replaced), harness.depth("q")),
        ((0, 0), 1)
    );
}
