//! Keeps one bridge up over one of a route's addresses.
//!
//! Each address has its own loop and backoff. The loops take turns in the order of the list, but an attempt that is slow
//! gives up its turn and goes on, so a host that does not answer delays the others only once per timeout.

use std::future::pending;
use std::net::Shutdown;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use futures::future::join_all;
use replicamq_config::{Secret, Target};
use replicamq_core::network::RemoteBroker;
use replicamq_panics::{Scope, contain};
use replicamq_protocols::session::{Dial, Login};
use replicamq_transport::clock;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::Connector;
use super::admission::{Admission, admission};
use super::backoff::Backoff;
use super::bridges::{Bridges, Slot};
use super::dial::{self, Failure, Opened};
use super::discovery::Found;
use super::report::Report;
use crate::base::supervise::supervise;
use crate::connection::bridge::{self, BridgeEnd, Dialed};

/// How long an attempt keeps the route's other addresses waiting.
const TURN_MAX: Duration = Duration::from_millis(300);

/// How often an address that accepts connections is tried while another has the bridge.
const RECHECK_AFTER: Duration = Duration::from_secs(30);

pub(super) struct Route {
    connector: Arc<Connector>,
    id: u64,
    targets: Vec<Target>,
    /// `None` for listed addresses.
    found: Option<watch::Receiver<Found>>,
    turn: tokio::sync::Mutex<()>,
    report: Mutex<Report>,
}

/// How an attempt ended.
enum Outcome {
    Failed(Failure),
    /// Another address of the route was faster.
    Overtaken,
    Ended {
        remote: RemoteBroker,
        lasted_ms: u64,
    },
    /// The address is no longer announced.
    Withdrawn,
}

impl Route {
    pub(super) fn new(
        connector: Arc<Connector>,
        targets: Vec<Target>,
        found: Option<watch::Receiver<Found>>,
    ) -> Self {
        let mut id = 0;
        connector.bridges.send_modify(|it| id = it.new_route());
        Self {
            report: Mutex::new(Report::new(Arc::clone(&connector), &targets)),
            connector,
            id,
            targets,
            found,
            turn: tokio::sync::Mutex::default(),
        }
    }

    /// Returns when a discovered address is no longer announced and has no bridge.
    pub(super) async fn run(self) {
        let route = &self;
        let dial = |address| supervise(Scope::Bridge, move || route.keep_dialing(address));
        join_all((0..self.targets.len()).map(dial)).await;
    }

    fn report(&self) -> MutexGuard<'_, Report> {
        self.report.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn withdrawn(&self) {
        let Some(mut found) = self.found.clone() else {
            return pending().await;
        };
        let endpoint = &self.targets[0].endpoint;
        // An error means that discovery has stopped, which withdraws every address.
        drop(found.wait_for(|it| !it.endpoints.contains(endpoint)).await);
    }

    async fn until(&self, condition: impl FnMut(&Bridges) -> bool) {
        let mut bridges = self.connector.bridges.subscribe();
        // The connector holds the sender, so this cannot fail.
        drop(bridges.wait_for(condition).await);
    }

    fn check(&self, condition: impl FnOnce(&Bridges) -> bool) -> bool {
        condition(&self.connector.bridges.borrow())
    }

    async fn keep_dialing(&self, address: usize) {
        let slot = Slot {
            route: self.id,
            address,
        };
        let mut backoff = Backoff::new(self.connector.config.uri.reconnect);
        loop {
            let outcome = self.take_turn(slot).await;
            let pause = async {
                match outcome {
                    Outcome::Failed(failure) => self.pause(slot, failure, &mut backoff).await,
                    Outcome::Overtaken => backoff.expect_failover(),
                    Outcome::Ended { remote, lasted_ms } => {
                        sleep(backoff.lost(lasted_ms)).await;
                        self.stand_by(slot, &remote).await;
                    }
                    Outcome::Withdrawn => return false,
                }
                true
            };
            let continues = tokio::select! {
                continues = pause => continues,
                () = self.withdrawn() => false,
            };
            if !continues {
                return;
            }
        }
    }

    /// Reports a failure and waits for the next attempt. This broker's own address gets none.
    async fn pause(&self, slot: Slot, failure: Failure, backoff: &mut Backoff) {
        let has_bridge = self.check(|it| it.has_bridge(self.id));
        if !has_bridge || failure == Failure::OwnBroker {
            self.report().failed(slot.address, failure.clone());
        }
        let delay = match failure {
            Failure::OwnBroker => pending().await,
            Failure::Unreachable(_) => backoff.unreachable(),
            _ if has_bridge => RECHECK_AFTER,
            _ => return sleep(backoff.rejected()).await,
        };
        let losses = self.connector.bridges.borrow().losses();
        let lost = timeout(delay, self.until(|it| it.losses() != losses));
        if lost.await.is_ok() {
            backoff.expect_failover();
        }
    }

    /// Waits while another address has the bridge to this broker. Two addresses of one node would otherwise keep
    /// replacing each other's bridge. An address that stops accepting connections belongs to a former master instead,
    /// and is dialed again so that its next election is noticed.
    async fn stand_by(&self, slot: Slot, remote: &RemoteBroker) {
        let is_released = |it: &Bridges| !it.reaches(&remote.id);
        if self.check(|it| !is_released(it) && !it.has_bridge(self.id)) {
            self.report().standby();
        }
        while timeout(RECHECK_AFTER, self.until(is_released))
            .await
            .is_err()
        {
            if remote.is_replicamq && self.open(slot).await.is_err() {
                return;
            }
        }
    }

    /// Makes one attempt. While the route has a bridge, the attempt looks only for a new master of the same group, which
    /// is quicker than waiting for the old master's heartbeats to time out.
    async fn take_turn(&self, slot: Slot) -> Outcome {
        let turn = self.turn.lock().await;
        let current = self.connector.bridges.borrow().remote(self.id).cloned();
        // The masters of an ActiveMQ group do not share an id.
        if current.as_ref().is_some_and(|remote| !remote.is_replicamq) {
            drop(turn);
            self.until(|it| !it.has_bridge(self.id)).await;
            return Outcome::Overtaken;
        }
        let give_up_turn = async {
            sleep(TURN_MAX).await;
            drop(turn);
            pending().await
        };
        tokio::select! {
            outcome = self.attempt(slot, current.as_ref().map(|remote| &*remote.id)) => outcome,
            never = give_up_turn => never,
        }
    }

    async fn open(&self, slot: Slot) -> Result<Opened, Failure> {
        let (config, target) = (&self.connector.config, &self.targets[slot.address]);
        let admission = match self.found {
            Some(_) => admission(config, &target.endpoint),
            None => Admission::Allowed,
        };
        dial::open(config, target, admission).await
    }

    /// With an `expected` broker id, no other broker gets a bridge.
    async fn attempt(&self, slot: Slot, expected: Option<&str>) -> Outcome {
        let opened = tokio::select! {
            biased;
            () = self.until(|it| it.leads_elsewhere(self.id, expected)) => return Outcome::Overtaken,
            () = self.withdrawn() => return Outcome::Withdrawn,
            opened = self.open(slot) => opened,
        };
        match opened {
            Ok(opened) => Box::pin(self.bridge(slot, opened, expected)).await,
            Err(failure) => Outcome::Failed(failure),
        }
    }

    /// Runs a bridge to its end. A superfluous one is ended by shutting its socket down.
    async fn bridge(&self, slot: Slot, opened: Opened, expected: Option<&str>) -> Outcome {
        let (connector, target) = (&*self.connector, &self.targets[slot.address]);
        let dialed = Dialed {
            stream: opened.stream,
            address: opened.address,
            transport: target.endpoint.transport,
            dial: self.dial(),
        };
        let settings = connector.settings.with_session(|session| {
            session.openwire.bridge_inactivity_ms = target.inactivity_ms;
            session.openwire.expected_broker_id = expected.map(str::to_owned);
        });
        // It fails only if the connection is closed already.
        let hang_up = || drop(opened.handle.shutdown(Shutdown::Both));
        let began = OnceLock::new();
        let mut established = |remote: &RemoteBroker| {
            let bridges = &connector.bridges;
            if bridges.send_if_modified(|it| it.establish(slot, remote)) {
                began.get_or_init(|| (remote.clone(), clock::monotonic_ms()));
                self.report().established(slot.address, remote);
            } else {
                hang_up();
            }
        };
        let is_overtaken = |it: &Bridges| it.leads_elsewhere(self.id, expected);
        let is_superfluous = |it: &Bridges| match began.get() {
            Some(_) => !it.holds(slot),
            None => is_overtaken(it),
        };
        let hang_up_if_superfluous = async {
            self.until(is_superfluous).await;
            hang_up();
            pending().await
        };
        let running = bridge::run(dialed, &settings, &connector.inbox, &mut established);
        let end = tokio::select! {
            end = contain(Scope::Bridge, running) => end.unwrap_or_else(|panicked| BridgeEnd::Lost(panicked.to_string())),
            never = hang_up_if_superfluous => never,
        };
        let was_held = connector.bridges.send_if_modified(|it| it.end(slot));
        let reason = match end {
            BridgeEnd::OwnBroker => return Outcome::Failed(Failure::OwnBroker),
            BridgeEnd::Failed(reason) | BridgeEnd::Lost(reason) => reason,
            // A node that is no longer master cancels its routes, so this one is still wanted.
            BridgeEnd::Retired => "this broker closed the connection".to_owned(),
        };
        let Some((remote, began_ms)) = began.into_inner() else {
            if self.check(is_overtaken) {
                return Outcome::Overtaken;
            }
            return Outcome::Failed(Failure::Rejected(reason));
        };
        if was_held {
            self.report().lost(slot.address, &reason);
        } else if !self.check(|it| it.has_bridge(self.id)) {
            self.report().standby();
        }
        Outcome::Ended {
            remote,
            lasted_ms: clock::monotonic_ms() - began_ms,
        }
    }

    fn dial(&self) -> Dial {
        let config = &self.connector.config;
        let login = Login {
            user: config.user.clone().unwrap_or_default(),
            password: config
                .password
                .as_ref()
                .map_or("", Secret::reveal)
                .to_owned(),
        };
        Dial {
            options: config.options.clone(),
            remote_login: login.clone(),
            local_login: login,
        }
    }
}
