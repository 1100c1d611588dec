//! Substitutes for systems other than Linux.

use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::sync::{Mutex, PoisonError};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures::task::AtomicWaker;
use rustix::net::SendFlags;
use rustix::process::{Pid, Signal, kill_process, test_kill_process};
use rustix::time::ClockId;
use socket2::Socket;
use tokio::time::{Sleep, sleep};

/// On macOS, this clock advances while the machine is suspended.
pub const UPTIME_CLOCK: ClockId = ClockId::Monotonic;

/// Rust programs ignore `SIGPIPE` by default.
pub const SEND_NOW: SendFlags = SendFlags::DONTWAIT;

/// BSD sockets always behave like this.
pub fn receive_only_joined_groups(_: &Socket) -> io::Result<()> {
    Ok(())
}

pub fn interface_index(_: &Socket, name: &str) -> io::Result<u32> {
    Err(needs_address(name))
}

pub fn bind_interface(_: &Socket, name: &str) -> io::Result<()> {
    Err(needs_address(name))
}

fn needs_address(name: &str) -> io::Error {
    let advice = format!("on this system, give the address of the interface {name}");
    io::Error::new(io::ErrorKind::Unsupported, advice)
}

/// A process id, which the system may reuse after the process has exited.
#[derive(Debug)]
pub struct ProcessHandle(Pid);

impl ProcessHandle {
    pub fn open(pid: Pid) -> io::Result<Self> {
        test_kill_process(pid)?;
        Ok(Self(pid))
    }

    pub fn signal(&self, signal: Signal) -> io::Result<()> {
        Ok(kill_process(self.0, signal)?)
    }
}

/// A one-shot timer with the runtime's resolution of one millisecond.
#[derive(Debug, Default)]
pub struct Alarm {
    timer: Mutex<Option<Pin<Box<Sleep>>>>,
    waiter: AtomicWaker,
}

impl Alarm {
    pub fn new() -> io::Result<Self> {
        Ok(Self::default())
    }

    /// Replaces the deadline. Zero cancels it.
    pub fn set(&self, after: Duration) -> io::Result<()> {
        let timer = (!after.is_zero()).then(|| Box::pin(sleep(after)));
        *self.timer.lock().unwrap_or_else(PoisonError::into_inner) = timer;
        self.waiter.wake();
        Ok(())
    }

    pub async fn rings(&self) -> io::Result<()> {
        poll_fn(|context| self.poll_rings(context)).await
    }

    pub fn poll_rings(&self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.waiter.register(context.waker());
        let mut timer = self.timer.lock().unwrap_or_else(PoisonError::into_inner);
        let Some(running) = timer.as_mut() else {
            return Poll::Pending;
        };
        ready!(running.as_mut().poll(context));
        *timer = None;
        Poll::Ready(Ok(()))
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[tokio::test]
    async fn an_alarm_rings_once_for_its_last_deadline() {
        let alarm = Alarm::new().unwrap();
        let soon = Duration::from_micros(20);
        alarm.set(Duration::from_hours(1)).unwrap();
        let (rang, ()) = tokio::join!(alarm.rings(), async { alarm.set(soon).unwrap() });
        rang.unwrap();
        assert!(alarm.rings().now_or_never().is_none());

        alarm.set(soon).unwrap();
        alarm.set(Duration::ZERO).unwrap();
        sleep(Duration::from_millis(5)).await;
        assert!(alarm.rings().now_or_never().is_none());
    }
}
