//! Runs the client library's session task and its relays inside a panic scope.
//!
//! A session whose task has panicked never reports another state, so the end of the task counts as the end of the session.

use std::cell::RefCell;
use std::future::{pending, poll_fn};
use std::pin::pin;

use futures::future::join_all;
use replicamq_panics::{Scope, contain, report_swallowed};
use spawns_core::{Spawn, Task};
use tokio_util::sync::CancellationToken;
use zookeeper_client as zk;

use super::relay::Relay;

/// An open session. It closes when the last clone of `client` is dropped.
#[derive(Clone)]
pub(super) struct Connected {
    pub(super) client: zk::Client,
    pub(super) state: StateWatcher,
}

/// Like [`zk::StateWatcher`], but a session without a task is `Closed`.
#[derive(Clone)]
pub(super) struct StateWatcher {
    library: zk::StateWatcher,
    ended: CancellationToken,
}

impl StateWatcher {
    /// Waits for the next state. May be cancelled.
    pub(super) async fn changed(&mut self) -> zk::SessionState {
        tokio::select! {
            biased;
            state = self.library.changed() => state,
            () = self.ended.cancelled() => zk::SessionState::Closed,
        }
    }

    pub(super) fn is_terminated(&self) -> bool {
        self.ended.is_cancelled() || self.library.peek_state().is_terminated()
    }
}

/// Whether the server's reply could not be decoded. The library keeps the connection in that case.
pub(super) fn is_malformed(error: &zk::Error) -> bool {
    matches!(
        error,
        zk::Error::UnmarshalError { .. } | zk::Error::UnexpectedError(_)
    )
}

/// Collects the tasks that the library would spawn.
#[derive(Default)]
struct Collector(RefCell<Vec<Task>>);

impl Spawn for Collector {
    fn spawn(&self, task: Task) {
        self.0.borrow_mut().push(task);
    }
}

/// Opens a session. The relays run as long as it lasts.
pub(super) async fn connect(
    connector: zk::Connector,
    addresses: &str,
    relays: Vec<Relay>,
) -> Result<Connected, zk::Error> {
    let mut relays = Box::pin(async {
        join_all(relays.into_iter().map(Relay::run)).await;
        pending::<()>().await;
    });
    let mut tasks = Vec::new();
    let mut connecting = pin!(connector.connect(addresses));
    let connecting = poll_fn(|context| {
        let collector = Collector::default();
        let _entered = spawns_core::enter(&collector);
        let polled = connecting.as_mut().poll(context);
        tasks.extend(
            collector
                .0
                .take()
                .into_iter()
                .map(|task| Box::into_pin(task.future)),
        );
        polled
    });
    let client = tokio::select! {
        connected = connecting => connected?,
        () = &mut relays => unreachable!("relays run until they are dropped"),
    };
    let state = StateWatcher {
        library: client.state_watcher(),
        ended: CancellationToken::new(),
    };
    let last = client.state_watcher();
    let running = state.ended.clone().drop_guard();
    #[expect(
        clippy::disallowed_methods,
        reason = "the task closes the session after its last client is dropped"
    )]
    tokio::spawn(contain(Scope::ZooKeeper, async move {
        let _running = running;
        futures::future::select(join_all(tasks), relays).await;
        if !last.peek_state().is_terminated() {
            report_swallowed(
                Scope::ZooKeeper,
                "the session task of the client library failed",
            );
        }
    }));
    Ok(Connected { client, state })
}
