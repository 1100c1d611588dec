//! Gives administration access to the broker of a serving master.

use replicamq_core::Broker;
use replicamq_core::admin::Request;

use super::{Node, Service};
use crate::event::{Effect, Now};

impl Node {
    /// The broker, while this node serves clients.
    #[doc(hidden)]
    #[must_use]
    pub fn broker(&self) -> Option<&Broker> {
        match &self.service {
            Service::Open(open) => Some(&open.broker),
            Service::Closed | Service::Booting { .. } => None,
        }
    }

    /// Hands every committed entry to the store, which otherwise gets them in groups.
    #[doc(hidden)]
    pub fn apply_committed(&mut self, effects: &mut Vec<Effect>) {
        self.flush(effects);
    }

    /// Begins an administrative request. Returns false, and no answer follows, unless commands are accepted.
    #[doc(hidden)]
    pub fn request(
        &mut self,
        token: u64,
        request: Request,
        now: Now,
        effects: &mut Vec<Effect>,
    ) -> bool {
        if !self.accepts_commands(now) {
            return false;
        }
        self.catch_up(now);
        self.with_broker(|broker, out| broker.request(token, request, now.unix_ms, out));
        self.pass_on(effects);
        true
    }
}
