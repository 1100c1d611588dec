//! Work that did not fit into the step that caused it, and the steps that complete it.
//!
//! Owners take turns, and each one's tasks run in order. The next commands of a connection wait for its tasks, so a
//! client cannot add work faster than the broker does it.

use std::collections::{BTreeMap, VecDeque};

use crate::api::command::Command;
use crate::api::effect::Effect;
use crate::api::ids::ConnectionId;
use crate::broker::Broker;
use crate::broker::advisory::present::Replay;
use crate::broker::advisory::statistics::Survey;
use crate::broker::mqtt::Listing;
use crate::state::connection::flow::Place;
use crate::state::connection::{Connection, Subscription};
use crate::state::queue::feed::Feed;
use crate::state::topic::Topic;
use crate::state::transaction::Target;
use crate::util::slab::Key;
use crate::util::work;

/// A connection or consumer with at most this many destinations and consumers closes in one step.
const CLOSED_AT_ONCE_MAX: usize = 1_000;

/// With more destinations than this, the search for those that match a wildcard can take longer than a step.
const SEARCHED_QUICKLY_MAX: usize = 10_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::broker) enum TaskOwner {
    Connection(Key<Connection>),
    Feed(Key<Feed>),
    Expiry(Key<Feed>),
    Topic(Key<Topic>),
    /// The one listing of MQTT sessions. Its sender can still acknowledge meanwhile.
    Listing,
}

/// The object of a task may be gone when the task runs.
#[derive(Debug)]
pub(in crate::broker) enum Task {
    /// A subscription to several destinations joins more of them, and gives its members their turns.
    Bundle(Key<Subscription>),
    /// A wildcard subscription looks for destinations that its user has become able to read.
    JoinReadable(Key<Subscription>),
    /// A topic passes committed messages to its subscribers.
    FanOut(Key<Topic>),
    /// A feed evaluates selectors and hands out messages.
    Dispatch(Key<Feed>),
    /// A feed removes expired messages from memory.
    Expire(Key<Feed>),
    /// A send that waits lists more of the MQTT sessions that get its message.
    List(Box<Listing>),
    Replay(Box<Replay>),
    Survey(Box<Survey>),
}

#[derive(Debug, Default)]
pub(in crate::broker) struct Deferred {
    tasks: BTreeMap<TaskOwner, VecDeque<Task>>,
    turns: VecDeque<TaskOwner>,
}

impl Deferred {
    pub(in crate::broker) fn push(&mut self, owner: TaskOwner, task: Task) {
        let tasks = self.tasks.entry(owner).or_default();
        if tasks.is_empty() {
            self.turns.push_back(owner);
        }
        tasks.push_back(task);
    }

    /// Adds the task of an owner that has only one kind, unless it is there.
    pub(in crate::broker) fn push_once(&mut self, owner: TaskOwner, task: Task) {
        if !self.has(owner) {
            self.push(owner, task);
        }
    }

    pub(in crate::broker) fn has(&self, owner: TaskOwner) -> bool {
        self.tasks.contains_key(&owner)
    }

    fn pop(&mut self) -> Option<Task> {
        let owner = self.turns.pop_front()?;
        let tasks = self.tasks.get_mut(&owner)?;
        let task = tasks.pop_front();
        if tasks.is_empty() {
            self.tasks.remove(&owner);
        } else {
            self.turns.push_back(owner);
        }
        task
    }

    /// Whether the connection has tasks, or sends to a topic that has yet to pass on earlier messages.
    fn delays(&self, key: Key<Connection>, connection: &Connection, command: &Command) -> bool {
        self.has(TaskOwner::Connection(key))
            || matches!(
                (command, &connection.last_target),
                (Command::Send(_), Some((_, Target::Topic(topic)))) if self.has(TaskOwner::Topic(*topic))
            )
    }
}

impl Broker {
    /// Whether [`Self::continue_deferred`] has something to do.
    #[inline]
    pub fn has_deferred(&self) -> bool {
        !self.dispatcher.deferred.turns.is_empty()
    }

    /// Does one step of the work that earlier steps have left.
    pub fn continue_deferred(&mut self, now_ms: u64, effects: &mut Vec<Effect>) {
        self.begin_step(now_ms);
        while !work::is_step_used_up()
            && let Some(task) = self.dispatcher.deferred.pop()
        {
            work::charge(work::VISIT);
            match task {
                Task::Bundle(head) => self.continue_bundle(head, effects),
                Task::JoinReadable(head) => self.join_readable(head, effects),
                Task::FanOut(topic) => self.fan_out_committed(topic, effects),
                Task::Dispatch(key) => {
                    if let Some(feed) = self.feeds.get_mut(key) {
                        self.dispatcher.drains.append(&mut feed.drains);
                        self.dispatch(key, effects);
                    }
                }
                Task::Expire(feed) => self.expire_in_memory(feed, effects),
                Task::List(listing) => self.continue_listing(listing),
                Task::Replay(replay) => self.continue_present(*replay, effects),
                Task::Survey(survey) => self.continue_survey(*survey, effects),
            }
        }
        self.finish_step(effects);
    }

    /// Whether a command should wait for a later turn. The caller then asks again, and keeps the connection's later
    /// commands behind it. For a command that closes much, each call closes a part.
    ///
    /// [`Self::step`] is correct without this, but may take long.
    #[inline]
    pub fn postpones(
        &mut self,
        (id, command): (ConnectionId, &Command),
        now_ms: u64,
        effects: &mut Vec<Effect>,
    ) -> bool {
        let closes = matches!(
            command,
            Command::Disconnect | Command::Lost | Command::Unsubscribe { .. }
        );
        (closes || self.has_deferred()) && self.prepare_for((id, command), now_ms, effects)
    }

    /// Whether a command may take a long step that cannot be divided, so that others should go first.
    #[inline]
    pub fn is_slow(&self, command: &Command) -> bool {
        matches!(command, Command::Subscribe(subscribe)
            if self.queues_by_name.len() + self.topics_by_name.len() > SEARCHED_QUICKLY_MAX
                && subscribe.destination.contains(['*', '>']))
    }

    fn prepare_for(
        &mut self,
        (id, command): (ConnectionId, &Command),
        now_ms: u64,
        effects: &mut Vec<Effect>,
    ) -> bool {
        let Some(key) = self.clients.by_id.get(&id).copied() else {
            return false;
        };
        let connection = &self.clients.connections[key];
        if self.dispatcher.deferred.delays(key, connection, command) {
            return true;
        }
        let is_ending = matches!(command, Command::Disconnect | Command::Lost);
        // Its sends would be lost, although they only wait for the broker to finish other work.
        let is_brief = |place| matches!(place, Place::Release(_) | Place::Batch);
        if is_ending && connection.waiting.iter().any(|line| is_brief(line.turn.0)) {
            return true;
        }
        let closing: Vec<Key<Subscription>> = if is_ending && connection.mqtt.is_none() {
            connection.subscriptions.values().copied().collect()
        } else if let Command::Unsubscribe { subscription, .. } = command
            && connection.waiting.is_empty()
            && let Some(closing) = connection.subscriptions.get(subscription)
        {
            vec![*closing]
        } else {
            return false;
        };
        let bundles = closing
            .iter()
            .map(|it| &self.clients.subscriptions[*it].bundle);
        let joins: usize = bundles.flatten().map(|it| it.joins()).sum();
        let temporaries = if is_ending {
            connection.temporaries.len()
        } else {
            0
        };
        if closing.len() + joins + temporaries <= CLOSED_AT_ONCE_MAX {
            return false;
        }
        self.begin_step(now_ms);
        for subscription in &closing {
            self.leave_some(*subscription, effects);
        }
        if is_ending {
            self.close_idle(key, &closing, effects);
        }
        let is_unfinished = work::is_step_used_up();
        self.finish_step(effects);
        is_unfinished
    }

    /// Closes what an ending connection has no unsettled message of, until the step is used up.
    fn close_idle(
        &mut self,
        key: Key<Connection>,
        subscriptions: &[Key<Subscription>],
        effects: &mut Vec<Effect>,
    ) {
        let connection = &self.clients.connections[key];
        if !connection.transactions.is_empty() || !connection.left.is_empty() {
            return;
        }
        for subscription in subscriptions
            .iter()
            .take_while(|_| !work::is_step_used_up())
        {
            let known = self.clients.subscriptions.get(*subscription);
            if known.is_some_and(|it| it.outstanding.is_empty() && it.stream.is_none()) {
                work::charge(work::MESSAGE);
                for feed in self.end_subscription(*subscription) {
                    self.dispatch(feed, effects);
                }
            }
        }
        while !work::is_step_used_up()
            && let connection = &mut self.clients.connections[key]
            && connection.subscriptions.is_empty()
            && let Some(address) = connection.temporaries.pop_first()
        {
            work::charge(work::MESSAGE);
            self.forget_temporaries([address]);
        }
    }

    /// Begins every event.
    #[inline]
    pub(super) fn begin_step(&mut self, now_ms: u64) {
        self.now_ms = now_ms;
        work::begin_step();
    }
}
