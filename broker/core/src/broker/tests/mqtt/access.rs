//! Permission rules for sessions, subscriptions and wills.

use super::super::access::{rules, user};
use super::*;

const RULES: [&str; 2] = ["topic:> root root root", "topic:open.> ann,bob - -"];

fn restricted() -> Harness {
    let mut harness = Harness::with(Limits {
        permissions: rules(&RULES),
        ..Limits::default()
    });
    harness.log_in_session(A, "root", CLEAN);
    harness
}

impl Harness {
    fn log_in_session(&mut self, connection: ConnectionId, name: &str, open: Open) -> bool {
        let opened = self.open_as(connection, (name, Some(user(name, &[]))), open);
        opened.is_some()
    }

    fn set_rules(&mut self, lines: &[&str]) {
        let (policies, mut effects) = (self.limits.policies.clone(), Vec::new());
        (self.broker).reconfigure(policies, rules(lines), self.now_ms, &mut effects);
        self.take(effects);
    }

    fn denials(&self) -> usize {
        let refusals = self.refusals.iter();
        refusals
            .filter(|one| matches!(one, Refusal::Denied(_)))
            .count()
    }
}

#[test]
fn an_offline_session_collects_only_readable_topics() {
    let mut harness = restricted();
    let mut secret = publication("secret.x", "retained", 1);
    secret.mqtt.as_mut().unwrap().retain = true;
    harness.publish(A, secret);
    harness.log_in_session(B, "ann", persistent());
    harness.listen(B, "secret.x", at(1));
    harness.listen(B, "g/*.x", at(1));
    assert_eq!(harness.denials(), 2);
    harness.listen(B, "*.x", at(1));
    harness.fail_over(0);
    harness.log_in_session(A, "root", CLEAN);
    harness.publish(A, publication("secret.x", "secret", 1));
    harness.publish(A, publication("open.x", "open", 1));
    harness.set_rules(&RULES[..1]);
    harness.publish(A, publication("open.x", "revoked", 1));
    harness.log_in_session(B, "ann", persistent());
    assert_eq!(harness.texts(), ["open"]);
}

#[test]
fn a_revoked_member_leaves_its_group_and_returns_with_its_right() {
    let mut harness = restricted();
    harness.log_in_session(B, "ann", CLEAN);
    harness.listen(B, "g/open.x", at(1));
    harness.publish(A, publication("open.x", "1", 1));
    harness.delivered();
    harness.set_rules(&RULES[..1]);
    harness.listen(A, "g/open.x", at(1));
    assert_eq!(harness.bodies_of(A), ["1"]);
    harness.delivered();
    harness.set_rules(&RULES);
    harness.leave(A);
    assert_eq!(harness.bodies_of(B), ["1"]);
}

#[test]
fn another_user_can_neither_resume_nor_discard_a_session() {
    let mut harness = restricted();
    harness.log_in_session(B, "ann", persistent());
    harness.leave(B);
    for open in [persistent(), CLEAN] {
        assert_eq!(
            harness.open_as(C, ("ann", Some(user("bob", &[]))), open),
            None
        );
        harness.leave(C);
    }
    assert_eq!((harness.denials(), harness.stored(b'M')), (2, 1));
}

#[test]
fn a_will_needs_the_right_to_write_when_it_is_set_and_when_it_is_published() {
    let mut harness = restricted();
    harness.listen(A, "wills", at(1));
    assert!(!harness.log_in_session(B, "ann", with_will(CLEAN, 0)));
    harness.set_rules(&[RULES[0], "topic:wills - bob bob"]);
    assert!(harness.log_in_session(C, "bob", with_will(CLEAN, 0)));
    harness.set_rules(&RULES);
    harness.leave(C);
    assert!(harness.texts().is_empty());
}
