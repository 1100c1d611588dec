//! One end of a bridge: the production session, driven as `runtime`'s connection task drives it.
//!
//! It follows the lease rule of that task: without the lease it writes only heartbeats, and reads
//! nothing while output waits.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use replicamq_core::network::BridgeOptions;
use replicamq_core::{Command, ConnectionId};
use replicamq_protocols::session::{
    Dial, Flow, Login, OpenWireSettings, Outputs, Session, SessionConfig,
};

use crate::bridges::socket::Socket;
use crate::node::Process;
use crate::world::World;

/// How often an endpoint that cannot run checks whether it can.
const POLL_US: u64 = 5_000;

/// The inactivity duration that the runtime announces for a replicated group.
const FAILOVER_INACTIVITY_MS: u64 = 1_500;

/// Why an endpoint stops.
#[derive(Debug)]
pub(crate) enum Ending {
    /// Its process died or stopped being master.
    Retired,
    /// The other end closed or reset the connection.
    HungUp,
    /// The session closed the connection, with its fault if it has one.
    Closed(Option<String>),
}

#[derive(Debug)]
pub(crate) struct Endpoint {
    pub(super) group: usize,
    pub(crate) node: usize,
    pub(super) connection: ConnectionId,
    /// The bytes from the other end.
    pub(crate) socket: Socket,
    /// When it runs next.
    pub(super) wake_us: u64,
    session: Session,
    input: BytesMut,
    out: Outputs,
    flow: Flow,
    heartbeat_due_ms: Option<u64>,
}

/// A node of a group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Host {
    pub(crate) group: usize,
    pub(crate) node: usize,
}

impl Endpoint {
    /// Opens a connection on a master: the dialing end if there are `options`, or the accepting one.
    pub(crate) fn open(
        world: &mut World,
        Host { group, node }: Host,
        options: Option<BridgeOptions>,
        inactivity_ms: u64,
    ) -> Self {
        let connection = world.open_bridge(node);
        let identity = world.plan.broker.identity.as_ref();
        let identity = identity.expect("a group in a network has an identity");
        let process = world.nodes[node].process_mut();
        let id = process.node.broker().and_then(|broker| broker.broker_id());
        let id = id.expect("a master has a broker id");
        let config = Arc::new(SessionConfig {
            openwire: OpenWireSettings {
                broker_name: identity.name.clone(),
                broker_id: id.to_owned(),
                url: identity.connectors[0].1.clone(),
                inactivity_ms,
                failover_inactivity_ms: (world.plan.replicas > 1).then_some(FAILOVER_INACTIVITY_MS),
                ..OpenWireSettings::default()
            },
            ..SessionConfig::default()
        });
        let now_ms = process.clock.now_ms(world.now_us);
        let session = match options {
            Some(options) => Session::dial(config, anonymous(options), now_ms),
            None => Session::new(config, connection.0.to_string(), now_ms),
        };
        Self {
            group,
            node,
            connection,
            socket: Socket::default(),
            wake_us: world.now_us,
            session,
            input: BytesMut::new(),
            out: Outputs::default(),
            flow: Flow::Read,
            heartbeat_due_ms: None,
        }
    }

    /// Its process, as long as that holds the connection.
    fn process<'a>(&self, world: &'a World) -> Option<&'a Process> {
        let process = world.nodes[self.node].process.as_ref();
        process.filter(|process| process.links.contains(&self.connection))
    }

    /// Runs until it has to wait, and sets `wake_us`. Its writes are appended to `sent`.
    /// Nothing arrives unless the other end `is_reachable`.
    pub(crate) fn turn(
        &mut self,
        world: &mut World,
        is_reachable: bool,
        sent: &mut Vec<Bytes>,
    ) -> Result<(), Ending> {
        let now_us = world.now_us;
        self.wake_us = now_us + POLL_US;
        let clock = self.process(world).ok_or(Ending::Retired)?.clock;
        if world.nodes[self.node].paused() {
            return Ok(());
        }
        let now_ms = clock.now_ms(now_us);
        loop {
            if !self.write_out(world, now_ms, sent)? {
                return Ok(());
            }
            let hears = is_reachable && self.flow == Flow::Read;
            if hears && !self.socket.read(now_us, &mut self.input) {
                return Err(Ending::HungUp);
            }
            self.take_input(world, now_ms)?;
            self.session.tick(now_ms, &mut self.out.write);
            if !self.write_out(world, now_ms, sent)? {
                return Ok(());
            }
            if self.session.is_closing() || self.flow == Flow::Close {
                return Err(Ending::Closed(self.session.fault()));
            }
            let effects = world.gateway.take(self.connection);
            if effects.is_empty() {
                break;
            }
            let now = world.nodes[self.node].now(now_us).ok_or(Ending::Retired)?;
            self.session.set_unix_ms(now.unix_ms);
            for effect in &effects {
                self.session.effect(effect, now_ms, &mut self.out.write);
            }
        }
        if !is_reachable {
            return Ok(());
        }
        let heard_us = if self.flow == Flow::Read {
            self.socket.readable_us()
        } else {
            let closed_us = self.socket.closed_us();
            let closed_us = closed_us.filter(|_| self.session.is_waiting());
            if closed_us.is_some_and(|at_us| at_us <= now_us) {
                return Err(Ending::HungUp);
            }
            closed_us
        };
        let due_us = self.session.deadline().map(|at_ms| clock.shows_us(at_ms));
        let wake_us = heard_us.into_iter().chain(due_us).min();
        self.wake_us = wake_us.unwrap_or(u64::MAX).max(now_us + 1);
        Ok(())
    }

    fn take_input(&mut self, world: &mut World, now_ms: u64) -> Result<(), Ending> {
        loop {
            self.flow = self.session.receive(&mut self.input, now_ms, &mut self.out);
            // The groups have no users, so every login is accepted.
            self.session.login();
            self.hand_over(world)?;
            if self.flow != Flow::Full {
                return Ok(());
            }
        }
    }

    /// The node may take the commands at once, and may die of an ambush while it does.
    fn hand_over(&mut self, world: &mut World) -> Result<(), Ending> {
        if !self.out.commands.is_empty() {
            let commands = std::mem::take(&mut self.out.commands);
            world.commanded(self.node, self.connection, commands);
        }
        self.process(world).map(drop).ok_or(Ending::Retired)
    }

    /// Returns false if output waits for the lease.
    fn write_out(
        &mut self,
        world: &mut World,
        now_ms: u64,
        sent: &mut Vec<Bytes>,
    ) -> Result<bool, Ending> {
        if self.out.write.is_empty() {
            return Ok(true);
        }
        let process = self.process(world).ok_or(Ending::Retired)?;
        let holds_lease = process.quorum().lease_ends_ms() > now_ms;
        if holds_lease {
            sent.push(self.out.write.split().freeze());
            self.session.written(&mut self.out.commands);
            self.hand_over(world)?;
        } else if self.heartbeat_due_ms.is_some_and(|at_ms| at_ms <= now_ms) {
            let mut heartbeat = BytesMut::new();
            self.session.keep_alive(&mut heartbeat);
            sent.push(heartbeat.freeze());
        } else {
            return Ok(false);
        }
        let interval_ms = self.session.keep_alive_interval_ms();
        self.heartbeat_due_ms = interval_ms.map(|ms| now_ms + ms);
        Ok(holds_lease)
    }

    /// Tells the node that the connection is gone.
    pub(crate) fn close(self, world: &mut World) {
        if self.process(world).is_some() {
            let links = &mut world.nodes[self.node].process_mut().links;
            links.remove(&self.connection);
            world.commanded(self.node, self.connection, vec![Command::Disconnect]);
        }
    }
}

fn anonymous(options: BridgeOptions) -> Dial {
    let login = Login {
        user: String::new(),
        password: String::new(),
    };
    Dial {
        options,
        remote_login: login.clone(),
        local_login: login,
    }
}
