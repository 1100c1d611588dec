//! Permission rules: the right that each operation needs, and what wildcards and the broker's own topics reveal.

mod owner;
mod reconfigure;

use std::collections::BTreeSet;
use std::sync::Arc;

use replicamq_proto::store::v1::Message;

use super::harness::*;
use crate::message::header::{USER_ID, header};
use crate::{
    AuditOutcome, ClientAction, Command, ConnectionId, DestinationKind, IdKind, Limits, Pattern,
    Peer, Permission, Permissions, Principal, Refusal, Schedule, Scope, TransactionId,
};

const SCHEDULER: &str = "/topic/ActiveMQ.Scheduler.Management";
/// The system principal.
const ROOT: ConnectionId = D;

/// Each line is `SCOPE READ WRITE ADMIN`, with commas between groups and `-` for none.
pub(super) fn rules(lines: &[&str]) -> Permissions {
    let rule = |line: &&str| {
        let words: Vec<&str> = line.split(' ').collect();
        let groups = |index: usize| words[index].split(',').filter(|group| *group != "-");
        let [read, write, admin] = [1, 2, 3].map(|at| groups(at).map(str::to_owned).collect());
        let destinations = |kind, name| Scope::Destinations(kind, Pattern::parse(name).unwrap());
        let scope = match words[0].split_once(':') {
            Some(("queue", name)) => destinations(DestinationKind::Queue, name),
            Some((_, name)) => destinations(DestinationKind::Topic, name),
            None if words[0] == "temporary" => Scope::Temporary,
            None => Scope::OtherUsers,
        };
        Permission {
            scope,
            read,
            write,
            admin,
        }
    };
    Permissions::new(lines.iter().map(rule).collect())
}

fn restricted(lines: &[&str]) -> Harness {
    let mut harness = Harness::with(Limits {
        permissions: rules(lines),
        ..Limits::default()
    });
    harness.log_in_root();
    harness
}

/// The user is in the group of its own name, and in further ones.
pub(super) fn user(name: &str, groups: &[&str]) -> Arc<Principal> {
    Arc::new(Principal::user(name, [&[name], groups].concat()))
}

impl Harness {
    fn log_in_with(
        &mut self,
        connection: ConnectionId,
        principal: Arc<Principal>,
        client_id: Option<&str>,
        name: Option<&str>,
    ) {
        let connect = Command::Connect {
            client_id: client_id.map(str::to_owned),
            name: name.map(str::to_owned),
            peer: Peer {
                principal: Some(principal),
                kind: name.map_or(crate::ClientKind::Stomp, |_| crate::ClientKind::InProcess),
                ..Peer::of(Some("claimed"))
            },
            receipt: self.receipt(),
        };
        self.step(connection, connect);
    }

    fn log_in(&mut self, connection: ConnectionId, name: &str) {
        self.log_in_with(connection, user(name, &[]), None, None);
    }

    fn log_in_root(&mut self) {
        self.log_in_with(ROOT, Arc::new(Principal::system("root")), None, None);
    }

    fn make(&mut self, connection: ConnectionId, address: &str) {
        let (address, receipt) = (address.to_owned(), None);
        self.step(connection, Command::Create { address, receipt });
    }

    fn remove(&mut self, connection: ConnectionId, address: &str) {
        let (address, receipt) = (address.to_owned(), None);
        self.step(connection, Command::Delete { address, receipt });
    }

    fn register(&mut self, connection: ConnectionId, address: &str) {
        let produce = Command::Produce {
            producer: "p".to_owned(),
            destination: Some(address.to_owned()),
            receipt: None,
        };
        self.step(connection, produce);
    }

    fn request(&mut self, connection: ConnectionId, to: &str, headers: &[(&str, &str)]) {
        let add = |message, (name, value): &(&str, &str)| with_header(message, name, value);
        self.send_with(
            connection,
            headers.iter().fold(message(to, ""), add),
            |_| {},
        );
        self.run();
    }

    fn send_later(&mut self, connection: ConnectionId, to: &str, body: &str) {
        let schedule = Schedule {
            delay_ms: 60_000,
            ..Schedule::default()
        };
        self.send_with(connection, message(to, body), |send| {
            send.schedule = Some(schedule);
        });
    }

    /// Takes the texts of all refusals.
    fn errors(&mut self) -> Vec<String> {
        self.refusals.drain(..).map(|one| one.to_string()).collect()
    }

    fn known_names(&self) -> BTreeSet<String> {
        let all = self.broker.destinations().into_iter();
        all.map(|destination| destination.name).collect()
    }
}

/// Operations of connection A, with each group that they need and the error without it.
type Case = (fn(&mut Harness), &'static [(&'static str, &'static str)]);

const STATISTICS: &str = "ActiveMQ.Statistics.Destination.>";
const ACTION: &str = "AMQ_SCHEDULER_ACTION";

#[rustfmt::skip]
const CASES: &[Case] = &[
    (|h| _ = h.send(A, "q", "x"), &[("w", "write to: queue://q")]),
    (|h| _ = h.send(A, "/topic/t", "x"), &[("w", "write to: topic://t")]),
    (|h| _ = h.send(A, "new", "x"), &[("w", "write to: queue://new"), ("a", "create: queue://new")]),
    (|h| _ = h.send(A, "open.new,topic://t", "x"), &[("w", "write to: topic://t")]),
    (|h| _ = h.send(A, "open.new, new", "x"), &[("w", "write to: queue://new"), ("a", "create: queue://new")]),
    (|h| _ = h.send(A, "/topic/VirtualTopic.v", "x"), &[("w", "write to: topic://VirtualTopic.v")]),
    (|h| _ = h.send(A, "temp-queue://root:1", "x"), &[("w", "write to: temp-queue://root:1")]),
    (|h| h.send_later(A, "q", "x"), &[("w", "write to: queue://q")]),
    (|h| h.send_later(A, "new", "x"), &[("w", "write to: queue://new"), ("a", "create: queue://new")]),
    (|h| {
        h.begin(A, 1);
        h.send_with(A, message("q", "x"), |send| send.transaction = Some(TransactionId(1)));
        h.commit_transaction(A, 1);
    }, &[("w", "write to: queue://q")]),
    (|h| h.register(A, "q"), &[("w", "write to: queue://q")]),
    (|h| h.register(A, "/topic/new"), &[("w", "write to: topic://new"), ("a", "create: topic://new")]),
    (|h| h.register(A, SCHEDULER), &[("w", "write to: topic://ActiveMQ.Scheduler.Management")]),
    (|h| h.make(A, "q"), &[]),
    (|h| h.make(A, "new"), &[("a", "create: queue://new")]),
    (|h| h.make(A, "temp-topic://a:1"), &[("a", "create: temp-topic://a:1")]),
    (|h| h.remove(A, "q"), &[("a", "remove: queue://q")]),
    (|h| h.remove(A, "/topic/t"), &[("a", "remove: topic://t")]),
    (|h| h.subscribe(A, 1, "q"), &[("r", "read from: queue://q")]),
    (|h| h.subscribe(A, 1, "new"), &[("r", "read from: queue://new"), ("a", "create: queue://new")]),
    (|h| h.subscribe(A, 1, "/topic/t"), &[("r", "read from: topic://t")]),
    (|h| h.subscribe(A, 1, "open.new,q"), &[("r", "read from: queue://q")]),
    (|h| h.subscribe(A, 1, ">"), &[("r", "read from: queue://>")]),
    (|h| h.subscribe(A, 1, "/topic/ActiveMQ.Advisory.Queue"), &[("r", "read from: topic://ActiveMQ.Advisory.Queue")]),
    (|h| h.subscribe(A, 1, "Consumer.A.VirtualTopic.v"), &[("r", "read from: queue://Consumer.A.VirtualTopic.v")]),
    (|h| h.subscribe(A, 1, "Consumer.B.VirtualTopic.>"), &[
        ("r", "read from: queue://Consumer.B.VirtualTopic.>"), ("a", "create: queue://Consumer.B.VirtualTopic.>"),
    ]),
    (|h| h.subscribe(A, 1, "/temp-queue/x"), &[
        ("r", "read from: temp-queue://x"), ("a", "create: temp-queue://ID:replicamq-1-1:x"),
    ]),
    (|h| _ = h.subscribe_with(A, 1, "q", |s| s.browse = true), &[("r", "read from: queue://q")]),
    (|h| _ = h.subscribe_with(A, 1, "/topic/t", |s| s.retroactive = true), &[("r", "read from: topic://t")]),
    (|h| _ = h.subscribe_with(A, 1, "/topic/t", |s| s.durable = Some("d".into())), &[("r", "read from: topic://t")]),
    (|h| _ = h.subscribe_with(A, 1, "/topic/t.*", |s| s.durable = Some("d".into())), &[("r", "read from: topic://t.*")]),
    (|h| _ = h.subscribe_with(A, 1, "/topic/t", |s| s.shared = Some("s".into())), &[("r", "read from: topic://t")]),
    (|h| h.request(A, "open.q", &[("reply-to", "/temp-queue/x")]), &[("a", "create: temp-queue://ID:replicamq-1-1:x")]),
    (|h| h.request(A, STATISTICS, &[("reply-to", "open.q")]), &[("w", "write to: queue://ActiveMQ.Statistics.Destination.>")]),
    (|h| h.request(A, "ActiveMQ.Statistics.Broker", &[("reply-to", "new")]), &[
        ("w", "write to: queue://new"), ("a", "create: queue://new"),
    ]),
    (|h| h.request(A, SCHEDULER, &[(ACTION, "REMOVEALL")]), &[("w", "write to: topic://ActiveMQ.Scheduler.Management")]),
    (|h| h.request(A, "ActiveMQ.Scheduler.Management", &[(ACTION, "BROWSE"), ("reply-to", "q")]), &[("w", "write to: queue://q")]),
];

#[test]
fn each_operation_needs_exactly_its_rights() {
    for (index, (operation, needs)) in CASES.iter().enumerate() {
        for bits in 0..8 {
            let all = ["r", "w", "a"].into_iter().enumerate();
            let groups = all.filter_map(|(bit, group)| (bits >> bit & 1 == 1).then_some(group));
            let groups: Vec<&str> = groups.collect();
            let mut harness = restricted(&[
                "queue:> r w a",
                "topic:> r w a",
                "temporary r w a",
                "queue:open.> * * *",
                "queue:ActiveMQ.Statistics.Broker - * -",
                "queue:ActiveMQ.Scheduler.Management - * -",
            ]);
            let topics = ["/topic/t", "/topic/VirtualTopic.v"];
            let queues = [
                "q",
                "open.q",
                "Consumer.A.VirtualTopic.v",
                "temp-queue://root:1",
            ];
            for address in topics.into_iter().chain(queues) {
                harness.make(ROOT, address);
            }
            harness.send(ROOT, "q", "secret");
            harness.log_in_with(A, user("u", &groups), Some("client"), None);
            harness.run();
            let before = (harness.store.clone(), harness.known_names());
            operation(&mut harness);
            harness.run();
            let case = format!("case {index} with {groups:?}");
            let missing = needs.iter().find(|(group, _)| !groups.contains(group));
            let expected = missing.map(|(_, text)| format!("User u is not authorized to {text}"));
            assert_eq!(harness.errors().first(), expected.as_ref(), "{case}");
            if missing.is_some() {
                assert_eq!(
                    (harness.store.clone(), harness.known_names()),
                    before,
                    "{case}"
                );
                assert_eq!(harness.bodies(), [""; 0], "{case}");
                let audit = &harness.audits[0];
                assert_eq!(audit.outcome, AuditOutcome::Denied, "{case}");
                assert_eq!(audit.actor.user, "u", "{case}");
            }
        }
    }
}

#[test]
fn rights_are_the_union_of_matching_rules_and_a_client_without_a_principal_is_anonymous() {
    let mut harness = restricted(&["queue:a.> - - u", "queue:*.b - u,anonymous -"]);
    harness.log_in(A, "u");
    harness.connect(B, None);
    for (connection, to) in [(A, "a.b"), (B, "a.b"), (A, "/topic/a.b"), (B, "a.c")] {
        harness.send(connection, to, "x");
    }
    // Without a rule for them, temporary destinations are open.
    harness.subscribe(B, 1, "/temp-queue/x");
    let expected = [
        "User u is not authorized to write to: topic://a.b",
        "User anonymous is not authorized to write to: queue://a.c",
    ];
    assert_eq!(harness.errors(), expected);
}

#[test]
fn a_wildcard_gets_nothing_from_unreadable_destinations_whenever_they_appear() {
    for kind in ["queue", "topic"] {
        let mut harness = restricted(&[
            &format!("{kind}:old.a u - -"),
            &format!("{kind}:new.a u - -"),
        ]);
        harness.log_in(A, "u");
        let address = |name| format!("/{kind}/{name}");
        harness.make(ROOT, &address("old.a"));
        harness.make(ROOT, &address("old.b"));
        harness.subscribe(A, 1, &address("*.*"));
        for name in ["old.b", "old.a", "new.b", "new.a"] {
            harness.send(ROOT, &address(name), name);
            harness.run();
        }
        assert_eq!(harness.bodies(), ["old.a", "new.a"], "{kind}");
        if kind == "queue" {
            harness.unsubscribe(A, 1);
            harness.subscribe_with(A, 2, "old.*", |subscribe| subscribe.browse = true);
            harness.run();
            assert_eq!(harness.bodies(), ["old.a"]);
        }
        assert_eq!(harness.errors(), [""; 0]);
    }
}

#[test]
fn a_durable_wildcard_needs_the_right_to_all_that_it_can_match() {
    let mut harness = restricted(&["topic:t.a u - -", "topic:ActiveMQ.Advisory.> u - -"]);
    harness.log_in_with(A, user("u", &[]), Some("c"), None);
    let topics = ["t.*", "ActiveMQ.Advisory.>", "ActiveMQ.Advisory.Consumer.>"];
    for (number, topic) in (1..).zip(topics) {
        harness.subscribe_with(A, number, &format!("/topic/{topic}"), |subscribe| {
            subscribe.durable = Some(topic.to_owned());
        });
    }
    let denied = |topic| format!("User u is not authorized to read from: topic://{topic}");
    assert_eq!(harness.errors(), [denied(topics[0]), denied(topics[1])]);
}

#[test]
fn advisories_quote_only_messages_that_the_user_may_read() {
    let mut harness = restricted(&["topic:ActiveMQ.Advisory.> * - -", "queue:own u - -"]);
    harness.log_in(A, "u");
    harness.subscribe(
        A,
        1,
        "/topic/ActiveMQ.Advisory.MessageDelivered.Queue.secret",
    );
    assert_eq!(harness.errors().len(), 1);
    harness.subscribe(A, 2, "/topic/ActiveMQ.Advisory.Expired.>");
    // Its topics exist because of another subscriber.
    harness.subscribe(ROOT, 1, "/topic/ActiveMQ.Advisory.Expired.>");
    for queue in ["secret", "own"] {
        let expires_ms = harness.now_ms + 1;
        let message = Message {
            expires_ms,
            ..message(queue, "x")
        };
        harness.send_with(ROOT, message, |_| {});
    }
    harness.run();
    harness.now_ms += 10;
    harness.subscribe(ROOT, 2, "secret,own");
    harness.run();
    let quoted = |connection| {
        let own = harness
            .deliveries
            .iter()
            .filter(|one| one.connection == connection);
        let about = own.filter_map(|one| one.message.about.as_ref());
        about
            .map(|about| about.destination.clone())
            .collect::<Vec<_>>()
    };
    assert_eq!(quoted(ROOT).len(), 2);
    assert_eq!(quoted(A), ["own"]);
}

#[test]
fn scheduler_management_sees_and_removes_only_the_users_jobs() {
    let management = "topic:ActiveMQ.Scheduler.Management - u -";
    let mut harness = Harness::with(Limits {
        permissions: rules(&[management, "queue:own u u -"]),
        schedule_browse_messages: 2,
        ..Limits::default()
    });
    harness.log_in_root();
    harness.log_in(A, "u");
    for to in ["secret", "secret", "own,secret", "own", "own", "own"] {
        harness.send_later(ROOT, to, to);
    }
    let list = |harness: &mut Harness, connection, reply_to| {
        harness.subscribe(connection, 1, reply_to);
        harness.request(
            connection,
            SCHEDULER,
            &[(ACTION, "BROWSE"), ("reply-to", reply_to)],
        );
        let bodies = harness.bodies_of(connection);
        let first = harness.delivered().remove(0).message;
        (bodies, header(&first, "scheduledJobId").unwrap().to_owned())
    };
    let (bodies, own) = list(&mut harness, A, "/temp-queue/r");
    assert_eq!(bodies, ["own", "own", "own"]);
    let (_, secret) = list(&mut harness, ROOT, "/temp-queue/r");
    for job in [&secret, &own] {
        harness.request(A, SCHEDULER, &[(ACTION, "REMOVE"), ("scheduledJobId", job)]);
    }
    let denied = format!("User u is not authorized to remove the scheduled message: {secret}");
    assert_eq!((harness.errors(), harness.stored(b's')), (vec![denied], 5));
    harness.request(A, SCHEDULER, &[(ACTION, "REMOVEALL")]);
    assert_eq!(harness.stored(b's'), 3);
    let done = |messages| AuditOutcome::Done { messages };
    let outcomes = harness
        .audits
        .iter()
        .map(|audit| audit.outcome)
        .collect::<Vec<_>>();
    assert_eq!(outcomes, [AuditOutcome::Denied, done(1), done(2)]);
}

#[test]
fn a_destination_outlives_idleness_and_failover_if_its_users_cannot_create_it() {
    let mut harness = restricted(&["queue:kept - u -", "topic:kept u - -", "queue:other - u u"]);
    for address in ["kept", "/topic/kept", "other"] {
        harness.make(ROOT, address);
    }
    harness.run();
    for hour in 1..4 {
        harness.tick(hour * 3_600_000);
        harness.run();
    }
    assert_eq!(harness.known_names(), ["kept".to_owned()].into());
    harness.fail_over(0);
    harness.log_in(A, "u");
    harness.send(A, "kept", "x");
    harness.subscribe(A, 1, "/topic/kept");
    assert_eq!(harness.errors(), [""; 0]);
}

#[test]
fn the_user_id_is_the_verified_name_and_a_resend_is_still_a_duplicate() {
    let open = || rules(&["queue:> * * *"]);
    for (populates_user_id, permissions, expected) in [
        (true, Permissions::default(), [Some("u"), None]),
        (false, open(), [None, Some("root")]),
    ] {
        let mut harness = Harness::with(Limits {
            permissions,
            populates_user_id,
            ..Limits::default()
        });
        harness.log_in(A, "u");
        harness.connect(B, None);
        harness.subscribe(B, 1, "q");
        for (connection, id) in [(A, "1"), (A, "1"), (B, "2")] {
            let mut forged = with_header(message("q", "x"), USER_ID, "root");
            forged.id = id.to_owned();
            harness.send_with(connection, forged, |send| {
                (send.duplicate_key, send.id_kind) = (Some(id.to_owned()), IdKind::Key);
            });
            harness.run();
        }
        let delivered = harness.delivered();
        let ids = delivered
            .iter()
            .map(|one| header(&one.message, USER_ID))
            .collect::<Vec<_>>();
        assert_eq!(ids, expected);
    }
}

#[test]
fn an_amqp_message_may_claim_only_the_verified_name() {
    for (populates_user_id, expected) in [(true, &[Some("u")][..]), (false, &[None, None])] {
        let mut harness = Harness::with(Limits {
            populates_user_id,
            ..Limits::default()
        });
        harness.log_in(A, "u");
        harness.subscribe(A, 1, "q");
        for claim in ["root", "u"] {
            let mut claiming = with_header(message("q", "x"), USER_ID, claim);
            claiming.format = replicamq_proto::store::v1::Format::Amqp.into();
            harness.send_with(A, claiming, |_| {});
            harness.run();
        }
        assert_eq!(harness.refusals.len(), usize::from(populates_user_id));
        let delivered = harness.delivered();
        let ids = delivered.iter().map(|one| header(&one.message, USER_ID));
        assert_eq!(ids.collect::<Vec<_>>(), expected);
    }
}

#[test]
fn deletions_are_audited_without_rules() {
    let mut harness = restricted(&[]);
    harness.log_in_with(A, user("u", &[]), Some("c"), None);
    for (to, messages) in [("/topic/a", 3), ("/topic/b", 1)] {
        harness.subscribe_with(A, 1, to, |subscribe| subscribe.durable = Some("d".into()));
        harness.unsubscribe(A, 1);
        for _ in 0..messages {
            harness.send(A, &format!("{to},queue://q"), "x");
        }
        harness.run();
    }
    let (name, receipt) = ("d".to_owned(), None);
    harness.step(A, Command::DeleteDurable { name, receipt });
    harness.remove(A, "q");
    harness.remove(A, "absent");
    assert!(
        !harness
            .refusals
            .iter()
            .any(|one| matches!(one, Refusal::Denied(_)))
    );
    let audits = harness.audits.iter();
    let audits = audits
        .map(|one| (one.action, &*one.target, one.outcome))
        .collect::<Vec<_>>();
    let done = |messages| AuditOutcome::Done { messages };
    let expected = [
        (ClientAction::DeleteSubscription, "c:d", done(3)),
        (ClientAction::DeleteSubscription, "c:d", done(1)),
        (ClientAction::Delete, "queue://q", done(4)),
    ];
    assert_eq!(audits, expected);
}
