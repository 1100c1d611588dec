//! Lets a connection on the node's thread run its commands while the node loop waits.
//!
//! The waiting loop leaves its engine in a thread-local slot. A connection then calls the same two steps as the loop:
//! `on_commands` and `for_client`. Everything else, such as sealing a batch, is left to the loop, which is woken for it.

use std::any::Any;
use std::cell::RefCell;
use std::future::poll_fn;
use std::panic::resume_unwind;
use std::task::{Context, Poll, Waker};

use replicamq_core::{Command, ConnectionId};
use replicamq_node::{Effect, Now};
use replicamq_panics::uncontained;

use super::{Engine, now};
use crate::run::postponed::Then;

thread_local! {
    static LOAN: RefCell<Option<Loan>> = const { RefCell::new(None) };
}

/// The engine of a waiting loop.
struct Loan {
    engine: Box<Engine>,
    /// `None` once a connection has woken the loop. Later commands then join the loop's turn.
    waker: Option<Waker>,
    panic: Option<Box<dyn Any + Send>>,
}

/// Owns an engine, and runs its loop. Waiting is cancel safe.
pub(in crate::run) struct Runner(Option<Box<Engine>>);

impl Runner {
    pub(in crate::run) fn new(engine: Engine) -> Self {
        Self(Some(Box::new(engine)))
    }

    /// Ends the loan, if there is one. A panic of the engine in a connection's task continues here.
    pub(in crate::run) fn engine(&mut self) -> &mut Engine {
        self.0.get_or_insert_with(|| {
            let loan = LOAN.take().expect("the loop stays on its thread");
            match loan.panic {
                Some(panic) => resume_unwind(panic),
                None => loan.engine,
            }
        })
    }

    pub(in crate::run) fn into_engine(mut self) -> Engine {
        self.engine();
        *self.0.take().expect("the loan has ended")
    }

    /// Lends the engine until `poll` is ready. Returns `None` if a connection has left work for the loop.
    pub(super) async fn wait<T>(
        &mut self,
        mut poll: impl FnMut(&mut Engine, &mut Context<'_>) -> Poll<T>,
    ) -> Option<T> {
        poll_fn(|context| {
            let has_work = LOAN.with_borrow(|it| it.as_ref().is_some_and(|it| it.waker.is_none()));
            let polled = poll(self.engine(), context).map(Some);
            if polled.is_pending() && has_work {
                return Poll::Ready(None);
            }
            if polled.is_pending() {
                LOAN.set(self.0.take().map(|engine| Loan {
                    engine,
                    waker: Some(context.waker().clone()),
                    panic: None,
                }));
            }
            polled
        })
        .await
    }
}

impl Drop for Runner {
    fn drop(&mut self) {
        if self.0.is_none() {
            drop(LOAN.take());
        }
    }
}

/// Implements [`Direct`](crate::base::inbox::Direct).
pub(in crate::run) fn execute(connection: ConnectionId, commands: &mut Vec<Command>) -> bool {
    LOAN.with_borrow_mut(|loan| {
        let Some(loan) = loan.as_mut().filter(|loan| loan.waker.is_some()) else {
            return false;
        };
        let (engine, now) = (&mut *loan.engine, now());
        if !engine.clients.is_next(connection)
            || !engine.node.accepts_commands(now)
            || engine.node.quorum().is_congested()
        {
            return false;
        }
        let needs_turn = uncontained(|| engine.execute(connection, commands, now));
        let needs_turn = needs_turn.unwrap_or_else(|panic| {
            loan.panic = Some(panic);
            true
        });
        if let Some(waker) = loan.waker.take_if(|_| needs_turn) {
            waker.wake();
        }
        true
    })
}

impl Engine {
    /// Returns whether the loop has to finish the turn.
    fn execute(&mut self, connection: ConnectionId, commands: &mut Vec<Command>, now: Now) -> bool {
        let awaited = |it: &Self| (it.node.answers_owed(), it.node.seal_due_ms());
        let (before, was_idle) = (awaited(self), self.ticker.is_idle());
        self.check_disk();
        self.on_commands(connection, (commands.drain(..), Then::Nothing), now);
        if !self
            .effects
            .iter()
            .all(|it| matches!(it, Effect::Client(_)))
        {
            return true;
        }
        let mut effects = std::mem::take(&mut self.effects);
        for effect in effects.drain(..) {
            if let Effect::Client(effect) = effect {
                self.for_client(effect);
            }
        }
        self.effects = effects;
        self.clients.flush();
        was_idle || self.node.has_large_batch() || awaited(self) != before || self.has_unfinished()
    }
}
