//! A [`Peer`] and the model of the client on a simulated network.

use bytes::{Buf, Bytes, BytesMut};
use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};

use replicamq_protocols::openwire::MessageAck;

use super::client::Client;
use crate::udp::datagram::{self, code};
use crate::udp::fault::Fault;
use crate::udp::fuzz::command;
use crate::udp::peer::{Peer, Timeouts};

const MESSAGE: u8 = 28;
const DISPATCH: u8 = 21;
const CAPACITY: usize = 1 << 20;
const SILENCE_MS: u64 = 30_000;

struct Network {
    random: StdRng,
    /// The probability of a loss. A network that loses datagrams also duplicates and reorders them.
    loss: f64,
    now_ms: u64,
    client: Client,
    peer: Peer,
    is_session_blocked: bool,
    input: BytesMut,
    output: BytesMut,
    /// The bytes that the peer has received and sent.
    traffic: (usize, usize),
}

impl Network {
    /// The client has sent its `ConnectionInfo`, and the session has read it.
    fn opened(seed: u64) -> Self {
        let timeouts = Timeouts {
            login_ms: 20_000,
            silence_ms: SILENCE_MS,
        };
        let mut network = Self {
            random: StdRng::seed_from_u64(seed),
            loss: 0.0,
            now_ms: 0,
            client: Client::default(),
            peer: Peer::new(timeouts, 0, 0),
            is_session_blocked: false,
            input: BytesMut::new(),
            output: BytesMut::new(),
            traffic: (0, 0),
        };
        let login = network.client.send(code::CONNECTION_INFO, 100);
        network.expect_input(&[datagram::session_greeting(), login]);
        network
    }

    fn logged_in(seed: u64, loss: f64) -> Self {
        let mut network = Self::opened(seed);
        network.loss = loss;
        network.expect_output(&[command(code::RESPONSE, 0, 1, 14)]);
        assert!(network.peer.is_logged_in());
        network
    }

    fn carry(&mut self, datagrams: Vec<Bytes>) -> Vec<Bytes> {
        let mut carried = Vec::new();
        for datagram in datagrams {
            if !self.random.random_bool(self.loss) {
                let copies = 1 + usize::from(self.random.random_bool(self.loss));
                carried.extend(vec![datagram; copies]);
            }
        }
        if self.random.random_bool(self.loss) {
            carried.shuffle(&mut self.random);
        }
        carried
    }

    fn step(&mut self) {
        self.now_ms += 1;
        let sent = std::mem::take(&mut self.client.outbox);
        for datagram in self.carry(sent) {
            self.traffic.0 += datagram.len();
            self.peer.receive(&datagram, CAPACITY, self.now_ms);
        }
        while !self.is_session_blocked
            && let Some(data) = self.peer.take_input()
        {
            self.input.extend_from_slice(&data);
        }
        self.peer.push_output(&mut self.output, self.now_ms);
        let mut out = Vec::new();
        self.peer.transmit(self.now_ms, &mut out);
        let bytes: usize = out.iter().map(Bytes::len).sum();
        assert!(bytes < 18 * 4096, "the client's socket would overflow");
        self.traffic.1 += bytes;
        assert!(self.peer.is_logged_in() || self.traffic.1 <= self.traffic.0);
        for datagram in self.carry(out) {
            self.client.receive(&datagram);
        }
    }

    #[track_caller]
    fn run_until(&mut self, is_done: impl Fn(&Self) -> bool) {
        let end_ms = self.now_ms + 2 * SILENCE_MS;
        while !is_done(self) {
            assert!(self.now_ms < end_ms, "fault: {:?}", self.peer.fault());
            self.step();
        }
    }

    #[track_caller]
    fn expect_input(&mut self, frames: &[Bytes]) {
        let expected = frames.concat();
        self.run_until(|it| it.input.len() >= expected.len());
        assert!(self.input.split() == expected);
    }

    /// The session writes these frames, and the client receives them. Only their ids may differ.
    #[track_caller]
    fn expect_output(&mut self, frames: &[Bytes]) {
        self.output.extend_from_slice(&frames.concat());
        self.run_until(|it| it.client.commands.len() >= frames.len());
        let commands = self.client.commands.drain(..);
        let unnumbered = commands.map(|it| datagram::numbered(it.into(), 0));
        assert!(unnumbered.collect::<Vec<_>>() == frames);
    }

    fn end(&mut self) -> Option<Fault> {
        self.run_until(|it| it.peer.is_closed());
        self.peer.fault()
    }
}

#[test]
fn both_streams_survive_loss_duplicates_and_reordering() {
    for seed in 0..40 {
        let mut network = Network::logged_in(seed, 0.1);
        for round in 0..20 {
            let sizes = [14, 300, 4096, 4097, 2 * 4082, 30_000];
            let mut size = || sizes[network.random.random_range(0..sizes.len())];
            let sent = [size(), size()];
            let delivered: Vec<_> = (0..round)
                .map(|n| command(DISPATCH, 0, n, size()))
                .collect();
            let sent = sent.map(|size| network.client.send(MESSAGE, size));
            network.expect_input(&sent);
            network.expect_output(&delivered);
        }
        assert!(network.client.is_greeted);
        assert_eq!(network.peer.fault(), None);
    }
}

#[test]
fn a_lost_last_datagram_is_recovered_in_both_directions() {
    let mut network = Network::logged_in(0, 0.0);
    network.run_until(|it| it.now_ms > 5_000);
    let sent = network.client.send(MESSAGE, 50);
    network.client.outbox.pop();
    network.expect_input(&[sent]);

    network.output.extend(command(DISPATCH, 0, 0, 50));
    network.loss = 1.0;
    network.step();
    network.loss = 0.0;
    assert!(network.output.is_empty() && network.client.commands.is_empty());
    network.run_until(|it| it.client.commands.len() == 1);
}

#[test]
fn a_request_after_a_pause_is_answered_before_the_client_gives_up() {
    for seed in 0..200 {
        let mut network = Network::logged_in(seed, 0.1);
        network.run_until(|it| it.now_ms > 3_000 + seed);
        let started_ms = network.now_ms;
        let sent = network.client.send(MESSAGE, 50);
        network.expect_input(&[sent]);
        network.expect_output(&[command(code::RESPONSE, 0, 0, 14)]);
        assert!(network.now_ms - started_ms < 1_500, "seed {seed}");
    }
}

#[test]
fn the_request_of_a_client_that_misses_a_response_acknowledges_nothing() {
    let mut network = Network::logged_in(0, 0.0);
    network.output.extend(command(DISPATCH, 0, 0, 50));
    network.loss = 1.0;
    network.step();
    network.loss = 0.0;
    network.client.request(3, 3);
    network.run_until(|it| it.client.commands.len() == 1);
}

#[test]
fn an_idle_client_stays_and_a_silent_one_ends() {
    let mut network = Network::logged_in(0, 0.0);
    network.run_until(|it| it.now_ms > SILENCE_MS + 5_000);
    assert!(network.peer.needs_session());
    network.loss = 1.0;
    let silence_ms = SILENCE_MS;
    assert_eq!(network.end(), Some(Fault::Silent { silence_ms }));
}

#[test]
fn a_pause_of_the_broker_does_not_count_as_silence() {
    let mut network = Network::logged_in(0, 0.0);
    network.client.outbox.clear();
    network.now_ms += 2 * SILENCE_MS;
    network.expect_output(&[command(DISPATCH, 0, 0, 50)]);
    assert_eq!(network.peer.fault(), None);
}

#[test]
fn a_loss_beyond_the_replay_buffer_ends_the_connection_and_fails_the_request() {
    let mut network = Network::logged_in(0, 0.0);
    network.step();
    let before = network.client.outbox.len();
    let mut request = network.client.send(MESSAGE, 400_000).slice(5..);
    network.client.outbox.remove(before + 1);
    network.client.send(MESSAGE, 50);
    let id = request.get_i32();
    assert_eq!(network.end(), Some(Fault::Lost { id: id + 1 }));
    assert!(network.input.is_empty(), "nothing behind a gap is executed");
    let commands = &network.client.commands;
    assert_eq!(datagram::correlation_id(&commands[1]), Some(id));
    assert!(String::from_utf8_lossy(&commands[1]).contains("was lost"));
    assert!(network.client.is_reset);
}

#[test]
fn a_guest_earns_a_long_refusal_by_repeating_its_first_datagram() {
    let mut network = Network::opened(0);
    let text = "no ".repeat(300);
    let refusal = datagram::exception_response(1, "java.lang.SecurityException", &text);
    network.expect_output(&[refusal.freeze()]);
    assert!(!network.peer.is_logged_in() && !network.peer.needs_session());
}

#[test]
fn only_the_response_to_connection_info_is_a_login() {
    let mut network = Network::opened(0);
    network.expect_output(&[command(code::RESPONSE, 0, 2, 14), command(2, 0, 1, 90)]);
    assert_eq!(network.end(), Some(Fault::NoLogin { limit_ms: 20_000 }));
}

#[test]
fn buffered_input_is_limited_in_size_and_time() {
    let blocked = |mut network: Network, bytes| {
        network.is_session_blocked = true;
        network.client.send(MESSAGE, bytes);
        let fault = network.end();
        assert_eq!(network.peer.buffered_bytes(), 0);
        fault.unwrap()
    };
    let overflow = |bytes| Fault::Overflow { bytes };
    assert_eq!(blocked(Network::opened(0), 100_000), overflow(64 << 10));
    let user = || Network::logged_in(0, 0.0);
    assert_eq!(blocked(user(), 2 * CAPACITY), overflow(CAPACITY));
    assert_eq!(blocked(user(), CAPACITY / 2), Fault::Blocked);
}

#[test]
fn a_command_that_is_never_finished_ends_the_connection() {
    let mut network = Network::logged_in(0, 0.0);
    let id = network.client.next_id();
    let head = command(MESSAGE, id, 0, 9_000).slice(..4_000);
    network
        .client
        .write(id, datagram::fragment(id, head, false));
    assert_eq!(network.end(), Some(Fault::Incomplete));
}

#[test]
fn commands_of_competing_threads_are_joined_correctly() {
    for seed in 0..200 {
        let mut network = Network::logged_in(seed, 0.0);
        let mut ids = [(); 4].map(|()| network.client.next_id());
        ids.shuffle(&mut network.random);
        let mut sent = Vec::new();
        for id in ids {
            let size = [50, 5_000, 10_000][network.random.random_range(0..3)];
            sent.push(network.client.write(id, command(MESSAGE, id, id, size)));
        }
        let total: usize = sent.iter().map(Bytes::len).sum();
        network.run_until(|it| it.input.len() == total);
        let mut input = network.input.freeze();
        while let Some(header) = datagram::Header::parse(&input) {
            let frame = input.split_to(header.frame_bytes);
            sent.retain(|it| *it != frame);
        }
        assert!(sent.is_empty(), "seed {seed}");
    }
}

#[test]
fn after_a_loss_deliveries_follow_acknowledgements_but_do_not_depend_on_them() {
    let mut network = Network::logged_in(0, 0.0);
    let deliveries = |count| vec![command(DISPATCH, 0, 0, 50); count].concat();
    network.output.extend(deliveries(1));
    network.loss = 1.0;
    network.step();
    network.loss = 0.0;
    network.run_until(|it| it.client.commands.len() == 1);
    network.client.commands.clear();
    network.output.extend(deliveries(100));
    network.run_until(|it| it.now_ms > 300);
    assert_eq!(network.client.commands.len(), 16);

    let ack = datagram::encode(&MessageAck {
        message_count: 1,
        ..MessageAck::default()
    });
    let id = network.client.next_id();
    network.client.write(id, datagram::numbered(ack, id));
    network.run_until(|it| it.now_ms > 600);
    assert_eq!(network.client.commands.len(), 17);
    network.run_until(|it| it.client.commands.len() == 100);
}

#[test]
fn a_client_that_has_left_gets_no_reset() {
    let mut network = Network::logged_in(0, 0.0);
    let shutdown = network.client.send(code::SHUTDOWN, 14);
    network.expect_input(&[shutdown]);
    network.peer.end_session(network.now_ms);
    network.step();
    assert!(network.peer.is_closed() && !network.client.is_reset);
}
