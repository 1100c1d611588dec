//! Passes commands from connections to the node, and the broker's effects back to connections and operators.

use std::iter::once;

use replicamq_core::{
    BodyStep, Broker, Command, ConnectionId, Effect as ClientEffect, Note, WorkBudget,
};
use replicamq_node::{Event, Now};

use super::{Engine, TURN_EVENTS_MAX, now};
use crate::admin::AdminError;
use crate::base::inbox::Input;
use crate::run::postponed::Then;
use replicamq_transport::clock;

impl Engine {
    pub(super) fn on_input(&mut self, input: Input, now: Now) {
        self.slice.note_input(now.monotonic_ms);
        match input {
            Input::Opened { connection, outbox } => self.clients.register(connection, outbox),
            Input::Closed { connection } => {
                self.on_commands(connection, (once(Command::Disconnect), Then::Close), now);
            }
            Input::Read {
                connection,
                body,
                index,
                reply,
            } => {
                self.clients.await_chunk(connection, reply);
                self.ticker.note_activity();
                self.clients.count(1);
                self.on_command(
                    connection,
                    Command::Body(BodyStep::Read { body, index }),
                    now,
                );
            }
            Input::Commands {
                connection,
                commands,
                permits,
                lane,
            } => {
                self.clients.held_lanes.extend(lane);
                let then = Then::Release { _permits: permits };
                self.on_commands(connection, (commands.into_iter(), then), now);
            }
        }
    }

    pub(super) fn on_commands(
        &mut self,
        connection: ConnectionId,
        (commands, then): (impl ExactSizeIterator<Item = Command>, Then),
        now: Now,
    ) {
        self.ticker.note_activity();
        self.clients.count(commands.len());
        if self.clients.postponed.contains(connection) {
            let queue = self.clients.postponed.queue(connection);
            queue.push_back((commands.collect(), then));
        } else {
            self.run_commands(
                (connection, false),
                (commands, then),
                WorkBudget::default(),
                now,
            );
        }
    }

    /// Runs commands until the budget is used up or one has to wait, and then postpones the connection.
    fn run_commands(
        &mut self,
        (connection, has_waited): (ConnectionId, bool),
        (mut commands, then): (impl Iterator<Item = Command>, Then),
        budget: WorkBudget,
        now: Now,
    ) {
        while let Some(command) = commands.next() {
            let is_slow = !has_waited && self.node.broker().is_some_and(|it| it.is_slow(&command));
            if is_slow
                || budget.is_used_up()
                || self
                    .node
                    .postpones((connection, &command), now, &mut self.effects)
            {
                let rest = once(command).chain(commands).collect();
                return self
                    .clients
                    .postponed
                    .queue(connection)
                    .push_back((rest, then));
            }
            self.on_command(connection, command, now);
        }
        if matches!(then, Then::Close) {
            self.clients.forget(connection);
        } else if budget.is_used_up() {
            self.clients.postponed.queue(connection);
        }
    }

    pub(super) fn on_command(&mut self, connection: ConnectionId, command: Command, now: Now) {
        let event = Event::Command {
            connection,
            command,
        };
        self.node.step(event, now, &mut self.effects);
    }

    /// Runs the commands in the inbox while the slice lasts, and then gives postponed connections their turns.
    pub(super) fn drain_clients(&mut self) {
        // Those that this turn postpones wait for the next.
        let waiting = self.clients.postponed.len();
        for _ in 0..TURN_EVENTS_MAX {
            if !self.clients.has_input() {
                break;
            }
            let now = now();
            self.slice.measure(now.monotonic_ms);
            if self.slice.is_used_up() || !self.node.accepts_commands(now) {
                break;
            }
            match self.clients.try_next() {
                Some(input) => self.on_input(input, now),
                None => break,
            }
        }
        if waiting > 0 {
            self.give_turns(waiting);
        }
    }

    fn give_turns(&mut self, waiting: usize) {
        let (budget, began_ms) = (WorkBudget::default(), clock::monotonic_ms());
        if self.clients.postponed.is_paused(began_ms) {
            return;
        }
        for _ in 0..waiting {
            self.continue_postponed(budget);
            if budget.is_used_up() || self.slice.is_used_up() {
                break;
            }
        }
        self.clients
            .postponed
            .note_turns(began_ms, clock::monotonic_ms());
    }

    fn continue_postponed(&mut self, budget: WorkBudget) {
        let Some((connection, batches)) = self.clients.postponed.next_turn() else {
            return;
        };
        for (commands, then) in batches {
            let now = now();
            self.slice.note_input(now.monotonic_ms);
            if self.clients.postponed.contains(connection) || !self.node.accepts_commands(now) {
                self.clients
                    .postponed
                    .queue(connection)
                    .push_back((commands, then));
            } else {
                self.run_commands(
                    (connection, true),
                    (commands.into_iter(), then),
                    budget,
                    now,
                );
            }
        }
    }

    /// Whether the next turn has work to continue, even if nothing happens.
    pub(super) fn has_unfinished(&self) -> bool {
        let has_deferred = self.node.broker().is_some_and(Broker::has_deferred);
        (has_deferred || self.clients.postponed.len() > 0) && self.node.accepts_commands(now())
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
