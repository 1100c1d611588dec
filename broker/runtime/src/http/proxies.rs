//! Recognizes a proxy that sends no forwarding header.
//!
//! A proxy may reset its connection after it has passed a response on. That looks like a client that left without
//! reading, so the same message would be delivered without end.

use std::collections::VecDeque;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

const RESETS_OF_A_PROXY: usize = 3;
const REMEMBERED_MAX: usize = 1_024;

/// Headers that only a proxy adds, besides `X-Forwarded-*`.
const FORWARDING: [&str; 5] = [
    "forwarded",
    "via",
    "x-real-ip",
    "x-client-ip",
    "true-client-ip",
];

/// Whether a request has a header that only a proxy adds.
pub fn is_forwarded(headers: &hyper::HeaderMap) -> bool {
    headers
        .keys()
        .any(|name| name.as_str().starts_with("x-forwarded") || FORWARDING.contains(&name.as_str()))
}

/// A user at an address.
type Client = (IpAddr, String);

#[derive(Debug, Default)]
pub(super) struct Proxies {
    /// The latest complete responses that were reset, by their first message.
    resets: VecDeque<(Client, u64)>,
    recognized: VecDeque<Client>,
}

/// A response to a request that chose no acknowledgement mode.
#[derive(Debug, Clone)]
pub(super) struct Probe {
    pub(super) proxies: Arc<Mutex<Proxies>>,
    pub(super) client: Client,
    pub(super) message: u64,
}

impl Probe {
    fn proxies(&self) -> MutexGuard<'_, Proxies> {
        self.proxies.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn is_for_proxy(&self) -> bool {
        self.proxies().recognized.contains(&self.client)
    }

    /// Returns whether the reset is taken to come from a proxy.
    pub(super) fn note_reset(&self) -> bool {
        let (mut proxies, reset) = (self.proxies(), (self.client.clone(), self.message));
        if proxies.recognized.contains(&self.client) {
            return true;
        }
        if proxies.resets.iter().filter(|it| **it == reset).count() + 1 < RESETS_OF_A_PROXY {
            proxies.resets.truncate(REMEMBERED_MAX - 1);
            proxies.resets.push_front(reset);
            return false;
        }
        let (peer, user) = &self.client;
        tracing::warn!(%peer, user, "treating an HTTP client as a proxy, because it reset {RESETS_OF_A_PROXY} responses with the same message: its messages now count as received when they are written; make the proxy send X-Forwarded-For, or use ack=client");
        proxies.recognized.truncate(REMEMBERED_MAX - 1);
        proxies.recognized.push_front(reset.0);
        true
    }
}
