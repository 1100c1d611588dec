//! The servers of a database: their addresses, and the order in which a process tries them.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};

use replicamq_cluster::Host;
use replicamq_config::{Database, Dialect};
use replicamq_transport::clock;
use tokio::runtime::Handle;
use tokio::time::timeout;

use super::connect::{Login, Server, log_in};
use super::connection::Connection;
use super::contender::within;
use super::error::{Cause, ErrorKind, SqlError};
use super::handshakes::{Handshakes, TlsFiles};
use super::history::History;
use super::lock::LockRow;
use super::schema::Tables;

/// After so many stalled statements in a row, a server is tried last. A single one is usually a passing lock conflict.
const STALLS_MAX: u32 = 2;

/// One address of a server in the URL.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Endpoint {
    server: usize,
    /// `None` for a Unix socket.
    address: Option<SocketAddr>,
}

/// Clones share what they have learned about the servers.
#[derive(Debug, Clone)]
pub(super) struct Hosts {
    database: Database,
    pub(super) tables: Tables,
    pub(super) history: Arc<History>,
    /// One for each server, or none with a Unix socket.
    names: Vec<Host>,
    state: Arc<Mutex<State>>,
}

#[derive(Debug, Default)]
struct State {
    /// The endpoint on which this process holds the lease or waits for it.
    current: Option<Endpoint>,
    /// Whether a renewal was seen to commit there since the last stall.
    is_committing: bool,
    stalls: u32,
    demotions: u64,
    records: BTreeMap<Endpoint, Record>,
}

#[derive(Debug, Default)]
struct Record {
    /// The number of its last demotion, until it responds normally again.
    demotion: Option<u64>,
    /// It accepted writes while another server was committing, so it may be a former primary.
    is_rival: bool,
    handshakes: Handshakes,
}

impl State {
    fn record(&mut self, endpoint: Endpoint) -> &mut Record {
        self.records.entry(endpoint).or_default()
    }

    fn demote(&mut self, endpoint: Endpoint) {
        self.demotions += 1;
        self.record(endpoint).demotion = Some(self.demotions);
    }

    fn select(&mut self, endpoint: Endpoint) {
        if self.current.replace(endpoint) != Some(endpoint) {
            (self.is_committing, self.stalls) = (false, 0);
        }
    }

    fn committed(&mut self) {
        (self.is_committing, self.stalls) = (true, 0);
        if let Some(current) = self.current {
            *self.record(current) = Record::default();
        }
    }

    fn stalled(&mut self) {
        self.is_committing = false;
        self.stalls = self.stalls.saturating_add(1);
        if let Some(current) = self.current.filter(|_| self.stalls >= STALLS_MAX) {
            self.demote(current);
        }
    }

    /// The current endpoint comes first, and those that timed out come last, the latest at the end.
    fn order(&mut self, mut endpoints: Vec<Endpoint>) -> Vec<Endpoint> {
        self.records.retain(|known, _| endpoints.contains(known));
        endpoints.sort_by_key(|endpoint| {
            let demotion = self.records.get(endpoint).and_then(|it| it.demotion);
            (demotion, Some(*endpoint) != self.current)
        });
        endpoints
    }
}

impl Hosts {
    /// Starts to resolve the names, and so needs a runtime.
    pub(super) fn new(sql: &replicamq_config::Sql) -> Self {
        let database = sql.database.clone();
        let named = database.servers.iter();
        let names = named
            .filter(|_| database.socket.is_none())
            .map(|server| Host::new(&server.authority(), &Handle::current()));
        Self {
            names: names.collect(),
            database,
            tables: Tables::new(&sql.table_prefix),
            history: Arc::default(),
            state: Arc::default(),
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("no panic while it is held")
    }

    pub(super) fn has_several(&self) -> bool {
        self.database.servers.len() > 1
    }

    pub(super) fn name(&self, endpoint: Endpoint) -> String {
        self.database.servers[endpoint.server].authority()
    }

    pub(super) fn current(&self) -> Option<Endpoint> {
        self.state().current
    }

    /// Makes the next connection begin with this endpoint.
    pub(super) fn select(&self, endpoint: Endpoint) {
        self.state().select(endpoint);
    }

    /// Notes that the current server has committed a renewal of the lease.
    pub(super) fn committed(&self) {
        self.state().committed();
    }

    /// Notes that a statement on the current server has failed.
    pub(super) fn failed(&self, error: &SqlError) {
        if error.cause() == Cause::Stall {
            self.state().stalled();
        }
    }

    pub(super) fn is_demoted(&self, endpoint: Endpoint) -> bool {
        self.state().record(endpoint).demotion.is_some()
    }

    /// Notes that `rival` accepts writes besides `own`. Only a server that commits can claim to be the primary.
    pub(super) fn note_rival(&self, own: Endpoint, rival: Endpoint) {
        let mut state = self.state();
        if state.current == Some(own) && state.is_committing {
            state.record(rival).is_rival = true;
        }
    }

    /// Waits until each name has been looked up once.
    pub(super) async fn resolved(&self) {
        for name in &self.names {
            drop(name.addresses().await);
        }
    }

    /// The last known addresses of a server.
    fn endpoints_of(&self, server: usize) -> Result<Vec<Endpoint>, SqlError> {
        let at = |address| Endpoint { server, address };
        let Some(name) = self.names.get(server) else {
            return Ok(vec![at(None)]);
        };
        let addresses = name.known().map_err(SqlError::unreachable)?;
        Ok(addresses.into_iter().map(Some).map(at).collect())
    }

    /// The endpoints of all servers except the current one.
    pub(super) fn others(&self) -> Vec<Endpoint> {
        let current = self.current().map(|endpoint| endpoint.server);
        let servers = (0..self.database.servers.len()).filter(|server| Some(*server) != current);
        let resolved = servers.filter_map(|server| self.endpoints_of(server).ok());
        resolved.flatten().collect()
    }

    /// Connects to the first endpoint that accepts writes, and makes it the current one. Each gets the login's time
    /// limit, so a caller that set the same limit on the whole call would never get past a silent server.
    pub(super) async fn connect(&self, login: Login<'_>) -> Result<(Connection, Server), SqlError> {
        drop(timeout(login.limit, self.resolved()).await);
        let (mut endpoints, mut errors) = (Vec::new(), BTreeMap::new());
        for server in 0..self.database.servers.len() {
            match self.endpoints_of(server) {
                Ok(known) => endpoints.extend(known),
                Err(error) => drop(errors.insert(server, error)),
            }
        }
        let endpoints = self.state().order(endpoints);
        for endpoint in endpoints {
            let error = match self.connect_unless_outdated(endpoint, login).await {
                Ok(opened) => {
                    self.select(endpoint);
                    return Ok(opened);
                }
                Err(error) => error,
            };
            // A server often listens on only one of its name's addresses, and its response says more.
            let known = errors.get(&endpoint.server);
            if known.is_none_or(|known| known.kind() == ErrorKind::Transient) {
                errors.insert(endpoint.server, error);
            }
        }
        Err(self.summarize(errors))
    }

    fn summarize(&self, mut errors: BTreeMap<usize, SqlError>) -> SqlError {
        if !self.has_several()
            && let Some((_, error)) = errors.pop_first()
        {
            return match &self.database.socket {
                Some(path) => SqlError::new(error.kind(), format!("{}: {error}", path.display())),
                None => error,
            };
        }
        // The primary may be down for a moment while its replicas are read-only.
        let may_pass = |error: &SqlError| error.kind() == ErrorKind::Transient;
        let kind = if errors.values().any(may_pass) {
            ErrorKind::Transient
        } else {
            ErrorKind::Configuration
        };
        let servers = &self.database.servers;
        let texts = errors.iter();
        let texts = texts.map(|(at, error)| format!("{}: {error}", servers[*at].authority()));
        SqlError::new(kind, texts.collect::<Vec<_>>().join("; "))
    }

    /// A short outage of the primary must not send the broker back to a former primary with older data.
    async fn connect_unless_outdated(
        &self,
        endpoint: Endpoint,
        login: Login<'_>,
    ) -> Result<(Connection, Server), SqlError> {
        let (mut connection, server) = self.connect_to(endpoint, login).await?;
        if !self.state().record(endpoint).is_rival {
            return Ok((connection, server));
        }
        let row = within(login.limit, LockRow::find(&mut connection, &self.tables)).await?;
        if row.map_or(0, |row| row.last_entry) >= self.history.last_entry() {
            return Ok((connection, server));
        }
        connection.close().await;
        let text = "the server accepted writes besides the primary, and lacks committed transactions: bring the primary back, or restart the brokers to continue without them";
        Err(SqlError::new(ErrorKind::Transient, text))
    }

    /// Logs in at one endpoint, unless a pause after broken handshakes is in effect.
    pub(super) async fn connect_to(
        &self,
        endpoint: Endpoint,
        login: Login<'_>,
    ) -> Result<(Connection, Server), SqlError> {
        let is_paced = self.database.dialect == Dialect::MySql;
        if is_paced && self.state().record(endpoint).handshakes.is_failing() {
            let files = TlsFiles::of(&self.database.tls).await;
            let mut state = self.state();
            let handshakes = &mut state.record(endpoint).handshakes;
            handshakes.admit(clock::monotonic_ms(), files)?;
        }
        let opened = within(login.limit, self.dial(endpoint, login)).await;
        let mut state = self.state();
        let record = state.record(endpoint);
        match opened.as_ref().map_err(|error| (error.cause(), error)) {
            Ok(_) => record.handshakes = Handshakes::default(),
            Err((Cause::ReadOnly, _)) => *record = Record::default(),
            Err((Cause::Stall, _)) => state.demote(endpoint),
            Err((Cause::Handshake, error)) if is_paced => {
                let now_ms = clock::monotonic_ms();
                record.handshakes.failed(now_ms, error.clone());
            }
            Err((Cause::Handshake | Cause::Other, error)) => record.handshakes.update(error),
        }
        opened
    }

    /// Gives up an address as soon as a lookup finds that the server has moved.
    async fn dial(
        &self,
        endpoint: Endpoint,
        login: Login<'_>,
    ) -> Result<(Connection, Server), SqlError> {
        let server = &self.database.servers[endpoint.server];
        let has_begun = AtomicBool::new(false);
        let open_once = || async {
            if has_begun.swap(true, Ordering::Relaxed) {
                return Err(SqlError::unreachable("its address has changed"));
            }
            Box::pin(log_in(&self.database, server, endpoint.address, login)).await
        };
        match self.names.get(endpoint.server) {
            Some(name) => name.dial(open_once).await,
            None => open_once().await,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(server: usize) -> Endpoint {
        let address = None;
        Endpoint { server, address }
    }

    fn order(state: &mut State) -> Vec<usize> {
        let ordered = state.order((0..3).map(at).collect());
        ordered.iter().map(|endpoint| endpoint.server).collect()
    }

    #[test]
    fn a_server_that_keeps_stalling_is_tried_last_until_it_commits() {
        let mut state = State::default();
        state.select(at(1));
        state.stalled();
        state.committed();
        state.stalled();
        assert_eq!(order(&mut state), [1, 0, 2]);
        state.stalled();
        assert_eq!(order(&mut state), [0, 2, 1]);
        state.demote(at(0));
        assert_eq!(order(&mut state), [2, 1, 0]);
        state.committed();
        assert_eq!(order(&mut state), [1, 2, 0]);
    }
}
