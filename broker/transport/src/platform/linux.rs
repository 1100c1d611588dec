//! The Linux implementation.

use std::future::poll_fn;
use std::io;
use std::os::fd::OwnedFd;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use rustix::net::SendFlags;
use rustix::process::{Pid, PidfdFlags, Signal, pidfd_open, pidfd_send_signal};
use rustix::time::{
    ClockId, Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec, timerfd_create,
    timerfd_settime,
};
use socket2::Socket;
use tokio::io::unix::AsyncFd;

/// A monotonic clock that advances while the machine is suspended.
pub const UPTIME_CLOCK: ClockId = ClockId::Boottime;

/// A send that neither blocks nor raises `SIGPIPE`.
pub const SEND_NOW: SendFlags = SendFlags::DONTWAIT.union(SendFlags::NOSIGNAL);

/// Stops the socket from receiving the multicast groups that other sockets have joined.
pub fn receive_only_joined_groups(socket: &Socket) -> io::Result<()> {
    socket.set_multicast_all_v4(false)
}

pub fn interface_index(socket: &Socket, name: &str) -> io::Result<u32> {
    Ok(rustix::net::netdevice::name_to_index(socket, name)?)
}

pub fn bind_interface(socket: &Socket, name: &str) -> io::Result<()> {
    socket.bind_device(Some(name.as_bytes()))
}

/// Refers to one process, even after its id is reused.
#[derive(Debug)]
pub struct ProcessHandle(OwnedFd);

impl ProcessHandle {
    pub fn open(pid: Pid) -> io::Result<Self> {
        Ok(Self(pidfd_open(pid, PidfdFlags::empty())?))
    }

    pub fn signal(&self, signal: Signal) -> io::Result<()> {
        Ok(pidfd_send_signal(&self.0, signal)?)
    }
}

/// For waits of less than the milliseconds that the runtime's timers count.
#[derive(Debug)]
pub struct Alarm(AsyncFd<OwnedFd>);

impl Alarm {
    #[expect(
        deprecated,
        reason = "unsound only with a type whose file may be closed, which an `OwnedFd` keeps open"
    )]
    pub fn new() -> io::Result<Self> {
        let timer = timerfd_create(TimerfdClockId::Monotonic, TimerfdFlags::NONBLOCK)?;
        Ok(Self(AsyncFd::new(timer)?))
    }

    /// Rings once after this, and not when it was to ring before; zero: not at all.
    pub fn set(&self, after: Duration) -> io::Result<()> {
        let once = Itimerspec {
            it_interval: Timespec::default(),
            it_value: after.try_into().map_err(io::Error::other)?,
        };
        timerfd_settime(&self.0, TimerfdTimerFlags::empty(), &once)?;
        Ok(())
    }

    /// Waits until it rings. Cancelled, it still does.
    pub async fn rings(&self) -> io::Result<()> {
        poll_fn(|context| self.poll_rings(context)).await
    }

    /// Polls [`Self::rings`].
    pub fn poll_rings(&self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        loop {
            let mut ready = ready!(self.0.poll_read_ready(context))?;
            let read = |timer: &AsyncFd<OwnedFd>| Ok(rustix::io::read(timer, &mut [0; 8])?);
            if let Ok(rang) = ready.try_io(read) {
                ready.clear_ready();
                return Poll::Ready(rang.map(drop));
            }
        }
    }
}
