//! What a client does that lost its connection in the middle of transactions, as ActiveMQ's does it.

use super::transact::{local, step};
use super::*;
use crate::openwire::{
    ConsumerInfo, Message, MessageAck, MessageId, ObjectId, ProducerId, RemoveInfo, TransactionId,
};

const BEGIN: i8 = 0;
const COMMIT: i8 = 2;

/// One that has a consumer, and a transaction open.
fn back(transaction: TransactionId) -> Talk {
    let mut talk = Talk::fresh().greeted(offer());
    talk.says(ConnectionInfo {
        failover_reconnect: true,
        ..introduction(None)
    });
    talk.receipt(0);
    talk.receive();
    talk.says(ConsumerInfo {
        base: asks(3),
        consumer_id: Some(consumer(1)),
        destination: Some(queue("a")),
        ..ConsumerInfo::default()
    });
    talk.receipt(1);
    talk.says(step(10, BEGIN, transaction));
    talk.receipt(2);
    talk.receive();
    talk.hears();
    talk.gets();
    talk
}

/// Something that the first session sends.
pub(super) fn sent(command_id: i32, transaction: TransactionId) -> Message {
    let producer = ProducerId {
        connection_id: OWN.into(),
        session_id: 1,
        value: 1,
    };
    Message {
        base: BaseCommand {
            command_id,
            response_required: false,
        },
        message_id: Some(MessageId {
            producer_id: Some(producer.clone()),
            ..MessageId::default()
        }),
        producer_id: Some(producer),
        destination: Some(queue("b")),
        transaction_id: Some(transaction),
        ..Message::default()
    }
}

/// Number 12 was one, and is lost. To commit the rest would be half of it.
#[test]
fn acknowledgements_that_were_lost_take_their_transaction_with_them() {
    let mut talk = back(local(5));
    talk.says(sent(11, local(5)));
    talk.hears();
    talk.says(step(13, COMMIT, local(5)));
    assert_eq!(talk.hears(), ["abort 1"]);
    let told = talk.gets().concat();
    assert!(
        told.contains("correlation_id: 13") && told.contains("TransactionRolledBackException"),
        "{told}"
    );
}

#[test]
fn nothing_was_lost_where_no_number_is_missing() {
    let mut talk = back(local(5));
    talk.says(sent(11, local(5)));
    talk.hears();
    talk.says(step(12, COMMIT, local(5)));
    assert_eq!(talk.hears(), ["commit 1 owed=3"]);
}

/// Others of its connection have said what is missing.
#[test]
fn a_session_without_consumers_has_acknowledged_nothing() {
    let mut talk = back(local(5));
    talk.says(RemoveInfo {
        object_id: Some(ObjectId::Consumer(consumer(1))),
        ..RemoveInfo::default()
    });
    talk.says(sent(11, local(5)));
    talk.hears();
    talk.says(step(13, COMMIT, local(5)));
    assert_eq!(talk.hears(), ["commit 1 owed=3"]);
}

/// The client knows that its messages came again, and that they are acknowledged.
#[test]
fn what_is_acknowledged_now_counts() {
    let mut talk = back(local(5));
    talk.says(sent(11, local(5)));
    talk.says(MessageAck {
        consumer_id: Some(consumer(1)),
        ack_type: 2,
        last_message_id: Some(MessageId::default()),
        transaction_id: Some(local(5)),
        ..MessageAck::default()
    });
    talk.hears();
    talk.says(step(20, COMMIT, local(5)));
    assert_eq!(talk.hears(), ["commit 1 owed=3"]);
}

#[test]
fn a_transaction_that_is_begun_later_is_like_any_other() {
    let mut talk = back(local(5));
    talk.says(step(11, COMMIT, local(5)));
    talk.says(step(12, BEGIN, local(6)));
    talk.says(sent(13, local(6)));
    talk.hears();
    talk.says(step(20, COMMIT, local(6)));
    assert_eq!(talk.hears(), ["commit 2 owed=5"]);
}

#[test]
fn any_session_may_have_acknowledged_for_a_connection_consumer() {
    for (name, expected) in [
        ("a", "abort 1"),
        ("ActiveMQ.Advisory.TempQueue", "commit 1"),
    ] {
        let mut talk = branch::reconnected();
        talk.says(ConsumerInfo {
            consumer_id: Some(ConsumerId {
                session_id: -1,
                ..consumer(1)
            }),
            destination: Some(queue(name)),
            ..ConsumerInfo::default()
        });
        talk.says(step(10, BEGIN, local(5)));
        talk.says(sent(11, local(5)));
        talk.hears();
        talk.says(step(13, COMMIT, local(5)));
        assert!(talk.hears().concat().starts_with(expected), "{name}");
    }
}
