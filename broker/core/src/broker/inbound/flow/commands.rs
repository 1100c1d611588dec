//! Which commands wait behind a blocked send, and the memory that they take meanwhile.

use prost::Message as _;

use crate::api::command::Command;
use crate::api::mqtt::Step;
use crate::state::connection::Connection;
use crate::state::connection::behavior::OnBlockedSend;
use crate::state::entry::cost;

/// Behind which of a connection's lines a command waits.
pub(super) fn line(connection: &Connection, command: &Command) -> Option<usize> {
    match connection.behavior.blocked_send {
        OnBlockedSend::Publications => {
            // Its publications stay in order across topics. A PUBREL must not overtake a repetition of its PUBLISH.
            let mut waiting = connection.waiting.first()?.commands.iter();
            let is_behind = match released_id(command) {
                Some(id) => waiting.any(|one| has_packet_id(&one.command, id)),
                None => sends_to(command).is_some(),
            };
            is_behind.then_some(0)
        }
        OnBlockedSend::SameDestination => {
            let destination = sends_to(command)?;
            let mut lines = connection.waiting.iter();
            lines.position(|line| {
                let first = line.commands.iter().find_map(|it| sends_to(&it.command));
                first == Some(destination)
            })
        }
        OnBlockedSend::AllCommands => {
            // A consumer may be what makes room, too.
            let is_consumer = matches!(
                command,
                Command::Credit { subscription, .. } if connection.subscriptions.contains_key(subscription)
            );
            (!connection.waiting.is_empty() && !is_consumer).then_some(0)
        }
    }
}

fn released_id(command: &Command) -> Option<u16> {
    if let Command::Mqtt(request) = command
        && let Step::Release(id) = request.step
    {
        return Some(id);
    }
    None
}

fn has_packet_id(command: &Command, id: u16) -> bool {
    let Command::Send(send) = command else {
        return false;
    };
    let fields = send.message.mqtt.as_ref();
    fields.is_some_and(|fields| fields.packet_id == u32::from(id))
}

/// Where a send goes that is in no transaction: those wait as a whole, when they are committed.
fn sends_to(command: &Command) -> Option<&str> {
    let Command::Send(send) = command else {
        return None;
    };
    let is_alone = send.transaction.is_none();
    is_alone.then_some(&*send.message.destination)
}

/// Whether a command need not wait behind those that do.
pub(super) fn passes(command: &Command) -> bool {
    match command {
        Command::Connect { .. }
        | Command::Disconnect
        | Command::Written { .. }
        | Command::Withdraw { .. }
        | Command::SetPrincipal(_)
        | Command::Lost
        | Command::Bridge(_)
        | Command::Recover { .. } => true,
        Command::Mqtt(_) => released_id(command).is_none(),
        Command::Acknowledge(acknowledge) => acknowledge.transaction.is_none(),
        Command::Send(_)
        | Command::Subscribe(_)
        | Command::Unsubscribe { .. }
        | Command::Credit { .. }
        | Command::DeleteDurable { .. }
        | Command::Durable(_)
        | Command::Create { .. }
        | Command::Delete { .. }
        | Command::Produce { .. }
        | Command::Finish { .. }
        | Command::Begin { .. }
        | Command::Commit { .. }
        | Command::Abort { .. }
        | Command::Spoil { .. }
        | Command::Xa(_)
        | Command::Body(_)
        | Command::Flush { .. } => false,
    }
}

/// The memory that a command costs while it waits.
pub(in crate::broker) fn bytes(command: &Command) -> usize {
    match command {
        Command::Send(send) => cost(send.message.encoded_len()),
        Command::Spoil { reason, .. } => cost(reason.len()),
        Command::Connect { .. }
        | Command::Disconnect
        | Command::Subscribe(_)
        | Command::Unsubscribe { .. }
        | Command::Credit { .. }
        | Command::DeleteDurable { .. }
        | Command::Durable(_)
        | Command::Create { .. }
        | Command::Delete { .. }
        | Command::Produce { .. }
        | Command::Finish { .. }
        | Command::Acknowledge(_)
        | Command::Written { .. }
        | Command::Begin { .. }
        | Command::Commit { .. }
        | Command::Abort { .. }
        | Command::Xa(_)
        | Command::Recover { .. }
        | Command::Body(_)
        | Command::Withdraw { .. }
        | Command::SetPrincipal(_)
        | Command::Lost
        | Command::Bridge(_)
        | Command::Mqtt(_)
        | Command::Flush { .. } => cost(0),
    }
}
