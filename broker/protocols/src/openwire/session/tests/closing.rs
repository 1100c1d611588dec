//! Commands that other threads send while a client closes its connection.

use super::replay::sent;
use super::transact::{branch, local, step};
use super::*;
use crate::openwire::session::transact::{COMMIT_ONE_PHASE, ROLLBACK};
use crate::openwire::{ConnectionControl, MessageAck, ObjectId, RemoveInfo, TransactionInfo};

fn removal() -> RemoveInfo {
    RemoveInfo {
        base: asks(2),
        object_id: Some(ObjectId::Connection(ConnectionId { value: OWN.into() })),
        ..RemoveInfo::default()
    }
}

#[test]
fn a_transaction_without_an_id_is_refused_on_an_open_socket() {
    let mut talk = Talk::connected();
    let info = TransactionInfo {
        transaction_id: None,
        ..step(2, ROLLBACK, local(1))
    };
    assert_eq!(talk.says(info), Flow::Read);
    assert!(
        talk.gets()
            .concat()
            .starts_with("ExceptionResponse { correlation_id: 2")
    );
}

#[test]
fn commands_after_the_close_are_answered_and_have_no_effect() {
    let mut closed = Talk::connected();
    closed.says(removal());
    closed.receipt(1);
    closed.receive();
    closed.hears();
    closed.gets();
    let mut reconnected = Talk::fresh().greeted(offer());
    reconnected.says(ConnectionControl::default());
    for mut talk in [closed, reconnected] {
        for (command, expected) in [
            (Structure::from(MessageAck::default()), ""),
            (removal().into(), "Response"),
            (step(3, ROLLBACK, local(1)).into(), "Response"),
            (step(4, ROLLBACK, branch()).into(), "ExceptionResponse"),
            (
                step(5, COMMIT_ONE_PHASE, local(1)).into(),
                "ExceptionResponse",
            ),
            (sent(6, local(1)).into(), "ConnectionError"),
        ] {
            assert_eq!(talk.says(command), Flow::Read);
            assert_eq!(talk.gets().concat().split(' ').next(), Some(expected));
            assert_eq!(talk.hears(), [""; 0]);
        }
    }
}

/// The client discards the refusal, and retries only if the socket closes.
#[test]
fn a_refused_reconnection_still_closes_the_socket() {
    let mut talk = Talk::fresh().greeted(offer());
    talk.says(ConnectionControl::default());
    talk.says(introduction(None));
    talk.refused(Some(0), Refusal::QueueInUse);
    assert_eq!(talk.says(MessageAck::default()), Flow::Close);
}
