//! A session joined to a real core and an in-memory store, for tests and the fuzzer.

pub(crate) mod notation;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::{Buf, Bytes, BytesMut};
use prost::Message as _;
use replicamq_core::{Boot, Broker, Command, ConnectionId, Effect, Limits, LoadRequest};
use replicamq_proto::store::v1::{Batch, op::Kind};

use super::frame;
use crate::session::{Denied, Flow, Login, Outputs, Session, SessionConfig};

pub(crate) const HEADER: &[u8] = &frame::AMQP_HEADER;
pub(crate) const SASL_HEADER: &[u8] = &frame::SASL_HEADER;

const UNIX_MS: u64 = 1_800_000_000_000;

pub(crate) struct Rig {
    pub(crate) session: Session,
    pub(crate) now_ms: u64,
    /// While this is false, the core's batches stay uncommitted.
    pub(crate) commits: bool,
    /// The logins that were checked. The password `wrong` is denied.
    pub(crate) logins: Vec<Login>,
    /// The commands that the core got.
    pub(crate) commands: Vec<Command>,
    /// The size of the largest frame that the session wrote.
    pub(crate) frame_bytes_max: usize,
    /// The payloads of its transfer frames.
    pub(crate) payloads: Vec<Bytes>,
    config: Arc<SessionConfig>,
    connection: ConnectionId,
    input: BytesMut,
    out: Outputs,
    broker: Broker,
    effects: VecDeque<Effect>,
    store: BTreeMap<Bytes, Bytes>,
    sequence: u64,
}

impl Rig {
    pub(crate) fn new(config: SessionConfig, limits: Limits) -> Self {
        let config = Arc::new(config);
        Self {
            session: Session::new(Arc::clone(&config), "1".to_owned(), 0),
            now_ms: 0,
            commits: true,
            logins: Vec::new(),
            commands: Vec::new(),
            frame_bytes_max: 0,
            payloads: Vec::new(),
            config,
            connection: ConnectionId(1),
            input: BytesMut::new(),
            out: Outputs::default(),
            broker: Boot::new(limits).finish(1).expect("an empty store loads"),
            effects: VecDeque::new(),
            store: BTreeMap::new(),
            sequence: 0,
        }
    }

    /// Drops the connection, and accepts another.
    pub(crate) fn reconnect(&mut self) {
        self.step(Command::Disconnect);
        self.commits = true;
        while self.commit() {}
        self.effects.clear();
        self.connection.0 += 1;
        let id = self.connection.0.to_string();
        self.session = Session::new(Arc::clone(&self.config), id, self.now_ms);
        (self.input, self.out) = Default::default();
    }

    /// Sends frames in the notation, one in each line, and returns the answers.
    pub(crate) fn say(&mut self, frames: &str) -> Vec<String> {
        self.send(&notation::encode(frames))
    }

    /// Sends bytes, runs until nothing more happens, and returns the session's frames.
    pub(crate) fn send(&mut self, bytes: &[u8]) -> Vec<String> {
        self.input.extend_from_slice(bytes);
        loop {
            self.session.set_unix_ms(UNIX_MS + self.now_ms);
            let flow = self
                .session
                .receive(&mut self.input, self.now_ms, &mut self.out);
            if let Some(login) = self.session.login() {
                if login.password == "wrong" {
                    self.session
                        .deny(Denied::from(login.clone()), &mut self.out);
                }
                self.logins.push(login);
            }
            self.session.tick(self.now_ms, &mut self.out.write);
            self.session.written(&mut self.out.commands);
            for command in std::mem::take(&mut self.out.commands) {
                self.step(command);
            }
            let has_committed = self.commits && self.commit();
            if !self.pass_effects() && !has_committed && flow != Flow::Full {
                return self.frames();
            }
        }
    }

    fn step(&mut self, command: Command) {
        self.commands.push(command.clone());
        let mut effects = Vec::new();
        self.broker.step(
            self.connection,
            command,
            UNIX_MS + self.now_ms,
            &mut effects,
        );
        self.effects.extend(effects);
    }

    fn commit(&mut self) -> bool {
        let Some(batch) = self.broker.take_batch() else {
            return false;
        };
        let ops = Batch::decode(batch).expect("a batch is valid").ops;
        for kind in ops.into_iter().filter_map(|op| op.kind) {
            match kind {
                Kind::Put(put) => drop(self.store.insert(put.key, put.value)),
                Kind::Delete(key) => drop(self.store.remove(&key)),
                Kind::DeleteRange(range) => self
                    .store
                    .retain(|key, _| *key < range.from || *key >= range.to),
            }
        }
        self.sequence += 1;
        self.broker.sealed(self.sequence);
        let mut effects = Vec::new();
        self.broker
            .committed(self.sequence, UNIX_MS + self.now_ms, &mut effects);
        self.effects.extend(effects);
        true
    }

    fn pass_effects(&mut self) -> bool {
        let mut is_any = false;
        while let Some(effect) = self
            .session
            .take_deferred()
            .or_else(|| self.effects.pop_front())
        {
            is_any = true;
            match effect {
                Effect::Load(request) => self.load(&request),
                effect => self
                    .session
                    .effect(&effect, self.now_ms, &mut self.out.write),
            }
        }
        is_any
    }

    fn load(&mut self, request: &LoadRequest) {
        let mut found = self.store.range(request.from.clone()..request.to.clone());
        let pairs = found.by_ref().take(request.pairs_max);
        let pairs = pairs
            .map(|(key, value)| (key.clone(), value.clone()))
            .collect();
        let (more, mut effects) = (found.next().is_some(), Vec::new());
        self.broker.loaded(
            request.token,
            pairs,
            more,
            UNIX_MS + self.now_ms,
            &mut effects,
        );
        self.effects.extend(effects);
    }

    fn frames(&mut self) -> Vec<String> {
        let (mut output, mut frames) = (self.out.write.split(), Vec::new());
        while !output.is_empty() {
            if let Some(header) = [HEADER, SASL_HEADER]
                .iter()
                .find(|it| output.starts_with(it))
            {
                frames.push(if *header == HEADER { "AMQP" } else { "SASL" }.to_owned());
                output.advance(header.len());
                continue;
            }
            self.frame_bytes_max = self.frame_bytes_max.max(frame::size(&output));
            let frame = frame::split(&mut output, usize::MAX).expect("a frame is valid");
            let frame = frame.expect("a frame is complete");
            let (text, payload) = notation::render(&frame);
            if text.contains("transfer[") {
                self.payloads.push(frame.body.slice_ref(payload));
            }
            frames.push(text);
        }
        frames
    }
}
