//! Sets up a conversation, on an accepted socket or on a dialed one.

use std::net::SocketAddr;

use bytes::BytesMut;
use replicamq_config::Transport;
use replicamq_core::network::RemoteBroker;
use replicamq_protocols::session::{Flow, Outputs, Session};
use replicamq_protocols::websocket::WebSocket;

use super::{Ahead, Carrier, Conversation, Identity, KeepAlive, RefusalLog, Room, Settings};
use crate::base::deadline::Deadline;
use crate::base::time_slice::TimeSlice;
use crate::local::{Effects, LocalConnection};

/// Called when a dialed bridge has been established.
pub(crate) type Established<'a> = &'a mut (dyn FnMut(&RemoteBroker) + Send);

/// A socket after its handshakes, with the session that speaks on it.
pub(super) struct Wire {
    pub(super) stream: Carrier,
    pub(super) websocket: Option<WebSocket>,
    pub(super) address: SocketAddr,
    pub(super) transport: Transport,
    pub(super) session: Session,
}

impl<'a> Conversation<'a> {
    pub(super) fn new(
        wire: Wire,
        (local, outbox): (&'a LocalConnection, Effects),
        settings: &'a Settings,
        identity: Option<&'a Identity>,
    ) -> Self {
        let mut addresses = settings.addresses.clone();
        // They are news to this client.
        addresses.mark_changed();
        Self {
            stream: wire.stream,
            websocket: wire.websocket,
            address: wire.address,
            transport: wire.transport,
            session: wire.session,
            local,
            outbox,
            ahead: Ahead::default(),
            addresses,
            budget: &settings.budget,
            login_budget: settings.login_budget.as_ref(),
            rules: settings.rules,
            inflate_limit: settings.session.inflate_limit,
            identity,
            room: Room::Own,
            withheld: None,
            backlog: None,
            at_most_once: None,
            input: BytesMut::new(),
            out: Outputs::default(),
            wire: None,
            keep_alive: KeepAlive::default(),
            timer: Deadline::default(),
            slice: TimeSlice::default(),
            refusals: RefusalLog::new(local.id(), wire.address),
            flow: Flow::Read,
            is_bridge: false,
            is_answered: false,
            established: None,
        }
    }
}
