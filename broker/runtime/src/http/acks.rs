//! The acknowledgement modes of an HTTP pull, and the responses that wait for a client's acknowledgement.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use hyper::header::{HeaderName, HeaderValue};
use tokio::sync::oneshot;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::sleep;

use super::Settlement;
use super::proxies::{Probe, Proxies};

/// The response header with the id to acknowledge.
pub const ACK_ID_HEADER: HeaderName = HeaderName::from_static("ack-id");

const TIMEOUT_DEFAULT_MS: u64 = 30_000;
const TIMEOUT_MAX_MS: u64 = 12 * 3_600_000;

/// The unacknowledged responses of one user.
const PENDING_MAX: usize = 4_096;

/// Why a pull or an acknowledgement is refused.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum AckError {
    /// The parameter `ack` is invalid.
    #[error("ack must be auto, write or client")]
    Mode,
    /// The parameter `ackTimeout` is invalid.
    #[error("ackTimeout needs ack=client, and must be from 1 to {TIMEOUT_MAX_MS} milliseconds")]
    Timeout,
    /// The user has too many unacknowledged responses.
    #[error("{PENDING_MAX} responses are unacknowledged: acknowledge them before you ask for more")]
    Full,
    /// The id is not pending for this user.
    #[error(
        "this ackId is unknown: it was acknowledged, its ackTimeout has passed, or the master has changed"
    )]
    Unknown,
}

/// The event that acknowledges the messages of a response.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum AckMode {
    /// The response was written, and the client did not reset the connection.
    #[default]
    Auto,
    /// The response was written. This suits clients and proxies that end every connection with a reset.
    Write,
    /// The client sent the response's id within this time after the response was written.
    Client(Duration),
    /// The request chose no mode: like `Write` for a proxy, and like `Auto` otherwise.
    Unspecified,
}

impl AckMode {
    /// Reads the parameters `ack` and `ackTimeout`.
    pub fn parse(mode: Option<&str>, timeout: Option<&str>) -> Result<Self, AckError> {
        match (mode.unwrap_or("auto"), timeout) {
            (_, None) if mode.is_none() => Ok(Self::Unspecified),
            ("auto", None) => Ok(Self::Auto),
            ("write", None) => Ok(Self::Write),
            ("auto" | "write", Some(_)) => Err(AckError::Timeout),
            ("client", _) => match timeout.map_or(Ok(TIMEOUT_DEFAULT_MS), str::parse) {
                Ok(ms @ 1..=TIMEOUT_MAX_MS) => Ok(Self::Client(Duration::from_millis(ms))),
                _ => Err(AckError::Timeout),
            },
            _ => Err(AckError::Mode),
        }
    }
}

/// Holds the messages of each response, a `T`, until they are acknowledged. Dropping a `T` must redeliver them.
#[derive(Debug)]
pub struct PendingAcks<T>(Arc<Mutex<State<T>>>);

#[derive(Debug)]
struct State<T> {
    /// By user and id, with the timer.
    pending: BTreeMap<(String, u128), (T, AbortHandle)>,
    timers: JoinSet<()>,
    proxies: Arc<Mutex<Proxies>>,
}

impl<T> Default for PendingAcks<T> {
    fn default() -> Self {
        Self(Arc::new(Mutex::new(State {
            pending: BTreeMap::new(),
            timers: JoinSet::new(),
            proxies: Arc::default(),
        })))
    }
}

impl<T: Send + 'static> PendingAcks<T> {
    fn state(&self) -> MutexGuard<'_, State<T>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the settlement for a response with `messages`, and the value of [`ACK_ID_HEADER`] if the client must
    /// acknowledge. Otherwise the settlement calls `acknowledge`. `fingerprint` identifies the first message.
    pub fn hold(
        &self,
        user: &str,
        mode: AckMode,
        (messages, fingerprint): (T, u64),
        acknowledge: fn(T),
    ) -> Result<(Settlement, Option<HeaderValue>), AckError> {
        let timeout = match mode {
            AckMode::Auto => {
                return Ok((Settlement::on_receipt(move || acknowledge(messages)), None));
            }
            AckMode::Unspecified => {
                let mut settlement = Settlement::on_receipt(move || acknowledge(messages));
                settlement.probe = Some(Probe {
                    proxies: Arc::clone(&self.state().proxies),
                    client: (Ipv4Addr::UNSPECIFIED.into(), user.to_owned()),
                    message: fingerprint,
                });
                return Ok((settlement, None));
            }
            AckMode::Write => {
                return Ok((Settlement::on_write(move || acknowledge(messages)), None));
            }
            AckMode::Client(timeout) => timeout,
        };
        let key = |id| (user.to_owned(), id);
        let mut state = self.state();
        if state.pending.range(key(0)..=key(u128::MAX)).count() >= PENDING_MAX {
            return Err(AckError::Full);
        }
        let id: u128 = rand::random();
        let (written, is_written) = oneshot::channel();
        let (shared, expired) = (Arc::downgrade(&self.0), key(id));
        while state.timers.try_join_next().is_some() {}
        let timer = state.timers.spawn(async move {
            if is_written.await.is_ok() {
                sleep(timeout).await;
            }
            if let Some(shared) = shared.upgrade() {
                Self(shared).state().pending.remove(&expired);
            }
        });
        state.pending.insert(key(id), (messages, timer));
        let settlement = Settlement::on_write(move || written.send(()).unwrap_or_default());
        let header = HeaderValue::try_from(format!("{id:032x}")).expect("it is ASCII");
        Ok((settlement, Some(header)))
    }

    /// Removes the messages of a response, for the caller to acknowledge.
    pub fn take(&self, user: &str, id: &str) -> Result<T, AckError> {
        let id = u128::from_str_radix(id.trim(), 16).map_err(|_| AckError::Unknown)?;
        let entry = self.state().pending.remove(&(user.to_owned(), id));
        let (messages, timer) = entry.ok_or(AckError::Unknown)?;
        timer.abort();
        Ok(messages)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn each_user_has_a_limit_that_an_acknowledgement_lifts() {
        let acks = PendingAcks::default();
        let hold = |user, number| {
            acks.hold(
                user,
                AckMode::Client(Duration::from_mins(1)),
                (number, 0),
                drop,
            )
        };
        let held: Vec<_> = (0..PENDING_MAX)
            .map(|number| hold("ann", number).unwrap())
            .collect();
        assert_eq!(hold("ann", 0).unwrap_err(), AckError::Full);
        assert!(hold("bob", 0).is_ok());
        let id = held[7].1.as_ref().unwrap().to_str().unwrap();
        assert_eq!(acks.take("ann", id), Ok(7));
        assert!(hold("ann", 0).is_ok());
    }
}
