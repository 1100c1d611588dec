//! What a client says of its deliveries, and what the core makes of it.

use replicamq_core::Absent;
use replicamq_core::jms::{Details, Purpose};

use super::*;
use crate::openwire::{
    ConsumerInfo, LocalTransactionId, MessageAck, MessageId, Throwable, TransactionId,
    TransactionInfo,
};

fn delivered(sequence: i64) -> MessageId {
    MessageId {
        broker_sequence_id: sequence,
        ..MessageId::default()
    }
}

fn ack(ack_type: i8, first: i64, last: i64) -> MessageAck {
    MessageAck {
        destination: Some(queue("a")),
        consumer_id: Some(consumer(1)),
        ack_type,
        first_message_id: Some(delivered(first)).filter(|_| first > 0),
        last_message_id: Some(delivered(last)),
        ..MessageAck::default()
    }
}

fn consuming() -> Talk {
    consuming_from(queue("a"), 1)
}

/// A consumer that got this as its first delivery.
fn consuming_from(destination: Destination, delivery: u64) -> Talk {
    let mut talk = Talk::connected();
    talk.says(ConsumerInfo {
        consumer_id: Some(consumer(1)),
        destination: Some(destination),
        prefetch_size: 10,
        ..ConsumerInfo::default()
    });
    talk.receipt(1);
    talk.deliver(1, delivery, 0);
    talk.hears();
    talk.gets();
    talk
}

#[test]
fn each_kind_has_its_meaning() {
    let mut talk = consuming();
    for (ack_type, first, heard) in [
        (0, 3, "credit 1 10 after 7"),
        (1, 3, "poison 1-7 from=3"),
        (2, 3, "accept 1-7 from=3"),
        (2, 7, "accept 1-7"),
        (2, 0, "accept 1-7 from=0"),
        (4, 0, "accept 1-7"),
        (4, 3, "accept 1-7"),
        (6, 7, "expire 1-7"),
    ] {
        talk.says(ack(ack_type, first, 7));
        assert_eq!(talk.hears(), [heard], "{ack_type} {first}");
    }
    // The client delivers them again by itself.
    talk.says(ack(3, 3, 7));
    assert_eq!(details(&mut talk).purpose, Purpose::LocalRedelivery);
    assert_eq!(talk.says(ack(5, 3, 7)), Flow::Close);
}

#[test]
fn the_reason_for_a_dead_letter_is_told() {
    let mut talk = consuming();
    talk.says(MessageAck {
        poison_cause: Some(Box::new(Throwable::new("java.lang.Throwable", "too often"))),
        ..ack(1, 7, 7)
    });
    assert_eq!(
        talk.hears(),
        ["poison 1-7 cause=java.lang.Throwable: too often"]
    );
}

#[test]
fn one_in_a_transaction_belongs_to_it() {
    let mut talk = consuming();
    let transaction = TransactionId::Local(LocalTransactionId {
        value: 4,
        ..LocalTransactionId::default()
    });
    let acknowledges = MessageAck {
        transaction_id: Some(transaction.clone()),
        ..ack(2, 7, 7)
    };
    talk.says(acknowledges.clone());
    assert_eq!(talk.hears(), [""; 0]);
    assert!(
        talk.gets()
            .concat()
            .contains("TransactionRolledBackException")
    );
    talk.says(TransactionInfo {
        transaction_id: Some(transaction),
        ..TransactionInfo::default()
    });
    talk.says(acknowledges);
    assert_eq!(talk.hears(), ["begin 1", "accept 1-7 transaction=1"]);
}

/// It names the delivery that it had before the connection broke, though the message came again since.
#[test]
fn a_client_may_speak_of_what_it_had_before_the_connection_broke() {
    let mut talk = consuming_from(
        Destination {
            kind: DestinationType::Topic,
            ..queue("a")
        },
        7,
    );
    let transaction = TransactionId::Local(LocalTransactionId::default());
    talk.says(TransactionInfo {
        transaction_id: Some(transaction.clone()),
        ..TransactionInfo::default()
    });
    talk.hears();
    let had = |delivery, number| MessageId {
        producer_sequence_id: number,
        ..delivered(delivery)
    };
    for (first, last, heard, heard_outside) in [
        (had(7, 1), had(8, 2), "1-8 from=7", "1-8 from=7"),
        (had(3, 1), had(8, 2), "1-2 from=1", "1-8 from=3"),
        (had(3, 1), had(4, 2), "1-2 from=1", "1-2 from=1"),
        (had(3, 1), had(3, 1), "1-1 from=1", "1-1 from=1"),
    ] {
        let mut acknowledges = MessageAck {
            first_message_id: Some(first),
            last_message_id: Some(last),
            ..ack(2, 0, 0)
        };
        talk.says(acknowledges.clone());
        assert_eq!(talk.hears(), [format!("accept {heard_outside}")]);
        acknowledges.transaction_id = Some(transaction.clone());
        talk.says(acknowledges);
        assert_eq!(talk.hears(), [format!("accept {heard} transaction=1")]);
    }
}

/// It was delivered by a master that is no more, or to a consumer that is closed.
#[test]
fn one_that_comes_too_late_harms_nobody() {
    let mut talk = consuming();
    talk.refused(None, Refusal::DeliveryUnknown);
    assert_eq!(talk.gets(), [""; 0]);
    talk.says(MessageAck {
        base: asks(5),
        consumer_id: Some(consumer(9)),
        ..ack(2, 7, 7)
    });
    assert_eq!(talk.hears(), [""; 0]);
    assert_eq!(talk.gets(), ["Response { correlation_id: 5 }"]);
}

fn details(talk: &mut Talk) -> Details {
    if let Some(Command::Acknowledge(acknowledge)) = talk.out.commands.pop()
        && let Absent::Jms(details) = acknowledge.absent
    {
        return *details;
    }
    panic!("the last command is not a JMS acknowledgement");
}

#[test]
fn only_the_next_acknowledgement_of_the_session_follows_its_refused_and_unawaited_send() {
    for (session_id, persistent, response_required, follows) in [
        (1, true, false, true),
        (2, true, false, false),
        (1, false, false, false),
        (1, true, true, false),
    ] {
        let mut talk = consuming();
        // It has no destination.
        talk.says(crate::openwire::Message {
            base: BaseCommand {
                command_id: 3,
                response_required,
            },
            producer_id: Some(ProducerId {
                connection_id: OWN.into(),
                session_id,
                value: 1,
            }),
            persistent,
            ..Default::default()
        });
        for expected in [follows, false] {
            talk.says(ack(2, 1, 1));
            assert_eq!(details(&mut talk).follows_refused_send, expected);
        }
    }
}

fn dispatched_id(talk: &mut Talk) -> MessageId {
    let frame = talk.decoder.decode(&mut talk.out.write).unwrap();
    let Some(Structure::MessageDispatch(dispatch)) = frame else {
        panic!("{frame:?}");
    };
    dispatch.message.unwrap().message_id.unwrap()
}

fn reject_as_duplicate(talk: &mut Talk, id: &MessageId, class: &str) -> Details {
    let cause = Throwable::new(class, "Suppressing duplicate delivery on connection");
    talk.says(MessageAck {
        poison_cause: Some(Box::new(cause)),
        first_message_id: Some(id.clone()),
        last_message_id: Some(id.clone()),
        ..ack(1, 0, 0)
    });
    details(talk)
}

#[test]
fn only_a_java_client_gets_a_rejected_duplicate_under_another_producer() {
    for (class, is_java) in [("java.lang.Throwable", true), ("BrokerError", false)] {
        let mut talk = consuming();
        talk.deliver(1, 2, 1);
        let original = dispatched_id(&mut talk);
        let rejection = reject_as_duplicate(&mut talk, &original, class);
        assert_eq!(rejection.purpose, Purpose::Duplicate);
        assert_eq!(rejection.keeps_producer_id, !is_java);
        talk.deliver(1, 3, 1);
        let again = dispatched_id(&mut talk);
        assert_eq!(again.to_string(), original.to_string());
        assert_eq!(again.producer_id != original.producer_id, is_java);
        assert!(reject_as_duplicate(&mut talk, &again, class).keeps_producer_id);
    }
}
