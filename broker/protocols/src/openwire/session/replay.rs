//! Transactions of a client that lost its connection.
//!
//! ActiveMQ's client (`ConnectionStateTracker`) begins again with all that it had open, each transaction with
//! what was sent in it, but without what was acknowledged. If it had just done that when the connection broke,
//! its commit follows all the same. Half of the transaction would happen then: what was acknowledged comes
//! again, and is answered twice. That acknowledgements are missing shows in the numbers that the client gives
//! to its commands. And a branch that it begins again may be prepared already, or committed.

use std::collections::BTreeMap;

use replicamq_core::{BranchFault, Receipt, Refusal};

use super::Session;
use super::acknowledge::is_final;
use super::exception::{Class, Exception};
use super::transact::COMMIT_ONE_PHASE;
use crate::openwire::{Message, Structure, TransactionId};

/// So many are told apart from new ones.
const TRANSACTIONS_MAX: usize = 10_000;

/// XA's number for a branch that was rolled back because a connection broke.
const XA_RBCOMMFAIL: i32 = 101;

/// One that was perhaps begun before the break.
#[derive(Debug, Clone, Copy)]
struct Repeated {
    /// The number of the command that began it.
    first: i32,
    /// How many commands belonged to it since, with that one.
    commands: i32,
    /// The session that sent in it.
    session: Option<i64>,
    /// It is stored, and takes nothing any more.
    is_stored: bool,
}

/// What is known of them.
#[derive(Debug, Default)]
pub(super) struct Replay {
    /// The client came back, and has said nothing yet that it never repeats.
    goes_on: bool,
    transactions: BTreeMap<TransactionId, Repeated>,
    /// With this the core tells whether the branch that was begun last is stored. The rest waits for that.
    asked: Option<Receipt>,
    /// Why the token that the client repeated was refused.
    pub(super) token_denial: Option<&'static str>,
}

impl Replay {
    pub(super) fn begin(&mut self) {
        self.goes_on = true;
    }

    /// Whether the client has reconnected and may still be restoring its state.
    pub(super) fn is_restoring(&self) -> bool {
        self.goes_on
    }

    /// Whether nothing may be read before the core has answered.
    pub(super) fn waits(&self) -> bool {
        self.asked.is_some()
    }

    /// The client begins a transaction with this command.
    pub(super) fn note(&mut self, id: &TransactionId, command: i32) {
        if self.goes_on && self.transactions.len() < TRANSACTIONS_MAX {
            let repeated = Repeated {
                first: command,
                commands: 1,
                session: None,
                is_stored: false,
            };
            self.transactions.insert(id.clone(), repeated);
        }
    }

    /// It is a branch, and the core answers with this. Whether it may be one that is stored.
    pub(super) fn ask(&mut self, receipt: Receipt) -> bool {
        self.asked = Some(receipt).filter(|_| self.goes_on);
        self.goes_on
    }

    /// What the client says may belong to one of them, or show that it repeats nothing any more.
    pub(super) fn hear(&mut self, command: &Structure) {
        if !self.goes_on && self.transactions.is_empty() {
            return;
        }
        match command {
            Structure::SessionInfo(_)
            | Structure::ProducerInfo(_)
            | Structure::ConsumerInfo(_)
            | Structure::DestinationInfo(_)
            | Structure::RemoveInfo(_) => {}
            Structure::TransactionInfo(info) => {
                // Of a commit in one phase nobody knows whether it was done, and the client gives up.
                self.goes_on &= info.operation != COMMIT_ONE_PHASE;
                if let Some(id) = &info.transaction_id {
                    self.count(id, None);
                }
            }
            Structure::Message(Message {
                transaction_id: Some(id),
                producer_id,
                ..
            }) => self.count(id, producer_id.as_ref().map(|id| id.session_id)),
            Structure::MessageAck(ack) => {
                self.goes_on = false;
                if let Some(id) = ack.transaction_id.as_ref().filter(|_| is_final(ack)) {
                    self.forget(id);
                }
            }
            _ => self.goes_on = false,
        }
    }

    fn count(&mut self, id: &TransactionId, session: Option<i64>) {
        if let Some(repeated) = self.transactions.get_mut(id) {
            repeated.commands = repeated.commands.wrapping_add(1);
            repeated.session = session.or(repeated.session);
        }
    }

    pub(super) fn is_stored(&self, id: &TransactionId) -> bool {
        let known = self.transactions.get(id);
        known.is_some_and(|repeated| repeated.is_stored)
    }

    pub(super) fn forget(&mut self, id: &TransactionId) {
        self.transactions.remove(id);
    }

    /// The core has taken a branch for a new one, or refused it: then this tells whether it is stored, so
    /// that all is well.
    pub(super) fn answered(
        &mut self,
        receipt: Receipt,
        id: &TransactionId,
        refusal: Option<&Refusal>,
    ) -> bool {
        if self.asked != Some(receipt) {
            return false;
        }
        self.asked = None;
        let is_stored = matches!(
            refusal,
            Some(Refusal::Branch {
                fault: BranchFault::Exists,
                ..
            })
        );
        if let Some(repeated) = self.transactions.get_mut(id) {
            repeated.is_stored = is_stored;
        }
        is_stored
    }
}

impl Session {
    /// A transaction is to be committed or prepared by this command. Refused if its acknowledgements were
    /// lost: then it has to be rolled back.
    pub(super) fn check_whole(
        &mut self,
        id: &TransactionId,
        command: i32,
    ) -> Result<(), Exception> {
        if self.replay.is_stored(id) {
            return Ok(());
        }
        let Some(repeated) = self.replay.transactions.remove(id) else {
            return Ok(());
        };
        let numbers = command.wrapping_sub(repeated.first).wrapping_add(1);
        // A session without consumers has acknowledged nothing.
        let consumes = |session| !self.consumers.of_session(session).is_empty();
        if numbers <= repeated.commands || !repeated.session.is_none_or(consumes) {
            return Ok(());
        }
        let message = format!(
            "{id} was rolled back: the connection was lost after messages were acknowledged in it, and they will be redelivered"
        );
        Err(match id {
            TransactionId::Local(_) => Exception::new(Class::TransactionRolledBack, message),
            TransactionId::Xa(_) => {
                Exception::new(Class::Xa, format!("{message} xaErrorCode:{XA_RBCOMMFAIL}"))
            }
        })
    }
}
