//! A name server for the hosts of a test network, which can be made slow or silent.
//!
//! It listens on the clients' host of a [`Network`](crate::network::Network) and never forwards a query.

use std::io;
use std::net::{SocketAddr, UdpSocket};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use crate::network::{HOSTS, Host};
use crate::wait::Since;

/// The precision of delays, and how soon the server notices that it is to stop.
const TICK: Duration = Duration::from_millis(20);

const HEADER_BYTES: usize = 12;
const TYPE_A: [u8; 2] = [0, 1];

/// How long a response takes; `None` if there is none.
type Latency = Mutex<Option<Duration>>;

/// Runs until it is dropped.
#[derive(Debug)]
pub struct NameServer {
    latency: Arc<Latency>,
    thread: Option<JoinHandle<()>>,
}

impl NameServer {
    /// Starts it. The calling thread must be on the clients' host.
    ///
    /// # Errors
    /// If its port cannot be bound.
    pub fn start() -> io::Result<Self> {
        let socket = UdpSocket::bind((Host::Clients.address(), 53))?;
        socket.set_read_timeout(Some(TICK))?;
        let latency = Arc::new(Mutex::new(Some(Duration::ZERO)));
        let shared = Arc::downgrade(&latency);
        let thread = Some(thread::spawn(move || serve(&socket, &shared)));
        Ok(Self { latency, thread })
    }

    /// The `resolv.conf` of a process that is to use it.
    pub fn resolv_conf() -> String {
        format!("nameserver {}\n", Host::Clients.address())
    }

    /// Sets how long each response takes. With `None`, queries are dropped.
    pub fn set_latency(&self, latency: Option<Duration>) {
        *locked(&self.latency) = latency;
    }
}

impl Drop for NameServer {
    fn drop(&mut self) {
        // The thread ends when the value that it watches is gone.
        self.latency = Arc::default();
        drop(self.thread.take().map(JoinHandle::join));
    }
}

fn locked(latency: &Latency) -> MutexGuard<'_, Option<Duration>> {
    latency.lock().unwrap_or_else(PoisonError::into_inner)
}

fn serve(socket: &UdpSocket, latency: &Weak<Latency>) {
    let since = Since::now();
    let mut delayed: Vec<(Duration, Vec<u8>, SocketAddr)> = Vec::new();
    let mut query = [0; 512];
    while let Some(latency) = latency.upgrade() {
        if let Ok((bytes, from)) = socket.recv_from(&mut query)
            && let Some(latency) = *locked(&latency)
            && let Some(response) = respond(&query[..bytes])
        {
            delayed.push((since.elapsed() + latency, response, from));
        }
        for (_, response, to) in delayed.extract_if(.., |(due, ..)| *due <= since.elapsed()) {
            // The client may be gone.
            drop(socket.send_to(&response, to));
        }
    }
}

/// An A record for a host's name, and an empty response to any other question (RFC 1035, 4.1).
fn respond(query: &[u8]) -> Option<Vec<u8>> {
    let (mut labels, mut at) = (Vec::new(), HEADER_BYTES);
    while let length @ 1.. = usize::from(*query.get(at)?) {
        labels.push(String::from_utf8_lossy(query.get(at + 1..=at + length)?));
        at += 1 + length;
    }
    let name = labels.join(".");
    let is_address = query.get(at + 1..at + 3)? == TYPE_A;
    let host = HOSTS
        .into_iter()
        .find(|host| is_address && host.dns_name() == name);
    let mut response = query.get(..at + 5)?.to_vec();
    // A response without error, with one question and no or one answer.
    let answers = u8::from(host.is_some());
    response[2..HEADER_BYTES].copy_from_slice(&[0x85, 0x80, 0, 1, 0, answers, 0, 0, 0, 0]);
    if let Some(host) = host {
        // The question's name, type A, class IN, no time to live, four bytes.
        response.extend([0xc0, 12, 0, 1, 0, 1, 0, 0, 0, 0, 0, 4]);
        response.extend(host.address().octets());
    }
    Some(response)
}
