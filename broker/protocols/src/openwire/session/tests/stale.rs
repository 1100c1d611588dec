//! The close of a socket whose client keeps committing a stale copy.

use super::*;
use crate::openwire::session::transact::{BEGIN, COMMIT_ONE_PHASE, END, PREPARE, ROLLBACK};
use crate::openwire::{
    ConsumerInfo, LocalTransactionId, MessageAck, MessageId, TransactionId, TransactionInfo,
};

const POISON: i8 = 1;
const STANDARD: i8 = 2;
const RETRY_MS: u64 = 3_000;

/// A client with three consumers. Each always acknowledges the delivery that has its own number.
struct Client {
    talk: Talk,
    is_xa: bool,
    transactions: u8,
}

impl Client {
    fn new(fault_tolerant: bool, is_xa: bool) -> Self {
        let mut talk = Talk::fresh().greeted(offer());
        talk.says(ConnectionInfo {
            fault_tolerant,
            ..introduction(None)
        });
        talk.receipt(0);
        for value in 1..=3 {
            talk.says(ConsumerInfo {
                consumer_id: Some(consumer(value)),
                destination: Some(queue("a")),
                prefetch_size: 10,
                ..ConsumerInfo::default()
            });
        }
        let mut client = Self {
            talk,
            is_xa,
            transactions: 0,
        };
        client.confirm_all();
        client
    }

    /// Lets the core confirm everything. Returns whether the client was sent anything.
    fn confirm_all(&mut self) -> bool {
        self.talk.receive();
        let owed = self.talk.session.owed.iter();
        let is_commit = |it: &Answer| matches!(it, Answer::Committed(..) | Answer::Prepared(..));
        let due: Vec<_> = owed.filter(|it| !is_commit(it.1)).map(|it| it.0).collect();
        for receipt in due {
            self.talk.receipt(receipt.0);
        }
        self.talk.hears();
        !self.talk.gets().is_empty()
    }

    fn acknowledge(&mut self, ack_type: i8, value: i64, transaction_id: Option<TransactionId>) {
        let id = MessageId {
            broker_sequence_id: value,
            ..MessageId::default()
        };
        self.talk.says(MessageAck {
            destination: Some(queue("a")),
            consumer_id: Some(consumer(value)),
            ack_type,
            first_message_id: Some(id.clone()),
            last_message_id: Some(id),
            message_count: 1,
            transaction_id,
            ..MessageAck::default()
        });
    }

    /// Acknowledges in a new transaction, and requests its end.
    fn attempt(&mut self, value: i64, operation: i8) {
        self.transactions += 1;
        let id = if self.is_xa {
            XaTransactionId::from(&Xid::new(1, &[self.transactions], b"b").unwrap()).into()
        } else {
            TransactionId::Local(LocalTransactionId {
                value: self.transactions.into(),
                ..LocalTransactionId::default()
            })
        };
        let info = |operation| TransactionInfo {
            base: asks(7),
            transaction_id: Some(id.clone()),
            operation,
            ..TransactionInfo::default()
        };
        self.talk.says(info(BEGIN));
        self.acknowledge(STANDARD, value, Some(id.clone()));
        self.talk.says(info(END));
        self.confirm_all();
        self.talk.says(info(operation));
    }

    /// Returns whether the rollback is answered.
    fn roll_back(&mut self, value: i64) -> bool {
        self.attempt(value, ROLLBACK);
        self.confirm_all()
    }

    fn commit(&mut self, value: i64) -> u64 {
        self.attempt(
            value,
            if self.is_xa {
                PREPARE
            } else {
                COMMIT_ONE_PHASE
            },
        );
        self.talk.session.owed.iter().last().unwrap().0.0
    }

    /// Returns how many of the refused commits are answered.
    fn commit_stale(&mut self, times: usize) -> usize {
        let is_answered = |_: &usize| {
            self.talk.now_ms += RETRY_MS;
            let receipt = self.commit(1);
            self.talk.refused(Some(receipt), Refusal::DeliveryUnknown);
            self.confirm_all()
        };
        (0..times).filter(is_answered).count()
    }

    fn is_closed(&self) -> bool {
        self.talk.session.fault() == Some(&Fault::StaleCopies)
    }
}

#[test]
fn only_a_failover_socket_is_closed_and_only_at_the_tenth_refused_commit() {
    for (fault_tolerant, is_xa) in [(true, false), (true, true), (false, false)] {
        let mut client = Client::new(fault_tolerant, is_xa);
        assert_eq!(client.commit_stale(9), 9);
        assert!((0..20).all(|_| client.roll_back(1)));
        assert!(!client.is_closed());
        assert_eq!(client.commit_stale(1), usize::from(!fault_tolerant));
        assert_eq!(client.is_closed(), fault_tolerant);
    }
}

#[test]
fn copies_that_the_client_gives_up_and_other_refusals_close_nothing() {
    let mut client = Client::new(true, false);
    for _ in 0..3 {
        assert_eq!(client.commit_stale(7), 7);
        client.acknowledge(POISON, 1, None);
    }
    for _ in 0..12 {
        let receipt = client.commit(1);
        let reason = "too large".to_owned();
        client
            .talk
            .refused(Some(receipt), Refusal::Unfit { reason });
        assert!(client.confirm_all());
    }
    assert!(!client.is_closed());
}

#[test]
fn the_close_waits_for_rolled_back_copies_and_leaves_no_new_ones() {
    for is_xa in [false, true] {
        let mut client = Client::new(true, is_xa);
        assert!(client.roll_back(2));
        assert_eq!(client.commit_stale(10), 9);
        let receipt = client.commit(3);
        client.talk.receipt(receipt);
        assert!(client.confirm_all(), "a commit that succeeds is answered");
        assert!(!client.roll_back(3));
        assert!(!client.is_closed());
        assert!(!client.roll_back(2));
        assert!(client.is_closed());
    }
}

#[test]
fn the_close_waits_no_longer_than_two_retry_intervals() {
    let mut client = Client::new(true, false);
    client.roll_back(2);
    client.commit_stale(10);
    let due_ms = client.talk.now_ms + 2 * RETRY_MS;
    for now_ms in [due_ms - 1, due_ms] {
        client.talk.tick(now_ms);
        client.confirm_all();
        assert_eq!(client.is_closed(), now_ms == due_ms);
    }
}
