//! XA branches that are replayed, or whose work is refused.

use replicamq_core::{BranchFault, XaStep};

use super::replay::sent;
use super::transact::{local, step};
use super::*;
use crate::openwire::session::transact::{BEGIN, COMMIT_ONE_PHASE, COMMIT_TWO_PHASE, END, PREPARE};
use crate::openwire::{ConnectionControl, MessageAck, SessionInfo, TransactionId};

fn xid(number: i32) -> Xid {
    Xid::new(number, b"g", b"q").unwrap()
}

fn branch(number: i32) -> TransactionId {
    XaTransactionId::from(&xid(number)).into()
}

pub(super) fn reconnected() -> Talk {
    reconnected_with(offer())
}

fn reconnected_with(terms: Terms) -> Talk {
    let mut talk = Talk::fresh().greeted(terms);
    talk.says(ConnectionControl::default());
    talk.says(ConnectionInfo {
        failover_reconnect: true,
        ..introduction(None)
    });
    talk.receipt(0);
    talk.receive();
    talk.hears();
    talk.gets();
    talk
}

impl Talk {
    fn start(&mut self, command: i32, number: i32) {
        let mut start = step(command, BEGIN, branch(number));
        start.base.response_required = false;
        self.says(start);
    }

    /// Starts, sends and ends, with command ids from ten times the branch's number.
    fn work(&mut self, number: i32) {
        self.start(number * 10, number);
        self.says(sent(number * 10 + 1, branch(number)));
        self.says(step(number * 10 + 2, END, branch(number)));
    }

    /// Answers the XA steps in place of the core, and returns the first word of each command.
    fn core_answers(&mut self, refusal: Option<&Refusal>) -> Vec<String> {
        for command in self.out.commands.clone() {
            let Command::Xa(xa) = command else { continue };
            match refusal.filter(|_| !matches!(xa.step, XaStep::Restart(_))) {
                Some(refusal) => self.refused(Some(xa.receipt.0), refusal.clone()),
                None => self.receipt(xa.receipt.0),
            }
        }
        let first_word = |line: &String| line.split(' ').next().unwrap().to_owned();
        self.hears().iter().map(first_word).collect()
    }

    fn stay_silent(&mut self) {
        for _ in 0..2 {
            self.says(KeepAliveInfo::default());
            self.tick(self.now_ms + 1_000);
        }
    }

    #[track_caller]
    fn assert_fails(&mut self, command: i32, code: i32) {
        let all = self.gets();
        let start = format!("ExceptionResponse {{ correlation_id: {command},");
        let found = all.iter().find(|one| one.starts_with(&start));
        let code = format!("xaErrorCode:{code}");
        assert!(found.is_some_and(|one| one.contains(&code)), "{all:?}");
    }
}

#[test]
fn a_replayed_branch_fails_and_the_next_one_works() {
    for version in [5, VERSION] {
        for operation in [PREPARE, COMMIT_ONE_PHASE] {
            let mut talk = reconnected_with(Terms { version, ..offer() });
            talk.work(1);
            assert_eq!(talk.core_answers(None), ["restart"]);
            assert_eq!(talk.gets(), [""; 0], "`end` waits for the replay");
            talk.stay_silent();
            talk.assert_fails(12, 101);
            talk.says(step(13, operation, branch(1)));
            let (xid, fault) = (Box::new(xid(1)), BranchFault::Unknown);
            talk.core_answers(Some(&Refusal::Branch { xid, fault }));
            talk.assert_fails(13, 101);
            talk.work(2);
            assert_eq!(talk.core_answers(None), ["start", "send", "end"]);
        }
    }
}

#[test]
fn a_replayed_branch_that_is_prepared_commits_without_its_repeated_sends() {
    let mut talk = reconnected();
    talk.work(1);
    talk.says(step(13, PREPARE, branch(1)));
    talk.says(step(14, COMMIT_TWO_PHASE, branch(1)));
    let mut steps = talk.core_answers(None);
    steps.retain(|step| step != "restart");
    assert_eq!(steps, ["prepare", "commit"]);
    assert_eq!(
        talk.gets(),
        [
            "IntegerResponse { correlation_id: 13 }",
            "Response { correlation_id: 14 }"
        ]
    );
}

#[test]
fn finished_branches_neither_fill_the_connection_nor_displace_a_recent_one() {
    let mut talk = reconnected();
    for number in (1..=10_050).rev() {
        talk.work(number);
        assert_eq!(talk.core_answers(None), ["restart"]);
    }
    talk.says(SessionInfo::default());
    talk.assert_fails(100_502, 101);
    talk.says(step(100_503, COMMIT_ONE_PHASE, branch(10_050)));
    talk.assert_fails(100_503, 101);
    talk.core_answers(None);
    talk.work(20_000);
    assert_eq!(talk.core_answers(None), ["start", "send", "end"]);
}

#[test]
fn a_stalled_replay_is_still_a_replay() {
    let mut paused_broker = reconnected();
    paused_broker.tick(START_MS + 5_000);

    let mut partial_frame = reconnected();
    partial_frame.input.extend_from_slice(&[0]);
    partial_frame.receive();
    partial_frame.tick(START_MS + 2_000);
    partial_frame.tick(START_MS + 4_000);
    partial_frame.input.clear();

    let mut older_command = reconnected();
    older_command.work(2);
    older_command.core_answers(None);
    older_command.stay_silent();

    for mut talk in [paused_broker, partial_frame, older_command] {
        talk.work(1);
        assert_eq!(talk.core_answers(None), ["restart"]);
    }
}

#[test]
fn a_start_that_the_core_refuses_fails_the_next_awaited_commands() {
    for (is_early, acknowledges) in [(false, false), (true, false), (false, true), (true, true)] {
        let mut talk = Talk::connected();
        talk.start(10, 1);
        if is_early {
            talk.core_answers(Some(&Refusal::QueueInUse));
        }
        talk.says(sent(11, branch(1)));
        if acknowledges {
            talk.says(MessageAck {
                transaction_id: Some(branch(1)),
                ack_type: 2,
                ..MessageAck::default()
            });
        }
        talk.says(step(13, END, branch(1)));
        talk.core_answers(Some(&Refusal::QueueInUse));
        if acknowledges {
            assert_eq!(
                talk.gets().pop().unwrap(),
                "Response { correlation_id: 13 }"
            );
        } else {
            talk.assert_fails(13, 100);
        }
        talk.says(step(14, PREPARE, branch(1)));
        talk.assert_fails(14, 100);
    }
}

#[test]
fn work_that_the_session_refuses_rolls_back_the_branch_for_all_connections() {
    for has_start in [false, true] {
        let config = SessionConfig {
            transactions_max: 1,
            ..SessionConfig::default()
        };
        let mut talk = Talk::configured(config).connect();
        talk.says(step(2, BEGIN, local(1)));
        talk.hears();
        if has_start {
            talk.start(10, 1);
        }
        talk.says(sent(11, branch(1)));
        talk.says(step(12, END, branch(1)));
        assert_eq!(talk.core_answers(None), ["restart"]);
        talk.assert_fails(12, 100);
    }
}
