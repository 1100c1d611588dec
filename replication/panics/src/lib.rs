//! Panic containment. A panic is fatal unless it happens inside [`catch`] or [`contain`].
//!
//! Sessions share a thread with the node loop, so the scope is set for each call or poll and not for a thread. A task
//! that is spawned inside a scope does not inherit it. The broker's state machines, the log and the store must never
//! run inside a scope; a session calls them through [`uncontained`].

#[cfg(test)]
mod tests;

use std::any::Any;
use std::backtrace::{Backtrace, BacktraceStatus};
use std::cell::Cell;
use std::panic::{self, AssertUnwindSafe};
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::task::{Context, Poll};

/// A panic's message can quote the input that caused it.
const MESSAGE_CHARS_MAX: usize = 500;

/// The kind of work that a contained panic ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Scope {
    /// A client's connection, with or without a socket.
    Connection,
    /// One check of credentials, or a request to an LDAP server.
    Login,
    /// A connection to another broker, or the discovery of one.
    Bridge,
    /// A connection, request or background task of a gateway.
    Gateway,
    /// An HTTP or gRPC request or connection on the admin port.
    Admin,
    /// A session with the SQL database.
    Sql,
    /// A session with ZooKeeper.
    ZooKeeper,
}

static COUNTS: [AtomicU64; Scope::ALL.len()] = [const { AtomicU64::new(0) }; Scope::ALL.len()];

impl Scope {
    /// Every scope.
    pub const ALL: &[Self] = &[
        Self::Connection,
        Self::Login,
        Self::Bridge,
        Self::Gateway,
        Self::Admin,
        Self::Sql,
        Self::ZooKeeper,
    ];

    /// The label in the log and the metrics.
    pub fn name(self) -> &'static str {
        match self {
            Self::Connection => "connection",
            Self::Login => "login",
            Self::Bridge => "bridge",
            Self::Gateway => "gateway",
            Self::Admin => "admin",
            Self::Sql => "sql",
            Self::ZooKeeper => "zookeeper",
        }
    }

    /// The number of panics that this process has contained in this scope.
    pub fn count(self) -> u64 {
        COUNTS[self as usize].load(Ordering::Relaxed)
    }
}

/// A contained panic. It has been logged and counted, and its text is safe to show to a client.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("internal error (a panic); see the broker's log")]
#[non_exhaustive]
pub struct Panicked;

struct Report {
    message: String,
    location: Option<String>,
    backtrace: Option<String>,
}

impl Report {
    fn new(payload: &dyn Any) -> Self {
        let literal = payload.downcast_ref::<&str>().copied();
        let text = literal.or_else(|| payload.downcast_ref::<String>().map(String::as_str));
        let characters = text.unwrap_or("no message").chars();
        Self {
            message: characters.take(MESSAGE_CHARS_MAX).collect(),
            location: None,
            backtrace: None,
        }
    }

    #[cold]
    fn publish(&self, scope: Scope) {
        COUNTS[scope as usize].fetch_add(1, Ordering::Relaxed);
        tracing::error!(
            scope = scope.name(),
            location = self.location,
            backtrace = self.backtrace,
            "contained a panic: {:?}",
            self.message
        );
    }
}

static HAS_HOOK: AtomicBool = AtomicBool::new(false);

thread_local! {
    static CURRENT: Cell<Option<Scope>> = const { Cell::new(None) };
    /// Passed from the hook to [`catch`]. The hook does not log, because the panic may have interrupted the logger.
    static PENDING: Cell<Option<Box<Report>>> = const { Cell::new(None) };
}

/// Sets a panic hook that aborts the process on a panic outside a scope. Only a program's `main` may call it.
pub fn abort_unless_contained() {
    HAS_HOOK.store(true, Ordering::Relaxed);
    let print = panic::take_hook();
    panic::set_hook(Box::new(move |info| {
        if CURRENT.get().is_none() {
            print(info);
            std::process::abort();
        }
        if let Some(first) = PENDING.take() {
            // A destructor may have panicked during unwinding. Rust then aborts before `catch` can log.
            print(info);
            PENDING.set(Some(first));
            return;
        }
        let backtrace = Backtrace::capture();
        let is_captured = backtrace.status() == BacktraceStatus::Captured;
        PENDING.set(Some(Box::new(Report {
            location: info.location().map(ToString::to_string),
            backtrace: is_captured.then(|| backtrace.to_string()),
            ..Report::new(info.payload())
        })));
    }));
}

/// Runs `work`, and turns its panic into an error. The caller must then discard whatever `work` was changing.
pub fn catch<T>(scope: Scope, work: impl FnOnce() -> T) -> Result<T, Panicked> {
    let outer = CURRENT.replace(Some(scope));
    let outcome = panic::catch_unwind(AssertUnwindSafe(work));
    CURRENT.set(outer);
    // A destructor can call this function while an outer scope's panic unwinds.
    let pending = (!std::thread::panicking()).then(|| PENDING.try_with(Cell::take));
    match (pending, &outcome) {
        // Also after success: a library may have caught the panic itself.
        (Some(Ok(Some(report))), _) => report.publish(scope),
        (_, Err(payload)) if !payload.is::<Panicked>() => Report::new(&**payload).publish(scope),
        _ => {}
    }
    outcome.map_err(|_| Panicked)
}

/// Runs `work` outside the caller's scope, so that the hook aborts on its panic. In a program without the hook, the caller
/// must pass the returned panic to the owner of the state that `work` was changing.
pub fn uncontained<T>(work: impl FnOnce() -> T) -> std::thread::Result<T> {
    let outer = CURRENT.take();
    let outcome = panic::catch_unwind(AssertUnwindSafe(work));
    CURRENT.set(outer);
    outcome
}

/// Logs and counts a panic that a library has caught itself. In a program with the hook, [`catch`] does that instead.
pub fn report_swallowed(scope: Scope, description: &'static str) {
    if !HAS_HOOK.load(Ordering::Relaxed) {
        Report::new(&description).publish(scope);
    }
}

/// Carries the caller's scope, if it has one, to a closure for `spawn_blocking`.
///
/// The closure's panic still reaches the caller as a `JoinError`. It is counted once, even if the caller resumes it.
pub fn inherit<T>(work: impl FnOnce() -> T) -> impl FnOnce() -> T {
    let scope = CURRENT.get();
    move || match scope {
        Some(scope) => {
            catch(scope, work).unwrap_or_else(|panicked| panic::resume_unwind(Box::new(panicked)))
        }
        None => work(),
    }
}

/// Like [`catch`] for every poll of `future`, and for its destructor.
pub fn contain<F: Future>(scope: Scope, future: F) -> Contained<F> {
    Contained {
        scope,
        future: Some(future),
    }
}

pin_project_lite::pin_project! {
    /// The future of [`contain`].
    #[derive(Debug)]
    #[must_use = "futures do nothing unless they are polled"]
    pub struct Contained<F> {
        scope: Scope,
        #[pin]
        future: Option<F>,
    }

    impl<F> PinnedDrop for Contained<F> {
        fn drop(this: Pin<&mut Self>) {
            let mut this = this.project();
            catch(*this.scope, || this.future.set(None)).unwrap_or_default();
        }
    }
}

impl<F: Future> Future for Contained<F> {
    type Output = Result<F::Output, Panicked>;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let this = self.project();
        let future = this.future.as_pin_mut();
        let future = future.expect("only the destructor removes the future");
        catch(*this.scope, || future.poll(context))?.map(Ok)
    }
}
