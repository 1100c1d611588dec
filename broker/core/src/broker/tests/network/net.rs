//! Several brokers joined by bridges. The links stand in for the sessions and the sockets.

use std::collections::{BTreeMap, VecDeque};

use crate::admin::{Failure, Request, Response};
use crate::broker::tests::harness::*;
use crate::network::{Bridge, BridgeCommand, BridgeEvent, BridgeOptions, PeerStatus, RemoteBroker};
use crate::{Command, ConnectionId, Effect, Identity, Limits, Peer, Receipt};

pub(in crate::broker::tests) struct Net {
    pub(in crate::broker::tests) brokers: Vec<Harness>,
    pub(super) links: Vec<Link>,
    /// Whether the brokers number their transfers. Without that they treat each other as ActiveMQ.
    pub(super) is_numbered: bool,
    /// The user of new bridges.
    pub(super) peer: Peer,
}

pub(in crate::broker::tests) struct Link {
    connection: ConnectionId,
    /// The dialing broker first.
    ends: [usize; 2],
    is_up: bool,
    /// Answers on their way to each end.
    answers: [VecDeque<BridgeCommand>; 2],
    /// The transfers that each end has not answered.
    unanswered: [BTreeMap<Receipt, u64>; 2],
    pub(super) holds_answers: bool,
}

impl Net {
    pub(in crate::broker::tests) fn new(count: usize) -> Self {
        Self::of(vec![Limits::default(); count])
    }

    pub(super) fn of(all: Vec<Limits>) -> Self {
        let brokers = all.into_iter().zip(1..).map(|(limits, seed)| {
            let identity = Identity {
                name: format!("broker{seed}"),
                seed,
                connectors: Vec::new(),
            };
            Harness::connected(Limits {
                identity: Some(identity),
                ..limits
            })
        });
        Self {
            brokers: brokers.collect(),
            links: Vec::new(),
            is_numbered: true,
            peer: Peer::default(),
        }
    }

    pub(in crate::broker::tests) fn join(&mut self, from: usize, to: usize) -> usize {
        self.join_with(from, to, |_| {})
    }

    pub(super) fn join_with(
        &mut self,
        from: usize,
        to: usize,
        change: impl FnOnce(&mut BridgeOptions),
    ) -> usize {
        let mut options = BridgeOptions::default();
        change(&mut options);
        let connection = ConnectionId(100 + self.links.len() as u64);
        for (own, other) in [(from, to), (to, from)] {
            let status = self.brokers[other].broker.network_status();
            let bridge = Bridge {
                remote: RemoteBroker {
                    id: status.broker_id,
                    name: status.broker_name,
                    url: String::new(),
                    is_replicamq: self.is_numbered,
                },
                options: options.clone(),
                is_dialer: own == from,
            };
            let watches = bridge.receives() && !options.static_bridge;
            let broker = &mut self.brokers[own];
            let connect = Command::Connect {
                client_id: None,
                name: Some(format!("bridge{}", connection.0)),
                peer: self.peer.clone(),
                receipt: broker.receipt(),
            };
            broker.step(connection, connect);
            let receipt = broker.receipt();
            broker.step(connection, command(BridgeCommand::Open { bridge, receipt }));
            if watches {
                broker.step(connection, command(BridgeCommand::Watch));
            }
        }
        self.links.push(Link {
            connection,
            ends: [from, to],
            is_up: true,
            answers: Default::default(),
            unanswered: Default::default(),
            holds_answers: false,
        });
        self.run();
        self.links.len() - 1
    }

    /// Messages in flight are lost.
    pub(in crate::broker::tests) fn cut(&mut self, link: usize) {
        let link = &mut self.links[link];
        link.is_up = false;
        for end in link.ends {
            self.brokers[end].step(link.connection, Command::Disconnect);
        }
    }

    /// The broker's master dies with all that it has not committed. Its clients connect again.
    pub(in crate::broker::tests) fn fail_over(&mut self, broker: usize) {
        self.brokers[broker].fail_over(0);
        self.brokers[broker].connect_all();
        for link in 0..self.links.len() {
            if self.links[link].is_up && self.links[link].ends.contains(&broker) {
                self.cut(link);
            }
        }
    }

    /// Commits and forwards until nothing is left to do.
    pub(in crate::broker::tests) fn run(&mut self) {
        loop {
            self.brokers.iter_mut().for_each(Harness::run);
            if !self.carry() {
                return;
            }
        }
    }

    pub(super) fn tick(&mut self, ms: u64) {
        for broker in &mut self.brokers {
            broker.tick(broker.now_ms + ms);
        }
        self.run();
    }

    /// Moves what the brokers have for each other, without a commit. False if there was nothing.
    pub(super) fn carry(&mut self) -> bool {
        let mut has_moved = false;
        for link in self.links.iter_mut().filter(|link| link.is_up) {
            for side in [0, 1] {
                has_moved |= link.carry(&mut self.brokers, side, self.is_numbered);
            }
        }
        has_moved
    }

    pub(super) fn release(&mut self, broker: usize, peer: &str) -> Result<Response, Failure> {
        let (own, mut effects) = (&mut self.brokers[broker], Vec::new());
        let request = Request::ReleasePeer(peer.to_owned());
        own.broker.request(1, request, own.now_ms, &mut effects);
        own.take(effects);
        own.run();
        own.answered.remove(&1).unwrap()
    }

    /// The status of a broker's first peer.
    pub(super) fn peer_of(&self, broker: usize) -> PeerStatus {
        self.brokers[broker].broker.network_status().peers.remove(0)
    }

    /// Subscribes client B with ample credit.
    pub(in crate::broker::tests) fn consume(&mut self, broker: usize, destination: &str) {
        self.brokers[broker].subscribe_with(B, 1, destination, |it| it.credit = 10_000);
        self.run();
    }

    pub(in crate::broker::tests) fn produce(
        &mut self,
        broker: usize,
        destination: &str,
        bodies: &[&str],
    ) {
        for body in bodies {
            self.brokers[broker].send(A, destination, body);
        }
        self.run();
    }
}

impl Link {
    /// From one end to the other.
    fn carry(&mut self, brokers: &mut [Harness], side: usize, is_numbered: bool) -> bool {
        let (connection, other) = (self.connection, 1 - side);
        let bridged = &mut brokers[self.ends[side]].bridged;
        let (events, rest) = bridged
            .drain(..)
            .partition::<VecDeque<_>, _>(|it| it.0 == connection);
        *bridged = rest;
        let has_moved =
            !events.is_empty() || !(self.holds_answers || self.answers[other].is_empty());
        let receiver = &mut brokers[self.ends[other]];
        let mut commands = Vec::new();
        for (_, event) in events {
            commands.push(match event {
                BridgeEvent::Added(demand) => BridgeCommand::Added(demand),
                BridgeEvent::Removed(demand) => BridgeCommand::Removed(demand.id),
                BridgeEvent::Synchronized => BridgeCommand::Synchronized,
                BridgeEvent::Forward { message, numbers } => {
                    let receipt = receiver.receipt();
                    self.unanswered[other].insert(receipt, numbers.number);
                    BridgeCommand::Receive {
                        message: (*message).clone(),
                        numbers: is_numbered.then_some(numbers),
                        receipt: Some(receipt),
                    }
                }
            });
        }
        if !self.holds_answers {
            commands.extend(self.answers[other].drain(..));
        }
        for one in commands {
            let mut effects = Vec::new();
            (receiver.broker).step(connection, command(one), receiver.now_ms, &mut effects);
            for effect in &effects {
                if let Effect::Refused {
                    receipt: Some(receipt),
                    refusal,
                    ..
                } = effect
                    && let Some(number) = self.unanswered[other].remove(receipt)
                {
                    let reason = refusal.to_string();
                    self.answers[side].push_back(BridgeCommand::Refused { number, reason });
                }
            }
            receiver.take(effects);
        }
        let before = self.answers[side].len();
        let confirmed = self.unanswered[other].extract_if(.., |it, _| receiver.has_receipt(*it));
        self.answers[side].extend(confirmed.map(|(_, number)| BridgeCommand::Confirmed(number)));
        has_moved || self.answers[side].len() > before
    }
}

fn command(command: BridgeCommand) -> Command {
    Command::Bridge(Box::new(command))
}
