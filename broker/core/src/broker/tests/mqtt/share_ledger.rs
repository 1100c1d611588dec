//! The members of a share finish every job, whatever their QoS, packet limits and reconnections.

use std::collections::BTreeSet;

use bytes::Bytes;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::*;

fn member(number: u8) -> ConnectionId {
    ConnectionId(10 + u64::from(number))
}

fn reconnect(harness: &mut Harness, number: u8) {
    harness.step(member(number), Command::Disconnect);
    harness
        .deliveries
        .retain(|it| it.connection != member(number));
    let opened = harness.open_as(member(number), (&number.to_string(), None), persistent());
    for packet_id in opened.unwrap().released {
        harness.mqtt(member(number), Step::Complete(packet_id));
    }
}

fn finish_one(harness: &mut Harness) -> Option<Bytes> {
    let job = harness.deliveries.pop_back()?;
    let (delivery, packet_id) = (job.delivery, fields(&job).packet_id.try_into().unwrap());
    if fields(&job).qos == 2 {
        harness.mqtt(
            job.connection,
            Step::Received {
                delivery,
                packet_id,
            },
        );
        harness.mqtt(job.connection, Step::Complete(packet_id));
    } else {
        harness.accept(&job);
    }
    Some(job.message.body.clone())
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 128, rng_seed: RngSeed::Fixed(63), ..ProptestConfig::default() })]

    #[test]
    fn every_job_is_finished(operations in prop::collection::vec((0..12_u8, 0..3_u8, 1..3_u8), 0..60)) {
        let mut harness = started(Limits::default());
        for number in 0..3 {
            reconnect(&mut harness, number);
            harness.listen(member(number), "g/t", at(2));
        }
        let (mut sent, mut finished) = (BTreeSet::new(), BTreeSet::new());
        for (kind, number, qos) in operations {
            match kind {
                0..=2 => for width in [1, 300, 1, 600, 1, 1] {
                    let job = publication("t", &format!("{:width$}", sent.len()), qos.into());
                    sent.insert(job.body.clone());
                    harness.publish(A, job);
                },
                3..=5 => finished.extend(finish_one(&mut harness)),
                6 => reconnect(&mut harness, number),
                7 => harness.step(member(number), Command::Disconnect),
                8 => _ = harness.mqtt(member(number), Step::LimitPackets(200 * u32::from(qos))),
                9 => harness.listen(member(number), "g/t", at(qos)),
                10 => _ = harness.mqtt(member(qos), Step::Unsubscribe(filter("g/t"))),
                _ => {
                    harness.fail_over(number.into());
                    harness.connect(A, None);
                    reconnect(&mut harness, number);
                }
            }
        }
        for number in 0..3 {
            if !harness.broker.clients.by_id.contains_key(&member(number)) {
                reconnect(&mut harness, number);
            }
        }
        harness.run();
        while let Some(job) = finish_one(&mut harness) {
            finished.insert(job);
            harness.run();
        }
        prop_assert_eq!(sent.difference(&finished).count(), 0);
        prop_assert_eq!(harness.stored(b'm'), 0);
    }
}
