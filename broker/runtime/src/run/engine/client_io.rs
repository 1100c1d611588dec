//! Passes commands from connections to the node, and the broker's effects back to connections and operators.

use replicamq_core::{BodyStep, Command, ConnectionId, Effect as ClientEffect, Note, Refusal};
use replicamq_node::Event;

use super::{Engine, now};
use crate::admin::AdminError;
use crate::base::inbox::Input;
use replicamq_transport::clock;

impl Engine {
    pub(super) fn on_input(&mut self, input: Input) {
        let (connection, commands) = match input {
            Input::Opened { connection, outbox } => {
                self.clients.register(connection, outbox);
                return;
            }
            Input::Closed { connection } => {
                self.clients.forget(connection);
                (connection, vec![Command::Disconnect])
            }
            Input::Read {
                connection,
                body,
                index,
                reply,
            } => {
                self.clients.await_chunk(connection, reply);
                (
                    connection,
                    vec![Command::Body(BodyStep::Read { body, index })],
                )
            }
            Input::Commands {
                connection,
                commands,
                permit,
            } => {
                drop(permit);
                self.clients.count(commands.len());
                (connection, commands)
            }
        };
        let now = now();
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
            ClientEffect::Operated { token, outcome } => {
                if let Some(answer) = self.operators.remove(token) {
                    let refused = |refusal: Refusal| AdminError::Refused(refusal.to_string());
                    drop(answer.send(outcome.clone().map_err(refused)));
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
        if connection == ConnectionId::OPERATOR {
            self.decisions.hear(&self.node, &effect);
            return;
        }
        self.clients.push(connection, effect);
    }
}
