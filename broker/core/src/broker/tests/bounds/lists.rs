//! Lists and texts for operators are paged or cut, without an effect on messages.

use std::iter::successors;

use super::*;
use crate::Peer;
use crate::admin::{Destination, Stall};
use crate::broker::tests::access::rules;

fn stalls(harness: &Harness, kind: DestinationKind, name: &str) -> Vec<Stall> {
    let name = name.to_owned();
    harness.broker.stalls(&Destination { kind, name }).unwrap()
}

#[test]
fn searches_and_exports_reach_the_last_of_many_queues_and_subscriptions() {
    let mut harness = Harness::connected(Limits::default());
    harness.connect(D, Some("d"));
    for number in 0..2_003 {
        let name = format!("{number:04}");
        harness.subscribe(B, number, &name);
        harness.subscribe_with(D, number, &format!("/topic/{name}"), |it| {
            it.durable = Some(name);
        });
    }
    fill(&mut harness, "/queue/2002", 1);
    fill(&mut harness, "/topic/2002", 1);
    let broker = &harness.broker;
    let queues = successors(Some(String::new()), |it| broker.next_queue_to_search(it));
    assert!(queues.eq(["", "2000", "2002"]));
    let durables = successors(Some((String::new(), String::new())), |it| {
        broker.next_durable_to_search(it.clone())
    });
    assert!(durables.map(|it| it.1).eq(["", "2000", "2002"]));
    let pages = successors(Some(broker.export_targets(None)), |it| {
        Some(broker.export_targets(Some(it.targets.last()?)))
    });
    assert!(
        pages
            .map(|it| it.targets.len())
            .eq([500; 8].into_iter().chain([6, 0]))
    );
}

#[test]
fn slow_subscribers_that_are_not_named_keep_their_messages() {
    let mut harness = Harness::connected(Limits::default());
    for number in 0..6 {
        harness.subscribe_with(B, number, "/topic/t", |it| it.credit = 1);
    }
    fill(&mut harness, "/topic/t", 2);
    assert_eq!(stalls(&harness, DestinationKind::Topic, "t").len(), 5);
    assert_eq!(drain(&mut harness).len(), 12);
}

#[test]
fn groups_whose_names_are_cut_or_not_listed_keep_their_consumers() {
    let mut harness = Harness::connected(Limits::default());
    for connection in [B, C] {
        harness.subscribe_with(connection, 1, "q", |it| it.credit = 5_000);
    }
    let [first, second] = [(); 2].map(|()| {
        for text in numbered(1_025) {
            let group = "€".repeat(43) + &text;
            harness.send_with(
                A,
                with_header(message("q", &text), "JMSXGroupID", &group),
                |_| {},
            );
        }
        harness.run();
        let shares = [B, C].map(|it| harness.bodies_of(it));
        assert_eq!(harness.delivered().len(), 1_025);
        shares
    });
    assert!(first == second && first.iter().all(|it| !it.is_empty()));
}

#[test]
fn a_message_with_a_long_id_is_named_and_kept_through_many_crashes() {
    let mut harness = Harness::connected(limited(&Settings {
        redeliveries_max: Some(1_000),
        consumer_crashes_max: Some(0),
        ..Settings::default()
    }));
    let id = "€".repeat(86);
    harness.send_with(
        A,
        Message {
            id: id.clone(),
            ..message("q", "x")
        },
        |_| {},
    );
    for _ in 0..70 {
        prefetch_all(&mut harness);
        assert_eq!(harness.delivered()[0].message.id, id);
        harness.step(B, Command::Lost);
        harness.connect(B, None);
    }
    let named = Stall::CrashingMessage {
        id: "€".repeat(85),
        crashes: 70,
    };
    assert!(stalls(&harness, DestinationKind::Queue, "q").contains(&named));
}

#[test]
fn user_names_and_denied_targets_are_cut_between_characters() {
    assert_eq!(Peer::of(Some(&"€".repeat(86))).user, Some("€".repeat(85)));
    let mut harness = Harness::connected(Limits {
        name_bytes_max: 4_000,
        permissions: rules(&["queue:> - - -"]),
        ..Limits::default()
    });
    fill(&mut harness, &"€".repeat(700), 1);
    let [Refusal::Denied(denial)] = &harness.refusals[..] else {
        panic!("{:?}", harness.refusals)
    };
    assert_eq!(denial.target, format!("queue://{}", "€".repeat(697)));
}
