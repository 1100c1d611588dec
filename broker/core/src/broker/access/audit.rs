//! Reports denials and deletions for the audit log.

use crate::api::audit::{Actor, AuditEvent, AuditOutcome, ClientAction};
use crate::api::command::Peer;
use crate::api::effect::{Effect, Note};
use crate::api::ids::ConnectionId;
use crate::api::refusal::Refusal;
use crate::broker::Broker;
use crate::policy::permission::ANONYMOUS;
use crate::state::connection::Connection;
use crate::util::slab::Key;

impl Peer {
    /// The verified name, not the one that the client gave.
    pub(super) fn verified_name(&self) -> &str {
        let principal = self.principal.as_ref();
        principal.map_or(ANONYMOUS, |principal| &principal.name)
    }
}

impl Actor {
    pub(super) fn new(connection: ConnectionId, peer: &Peer) -> Self {
        Self {
            connection,
            user: peer.verified_name().to_owned(),
            from: peer.address,
        }
    }

    /// Does nothing for a refusal that is not a denial.
    pub(in crate::broker) fn audit_refusal(self, refusal: &Refusal, effects: &mut Vec<Effect>) {
        if let Refusal::Denied(denial) | Refusal::Revoked { denial, .. } = refusal {
            let target = denial.target.clone();
            effects.push(self.event(denial.action, target, AuditOutcome::Denied));
        }
    }

    pub(in crate::broker) fn deleted(
        self,
        action: ClientAction,
        target: String,
        messages: u64,
    ) -> Effect {
        self.event(action, target, AuditOutcome::Done { messages })
    }

    fn event(self, action: ClientAction, target: String, outcome: AuditOutcome) -> Effect {
        Effect::Note(Note::Audit(Box::new(AuditEvent {
            actor: self,
            action,
            target,
            outcome,
        })))
    }
}

impl Broker {
    pub(in crate::broker) fn actor(&self, connection: Key<Connection>) -> Actor {
        let connection = &self.clients.connections[connection];
        Actor::new(connection.id, &connection.peer)
    }

    pub(in crate::broker) fn audit_refusal(
        &self,
        id: ConnectionId,
        refusal: &Refusal,
        effects: &mut Vec<Effect>,
    ) {
        if let Some(connection) = self.clients.by_id.get(&id) {
            self.actor(*connection).audit_refusal(refusal, effects);
        }
    }
}
