//! Subscriptions, XA branches, connection ids and temporary destinations of other users.

use super::*;
use crate::{Decision, XaStep, Xid};

const OPEN: [&str; 3] = ["queue:> * * *", "topic:> * * *", "other_users - - recovery"];

/// Connects with the client id `c`, performs an operation, disconnects, and returns the errors.
fn visit(harness: &mut Harness, name: &str, operation: impl FnOnce(&mut Harness)) -> Vec<String> {
    harness.log_in_with(A, user(name, &[]), Some("c"), None);
    operation(harness);
    harness.run();
    harness.step(A, Command::Disconnect);
    harness.run();
    harness.errors()
}

fn attach(to: &str) -> impl FnOnce(&mut Harness) {
    move |harness| _ = harness.subscribe_with(A, 1, to, |one| one.durable = Some("d".into()))
}

fn delete(harness: &mut Harness) {
    let (name, receipt) = ("d".to_owned(), None);
    harness.step(A, Command::DeleteDurable { name, receipt });
}

#[test]
fn a_durable_subscription_stays_its_owners_after_a_failover() {
    for topic in ["/topic/t.a", "/topic/t.>"] {
        let mut harness = restricted(&OPEN);
        assert_eq!(visit(&mut harness, "alice", attach(topic)), [""; 0]);
        harness.send(ROOT, "/topic/t.a", "x");
        harness.run();
        harness.fail_over(0);
        let denied = |verb| {
            [format!(
                "User bob is not authorized to {verb} another user's subscription: c:d"
            )]
        };
        assert_eq!(visit(&mut harness, "bob", attach(topic)), denied("use"));
        assert_eq!(
            visit(&mut harness, "bob", attach("/topic/other")),
            denied("use")
        );
        assert_eq!(visit(&mut harness, "bob", delete), denied("remove"));
        assert_eq!(harness.bodies(), [""; 0]);
        for name in ["recovery", "alice"] {
            assert_eq!(visit(&mut harness, name, attach(topic)), [""; 0]);
            assert_eq!(harness.bodies(), ["x"]);
        }
        assert_eq!(visit(&mut harness, "alice", delete), [""; 0]);
        assert_eq!(visit(&mut harness, "bob", attach(topic)), [""; 0]);
    }
}

#[test]
fn a_subscription_from_before_the_rules_goes_to_the_first_reader_of_its_topic() {
    let mut harness = restricted(&[]);
    visit(&mut harness, "anyone", attach("/topic/t"));
    harness.limits.permissions = rules(&["topic:t alice,bob - -", "topic:other * * *"]);
    harness.fail_over(0);
    let denied = ["User eve is not authorized to read from: topic://t"];
    assert_eq!(visit(&mut harness, "eve", delete), denied);
    assert_eq!(visit(&mut harness, "eve", attach("/topic/other")), denied);
    assert_eq!(visit(&mut harness, "alice", attach("/topic/t")), [""; 0]);
    harness.fail_over(0);
    assert_eq!(visit(&mut harness, "bob", attach("/topic/t")).len(), 1);
}

#[test]
fn only_one_users_connections_share_a_subscription() {
    for durable in [None, Some("s".to_owned())] {
        let mut harness = restricted(&OPEN);
        for (connection, name) in [(A, "alice"), (B, "alice"), (C, "bob")] {
            harness.log_in(connection, name);
            harness.subscribe_with(connection, 1, "/topic/t", |subscribe| {
                (subscribe.shared, subscribe.durable) = (Some("s".to_owned()), durable.clone());
            });
        }
        let denied = "User bob is not authorized to use another user's subscription: s";
        assert_eq!(harness.errors(), [denied]);
    }
}

#[test]
fn a_branch_is_hidden_from_other_users_in_every_stage() {
    let xid = Xid::new(1, b"g", b"q").unwrap();
    let check = |harness: &mut Harness, is_listed: bool| {
        harness.log_in(B, "bob");
        harness.log_in(C, "recovery");
        let one_phase = true;
        let start = XaStep::Start(TransactionId(1));
        let steps = [start, XaStep::Prepare, XaStep::Commit { one_phase }];
        for step in steps.into_iter().chain([XaStep::Rollback, XaStep::Forget]) {
            harness.xa_step(B, xid.clone(), step);
            let denied = "User bob is not authorized to use another user's transaction";
            assert_eq!(harness.errors(), [format!("{denied}: {xid}")]);
        }
        let listed = [A, B, C].map(|connection| !harness.recover(connection).is_empty());
        assert_eq!(listed, [is_listed, false, is_listed]);
    };
    let restart = |harness: &mut Harness| {
        harness.run();
        harness.fail_over(0);
        harness.log_in(A, "alice");
    };
    let mut harness = restricted(&OPEN);
    harness.log_in(A, "alice");
    harness.xa_step(A, xid.clone(), XaStep::Start(TransactionId(1)));
    harness.send_with(A, message("q", "x"), |send| {
        send.transaction = Some(TransactionId(1));
    });
    check(&mut harness, false);
    harness.xa_step(A, xid.clone(), XaStep::Prepare);
    restart(&mut harness);
    check(&mut harness, true);
    harness.decide_about(&xid, Decision::Commit);
    restart(&mut harness);
    check(&mut harness, true);
    harness.xa_step(C, xid.clone(), XaStep::Forget);
    assert_eq!((harness.errors().len(), harness.recover(A).len()), (0, 0));
}

#[test]
fn only_the_same_user_can_replace_a_connection() {
    let mut harness = restricted(&OPEN);
    for (connection, name) in [(A, "alice"), (B, "bob"), (C, "alice")] {
        harness.log_in_with(connection, user(name, &[]), None, Some("ID:1"));
    }
    let denied = "User bob is not authorized to replace another user's connection: ID:1";
    assert_eq!(harness.errors(), [denied]);
    assert_eq!((&*harness.replaced, harness.audits.len()), (&[A][..], 1));
}

#[test]
fn a_guessed_temporary_name_diverts_no_replies() {
    let mut harness = restricted(&OPEN);
    harness.log_in(A, "alice");
    harness.log_in(B, "bob");
    harness.make(B, "temp-queue://ID:replicamq-1-1:replies");
    harness.request(A, "q", &[("reply-to", "/temp-queue/replies")]);
    assert!(matches!(harness.refusals[..], [Refusal::WrongKind { .. }]));
}

fn visit_in_process(harness: &mut Harness, name: &str) {
    harness.log_in_with(A, Arc::new(Principal::system(name)), Some("c"), None);
    attach("/topic/t")(harness);
    harness.run();
    harness.step(A, Command::Disconnect);
    harness.run();
}

#[test]
fn no_user_name_gives_access_to_the_subscription_of_an_in_process_client() {
    for system in ["system", Principal::GATEWAY] {
        let mut harness = restricted(&OPEN);
        visit_in_process(&mut harness, system);
        harness.fail_over(0);
        for name in ["system", "(system)", Principal::GATEWAY] {
            assert_eq!(visit(&mut harness, name, delete).len(), 1, "{name}");
        }
    }
}

#[test]
fn a_subscription_recorded_for_system_stays_the_users_until_an_in_process_client_attaches() {
    let mut harness = restricted(&OPEN);
    for _ in 0..2 {
        assert_eq!(visit(&mut harness, "system", attach("/topic/t")), [""; 0]);
    }
    visit_in_process(&mut harness, "system");
    assert_eq!(visit(&mut harness, "system", delete).len(), 1);
}
