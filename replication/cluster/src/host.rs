//! The addresses of a peer, a ZooKeeper server or a database server, resolved in the background.
//!
//! Connections use the last known addresses. They never wait for a name server once a name has been
//! resolved, and a failed lookup never discards an earlier result.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Context, Poll};
use std::time::Duration;

use futures::future::BoxFuture;
use hyper_util::client::legacy::connect::dns::Name;
use tokio::runtime::Handle;
use tokio::sync::{Notify, watch};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tonic::codegen::Service;

use crate::quiet::Quiet;

/// A name is looked up at least this often, so that a failover finds a current address.
const REFRESH_EVERY: Duration = Duration::from_secs(10);

/// The shortest pause between two lookups of a name, however many connections are attempted.
const REFRESH_PAUSE: Duration = Duration::from_millis(250);

/// A lookup that takes longer is reported.
const SLOW_LOOKUP: Duration = Duration::from_secs(1);

/// Names in [`last_known`].
const LAST_KNOWN_MAX: usize = 256;

/// The last result for each `host:port`. A node rebuilds its links and its ZooKeeper session after it
/// installs a snapshot, and must not need a name server for that.
fn last_known() -> MutexGuard<'static, BTreeMap<String, Vec<SocketAddr>>> {
    static LAST_KNOWN: Mutex<BTreeMap<String, Vec<SocketAddr>>> = Mutex::new(BTreeMap::new());
    LAST_KNOWN.lock().expect("no panic while it is held")
}

/// The addresses, or why none are known. `None` until the first lookup has ended.
type Resolution = Option<Result<Vec<SocketAddr>, String>>;

/// A `host:port` and its addresses. Lookups end when the last clone is dropped.
#[derive(Debug, Clone)]
pub struct Host {
    pub(crate) authority: String,
    name: String,
    resolution: watch::Receiver<Resolution>,
    refresh: Arc<Notify>,
    _lookups: Arc<JoinSet<()>>,
}

impl Host {
    /// Starts to resolve `host:port` with the system's resolver.
    pub fn new(authority: &str, runtime: &Handle) -> Self {
        Self::with_lookup(authority, runtime, |authority| async move {
            Ok(tokio::net::lookup_host(authority).await?.collect())
        })
    }

    fn with_lookup<F>(
        authority: &str,
        runtime: &Handle,
        lookup: impl Fn(String) -> F + Send + 'static,
    ) -> Self
    where
        F: Future<Output = io::Result<Vec<SocketAddr>>> + Send + 'static,
    {
        let literal = authority.parse().ok().map(|address| vec![address]);
        let is_literal = literal.is_some();
        let known = literal.or_else(|| last_known().get(authority).cloned());
        let (results, resolution) = watch::channel(known.map(Ok));
        let name = authority.rsplit_once(':').map_or(authority, |it| it.0);
        let refresh = Arc::new(Notify::new());
        let mut lookups = JoinSet::new();
        if !is_literal {
            let resolver = Resolver {
                authority: authority.to_owned(),
                name: name.to_owned(),
                results,
                refresh: Arc::clone(&refresh),
                quiet: Quiet::default(),
            };
            lookups.spawn_on(resolver.run(lookup), runtime);
        }
        Self {
            authority: authority.to_owned(),
            name: name.to_owned(),
            resolution,
            refresh,
            _lookups: Arc::new(lookups),
        }
    }

    /// The last known addresses, or why there are none. Also starts another lookup, because a
    /// caller that reconnects may have lost a host that has moved.
    pub fn known(&self) -> Result<Vec<SocketAddr>, String> {
        self.refresh.notify_one();
        let pending = || Err(format!("no name server answered for {}", self.name));
        self.resolution.borrow().clone().unwrap_or_else(pending)
    }

    /// Like [`Host::known`], but waits for the first lookup. Cancelling this does not cancel the lookup.
    pub async fn addresses(&self) -> Result<Vec<SocketAddr>, String> {
        // Fails only when the runtime shuts down.
        drop(self.resolution.clone().wait_for(Option::is_some).await);
        self.known()
    }

    /// Runs `connect`, and starts it again if a lookup meanwhile finds that the host has moved. The former address of a
    /// replaced pod or machine is silent, so the first attempt would last until its timeout.
    pub async fn dial<F: Future>(&self, connect: impl Fn() -> F) -> F::Output {
        let mut resolution = self.resolution.clone();
        let before = resolution.borrow().clone();
        let Some(Ok(before)) = before else {
            return connect().await;
        };
        let has_moved = |now: &Resolution| matches!(now, Some(Ok(now)) if !now.iter().any(|it| before.contains(it)));
        let moved = async { resolution.wait_for(has_moved).await.is_ok() };
        // A cancelled attempt only closes its socket.
        tokio::select! {
            biased;
            result = connect() => result,
            true = moved => connect().await,
        }
    }
}

/// Makes a host the resolver of an HTTP connector that connects to this host only.
impl Service<Name> for Host {
    type Response = std::vec::IntoIter<SocketAddr>;
    type Error = io::Error;
    type Future = BoxFuture<'static, io::Result<Self::Response>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: Name) -> Self::Future {
        let host = self.clone();
        Box::pin(async move {
            let addresses = host.addresses().await.map_err(io::Error::other)?;
            Ok(addresses.into_iter())
        })
    }
}

/// The task that looks up one name, one lookup at a time.
struct Resolver {
    authority: String,
    name: String,
    results: watch::Sender<Resolution>,
    refresh: Arc<Notify>,
    quiet: Quiet,
}

impl Resolver {
    async fn run<F>(self, lookup: impl Fn(String) -> F)
    where
        F: Future<Output = io::Result<Vec<SocketAddr>>>,
    {
        loop {
            let mut pending = pin!(lookup(self.authority.clone()));
            let result = if let Ok(result) = timeout(SLOW_LOOKUP, &mut pending).await {
                result
            } else {
                let name = &self.name;
                self.warn(&format!("the DNS lookup of {name} is slow"));
                pending.await
            };
            self.publish(result);
            sleep(REFRESH_PAUSE).await;
            // A request and the end of the interval lead to the same lookup.
            drop(timeout(REFRESH_EVERY, self.refresh.notified()).await);
        }
    }

    fn publish(&self, result: io::Result<Vec<SocketAddr>>) {
        match result {
            Ok(addresses) => {
                let mut remembered = last_known();
                if remembered.len() >= LAST_KNOWN_MAX {
                    remembered.pop_first();
                }
                remembered.insert(self.authority.clone(), addresses.clone());
                self.results.send_replace(Some(Ok(addresses)));
            }
            Err(error) => {
                let reason = format!("cannot resolve {} ({error})", self.name);
                self.warn(&reason);
                if !self.is_resolved() {
                    self.results.send_replace(Some(Err(reason)));
                }
            }
        }
    }

    fn is_resolved(&self) -> bool {
        matches!(*self.results.borrow(), Some(Ok(_)))
    }

    fn warn(&self, problem: &str) {
        if self.quiet.allows(problem) {
            let effect = if self.is_resolved() {
                "using its last known address"
            } else {
                "it is unreachable until it is resolved"
            };
            tracing::warn!("{problem}; {effect}: check the name and the name servers");
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::{mpsc, oneshot};

    use super::*;

    type Answer = oneshot::Sender<io::Result<Vec<SocketAddr>>>;

    /// A host whose lookups the test answers.
    fn host(authority: &str) -> (Host, mpsc::Receiver<Answer>) {
        let (lookups, requests) = mpsc::channel(1);
        let host = Host::with_lookup(authority, &Handle::current(), move |_| {
            let (answer, answered) = oneshot::channel();
            lookups.try_send(answer).unwrap();
            async { answered.await.unwrap() }
        });
        (host, requests)
    }

    fn at(last: u8) -> Vec<SocketAddr> {
        vec![([127, 0, 0, last], 1).into()]
    }

    #[tokio::test(start_paused = true)]
    async fn the_last_address_outlasts_slow_and_failed_lookups_until_there_is_a_new_one() {
        let (host, mut lookups) = host("moving.test:1");
        lookups.recv().await.unwrap().send(Ok(at(1))).unwrap();
        assert_eq!(host.addresses().await, Ok(at(1)));
        let slow = lookups.recv().await.unwrap();
        assert_eq!(host.addresses().await, Ok(at(1)));
        slow.send(Err(io::Error::other("no answer"))).unwrap();
        let next = lookups.recv().await.unwrap();
        assert_eq!(host.addresses().await, Ok(at(1)));
        next.send(Ok(at(2))).unwrap();
        let _after_that = lookups.recv().await.unwrap();
        assert_eq!(host.addresses().await, Ok(at(2)));
        let (rebuilt, _unanswered) = self::host("moving.test:1");
        assert_eq!(rebuilt.known(), Ok(at(2)));
    }

    #[tokio::test(start_paused = true)]
    async fn a_dial_leaves_a_silent_address_when_the_host_has_moved() {
        let (host, mut lookups) = host("replaced.test:1");
        lookups.recv().await.unwrap().send(Ok(at(1))).unwrap();
        assert_eq!(host.addresses().await, Ok(at(1)));
        let dial = host.dial(|| async {
            let addresses = host.known().unwrap();
            if addresses == at(1) {
                sleep(REFRESH_EVERY).await;
            }
            addresses
        });
        let answer = async { lookups.recv().await.unwrap().send(Ok(at(2))).unwrap() };
        assert_eq!(tokio::join!(dial, answer).0, at(2));
    }

    #[tokio::test(start_paused = true)]
    async fn a_first_lookup_survives_callers_that_give_up() {
        let (host, mut lookups) = host("slow.test:1");
        let first = lookups.recv().await.unwrap();
        assert!(timeout(SLOW_LOOKUP * 5, host.addresses()).await.is_err());
        let pending = "no name server answered for slow.test".to_owned();
        assert_eq!(host.known(), Err(pending));
        first.send(Ok(at(3))).unwrap();
        assert_eq!(host.addresses().await, Ok(at(3)));
    }

    #[tokio::test(start_paused = true)]
    async fn an_unknown_name_is_reported_and_a_literal_needs_no_lookup() {
        let (unknown, mut lookups) = host("unknown.test:1");
        let failure = Err(io::Error::other("no such name"));
        lookups.recv().await.unwrap().send(failure).unwrap();
        let reason = "cannot resolve unknown.test (no such name)".to_owned();
        assert_eq!(unknown.addresses().await, Err(reason));
        let (literal, mut lookups) = host("[::1]:1");
        assert_eq!(literal.known(), Ok(vec!["[::1]:1".parse().unwrap()]));
        assert!(lookups.recv().await.is_none());
    }
}
