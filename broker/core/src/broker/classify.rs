//! Classifies commands before the broker runs them.

use crate::api::command::{BodyStep, Command, Disposition};
use crate::api::ids::{Receipt, TransactionId};
use crate::api::mqtt::Step;
use crate::api::network::BridgeCommand;

/// Whether nobody waits for what the command stores: an acknowledgement that
/// asks for no receipt. It may ride with the next batch that somebody waits for.
pub(super) fn is_patient(command: &Command) -> bool {
    match command {
        Command::Written { .. } | Command::Credit { .. } => true,
        Command::Bridge(command) => matches!(**command, BridgeCommand::Confirmed(_)),
        Command::Mqtt(request) => matches!(request.step, Step::Complete(_)),
        Command::Acknowledge(acknowledge) => {
            acknowledge.receipt.is_none()
                && acknowledge.transaction.is_none()
                && acknowledge.disposition == Disposition::Accepted
        }
        Command::Connect { .. }
        | Command::Disconnect
        | Command::Send(_)
        | Command::Subscribe(_)
        | Command::Unsubscribe { .. }
        | Command::DeleteDurable { .. }
        | Command::Durable(_)
        | Command::Create { .. }
        | Command::Delete { .. }
        | Command::Withdraw { .. }
        | Command::Produce { .. }
        | Command::Finish { .. }
        | Command::Begin { .. }
        | Command::Commit { .. }
        | Command::Abort { .. }
        | Command::Spoil { .. }
        | Command::Xa(_)
        | Command::Recover { .. }
        | Command::Body(_)
        | Command::SetPrincipal(_)
        | Command::Lost
        | Command::Flush { .. } => false,
    }
}

/// The transaction that a command adds to.
pub(super) fn transaction_of(command: &Command) -> Option<TransactionId> {
    match command {
        Command::Send(send) => send.transaction,
        Command::Acknowledge(acknowledge) => acknowledge.transaction,
        Command::Spoil { transaction, .. } => Some(*transaction),
        Command::Body(BodyStep::Refuse { transaction, .. }) => *transaction,
        Command::Connect { .. }
        | Command::Disconnect
        | Command::Subscribe(_)
        | Command::Unsubscribe { .. }
        | Command::DeleteDurable { .. }
        | Command::Durable(_)
        | Command::Credit { .. }
        | Command::Create { .. }
        | Command::Delete { .. }
        | Command::Withdraw { .. }
        | Command::Produce { .. }
        | Command::Finish { .. }
        | Command::Written { .. }
        | Command::Begin { .. }
        | Command::Commit { .. }
        | Command::Abort { .. }
        | Command::Xa(_)
        | Command::Recover { .. }
        | Command::Body(_)
        | Command::Bridge(_)
        | Command::Mqtt(_)
        | Command::SetPrincipal(_)
        | Command::Lost
        | Command::Flush { .. } => None,
    }
}

/// The receipt that a command asks for.
pub(crate) fn owed(command: &Command) -> Option<Receipt> {
    match command {
        Command::Connect { receipt, .. }
        | Command::Recover { receipt }
        | Command::Flush { receipt } => Some(*receipt),
        Command::Xa(xa) => Some(xa.receipt),
        Command::Durable(request) => Some(request.receipt),
        Command::Bridge(command) => command.receipt(),
        Command::Mqtt(request) => request.receipt,
        Command::Send(send) => send.receipt,
        Command::Subscribe(subscribe) => subscribe.receipt,
        Command::Acknowledge(acknowledge) => acknowledge.receipt,
        Command::Unsubscribe { receipt, .. }
        | Command::DeleteDurable { receipt, .. }
        | Command::Create { receipt, .. }
        | Command::Delete { receipt, .. }
        | Command::Produce { receipt, .. }
        | Command::Finish { receipt, .. }
        | Command::Begin { receipt, .. }
        | Command::Commit { receipt, .. }
        | Command::Abort { receipt, .. }
        | Command::Body(BodyStep::Refuse { receipt, .. })
        | Command::Spoil { receipt, .. } => *receipt,
        Command::Credit { drained, .. } => *drained,
        Command::Disconnect
        | Command::Written { .. }
        | Command::Withdraw { .. }
        | Command::SetPrincipal(_)
        | Command::Lost
        | Command::Body(_) => None,
    }
}
