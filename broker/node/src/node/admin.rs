//! Gives administration access to the broker of a serving master.

use replicamq_core::Broker;
use replicamq_core::admin::Request;

use super::{Node, Service};
use crate::event::{Effect, Now};

impl Node {
    /// The broker, while this node serves clients.
    #[must_use]
    pub fn broker(&self) -> Option<&Broker> {
        match &self.service {
            Service::Open(open) => Some(&open.broker),
            Service::Closed | Service::Recounting(_) | Service::Booting { .. } => None,
        }
    }

    /// Hands every committed entry to the store, which otherwise gets them in groups.
    pub fn apply_committed(&mut self, effects: &mut Vec<Effect>) {
        self.flush(effects);
    }

    /// Begins an administrative request. Returns false, and no answer follows, unless commands are accepted.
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

    pub fn take_spans(&mut self, is_stalled: bool) -> Vec<replicamq_core::Span> {
        let mut spans = Vec::new();
        self.with_broker(|broker, _| spans = broker.take_spans(is_stalled));
        spans
    }

    pub fn take_election_cause(&mut self) -> Option<replicamq_quorum::Cause> {
        self.quorum.take_cause()
    }
}
