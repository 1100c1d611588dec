//! The sources that wake the node loop, in the order of their priority.

use std::io;
use std::task::{Context, Poll, ready};

use replicamq_cluster::SiteLinkEvent;
use replicamq_storage::Event as StorageEvent;
use tokio::sync::mpsc;
use tokio::task::JoinError;
use tokio::task::coop::poll_proceed;

use super::{Engine, Fetched, now};
use crate::admin::Asked;
use crate::base::inbox::Input;
use crate::run::network::Happened;

pub(super) enum Wakeup {
    Stop,
    Store(StorageEvent),
    Network(Happened),
    Site(SiteLinkEvent),
    Client(Input),
    Admin(Asked),
    Fetched(Result<Fetched, JoinError>),
    /// A tick, a batch or unfinished work is due. Every turn checks them all.
    Timer(io::Result<()>),
}

/// Returns the value of a poll that is ready.
macro_rules! return_if_ready {
    ($poll:expr) => {
        if let ready @ Poll::Ready(_) = $poll {
            return ready;
        }
    };
}

impl Engine {
    /// Polls the sources that a stopping node still needs.
    pub(super) fn poll_replication(&mut self, context: &mut Context<'_>) -> Poll<Wakeup> {
        return_if_ready!(self.poll_commits(context));
        self.site.poll_next(context).map(Wakeup::Site)
    }

    pub(super) fn poll_all(
        &mut self,
        asked: &mut mpsc::Receiver<Asked>,
        context: &mut Context<'_>,
    ) -> Poll<Wakeup> {
        return_if_ready!(self.poll_commits(context));
        let accepts = self.node.accepts_commands(now());
        return_if_ready!(self.clients.poll_next(accepts, context).map(Wakeup::Client));
        // A request would be refused until the commit is complete.
        if !self.node.is_committing()
            && let Poll::Ready(Some(asked)) = asked.poll_recv(context)
        {
            return Poll::Ready(Wakeup::Admin(asked));
        }
        if let Poll::Ready(Some(fetched)) = self.fetching.poll_join_next(context) {
            return Poll::Ready(Wakeup::Fetched(fetched));
        }
        return_if_ready!(self.site.poll_next(context).map(Wakeup::Site));
        if self.has_unfinished() {
            return Poll::Ready(Wakeup::Timer(Ok(())));
        }
        if self.group_commit.is_holding() {
            return self.group_commit.poll_held(context).map(Wakeup::Timer);
        }
        let due = self.seal_timer.poll(self.node.seal_due_ms(), context);
        due.map(|()| Wakeup::Timer(Ok(())))
    }

    fn poll_commits(&mut self, context: &mut Context<'_>) -> Poll<Wakeup> {
        return_if_ready!(self.poll_store(context).map(Wakeup::Store));
        return_if_ready!(self.network.poll_next(context).map(Wakeup::Network));
        self.ticker.poll(context).map(Wakeup::Timer)
    }

    /// Yields now and then, because a store that completes requests at once would otherwise starve the sockets.
    fn poll_store(&mut self, context: &mut Context<'_>) -> Poll<StorageEvent> {
        let budget = ready!(poll_proceed(context));
        let event = ready!(self.storage.poll_event(context));
        budget.made_progress();
        Poll::Ready(event)
    }
}
