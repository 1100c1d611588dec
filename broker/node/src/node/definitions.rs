//! Keeps a new master from building its broker until it has the policies and rules of the stored definitions.
//!
//! With other policies, the broker could delete destinations or expire messages before any client connects.

use replicamq_core::admin::StoredDefinitions;

use super::{Node, Service};
use crate::boot::Step;
use crate::event::Effect;

impl Node {
    /// The committed definitions in the store. `None` unless this node is master and has read them.
    #[must_use]
    pub fn stored_definitions(&self) -> Option<&StoredDefinitions> {
        match &self.service {
            Service::Open(open) => Some(open.broker.definitions()),
            Service::Booting { boot, .. } => boot.definitions(),
            Service::Recounting(_) => None,
            Service::Closed => self.site.definitions(),
        }
    }

    /// Whether a new master has read its store, and waits for [`Node::enforce_definitions`].
    #[must_use]
    pub fn awaits_definitions(&self) -> bool {
        matches!(self.service, Service::Booting { .. })
            && self
                .stored_definitions()
                .is_some_and(|it| Some(it) != self.enforced.as_ref())
    }

    /// Names the stored definitions for which the last [`Node::reconfigure`] is right, if any. Until the first call,
    /// the node serves only a store without definitions.
    pub fn enforce_definitions(
        &mut self,
        enforced: Option<StoredDefinitions>,
        effects: &mut Vec<Effect>,
    ) {
        let was_waiting = self.awaits_definitions();
        self.enforced = enforced;
        if was_waiting {
            self.boot_step(Ok(Step::Done), effects);
        }
    }
}
