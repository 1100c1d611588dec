//! Gives administration access to the broker of a serving master.

use replicamq_core::Broker;
use replicamq_core::admin::Request;
use replicamq_core::history::Operator;
use replicamq_core::{
    BranchStatus, Decision, DestinationStatus, DurableStatus, Operation, Receipt, WaitingStatus,
    Xid,
};

use super::{Node, Service};
use crate::event::{Effect, Now};

impl Node {
    /// The broker, while this node serves clients.
    #[must_use]
    pub fn broker(&self) -> Option<&Broker> {
        match &self.service {
            Service::Open(open) => Some(&open.broker),
            Service::Closed | Service::Booting { .. } => None,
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

    /// The id of an open broker.
    #[must_use]
    pub fn broker_id(&self) -> Option<&str> {
        match &self.service {
            Service::Open(open) => open.broker.broker_id(),
            Service::Closed | Service::Booting { .. } => None,
        }
    }

    /// The destinations of an open broker from behind one of them on, so many at most.
    #[must_use]
    pub fn destinations(
        &self,
        last: Option<&DestinationStatus>,
        most: usize,
    ) -> Vec<DestinationStatus> {
        match &self.service {
            Service::Open(open) => open.broker.destinations_after(last, most),
            Service::Closed | Service::Booting { .. } => Vec::new(),
        }
    }

    /// Durable subscriptions of an open broker from behind one of them on, so many at most.
    #[must_use]
    pub fn durables(&self, last: Option<&DurableStatus>, most: usize) -> Vec<DurableStatus> {
        match &self.service {
            Service::Open(open) => open.broker.durables_after(last, most),
            Service::Closed | Service::Booting { .. } => Vec::new(),
        }
    }

    /// Does one step of what an operator wants with a queue. False if this node does not serve clients
    /// now: there is no answer then.
    pub fn operate(&mut self, operation: Operation, now: Now, effects: &mut Vec<Effect>) -> bool {
        self.operate_as(Operator::default(), operation, now, effects)
    }

    /// Like `operate`, and names the administrator in the history of the removed messages.
    pub fn operate_as(
        &mut self,
        operator: Operator,
        operation: Operation,
        now: Now,
        effects: &mut Vec<Effect>,
    ) -> bool {
        if !self.accepts_commands(now) {
            return false;
        }
        self.with_broker(|broker, out| broker.operate_as(operator, operation, now.unix_ms, out));
        self.pass_on(effects);
        true
    }

    pub fn take_spans(&mut self, is_stalled: bool) -> Vec<replicamq_core::Span> {
        let mut spans = Vec::new();
        self.with_broker(|broker, _| spans = broker.take_spans(is_stalled));
        spans
    }

    /// The connections of an open broker that wait for room.
    #[must_use]
    pub fn waiting(&self) -> Vec<WaitingStatus> {
        match &self.service {
            Service::Open(open) => open.broker.waiting(),
            Service::Closed | Service::Booting { .. } => Vec::new(),
        }
    }

    /// The messages that an open broker has discarded, for every reason.
    #[must_use]
    pub fn discarded(&self) -> &[replicamq_core::Discarded] {
        match &self.service {
            Service::Open(open) => open.broker.discarded(),
            Service::Closed | Service::Booting { .. } => &[],
        }
    }

    /// The same, followed by the reasons that are not discards.
    #[must_use]
    pub fn removed(&self) -> &[replicamq_core::Discarded] {
        match &self.service {
            Service::Open(open) => open.broker.removed(),
            Service::Closed | Service::Booting { .. } => &[],
        }
    }

    /// The two-phase transactions of an open broker that are prepared.
    #[must_use]
    pub fn branches(&self) -> Vec<BranchStatus> {
        match &self.service {
            Service::Open(open) => open.broker.branches(),
            Service::Closed | Service::Booting { .. } => Vec::new(),
        }
    }

    /// An operator decides about one of them, while [commands are taken](Self::accepts_commands).
    /// The answer goes to [`replicamq_core::ConnectionId::OPERATOR`].
    pub fn decide(
        &mut self,
        decided: (&Xid, Decision, Receipt),
        now: Now,
        effects: &mut Vec<Effect>,
    ) {
        self.with_broker(|broker, out| broker.decide(decided, now.unix_ms, out));
        self.pass_on(effects);
    }

    pub fn take_election_cause(&mut self) -> Option<replicamq_quorum::Cause> {
        self.quorum.take_cause()
    }
}
