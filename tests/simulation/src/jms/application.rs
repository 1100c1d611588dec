//! A JMS application that receives batches, and finishes, abandons or rejects them at random.

use std::collections::BTreeSet;
use std::fmt::Arguments;
use std::mem::take;

use replicamq_protocols::openwire::{Message, MessageId, Structure};
use replicamq_quorum::Epoch;

use super::JmsFigures;
use super::commands::{Commands, Operation};
use super::consumer::{AckType, Consumer, Dispatch, Mode, Options, Release};
use super::transport::Transport;
use crate::calendar;
use crate::checkers::ledger::{Feed, Promise};
use crate::world::{Phase, World};

const TURN_US: (u64, u64) = (1_000, 20_000);
/// After the faults, an application that has received nothing for so long may replace its consumer.
const IDLE_US: u64 = 1_000_000;

/// Probabilities apply to each turn or batch, and only while faults come.
#[derive(Debug)]
struct Behavior {
    batch_max: usize,
    redelivery_delay_us: u64,
    pause_ppm: u32,
    abandon_ppm: u32,
    reject_ppm: u32,
    disconnect_ppm: u32,
    resubscribe_ppm: u32,
}

/// A commit without a response.
#[derive(Debug)]
struct Commit {
    request: i32,
    epoch: Epoch,
    /// Its entry in the ledger.
    settle: usize,
    messages: BTreeSet<usize>,
}

#[derive(Debug)]
pub(super) struct Application {
    pub(super) wake_us: u64,
    name: String,
    feed: Feed,
    behavior: Behavior,
    transport: Option<Transport>,
    commands: Commands,
    consumer: Consumer,
    batch: Vec<Dispatch>,
    subscribe_request: i32,
    commit: Option<Commit>,
    in_doubt: Vec<Commit>,
    is_rollback_only: bool,
    active_us: u64,
}

impl Application {
    pub(super) fn new(feed: Feed, world: &mut World) -> Self {
        use Mode::{Auto, Client, Individual, Lazy, Transacted};
        let name = format!("jms{}", world.name());
        let random = &mut world.random;
        let is_queue = matches!(feed, Feed::Queue(_));
        let extra = if is_queue { Client } else { Lazy };
        let options = Options {
            release: random.pick(&[Release::Javax, Release::Jakarta]),
            mode: random.pick(&[Auto, Client, Individual, Transacted, Transacted, extra]),
            prefetch: random.pick(&[1, 6, 20, 1_000]),
            sorts_by_priority: random.chance(250_000),
            is_non_blocking: random.chance(250_000),
        };
        let is_automatic = matches!(options.mode, Auto | Lazy);
        let behavior = Behavior {
            batch_max: random.pick(if is_automatic { &[1] } else { &[3, 5, 12] }),
            redelivery_delay_us: random.pick(&[0, 100_000, 400_000]),
            pause_ppm: random.pick(&[0, 500_000, 800_000]),
            abandon_ppm: random.pick(&[0, 100_000, 400_000]),
            // The ledger follows the dead letters of queues only.
            reject_ppm: random.pick(if is_queue { &[0, 200_000] } else { &[0] }),
            disconnect_ppm: random.pick(&[0, 5_000, 30_000]),
            resubscribe_ppm: random.pick(&[0, 0, 10_000]),
        };
        let text = || format!("{name} {feed:?} {options:?} {behavior:?}");
        world.trace.line(0, text);
        Self {
            wake_us: 0,
            feed,
            behavior,
            transport: None,
            commands: Commands::new(&name, feed, options.prefetch),
            consumer: Consumer::new(options),
            batch: Vec::new(),
            subscribe_request: 0,
            commit: None,
            in_doubt: Vec::new(),
            is_rollback_only: false,
            active_us: 0,
            name,
        }
    }

    pub(super) fn figures(&self) -> JmsFigures {
        self.consumer.figures
    }

    fn log(&self, world: &mut World, event: Arguments<'_>) {
        let text = || format!("{} {event}", self.name);
        world.trace.line(world.now_us, text);
    }

    /// Reads from the socket, takes one step, and sets `wake_us`.
    pub(super) fn turn(&mut self, world: &mut World, committed: &mut BTreeSet<(Feed, usize)>) {
        self.wake_us = world.now_us + world.random.between(TURN_US);
        let connect = || Transport::connect(world, self.consumer.options.release);
        let Some(mut transport) = self.transport.take().or_else(connect) else {
            return;
        };
        let frames = match transport.poll(world) {
            Ok(frames) if !occurs(world, self.behavior.disconnect_ppm) => frames,
            ended => {
                self.log(world, format_args!("is interrupted: {:?}", ended.err()));
                return self.interrupt(world, transport);
            }
        };
        for frame in frames {
            match frame {
                Structure::WireFormatInfo(_) => self.restore(world),
                Structure::MessageDispatch(dispatch) => {
                    let is_current = dispatch.consumer_id.as_ref() == Some(&self.commands.consumer);
                    if let Some(message) = dispatch.message.filter(|_| is_current) {
                        self.on_message(world, message, transport.epoch);
                    }
                }
                Structure::Response(response) => {
                    self.on_response(world, response.correlation_id, committed);
                }
                Structure::ExceptionResponse(response) => {
                    self.log(world, format_args!("is refused: {:?}", response.exception));
                    self.on_refusal(world, response.correlation_id);
                }
                _ => {}
            }
        }
        let is_blocked = !transport.is_negotiated() || self.commit.is_some();
        if !is_blocked && !occurs(world, self.behavior.pause_ppm) {
            self.work(world, transport.epoch);
        }
        self.flush(world);
        for command in take(&mut self.commands.outbox) {
            transport.send(world, &command);
        }
        self.transport = Some(transport);
    }

    fn interrupt(&mut self, world: &mut World, transport: Transport) {
        transport.close(world);
        self.consumer.interrupt();
        self.is_rollback_only = !self.batch.is_empty();
    }

    /// For a network, whose checker follows no dead letters.
    pub(super) fn without_rejections(mut self) -> Self {
        self.behavior.reject_ppm = 0;
        self
    }

    /// Disconnects, so that the next turn may be in another group. The client keeps its copies.
    pub(super) fn leave(&mut self, world: &mut World) {
        if let Some(transport) = self.transport.take() {
            self.log(world, format_args!("leaves its group"));
            self.interrupt(world, transport);
        }
        // The epochs of another group say nothing about these commits.
        for commit in self.in_doubt.iter_mut().chain(&mut self.commit) {
            commit.epoch = Epoch(u64::MAX);
        }
    }

    fn restore(&mut self, world: &mut World) {
        self.subscribe_request = self.commands.restore();
        if let Some(commit) = self.commit.take() {
            self.in_doubt.push(commit);
            self.consumer.figures.failed_commits += 1;
            self.roll_back(world);
        }
    }

    fn on_message(&mut self, world: &mut World, message: Message, epoch: Epoch) {
        let (id, priority) = (describe(message.message_id.as_ref()), message.priority);
        self.log(world, format_args!("gets {id}, priority {priority}"));
        let Some(dispatch) = self.consumer.admit(message) else {
            return;
        };
        // A redelivery shows that a commit did not happen, unless it comes from an older master.
        let has_failed =
            |one: &mut Commit| one.epoch <= epoch && one.messages.contains(&dispatch.number);
        for commit in self.in_doubt.extract_if(.., has_failed) {
            world.checkers.ledger.retract(commit.settle);
        }
        if !dispatch.is_expired(calendar::unix_ms(world.now_us, 0)) {
            return self.consumer.enqueue(dispatch);
        }
        self.consumer.begin_expiry(&dispatch);
        if !self.batch.is_empty() && occurs(world, 500_000) {
            self.finish(world, epoch);
        }
        self.consumer.end_expiry(&dispatch);
    }

    fn on_response(
        &mut self,
        world: &mut World,
        request: i32,
        committed: &mut BTreeSet<(Feed, usize)>,
    ) {
        if request == self.subscribe_request {
            let ledger = &mut world.checkers.ledger;
            let receipt = ledger.promise(Promise::Subscribed(self.feed));
            ledger.settled(receipt);
        }
        let Some(commit) = self.commit.take_if(|commit| commit.request == request) else {
            return;
        };
        self.log(world, format_args!("has committed {:?}", commit.messages));
        self.consumer.committed();
        note_progress(world, commit.messages.len());
        for message in commit.messages {
            if !committed.insert((self.feed, message)) {
                let text = format!("{} commits m{message} a second time", self.name);
                world.checkers.fail("ledger", &text);
            }
        }
    }

    fn on_refusal(&mut self, world: &mut World, request: i32) {
        let Some(commit) = self.commit.take_if(|commit| commit.request == request) else {
            let text = format!("request {request} of {}", self.name);
            return world.checkers.fail("refused", &text);
        };
        world.checkers.ledger.retract(commit.settle);
        self.consumer.figures.failed_commits += 1;
        self.roll_back(world);
    }

    fn work(&mut self, world: &mut World, epoch: Epoch) {
        if occurs(world, self.behavior.resubscribe_ppm) || self.is_done(world) {
            return self.resubscribe(world);
        }
        if self.batch.len() <= world.random.index(self.behavior.batch_max) {
            let unix_ms = calendar::unix_ms(world.now_us, 0);
            if let Some(dispatch) = self.consumer.receive(world.now_us, unix_ms) {
                self.log(world, format_args!("receives m{}", dispatch.number));
                self.batch.push(dispatch);
                self.active_us = world.now_us;
                if self.consumer.options.mode == Mode::Transacted {
                    self.commands.begin();
                }
                return;
            }
            if occurs(world, 800_000) {
                return;
            }
        }
        if self.batch.is_empty() && !self.commands.is_in_transaction() {
            return;
        }
        if !occurs(world, self.behavior.abandon_ppm) {
            self.finish(world, epoch);
        } else if occurs(world, self.behavior.reject_ppm) {
            self.abandon(world);
            for dispatch in self.consumer.reject() {
                world.checkers.ledger.reject(self.feed, dispatch.number);
            }
        } else {
            self.roll_back(world);
        }
    }

    /// The broker may keep finished messages until the consumer closes. Closing any earlier would
    /// hide a stall, but a lazy consumer sends its last acknowledgement only then.
    fn is_done(&self, world: &World) -> bool {
        world.phase != Phase::Faulty
            && world.now_us - self.active_us > IDLE_US
            && (self.consumer.options.mode == Mode::Lazy || world.checkers.ledger.is_finished())
    }

    fn finish(&mut self, world: &mut World, epoch: Epoch) {
        let is_transacted = self.consumer.options.mode == Mode::Transacted;
        if is_transacted && (self.is_rollback_only || !self.consumer.is_recovered()) {
            return self.roll_back(world);
        }
        self.consumer.acknowledge(&self.batch);
        self.flush(world);
        let messages: BTreeSet<usize> = self.batch.drain(..).map(|one| one.number).collect();
        self.log(world, format_args!("finishes {messages:?}"));
        let (ledger, numbers) = (&mut world.checkers.ledger, messages.iter().copied());
        let settle = ledger.settle_numbers(Some(self.feed), numbers, false);
        if is_transacted {
            self.commit = Some(Commit {
                request: self.commands.end(Operation::Commit),
                epoch,
                settle,
                messages,
            });
        } else {
            note_progress(world, messages.len());
        }
    }

    fn abandon(&mut self, world: &mut World) {
        // The client acknowledges before a rollback too.
        if self.commands.is_in_transaction() && self.consumer.is_recovered() {
            self.consumer.acknowledge(&self.batch);
        }
        self.flush(world);
        self.log(world, format_args!("abandons its batch"));
        self.batch.clear();
        self.is_rollback_only = false;
        if self.commands.is_in_transaction() {
            self.commands.end(Operation::Rollback);
        }
    }

    fn roll_back(&mut self, world: &mut World) {
        self.abandon(world);
        let due_us = world.now_us + self.behavior.redelivery_delay_us;
        self.consumer.roll_back(due_us);
    }

    fn resubscribe(&mut self, world: &mut World) {
        self.abandon(world);
        self.consumer.close();
        self.flush(world);
        self.log(world, format_args!("replaces its consumer"));
        self.commands.replace_consumer();
        self.active_us = world.now_us;
    }

    /// Turns the consumer's acknowledgements into commands.
    fn flush(&mut self, world: &mut World) {
        for ack in take(&mut self.consumer.outbox) {
            let (kind, count) = (ack.ack_type, ack.message_count);
            let first = describe(ack.first_message_id.as_ref());
            let last = describe(ack.last_message_id.as_ref());
            let event = format_args!("sends ack type {kind}: {first} to {last}, count {count}");
            self.log(world, event);
            let consumes = kind == AckType::Standard as i8 || kind == AckType::Individual as i8;
            let is_transacted = consumes && self.consumer.options.mode == Mode::Transacted;
            self.commands.acknowledge(ack, is_transacted);
        }
    }
}

fn occurs(world: &mut World, ppm: u32) -> bool {
    world.phase == Phase::Faulty && world.random.chance(ppm)
}

fn note_progress(world: &mut World, messages: usize) {
    world.figures.consumes += messages as u64;
    world.consumed_us = world.now_us;
}

fn describe(id: Option<&MessageId>) -> String {
    id.map_or_else(String::new, |id| {
        format!("{id}@{:x}", id.broker_sequence_id)
    })
}
