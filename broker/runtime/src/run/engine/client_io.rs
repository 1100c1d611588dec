//! Passes commands from connections to the node, and the broker's effects back to connections and operators.

use std::iter::once;

use replicamq_core::{BodyStep, Command, ConnectionId, Effect as ClientEffect, Note};
use replicamq_node::{Event, Now};

use super::Engine;
use crate::admin::AdminError;
use crate::base::inbox::Input;
use replicamq_transport::clock;

impl Engine {
    pub(super) fn on_input(&mut self, input: Input, now: Now) {
        self.slice.note_input(now.monotonic_ms);
        match input {
            Input::Opened { connection, outbox } => self.clients.register(connection, outbox),
            Input::Closed { connection } => {
                self.clients.forget(connection);
                self.on_commands(connection, once(Command::Disconnect), now);
            }
            Input::Read {
                connection,
                body,
                index,
                reply,
            } => {
                self.clients.await_chunk(connection, reply);
                let read = Command::Body(BodyStep::Read { body, index });
                self.on_commands(connection, once(read), now);
            }
            Input::Commands {
                connection,
                commands,
                permit,
                lane,
            } => {
                drop(permit);
                self.clients.held_lanes.extend(lane);
                self.on_commands(connection, commands.into_iter(), now);
            }
        }
    }

    pub(super) fn on_commands(
        &mut self,
        connection: ConnectionId,
        commands: impl ExactSizeIterator<Item = Command>,
        now: Now,
    ) {
        self.ticker.note_activity();
        self.clients.count(commands.len());
        for command in commands {
            let event = Event::Command {
                connection,
                command,
            };
            self.node.step(event, now, &mut self.effects);
        }
    }

    pub(super) fn for_client(&mut self, effect: ClientEffect) {
        let connection = match &effect {
            ClientEffect::Receipt { connection, .. }
            | ClientEffect::Refused { connection, .. }
            | ClientEffect::BrowseEnd { connection, .. }
            | ClientEffect::ReadOnly { connection, .. }
            | ClientEffect::Branches { connection, .. }
            | ClientEffect::Replaced { connection }
            | ClientEffect::Waits { connection, .. }
            | ClientEffect::Chunk { connection, .. }
            | ClientEffect::Bridge { connection, .. }
            | ClientEffect::Durable { connection, .. }
            | ClientEffect::MqttOpened { connection, .. }
            | ClientEffect::Hold { connection }
            | ClientEffect::Resume { connection } => *connection,
            ClientEffect::Deliver(delivery) => delivery.connection,
            ClientEffect::Note(Note::Audit(event)) => {
                self.client_audit.record(event, clock::monotonic_ms());
                return;
            }
            ClientEffect::Note(note) => {
                tracing::warn!("{note}");
                return;
            }
            ClientEffect::Load(_) => return,
            ClientEffect::Answered { token, outcome } => {
                if let Some(answer) = self.requests.remove(token) {
                    drop(answer.send((**outcome).clone().map_err(AdminError::from)));
                }
                return;
            }
        };
        if let ClientEffect::Waits { peer, reason, .. } = &effect {
            let reason = reason.to_string();
            if self.repeats.allow(&reason, clock::monotonic_ms()) {
                let (user, address) = (
                    peer.user.as_deref(),
                    peer.address.map(tracing::field::display),
                );
                tracing::warn!(
                    connection = connection.0,
                    address,
                    user,
                    "producer blocked: {reason}"
                );
            }
        }
        if let ClientEffect::Refused { refusal, .. } = &effect {
            self.probe.monitor.quotas.count_refusal(refusal);
        }
        self.clients.push(connection, effect);
    }
}
