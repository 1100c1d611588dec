//! Transactions that repeat a rolled-back range, with and without signs that the client redelivered it.

use super::failover::greeting;
use super::*;
use crate::openwire::session::transact::{BEGIN, ROLLBACK};
use crate::openwire::{
    ConsumerInfo, LocalTransactionId, MessageAck, MessageId, TransactionId, TransactionInfo,
};

#[derive(Debug, Clone, Copy)]
enum Step {
    /// A transaction acknowledges a range from this delivery, and rolls back.
    Range(i64),
    Redelivered,
    /// The consumer with this session and number discards an expired message.
    Expired(i64, i64),
}

fn ack(ack_type: i8, first: i64, (session_id, value): (i64, i64)) -> MessageAck {
    let id = |broker_sequence_id| MessageId {
        broker_sequence_id,
        ..MessageId::default()
    };
    MessageAck {
        destination: Some(queue("a")),
        consumer_id: Some(ConsumerId {
            session_id,
            ..consumer(value)
        }),
        ack_type,
        first_message_id: Some(id(first)),
        last_message_id: Some(id(9)),
        ..MessageAck::default()
    }
}

/// The positions of the steps whose transactions fail.
fn failures(library: &str, version: &str, steps: &[Step]) -> Vec<i64> {
    let mut talk = Talk::fresh();
    talk.says(greeting(library, version));
    talk.gets();
    talk.says(introduction(None));
    talk.receipt(0);
    for name in [(1, 1), (1, 2), (2, 1)] {
        talk.says(ConsumerInfo {
            consumer_id: ack(0, 0, name).consumer_id,
            destination: Some(queue("a")),
            prefetch_size: 10,
            ..ConsumerInfo::default()
        });
    }
    let mut failures = Vec::new();
    for (position, step) in (0..).zip(steps) {
        let transaction_id = Some(TransactionId::Local(LocalTransactionId {
            value: position,
            ..LocalTransactionId::default()
        }));
        let info = |operation| TransactionInfo {
            transaction_id: transaction_id.clone(),
            operation,
            ..TransactionInfo::default()
        };
        match *step {
            Step::Range(first) => {
                talk.says(info(BEGIN));
                talk.says(MessageAck {
                    transaction_id: transaction_id.clone(),
                    ..ack(2, first, (1, 1))
                });
                talk.says(info(ROLLBACK))
            }
            Step::Redelivered => talk.says(ack(3, 1, (1, 1))),
            Step::Expired(session, number) => talk.says(ack(6, 9, (session, number))),
        };
        if talk.hears().iter().any(|it| it.starts_with("spoil")) {
            failures.push(position);
        }
    }
    failures
}

#[test]
fn a_range_that_may_not_have_been_redelivered_fails_its_transaction() {
    use Step::{Expired, Range, Redelivered};
    let (own, sibling, unrelated) = (Expired(1, 1), Expired(1, 2), Expired(2, 1));
    for (steps, with_6, with_5) in [
        (vec![Range(1), Range(2)], vec![], vec![]),
        (vec![Range(1), own, Range(2)], vec![], vec![]),
        (vec![own, Range(1), Redelivered, Range(1)], vec![], vec![]),
        (vec![Range(1), own, Redelivered, Range(1)], vec![], vec![]),
        (vec![Range(1), Range(1)], vec![1], vec![]),
        (vec![Range(1), unrelated, Range(1)], vec![2], vec![]),
        (vec![Range(1), own, Range(1)], vec![2], vec![2]),
        (vec![Range(1), sibling, Range(1)], vec![2], vec![2]),
        (
            vec![Range(1), own, Range(1), own, Range(1)],
            vec![2, 4],
            vec![2],
        ),
    ] {
        assert_eq!(failures("ActiveMQ", "6.3.3", &steps), with_6, "{steps:?}");
        assert_eq!(failures("ActiveMQ", "5.17.2", &steps), with_5, "{steps:?}");
        assert_eq!(failures("Other", "7.0.0", &steps), [0; 0], "{steps:?}");
    }
}
