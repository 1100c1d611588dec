//! Applies the rates of quotas across connections.
//!
//! A connection keeps a send until its [`Meter`] admits it. The broker never sees a throttled send, so no policy
//! about full destinations can refuse it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};

use replicamq_core::ConnectionId;
use replicamq_core::network::BridgeCommand;
use replicamq_core::quota::{Account, Quotas, RateLimiter};
use replicamq_core::{BodyStep, ClientKind, Command, Peer, Principal};
use replicamq_proto::store::v1::Message;
use replicamq_transport::clock;

use super::mutex::lock;

/// A waiting connection asks again after this time at the latest, because the quotas may have changed.
pub(crate) const RETRY_MS: u64 = 250;

const MILLISECOND_NS: u64 = 1_000_000;
/// How long a connection counts as throttled after a wait.
const THROTTLED_MS: u64 = 2_000;
const LOG_INTERVAL_MS: u64 = 10_000;

type SharedLimiter = Arc<Mutex<RateLimiter>>;

/// The rate limiters of a node.
#[derive(Debug, Default)]
pub(crate) struct Rates {
    is_enabled: AtomicBool,
    /// Changes with the quotas.
    version: AtomicU64,
    accounts: Mutex<Accounts>,
    /// The clients that have throttled sends left to submit.
    backlogs: Mutex<BTreeSet<ClientName>>,
    /// Delayed sends that the metrics have not taken yet.
    pub(crate) throttled_messages: AtomicU64,
    /// The sum of their delays.
    pub(crate) throttled_ns: AtomicU64,
    pub(crate) cut_off: AtomicU64,
    /// When each open connection last had to wait.
    delayed_ms: Mutex<BTreeMap<ConnectionId, u64>>,
    next_log_ms: AtomicU64,
}

#[derive(Debug, Default)]
struct Accounts {
    quotas: Quotas,
    /// A limiter outlives its connections until it is idle, so reconnecting gains nothing.
    limiters: BTreeMap<Account, SharedLimiter>,
    /// Unused limiters are deleted when there are more than this many in all.
    sweep_above: usize,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct ClientName {
    user: Option<String>,
    client_id: String,
}

impl Rates {
    pub(crate) fn set_quotas(&self, quotas: &Quotas) {
        let mut accounts = lock(&self.accounts);
        if accounts.quotas != *quotas {
            accounts.quotas = quotas.clone();
            self.version.fetch_add(1, Ordering::Release);
            self.is_enabled.store(quotas.has_rates(), Ordering::Release);
        }
    }

    pub(crate) fn throttled(&self) -> BTreeSet<ConnectionId> {
        let (delayed, now_ms) = (lock(&self.delayed_ms), clock::monotonic_ms());
        delayed
            .iter()
            .filter_map(|(id, ms)| (ms + THROTTLED_MS > now_ms).then_some(*id))
            .collect()
    }

    fn limiters_of(&self, principal: Option<&Principal>) -> Vec<SharedLimiter> {
        let mut accounts = lock(&self.accounts);
        if accounts.limiters.len() > accounts.sweep_above {
            let now_ns = clock::monotonic_ns();
            accounts
                .limiters
                .retain(|_, it| Arc::strong_count(it) > 1 || lock(it).idle_at_ns() > now_ns);
            accounts.sweep_above = 2 * accounts.limiters.len();
        }
        let quotas = accounts.quotas.of(principal).into_iter();
        let limited = quotas.filter(|(_, quota)| quota.rate.is_limited());
        let limiters = limited.map(|(account, quota)| {
            let new = || Arc::new(Mutex::new(RateLimiter::new(quota.rate)));
            let limiter = accounts.limiters.entry(account).or_insert_with(new);
            lock(limiter).set_rate(quota.rate);
            Arc::clone(limiter)
        });
        limiters.collect()
    }
}

/// The first command that has to wait.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Delay {
    pub(crate) index: usize,
    /// When to offer it again, by [`clock::monotonic_ms`].
    pub(crate) retry_ms: u64,
}

/// Charges the sends of one connection to its accounts.
#[derive(Debug)]
pub(crate) struct Meter {
    rates: Arc<Rates>,
    state: Mutex<State>,
    connection: ConnectionId,
}

#[derive(Debug, Default)]
struct State {
    principal: Option<Arc<Principal>>,
    /// `None` without a client id, or if other connections may share it.
    name: Option<ClientName>,
    /// Whether this connection has added `name` to [`Rates::backlogs`].
    has_backlog: bool,
    /// The [`Rates::version`] of `limiters`.
    version: Option<u64>,
    limiters: Vec<SharedLimiter>,
    /// The chunks of a large body, which are charged with their send.
    uploaded_bytes: u64,
    reservation: Option<Reservation>,
}

/// A send that has been charged and waits for its time.
#[derive(Debug, Clone, Copy)]
struct Reservation {
    bytes: u64,
    since_ns: u64,
    due_ns: u64,
}

impl Meter {
    pub(crate) fn new(rates: Arc<Rates>, connection: ConnectionId) -> Self {
        Self {
            connection,
            rates,
            state: Mutex::default(),
        }
    }

    /// Takes the identity from a [`Command::Connect`].
    pub(crate) fn identify(&self, peer: &Peer, client_id: Option<&str>) {
        self.end_backlog();
        self.set_principal(peer.principal.clone());
        let is_unique = peer.kind != ClientKind::Amqp || peer.rules.link_stealing == Some(true);
        lock(&self.state).name = client_id.filter(|_| is_unique).map(|id| ClientName {
            user: peer.principal.as_ref().map(|it| it.name.clone()),
            client_id: id.to_owned(),
        });
    }

    pub(crate) fn set_principal(&self, principal: Option<Arc<Principal>>) {
        let mut state = lock(&self.state);
        (state.principal, state.version) = (principal, None);
    }

    /// Charges for the commands that may be submitted now. The caller offers the rest again.
    pub(crate) fn admit(&self, commands: &[Command]) -> Option<Delay> {
        let mut state = self.limited_state()?;
        let mut now_ns = None;
        commands.iter().enumerate().find_map(|(index, command)| {
            let message = match command {
                Command::Send(send) => &send.message,
                Command::Bridge(command) => match &**command {
                    BridgeCommand::Receive { message, .. } => message,
                    _ => return None,
                },
                Command::Body(BodyStep::Append(chunk)) => {
                    state.uploaded_bytes += chunk.len() as u64;
                    return None;
                }
                // Replacing the client's previous connection now would discard the sends that it has left.
                Command::Connect { .. }
                    if lock(&self.rates.backlogs).contains(state.name.as_ref()?) =>
                {
                    let retry_ms = clock::monotonic_ms() + RETRY_MS;
                    return Some(Delay { index, retry_ms });
                }
                _ => return None,
            };
            let now_ns = *now_ns.get_or_insert_with(clock::monotonic_ns);
            let retry_ms = state.charge(message, now_ns, &self.rates)?;
            self.note_delay(&state);
            Some(Delay { index, retry_ms })
        })
    }

    /// Like [`Self::admit`] for one message. Returns the time to retry, if it has to wait.
    pub(crate) fn admit_message(&self, message: &Message) -> Option<u64> {
        let mut state = self.limited_state()?;
        state
            .charge(message, clock::monotonic_ns(), &self.rates)
            .inspect(|_| self.note_delay(&state))
    }

    fn note_delay(&self, state: &State) {
        let (rates, now_ms) = (&self.rates, clock::monotonic_ms());
        let is_first = lock(&rates.delayed_ms)
            .insert(self.connection, now_ms)
            .is_none();
        if is_first && rates.next_log_ms.load(Ordering::Relaxed) <= now_ms {
            rates
                .next_log_ms
                .store(now_ms + LOG_INTERVAL_MS, Ordering::Relaxed);
            let user = state.principal.as_ref().map(|it| it.name.as_str());
            tracing::info!(
                connection = self.connection.0,
                user,
                "a quota is throttling a producer"
            );
        }
    }

    /// Makes the client's next connection wait until [`Self::end_backlog`], if a send is waiting.
    pub(crate) fn begin_backlog(&self) {
        let mut state = lock(&self.state);
        if !state.has_backlog
            && state.reservation.is_some()
            && let Some(name) = state.name.clone()
        {
            state.has_backlog = lock(&self.rates.backlogs).insert(name);
        }
    }

    /// The connection has no waiting sends any more.
    pub(crate) fn end_backlog(&self) {
        let mut state = lock(&self.state);
        state.cancel();
        if std::mem::take(&mut state.has_backlog)
            && let Some(name) = &state.name
        {
            lock(&self.rates.backlogs).remove(name);
        }
    }

    pub(crate) fn count_cut_off(&self) {
        self.rates.cut_off.fetch_add(1, Ordering::Relaxed);
    }

    /// `None` if no rate applies to the connection.
    fn limited_state(&self) -> Option<MutexGuard<'_, State>> {
        if !self.rates.is_enabled.load(Ordering::Acquire) {
            return None;
        }
        let version = Some(self.rates.version.load(Ordering::Acquire));
        let mut state = lock(&self.state);
        if state.version != version {
            state.cancel();
            state.limiters = self.rates.limiters_of(state.principal.as_deref());
            state.version = version;
        }
        (!state.limiters.is_empty()).then_some(state)
    }
}

impl Drop for Meter {
    fn drop(&mut self) {
        lock(&self.rates.delayed_ms).remove(&self.connection);
        self.end_backlog();
    }
}

impl State {
    /// Returns the time to retry, if the message has to wait.
    fn charge(&mut self, message: &Message, now_ns: u64, rates: &Rates) -> Option<u64> {
        let bytes = self.uploaded_bytes + size(message);
        if self.reservation.is_some_and(|it| it.bytes != bytes) {
            // Its send was withdrawn.
            self.cancel();
        }
        let reservation = self.reservation.unwrap_or_else(|| {
            let times = self
                .limiters
                .iter()
                .map(|it| lock(it).reserve(bytes, now_ns));
            Reservation {
                bytes,
                since_ns: now_ns,
                due_ns: times.max().unwrap_or(0),
            }
        });
        if reservation.due_ns > now_ns {
            self.reservation = Some(reservation);
            let due_ms = reservation.due_ns.div_ceil(MILLISECOND_NS);
            return Some(due_ms.min(now_ns / MILLISECOND_NS + RETRY_MS));
        }
        if self.reservation.take().is_some() {
            rates.throttled_messages.fetch_add(1, Ordering::Relaxed);
            let delay_ns = reservation.due_ns - reservation.since_ns;
            rates.throttled_ns.fetch_add(delay_ns, Ordering::Relaxed);
        }
        self.uploaded_bytes = 0;
        None
    }

    fn cancel(&mut self) {
        if let Some(reservation) = self.reservation.take() {
            for limiter in &self.limiters {
                lock(limiter).cancel(reservation.bytes);
            }
        }
    }
}

/// The bytes that a message is charged for.
fn size(message: &Message) -> u64 {
    let headers = message.headers.iter();
    let headers: usize = headers.map(|it| it.name.len() + it.value.len()).sum();
    (message.body.len() + message.properties.len() + message.envelope.len() + headers) as u64
}
