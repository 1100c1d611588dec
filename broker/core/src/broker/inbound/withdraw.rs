//! Cancels blocked sends that their client has given up, such as after a send timeout.

use std::collections::BTreeSet;

use crate::api::command::Command;
use crate::api::effect::Effect;
use crate::api::ids::Receipt;
use crate::broker::inbound::flow::bytes;
use crate::broker::{Broker, owed};
use crate::state::connection::Connection;
use crate::state::outbox::Safe;
use crate::util::slab::Key;

impl Broker {
    /// Refuses the blocked sends that are owed one of these receipts. Other commands keep waiting.
    pub(in crate::broker) fn withdraw(
        &mut self,
        key: Key<Connection>,
        receipts: &BTreeSet<Receipt>,
        effects: &mut Vec<Effect>,
    ) -> Safe {
        let connection = &mut self.clients.connections[key];
        if connection.waiting.is_empty() {
            return Safe::Now;
        }
        let mut refusals = Vec::new();
        for line in &mut connection.waiting {
            line.commands.retain(|delayed| {
                let command = &delayed.command;
                let receipt = owed(command).filter(|receipt| receipts.contains(receipt));
                if receipt.is_none() || !matches!(command, Command::Send(_)) {
                    return true;
                }
                line.bytes -= bytes(command);
                self.flow.waiting_bytes -= bytes(command);
                refusals.push(line.refusal.clone());
                effects.push(Effect::Refused {
                    connection: connection.id,
                    receipt,
                    refusal: line.refusal.clone(),
                });
                false
            });
        }
        let ended = (connection.waiting).extract_if(.., |line| line.commands.is_empty());
        for line in ended.collect::<Vec<_>>() {
            self.end_blocking(&line);
        }
        for refusal in &refusals {
            self.count_refused(refusal);
        }
        let connection = &mut self.clients.connections[key];
        if connection.waiting.is_empty() {
            connection.is_held = false;
            effects.push(Effect::Resume {
                connection: connection.id,
            });
        }
        Safe::Now
    }
}
