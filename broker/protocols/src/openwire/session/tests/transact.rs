//! Local transactions, and branches of distributed ones.

use replicamq_core::BranchFault;

use super::*;
use crate::openwire::{LocalTransactionId, Message, MessageAck, TransactionId, TransactionInfo};

pub(super) fn local(value: i64) -> TransactionId {
    TransactionId::Local(LocalTransactionId {
        value,
        ..LocalTransactionId::default()
    })
}

pub(super) fn branch() -> TransactionId {
    TransactionId::Xa(XaTransactionId {
        format_id: 17,
        global_transaction_id: Some([1].as_slice().into()),
        branch_qualifier: Some([2].as_slice().into()),
    })
}

pub(super) fn step(command: i32, operation: i8, transaction: TransactionId) -> TransactionInfo {
    TransactionInfo {
        base: asks(command),
        transaction_id: Some(transaction),
        operation,
        ..TransactionInfo::default()
    }
}

#[test]
fn a_local_one_ends_with_all_or_nothing() {
    let mut talk = Talk::connected();
    talk.says(step(1, 0, local(5)));
    talk.says(step(2, 0, local(6)));
    assert_eq!(talk.hears(), ["begin 1 owed=1", "begin 2 owed=2"]);
    // A client that connects again repeats it.
    talk.says(step(3, 0, local(5)));
    assert_eq!(talk.gets(), ["Response { correlation_id: 3 }"]);
    talk.says(step(4, 2, local(5)));
    talk.says(step(5, 4, local(6)));
    assert_eq!(talk.hears(), ["commit 1 owed=3", "abort 2 owed=4"]);
    talk.receipt(3);
    talk.receipt(4);
    assert_eq!(
        talk.gets(),
        [
            "Response { correlation_id: 4 }",
            "Response { correlation_id: 5 }"
        ]
    );
}

#[test]
fn hundreds_of_sessions_may_share_a_connection() {
    let mut talk = Talk::connected();
    for number in 1..=1_000 {
        talk.says(step(number, 0, local(number.into())));
        assert_eq!(talk.hears(), [format!("begin {number} owed={number}")]);
    }
}

/// Its client takes it for rolled back.
#[test]
fn one_that_cannot_be_committed_is_gone() {
    let mut talk = Talk::connected();
    talk.says(step(1, 0, local(5)));
    talk.says(step(2, 2, local(5)));
    talk.hears();
    talk.refused(Some(2), Refusal::QueueInUse);
    let told = talk.gets().concat();
    assert!(told.contains("correlation_id: 2"), "{told}");
    assert!(
        told.contains("javax.jms.TransactionRolledBackException"),
        "{told}"
    );
    talk.says(step(3, 0, local(6)));
    assert_eq!(talk.hears(), ["abort 1", "begin 2 owed=3"]);
}

#[test]
fn one_that_nobody_began_is_rolled_back_already() {
    let mut talk = Talk::connected();
    talk.says(step(1, 4, local(5)));
    assert_eq!(talk.gets(), ["Response { correlation_id: 1 }"]);
    talk.says(step(2, 2, local(5)));
    assert!(
        talk.gets()
            .concat()
            .contains("TransactionRolledBackException")
    );
    assert_eq!(talk.hears(), [""; 0]);
}

#[test]
fn a_branch_goes_through_two_phases() {
    const XID: &str = "XID:[17,globalId=01,branchId=02]";
    let mut talk = Talk::connected();
    for (command, operation, heard, answer) in [
        (1, 0, "start 1", "Response { correlation_id: 1 }"),
        (2, 7, "end 1", "Response { correlation_id: 2 }"),
        (3, 1, "prepare", "IntegerResponse { correlation_id: 3 }"),
        (4, 3, "commit", "Response { correlation_id: 4 }"),
        (
            5,
            2,
            "commit in one phase",
            "Response { correlation_id: 5 }",
        ),
        (6, 4, "roll back", "Response { correlation_id: 6 }"),
        (7, 6, "forget", "Response { correlation_id: 7 }"),
    ] {
        talk.says(step(command, operation, branch()));
        assert_eq!(talk.hears(), [format!("{heard} {XID} owed={command}")]);
        talk.receipt(command.unsigned_abs().into());
        assert_eq!(talk.gets(), [answer]);
    }
}

/// Each begins it and ends it, and says what it received only then.
#[test]
fn sessions_may_work_in_a_branch_together() {
    let mut talk = Talk::connected();
    talk.says(step(1, 0, branch()));
    talk.says(step(2, 0, branch()));
    // A client that connects again repeats it.
    talk.says(step(1, 0, branch()));
    talk.says(step(3, 7, branch()));
    let heard = talk.hears().concat();
    assert!(
        heard.contains("start 1") && !heard.contains("end"),
        "{heard}"
    );
    talk.says(step(4, 7, branch()));
    let heard = talk.hears().concat();
    assert!(heard.contains("end 1"), "{heard}");
}

#[test]
fn a_branch_may_have_done_nothing_or_not_be_there() {
    let mut talk = Talk::connected();
    talk.says(step(1, 1, branch()));
    talk.effect(&Effect::ReadOnly {
        connection: Socket(1),
        receipt: Receipt(1),
    });
    assert_eq!(
        talk.gets(),
        ["IntegerResponse { correlation_id: 1, result: 3 }"]
    );
    talk.says(step(2, 3, branch()));
    let TransactionId::Xa(id) = branch() else {
        unreachable!("it is a branch")
    };
    let xid = Box::new(Xid::try_from(&id).unwrap());
    let fault = BranchFault::Unknown;
    talk.refused(Some(2), Refusal::Branch { xid, fault });
    let told = talk.gets().concat();
    assert!(told.contains("javax.transaction.xa.XAException"), "{told}");
    assert!(told.contains("xaErrorCode:-4\""), "{told}");
}

#[test]
fn prepared_branches_are_told() {
    let mut talk = Talk::connected();
    talk.says(TransactionInfo {
        base: asks(1),
        operation: 5,
        ..TransactionInfo::default()
    });
    assert_eq!(talk.hears(), ["recover owed=1"]);
    let TransactionId::Xa(id) = branch() else {
        unreachable!("it is a branch")
    };
    talk.effect(&Effect::Branches {
        connection: Socket(1),
        receipt: Receipt(1),
        xids: vec![Xid::try_from(&id).unwrap()],
    });
    let told = talk.gets().concat();
    assert!(
        told.starts_with(
            "DataArrayResponse { correlation_id: 1, data: [XaTransactionId { format_id: 17"
        ),
        "{told}"
    );
}

/// The client may have sent its commit before it hears of it.
#[test]
fn a_message_that_is_refused_takes_its_transaction_with_it() {
    let mut talk = Talk::connected();
    talk.says(step(1, 0, local(5)));
    talk.hears();
    talk.says(Message {
        transaction_id: Some(local(5)),
        ..Message::default()
    });
    talk.says(MessageAck {
        transaction_id: Some(local(5)),
        consumer_id: Some(consumer(9)),
        ack_type: 2,
        ..MessageAck::default()
    });
    assert_eq!(
        talk.hears(),
        [
            r#"spoil 1 "the message has no destination: set one on the producer or on each message""#,
            r#"spoil 1 "messages were acknowledged after their consumer was closed""#,
        ]
    );
}

/// Else it would stay open, and its transaction manager might ask again and again.
#[test]
fn a_branch_that_cannot_be_committed_is_rolled_back() {
    let mut talk = Talk::connected();
    for (command, operation, owed) in [(1, 1, 1), (2, 2, 3)] {
        talk.says(step(command, operation, branch()));
        talk.hears();
        talk.refused(Some(owed), Refusal::QueueInUse);
        let told = talk.gets().concat();
        assert!(told.contains("javax.transaction.xa.XAException"), "{told}");
        assert!(told.contains("xaErrorCode:100\""), "{told}");
        talk.receive();
        let back = format!(
            "roll back XID:[17,globalId=01,branchId=02] owed={}",
            owed + 1
        );
        assert_eq!(talk.hears(), [back]);
        talk.receipt(owed + 1);
        assert_eq!(talk.gets(), [""; 0]);
    }
}

#[test]
fn a_rollback_succeeds_after_a_refused_begin() {
    let mut talk = Talk::connected();
    talk.says(step(1, 0, local(5)));
    talk.refused(Some(1), Refusal::QueueInUse);
    talk.gets();
    talk.says(step(2, 4, local(5)));
    talk.refused(Some(2), Refusal::TransactionUnknown);
    assert_eq!(talk.gets(), ["Response { correlation_id: 2 }"]);
}
