//! The REST and Ajax clients whose subscriptions outlive a request.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use axum::http::{HeaderValue, StatusCode, header};
use cookie::{Cookie, SameSite};
use futures::FutureExt;
use replicamq::host::AdminHandle;
use replicamq::{Connection, Error};
use replicamq_core::Principal;
use replicamq_panics::{Scope, contain};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::acks::Acks;
use super::form::Form;
use super::poll::Client;
use super::senders::Senders;
use crate::error::HttpError;
use crate::guard::Visit;

/// The limits for all clients, and for those of one user.
const CLIENTS_MAX: usize = 4_096;
const CLIENTS_OF_USER_MAX: usize = 2_048;

/// The idle clients of a user that have not returned their cookie. A program that ignores cookies leaves one behind
/// with each request, so the oldest makes way.
const UNCLAIMED_MAX: usize = 64;

const CLIENT_ID_BYTES_MAX: usize = 1_024;
const SWEEP_INTERVAL: Duration = Duration::from_secs(10);
const COOKIE: &str = "replicamq-client";

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Api {
    Rest,
    Ajax,
}

impl Api {
    /// How long a client may be idle. ActiveMQ allows 30 minutes and 85 seconds.
    fn idle_timeout(self) -> Duration {
        Duration::from_mins(if self == Self::Rest { 30 } else { 2 })
    }
}

/// Identifies a client. It includes the user, so that nobody reaches another user's subscriptions.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Key {
    user: String,
    api: Api,
    cookie: Option<u128>,
    client_id: String,
}

/// The client to which a request belongs.
#[derive(Debug)]
pub(super) struct Identity {
    key: Key,
    /// The value of `Set-Cookie`, if the request lacks a cookie that it needs.
    pub(super) new_cookie: Option<HeaderValue>,
}

impl Identity {
    /// REST uses the cookie only without a `clientId`. In Ajax, `clientId` tells the windows of one browser apart.
    pub(super) fn of(
        admin: &AdminHandle,
        visit: &Visit,
        form: &Form,
        api: Api,
    ) -> Result<Self, HttpError> {
        let client_id = form.get("clientId").unwrap_or("");
        if client_id.len() > CLIENT_ID_BYTES_MAX {
            let message = format!("clientId exceeds {CLIENT_ID_BYTES_MAX} bytes: shorten it");
            return Err(HttpError::bad_request(message));
        }
        let mut new_cookie = None;
        let cookie = (api == Api::Ajax || client_id.is_empty()).then(|| {
            cookie_of(form).unwrap_or_else(|| {
                let value = rand::random();
                new_cookie = Some(set_cookie(value, visit));
                value
            })
        });
        let key = Key {
            user: admin.caller().principal.name.clone(),
            api,
            cookie,
            client_id: client_id.to_owned(),
        };
        Ok(Self { key, new_cookie })
    }
}

fn cookie_of(form: &Form) -> Option<u128> {
    let lines = form.headers.get_all(header::COOKIE).into_iter();
    let lines = lines.map(|line| String::from_utf8_lossy(line.as_bytes()));
    let mut cookies = lines.flat_map(Cookie::split_parse).flatten();
    let cookie = cookies.find(|cookie| cookie.name() == COOKIE)?;
    u128::from_str_radix(cookie.value(), 16).ok()
}

/// The cookie is no credential, so pages of `admin_origins` may send it, which browsers allow only over HTTPS.
fn set_cookie(value: u128, visit: &Visit) -> HeaderValue {
    let same_site = if visit.is_secure {
        SameSite::None
    } else {
        SameSite::Lax
    };
    let cookie = Cookie::build((COOKIE, format!("{value:032x}")));
    let cookie = cookie.path("/").http_only(true).secure(visit.is_secure);
    HeaderValue::try_from(cookie.same_site(same_site).to_string()).expect("the cookie is ASCII")
}

#[derive(Debug)]
struct Entry {
    client: Arc<Client>,
    /// The rights with which the client subscribed.
    principal: Arc<Principal>,
    last_used: Instant,
    is_claimed: bool,
    /// Ends the client when its login is revoked. It is cancelled with the entry.
    watcher: JoinSet<()>,
}

impl Entry {
    fn is_busy(&self) -> bool {
        Arc::strong_count(&self.client) > 1
    }
}

#[derive(Debug, Default)]
pub(super) struct Clients {
    pub(super) acks: Acks,
    pub(super) senders: Arc<Senders>,
    entries: Mutex<BTreeMap<Key, Entry>>,
    tasks: Mutex<JoinSet<()>>,
}

impl Clients {
    pub(super) fn start() -> Arc<Self> {
        let clients = Arc::new(Self::default());
        let weak = Arc::downgrade(&clients);
        clients.spawn(replicamq::gateway::supervise(Scope::Admin, move || {
            sweep(Weak::clone(&weak))
        }));
        let senders = Arc::clone(&clients.senders);
        clients.spawn(replicamq::gateway::supervise(Scope::Admin, move || {
            Arc::clone(&senders).expire()
        }));
        clients
    }

    /// Runs a task until it ends or the admin port closes.
    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        let mut tasks = self.tasks.lock().unwrap_or_else(PoisonError::into_inner);
        while tasks.try_join_next().is_some() {}
        tasks.spawn(contain(Scope::Admin, task).map(drop));
    }

    fn entries(&self) -> MutexGuard<'_, BTreeMap<Key, Entry>> {
        self.entries.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The client of this identity, which is created if necessary.
    pub(super) async fn get(
        self: &Arc<Self>,
        admin: &AdminHandle,
        identity: &Identity,
    ) -> Result<Arc<Client>, HttpError> {
        let principal = &admin.caller().principal;
        let client = if let Some(client) = self.resume(&identity.key, principal) {
            client
        } else {
            let new = Client::new(connect(admin).await?);
            // A concurrent request may have been faster.
            match self.resume(&identity.key, principal) {
                Some(client) => client,
                None => self.insert(identity, principal, new)?,
            }
        };
        self.watch(admin, &identity.key);
        Ok(client)
    }

    /// Ties a client to the login of its latest request, which may have a newer token.
    fn watch(self: &Arc<Self>, admin: &AdminHandle, key: &Key) {
        let (clients, admin, owned) = (Arc::downgrade(self), admin.clone(), key.clone());
        let watcher = async move {
            admin.revoked().await;
            if let Some(entry) = clients.upgrade().and_then(|it| it.entries().remove(&owned)) {
                entry.client.end();
            }
        };
        if let Some(entry) = self.entries().get_mut(key) {
            entry.watcher = JoinSet::new();
            entry
                .watcher
                .spawn(contain(Scope::Admin, watcher).map(drop));
        }
    }

    /// Ends a client whose connection has closed, or whose user has other groups than when it was created.
    fn resume(&self, key: &Key, principal: &Principal) -> Option<Arc<Client>> {
        let mut entries = self.entries();
        let entry = entries.get_mut(key)?;
        if *entry.principal != *principal || entry.client.is_closed() {
            entries.remove(key)?.client.end();
            return None;
        }
        (entry.last_used, entry.is_claimed) = (Instant::now(), true);
        Some(Arc::clone(&entry.client))
    }

    fn insert(
        &self,
        identity: &Identity,
        principal: &Arc<Principal>,
        client: Client,
    ) -> Result<Arc<Client>, HttpError> {
        let mut entries = self.entries();
        let is_own = |key: &Key| key.user == identity.key.user;
        let unclaimed = entries
            .iter()
            .filter(|(key, entry)| is_own(key) && !entry.is_claimed && !entry.is_busy());
        if unclaimed.clone().count() >= UNCLAIMED_MAX
            && let Some((oldest, _)) = unclaimed.min_by_key(|(_, entry)| entry.last_used)
        {
            let oldest = oldest.clone();
            entries.remove(&oldest);
        }
        let own = entries.keys().filter(|key| is_own(key)).count();
        if entries.len() >= CLIENTS_MAX || own >= CLIENTS_OF_USER_MAX {
            let message = format!(
                "the limit of {CLIENTS_MAX} HTTP clients, or of {CLIENTS_OF_USER_MAX} for one user, is reached: \
                 reuse each clientId, or end it with action=unsubscribe"
            );
            return Err(HttpError::new(StatusCode::TOO_MANY_REQUESTS, message));
        }
        let client = Arc::new(client);
        let entry = Entry {
            client: Arc::clone(&client),
            principal: Arc::clone(principal),
            last_used: Instant::now(),
            is_claimed: identity.new_cookie.is_none(),
            watcher: JoinSet::new(),
        };
        entries.insert(identity.key.clone(), entry);
        Ok(client)
    }

    /// Ends the subscriptions of a client.
    pub(super) fn remove(&self, identity: &Identity) {
        if let Some(entry) = self.entries().remove(&identity.key) {
            entry.client.end();
        }
    }

    /// Drops a client that has no subscription and no request in progress.
    pub(super) fn remove_if_unused(&self, identity: &Identity) {
        let mut entries = self.entries();
        let entry = entries.get(&identity.key);
        if entry.is_some_and(|entry| !entry.is_busy() && entry.client.is_empty()) {
            entries.remove(&identity.key);
        }
    }

    fn expire(&self, now: Instant) {
        self.entries().retain(|key, entry| {
            if entry.is_busy() {
                entry.last_used = now;
            }
            !entry.client.is_closed() && now < entry.last_used + key.api.idle_timeout()
        });
    }
}

async fn sweep(clients: Weak<Clients>) {
    loop {
        sleep(SWEEP_INTERVAL).await;
        match clients.upgrade() {
            Some(clients) => clients.expire(Instant::now()),
            None => return,
        }
    }
}

/// Opens a connection as the request's user. The error on a replica names the master.
pub(super) async fn connect(admin: &AdminHandle) -> Result<Connection, HttpError> {
    match admin.connect(None).await {
        Err(Error::NotMaster) => {
            let message = match admin.master_hint().await {
                _ if admin.is_passive_site() => {
                    "this site does not serve clients: send the request to the primary site"
                        .to_owned()
                }
                Some(master) => {
                    format!("this node is not the master: send the request to {master}")
                }
                None => "no master is serving clients: try again".to_owned(),
            };
            Err(HttpError::new(StatusCode::SERVICE_UNAVAILABLE, message))
        }
        Err(Error::Refused(full)) => Err(HttpError::new(StatusCode::SERVICE_UNAVAILABLE, full)),
        connected => Ok(connected?),
    }
}

impl From<Error> for HttpError {
    fn from(error: Error) -> Self {
        let status = match error {
            Error::Refused(_) => StatusCode::BAD_REQUEST,
            Error::Denied(_) => StatusCode::FORBIDDEN,
            Error::QuotaExceeded(_) => StatusCode::TOO_MANY_REQUESTS,
            Error::DestinationGone(_) => StatusCode::NOT_FOUND,
            _ => StatusCode::SERVICE_UNAVAILABLE,
        };
        Self::new(status, error.to_string())
    }
}

#[cfg(test)]
mod tests;
