//! Spreads the broker's long work over turns, so that commits and other clients' commands come between its steps.

use replicamq_core::{Broker, Command, ConnectionId, LoadRequest};

use super::{Node, Service, TOKEN_BITS};
use crate::event::{Effect, Now};

/// The broker's reads that are at the store at a time. A commit may have to wait for all their answers to be processed.
const READS_MAX: usize = 4;

impl Node {
    pub(super) fn continue_deferred(&mut self, now: Now, effects: &mut Vec<Effect>) {
        if self.broker().is_some_and(Broker::has_deferred) && self.accepts_commands(now) {
            self.catch_up(now);
            self.with_broker(|broker, out| broker.continue_deferred(now.unix_ms, out));
            self.pass_on(effects);
        }
    }

    /// See [`Broker::postpones`]. Call it only while commands are accepted.
    #[inline]
    pub fn postpones(
        &mut self,
        next: (ConnectionId, &Command),
        now: Now,
        effects: &mut Vec<Effect>,
    ) -> bool {
        let Service::Open(open) = &mut self.service else {
            return false;
        };
        let postpones = open
            .broker
            .postpones(next, now.unix_ms, &mut self.broker_effects);
        if postpones {
            self.pass_on(effects);
        }
        postpones
    }

    /// Passes waiting reads to the store. A later read sees later commits, which the broker allows for.
    pub(super) fn begin_reads(&mut self, effects: &mut Vec<Effect>) {
        while let Service::Open(open) = &mut self.service
            && open.reading < READS_MAX
            && let Some(request) = open.reads.pop_front()
        {
            open.reading += 1;
            self.flush(effects);
            effects.push(self.load(request));
        }
    }

    /// What the broker knows to be committed is applied before it reads.
    pub(super) fn flush(&mut self, effects: &mut Vec<Effect>) {
        let mut flushed = Vec::new();
        self.quorum.flush(&mut flushed);
        effects.extend(flushed.into_iter().map(Effect::Quorum));
    }

    /// A read whose answer cannot be mistaken for one to an earlier mastership's.
    pub(super) fn load(&mut self, request: LoadRequest) -> Effect {
        self.load_for(self.boots, request)
    }

    pub(super) fn load_for(&mut self, owner: u64, mut request: LoadRequest) -> Effect {
        self.loads += 1;
        self.quorum.store_owes(self.loads);
        assert!(
            request.token >> TOKEN_BITS == 0,
            "the broker's tokens are small"
        );
        request.token |= owner << TOKEN_BITS;
        Effect::Load(request)
    }
}
