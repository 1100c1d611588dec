//! Sends and receives the announcements of ActiveMQ's multicast discovery.

use std::convert::Infallible;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use replicamq_config::{Announcement, Endpoint, Interface, Multicast, NetworkConnector};
use replicamq_transport::{clock, platform};
use socket2::{Domain, InterfaceIndexOrAddress, Socket, Type};
use tokio::net::UdpSocket;
use tokio::sync::watch;
use tokio::time::{MissedTickBehavior, interval, sleep};

use super::admission::{Admission, admission};
use super::discovery::Found;
use super::report::Logged;
use super::roster::Roster;

/// An address expires after this many missed announcements, as in ActiveMQ.
const MISSES_MAX: u64 = 10;

/// A longer datagram is cut, which at most loses options that are ignored anyway.
const DATAGRAM_BYTES_MAX: usize = 2_048;

/// The pause before the group is joined again, for an interface that is not up yet.
const REJOIN_AFTER: Duration = Duration::from_secs(1);

fn socket() -> io::Result<Socket> {
    let socket = Socket::new(Domain::IPV4, Type::DGRAM, None)?;
    socket.set_nonblocking(true)?;
    Ok(socket)
}

fn explain(error: &io::Error) -> String {
    format!(
        "{error}; check that the machine has a multicast route, or name an interface with ?networkInterface=NAME"
    )
}

/// Announces `dead` when it is dropped.
struct Announcer {
    group: Multicast,
    endpoint: Endpoint,
}

impl Announcer {
    /// Uses a new socket each time, which follows changes to the interfaces.
    fn send(&self, is_alive: bool) -> io::Result<()> {
        let socket = socket()?;
        socket.set_multicast_ttl_v4(self.group.time_to_live)?;
        match &self.group.interface {
            Some(Interface::Address(address)) => socket.set_multicast_if_v4(address)?,
            Some(Interface::Name(name)) => platform::bind_interface(&socket, name)?,
            None => {}
        }
        let endpoint = self.endpoint.clone();
        let datagram = Announcement { endpoint, is_alive }.encode(&self.group.group);
        socket.send_to(datagram.as_bytes(), &self.group.address.into())?;
        Ok(())
    }
}

impl Drop for Announcer {
    fn drop(&mut self) {
        // If this is lost, the address expires.
        drop(self.send(false));
    }
}

/// Announces `endpoint` until it is cancelled.
pub(super) async fn announce(group: Multicast, endpoint: Endpoint) {
    let pause = Duration::from_millis(group.interval_ms);
    let announcer = Announcer { group, endpoint };
    let mut logged = Logged::default();
    loop {
        match announcer.send(true).map_err(|error| explain(&error)) {
            Ok(()) => logged = Logged::default(),
            Err(problem) if logged.is_new(&problem) => tracing::warn!(
                "cannot announce {} to {}: {problem}",
                announcer.endpoint,
                announcer.group.address
            ),
            Err(_) => {}
        }
        sleep(pause).await;
    }
}

/// Keeps `found` up to date until it is cancelled.
pub(super) async fn listen(
    group: &Multicast,
    connector: &NetworkConnector,
    found: &watch::Sender<Found>,
) {
    loop {
        let Err(error) = receive(group, connector, found).await;
        found.send_replace(Found {
            problem: Some(explain(&error)),
            ..Found::default()
        });
        sleep(REJOIN_AFTER).await;
    }
}

fn join(group: &Multicast) -> io::Result<UdpSocket> {
    let socket = socket()?;
    // Other brokers and clients on this machine listen on the same port.
    socket.set_reuse_address(true)?;
    platform::receive_only_joined_groups(&socket)?;
    // Bound to the group's address, the socket receives no unicast datagrams.
    socket.bind(&SocketAddr::V4(group.address).into())?;
    let interface = match &group.interface {
        Some(Interface::Address(address)) => InterfaceIndexOrAddress::Address(*address),
        Some(Interface::Name(name)) => {
            InterfaceIndexOrAddress::Index(platform::interface_index(&socket, name)?)
        }
        None => InterfaceIndexOrAddress::Address(Ipv4Addr::UNSPECIFIED),
    };
    socket.join_multicast_v4_n(group.address.ip(), &interface)?;
    UdpSocket::from_std(socket.into())
}

async fn receive(
    group: &Multicast,
    connector: &NetworkConnector,
    found: &watch::Sender<Found>,
) -> io::Result<Infallible> {
    let socket = join(group)?;
    let mut roster = Roster::new(group.interval_ms * MISSES_MAX);
    let mut ticks = interval(Duration::from_millis(group.interval_ms));
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut datagram = vec![0; DATAGRAM_BYTES_MAX];
    let mut is_changed = true;
    loop {
        if is_changed {
            found.send_replace(Found {
                endpoints: roster.endpoints(),
                problem: None,
            });
        }
        is_changed = tokio::select! {
            _ = ticks.tick() => roster.expire(clock::monotonic_ms()),
            length = socket.recv(&mut datagram) => {
                Announcement::decode(&datagram[..length?], &group.group)
                    .is_some_and(|announcement| record(&mut roster, connector, announcement))
            }
        };
    }
}

/// Returns whether the roster's addresses have changed.
fn record(roster: &mut Roster, connector: &NetworkConnector, announcement: Announcement) -> bool {
    let Announcement { endpoint, is_alive } = announcement;
    if !is_alive {
        return roster.dead(&endpoint);
    }
    let is_refused = matches!(admission(connector, &endpoint), Admission::Refused(_));
    roster.alive(endpoint, is_refused, clock::monotonic_ms())
}
